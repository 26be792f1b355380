import t from 'tap'
import type { ImageFacts } from '../../../src/base/units/engine-facts.ts'
import {
  chooseImagesToRemove,
  type ImageGcInput,
  removalsMax,
  unusedMsMin,
} from '../../../src/core/image-gc/choose-images.ts'

const nowMs = 10 * unusedMsMin
const bounds = { ceilingPercent: 85, floorPercent: 75 }

const engineImage = (id: string, more: Partial<ImageFacts> = {}): ImageFacts => {
  return { id, names: [`app:${id}`], sizeBytes: 6, isInUse: false, ...more }
}
const pulledImage = (id: string, unusedMs: number, names = [`app:${id}`]) => {
  return { id, names, lastUsedMs: nowMs - unusedMs }
}

/** A disk of 100 bytes with three images. Image `a` is the least recently used. */
const inputFor = (usedBytes: number, more: Partial<ImageGcInput> = {}): ImageGcInput => ({
  nowMs,
  disk: { totalBytes: 100, freeBytes: 100 - usedBytes, totalInodes: 0, freeInodes: 0 },
  bounds,
  isRunning: false,
  engineImages: [engineImage('c'), engineImage('a'), engineImage('b')],
  pulledImages: [
    pulledImage('b', 4 * unusedMsMin),
    pulledImage('a', 5 * unusedMsMin),
    pulledImage('c', unusedMsMin),
  ],
  neededIds: new Set(),
  refusedIds: new Set(),
  ...more,
})

const decisionFor = (input: ImageGcInput): readonly string[] | string => {
  const decision = chooseImagesToRemove(input)
  return decision.kind === 'remove' ? decision.images.map(({ id }) => id) : decision.kind
}

t.test(
  'when disk usage exceeds the ceiling, the least recently used images are removed until usage reaches the floor',
  async (t) => {
    t.same(decisionFor(inputFor(85)), 'enough-space')
    t.same(decisionFor(inputFor(86)), ['a', 'b'], '11 bytes must be freed')
    t.same(decisionFor(inputFor(92)), ['a', 'b', 'c'])
    t.same(
      decisionFor(inputFor(100)),
      ['a', 'b', 'c'],
      'all images are removed, although that frees too little',
    )
  },
)

t.test('a disk that runs out of inodes is treated like one that runs out of bytes', async (t) => {
  const inodes = (used: number) => {
    return { totalBytes: 100, freeBytes: 96, totalInodes: 1000, freeInodes: 1000 - used }
  }
  t.same(decisionFor(inputFor(4, { disk: inodes(850) })), 'enough-space')
  t.same(decisionFor(inputFor(4, { disk: inodes(970) })), ['a', 'b', 'c'])
  t.same(decisionFor(inputFor(4, { disk: inodes(970), pulledImages: [] })), 'nothing-to-remove')
})

t.test('a cleanup that has begun continues down to the floor', async (t) => {
  t.same(decisionFor(inputFor(80)), 'enough-space')
  t.same(decisionFor(inputFor(80, { isRunning: true })), ['a'])
  t.same(decisionFor(inputFor(75, { isRunning: true })), 'enough-space')
})

t.test('an image that is in use or needed is kept', async (t) => {
  const decisionWith = (more: Partial<ImageGcInput>) => decisionFor(inputFor(99, more))
  const inUse = [engineImage('a', { isInUse: true }), engineImage('b'), engineImage('c')]
  t.same(decisionWith({ engineImages: inUse }), ['b', 'c'], 'a container uses it')
  t.same(decisionWith({ neededIds: new Set(['a', 'c']) }), ['b'], 'a unit placed here needs it')
  t.same(
    decisionWith({ refusedIds: new Set(['a']) }),
    ['b', 'c'],
    'the engine refused to remove it',
  )
  const named = [
    engineImage('a', { names: ['app:a', 'mine:1'] }),
    engineImage('b'),
    engineImage('c'),
  ]
  t.same(
    decisionWith({ engineImages: named }),
    ['b', 'c'],
    'an image is kept if it also has a name that the agent did not pull',
  )
  const nameless = [engineImage('a', { names: [] }), engineImage('b'), engineImage('c')]
  t.same(
    decisionWith({ engineImages: nameless }),
    ['a', 'b', 'c'],
    'an image whose name moved to a newer image is removed',
  )
})

t.test('images that the agent did not pull are never removed', async (t) => {
  t.same(decisionFor(inputFor(99, { pulledImages: [pulledImage('b', unusedMsMin)] })), ['b'])
  t.same(decisionFor(inputFor(99, { pulledImages: [] })), 'nothing-to-remove')
})

t.test('an image is not removed between its pull and the creation of its container', async (t) => {
  const recentlyUsed = [
    pulledImage('a', unusedMsMin - 1),
    pulledImage('b', 0),
    pulledImage('c', -5),
  ]
  t.same(decisionFor(inputFor(99, { pulledImages: recentlyUsed })), 'nothing-yet')
})

t.test('one step removes a bounded number of images', async (t) => {
  const ids = Array.from({ length: 100 }, (_, at) => `${at}`)
  const many = {
    engineImages: ids.map((id) => engineImage(id, { sizeBytes: 0 })),
    pulledImages: ids.map((id) => pulledImage(id, unusedMsMin)),
  }
  t.equal(decisionFor(inputFor(99, many)).length, removalsMax)
})
