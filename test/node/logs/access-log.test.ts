import t from 'tap'
import { accessLogRuns } from '../../../src/node/logs/access-log.ts'
import { followLocalLogs, readLocalLogs } from '../../../src/node/logs/local-logs.ts'
import type { LogBatch } from '../../../src/node/logs/messages.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { SimulatedAccessLogFiles } from '../../sim/ports/access-log-files.ts'
import { entry } from '../../support/access-log.ts'

const real = systemClock()
const clock = { ...real, after: (_ms: number, then: () => void) => real.after(0, then) }
const id = { host: 'a.test' }
const common = { unit: 'https://a.test', filter: {} }

const request = (number: number): string =>
  entry('shop', id.host, `/${number}`, { Duration: number * 1e6 })
const numbersIn = ({ lines }: LogBatch) =>
  lines.map(({ text }) => Number(/\/(\d+)/.exec(text)?.[1]))

/** Each of three files has two requests, far from each other. */
async function threeFiles() {
  const files = new SimulatedAccessLogFiles()
  const others = entry('blog', 'b.test', '/').repeat(300)
  const tooLong = entry('shop', id.host, '/'.repeat(150_000))
  for (const number of [1, 2, 3]) {
    await files.begin(number)
    files.append(request(2 * number - 1) + others + tooLong + request(2 * number))
  }
  return files
}

async function read(files: SimulatedAccessLogFiles, tail: number): Promise<LogBatch[]> {
  const wanted = { ...common, tail, sizeMax: 1e6, previous: false, generationMin: 0 }
  const runs = accessLogRuns({ id, files, clock }, wanted)
  const { signal } = new AbortController()
  const batches: LogBatch[] = []
  for await (const batch of readLocalLogs({ runs, clock }, wanted, signal)) batches.push(batch)
  return batches
}

t.test("the tail counts only the name's requests, in all files", async (t) => {
  const files = await threeFiles()
  for (const tail of [1, 2, 3, 4, 10])
    t.same((await read(files, tail)).flatMap(numbersIn), [1, 2, 3, 4, 5, 6].slice(-tail))
})

t.test('a follower gets each request once across rotations, or learns of the gap', async (t) => {
  const files = await threeFiles()
  const positions = (await read(files, 0)).flatMap(({ run, last }) =>
    last ? { run, ...last } : [],
  )
  const wanted = { ...common, positions, startedAgoMs: 0, endsWhenStopped: false }
  const runs = accessLogRuns({ id, files, clock }, wanted)
  const seen: (number | 'gap')[] = []
  files.append(request(7) + request(8).slice(0, 50))
  for await (const batch of followLocalLogs({ runs, clock }, wanted, AbortSignal.timeout(60_000))) {
    if (batch.isAfterGap) seen.push('gap')
    seen.push(...numbersIn(batch))
    const last = numbersIn(batch).at(-1)
    if (last === 7) {
      await files.begin(4)
      files.append(request(8).slice(50), 3)
      files.append(request(9))
    } else if (last === 9) {
      files.clear()
      await files.begin(12)
      files.append(request(99))
    } else if (last === 99) break
  }
  t.same(seen, [7, 8, 9, 'gap', 99])
})
