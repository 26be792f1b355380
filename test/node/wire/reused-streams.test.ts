import t from 'tap'
import { SeededRandom } from '../../support/random.ts'
import { ReusedStreams, type TransferStream } from '../../../src/node/wire/reused-streams.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'

function setUp() {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random.fork())
  const stop = new AbortController()
  const opened: { isResponsive: boolean; isClosed: boolean }[] = []
  const connect = async (): Promise<TransferStream> => {
    const stream = { isResponsive: true, isClosed: false, close: () => (stream.isClosed = true) }
    opened.push(stream)
    return stream as unknown as TransferStream
  }
  const clock = new SimulatedClock(time, random.fork())
  const streams = new ReusedStreams({ connect, clock, signal: stop.signal })
  const transfer = async (machine: string) => streams.release(machine, await streams.take(machine))
  const closed = (): boolean[] => opened.map(({ isClosed }) => isClosed)
  return { time, stop, opened, streams, transfer, closed }
}

t.test('a series of transfers uses one stream, which is closed after the series', async (t) => {
  const { time, transfer, closed } = setUp()
  for (let count = 0; count < 5; count += 1) {
    await transfer('a')
    await time.runFor(1000)
  }
  t.strictSame(closed(), [false])
  await time.runFor(3000)
  t.strictSame(closed(), [true])
})

t.test('two transfers at a time get two streams, and only one is kept', async (t) => {
  const { streams, stop, closed } = setUp()
  for (const calls of [await streams.take('a'), await streams.take('a')])
    streams.release('a', calls)
  t.strictSame(closed(), [false, true])
  stop.abort()
  t.strictSame(closed(), [true, true], 'the kept stream is closed when the node stops')
})

t.test('a stream whose peer has become silent is replaced', async (t) => {
  const { opened, transfer, closed } = setUp()
  await transfer('a')
  opened[0]!.isResponsive = false
  await transfer('a')
  t.strictSame(closed(), [true, false])
})
