import t from 'tap'
import { normalizeImageName } from '../../../src/core/image-gc/image-names.ts'
import {
  imagesMax,
  namesMax,
  clampLastUsed,
  noPulledImages,
  type PulledImages,
  recordPullStart,
  recordPullEnd,
  forgetRemovedImages,
  recordAbandonedPull,
  recordImageUse,
} from '../../../src/core/image-gc/pulled-images.ts'

const startPull = (known: PulledImages, name: string, idBefore?: string) =>
  recordPullStart(known, { name, ...(idBefore && { idBefore }), begunMs: 5 })
const completePull = (
  known: PulledImages,
  name: string,
  id: string,
  atMs: number,
  idBefore?: string,
) => recordPullEnd(startPull(known, name, idBefore), name, id, atMs)

t.test('different spellings of an image name are the same name', async (t) => {
  for (const same of ['busybox', 'busybox:latest', 'docker.io/busybox', 'library/busybox']) {
    t.equal(normalizeImageName(same), 'busybox:latest', same)
  }
  t.equal(normalizeImageName('index.docker.io/library/busybox:1'), 'busybox:1')
  t.equal(normalizeImageName('registry:5000/team/app'), 'registry:5000/team/app:latest')
  t.equal(normalizeImageName('registry:5000/team/app:2'), 'registry:5000/team/app:2')
  t.equal(normalizeImageName(`app:2@sha256:${'a'.repeat(64)}`), `app@sha256:${'a'.repeat(64)}`)
})

t.test('an image is recorded if the pull added it, but not if it was present before', async (t) => {
  const known = completePull(noPulledImages, 'app:1', 'X', 5)
  t.same(known, { images: [{ id: 'X', names: ['app:1'], lastUsedMs: 5 }], pulls: [] })
  t.same(
    completePull(noPulledImages, 'app:1', 'X', 5, 'X'),
    noPulledImages,
    'the image was there before',
  )
  t.match(
    completePull(noPulledImages, 'app:1', 'Y', 5, 'X').images,
    [{ id: 'Y' }],
    'a different image was there before',
  )
  const failed = recordPullEnd(startPull(noPulledImages, 'app:1'), 'app:1', undefined, 5)
  t.same(failed, noPulledImages)
})

t.test('the old image stays recorded when its name moves to a new one', async (t) => {
  const afterNewVersion = completePull(
    completePull(noPulledImages, 'app', 'X', 5),
    'app',
    'Y',
    6,
    'X',
  )
  t.same(
    afterNewVersion.images.map(({ id, lastUsedMs }) => [id, lastUsedMs]),
    [
      ['X', 5],
      ['Y', 6],
    ],
  )
  const afterSecondPull = completePull(afterNewVersion, 'app', 'Y', 7, 'Y')
  t.match(
    afterSecondPull.images.find(({ id }) => id === 'Y'),
    { names: ['app'], lastUsedMs: 7 },
  )
  const afterOtherName = completePull(afterSecondPull, 'other', 'Y', 8)
  t.match(
    afterOtherName.images.find(({ id }) => id === 'Y'),
    { names: ['app', 'other'] },
  )
})

t.test(
  'the records are updated when an image is used or removed, or the clock is set back',
  async (t) => {
    const known = completePull(completePull(noPulledImages, 'a', 'A', 5), 'b', 'B', 9)
    t.equal(recordImageUse(known, new Set(['C']), 20), known)
    t.match(recordImageUse(known, new Set(['A', 'C']), 20).images, [
      { lastUsedMs: 20 },
      { lastUsedMs: 9 },
    ])
    t.match(forgetRemovedImages(known, new Set(['A', 'C'])).images, [{ id: 'B' }])
    t.match(clampLastUsed(known, 7).images, [{ lastUsedMs: 5 }, { lastUsedMs: 7 }])
  },
)

t.test(
  'an abandoned pull is tracked for ten minutes, in case it still adds an image',
  async (t) => {
    const known = startPull(noPulledImages, 'app:1', 'X')
    const [waiting] = known.pulls
    t.equal(recordAbandonedPull(known, waiting!, 'X', 600_005), known)
    t.equal(recordAbandonedPull(known, waiting!, undefined, 600_005), known)
    t.same(recordAbandonedPull(known, waiting!, 'X', 600_006), noPulledImages)
    t.match(recordAbandonedPull(known, waiting!, 'Y', 7), { images: [{ id: 'Y' }], pulls: [] })
    t.match(
      completePull(known, 'app:1', 'Y', 8, 'Y').images,
      [{ id: 'Y' }],
      'a repeated pull finds the image that the first pull added',
    )
  },
)

t.test('the numbers of recorded images and names are bounded', async (t) => {
  let known = noPulledImages
  for (let at = 0; at <= imagesMax; at += 1) known = completePull(known, `app:${at}`, `${at}`, at)
  t.equal(known.images.length, imagesMax)
  t.notOk(
    known.images.some(({ id }) => id === '0'),
    'the least recently used image is forgotten',
  )
  let named = noPulledImages
  for (let at = 0; at < 2 * namesMax; at += 1) named = completePull(named, `app:${at}`, 'X', at)
  t.equal(named.images[0]?.names.length, namesMax)
})
