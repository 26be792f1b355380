/**
 * In the simulation, Raft messages may arrive twice or out of order. All other data arrives once and in
 * order.
 */
import t from 'tap'
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import { SeededRandom } from '../../../support/random.ts'
import { encodeFrame } from '../../../../src/node/wire/frames.ts'
import { frameKind } from '../../../../src/node/wire/kinds.ts'
import { SimulatedTime } from '../clock.ts'
import { SimulatedNetwork } from './network.ts'
import { type Segment, StreamPipe } from './stream-pipe.ts'

const frameCount = 200
const certain = 1

interface ArrivalResult {
  readonly arrived: number[]
  readonly counts: SimulatedNetwork['counts']
}

/** Sends numbered frames of `kind`, one each millisecond, and returns the order in which they arrive. */
async function arrivals(
  kind: number,
  quality: Parameters<SimulatedNetwork['setQuality']>[2],
): Promise<ArrivalResult> {
  const time = new SimulatedTime(new SeededRandom(1))
  const network = new SimulatedNetwork(time, new SeededRandom(2))
  network.setQuality('a', 'b', quality)
  const arrived: number[] = []
  const onArrival = (segment: Segment): void => {
    // The frame's header has five bytes. The next byte is the frame's number.
    if (segment.kind === 'data') arrived.push(segment.bytes[5] as number)
  }
  const ignore = (): void => undefined
  const pipe = new StreamPipe(network, {
    from: 'a',
    to: 'b',
    onArrival,
    onAcknowledged: ignore,
    onFinished: ignore,
    onBroken: ignore,
  })
  for (let at = 0; at < frameCount; at += 1) {
    pipe.send({ kind: 'data', bytes: encodeFrame(kind, Uint8Array.of(at)) })
    await time.runFor(1)
  }
  await time.runFor(1000)
  t.equal(pipe.unacknowledgedBytes, 0, 'every byte that was sent is acknowledged')
  return { arrived, counts: network.counts }
}

const expectedOrder = Array.from({ length: frameCount }, (_, at) => at)

t.test('a repeated Raft message arrives twice', async (t) => {
  const { arrived, counts } = await arrivals(frameKind.raft, { repeatProbability: certain })
  t.same(
    arrived,
    expectedOrder.flatMap((at) => [at, at]),
  )
  t.equal(counts.repeated, frameCount)
})

t.test('overtaken Raft messages arrive out of order', async (t) => {
  const { arrived, counts } = await arrivals(frameKind.raft, { overtakeProbability: 0.3 })
  t.not(arrived.join(), expectedOrder.join())
  t.same(
    arrived.toSorted((a, b) => a - b),
    expectedOrder,
  )
  t.ok(counts.overtaken > 0)
})

t.test('requests and responses always arrive once and in order', async (t) => {
  const quality = { repeatProbability: 0.5, overtakeProbability: 0.5 }
  const { arrived, counts } = await arrivals(frameKind.request, quality)
  t.same(arrived, expectedOrder)
  t.same(counts, { lost: 0, repeated: 0, overtaken: 0 })
})

t.test('no message arrives after the end of a connection', async (t) => {
  const time = new SimulatedTime(new SeededRandom(1))
  const network = new SimulatedNetwork(time, new SeededRandom(2))
  network.setQuality('a', 'b', { overtakeProbability: certain })
  const kinds: string[] = []
  const ignore = (): void => undefined
  const pipe = new StreamPipe(network, {
    from: 'a',
    to: 'b',
    onArrival: ({ kind }) => kinds.push(kind),
    onAcknowledged: ignore,
    onFinished: ignore,
    onBroken: ignore,
  })
  pipe.send({ kind: 'data', bytes: encodeFrame(frameKind.raft, utf8('overtaken')) })
  pipe.send({ kind: 'fin' })
  await time.runFor(1000)
  t.same(kinds, ['fin'])
})
