import t from 'tap'
import { SeededRandom } from '../../support/random.ts'
import { type Frame, rowBytesOf } from '../../../src/core/metrics/frame.ts'
import { History } from '../../../src/core/metrics/history.ts'
import { HistoryFiles } from '../../../src/node/metrics/history-files.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { logTo } from '../../sim/ports/logs-and-metrics.ts'

const stepMs = 10_000
const rowBytes = rowBytesOf('units')
const nowMs = 1000 * stepMs
const frameOf = (step: number): Frame => ({
  table: 'units',
  stepMs,
  atMs: step * stepMs,
  rows: new Uint8Array(rowBytes).fill(step),
})

/** Simulates a new process that has loaded the metrics history from disk. A frame holds the samples of one step. */
async function startProcess(disk: SimulatedDisk) {
  disk.killProcess()
  const history = new History()
  const warnings: string[] = []
  const clock = { ...systemClock(), wallMs: () => nowMs }
  const log = logTo((_level, message) => warnings.push(message))
  const files = new HistoryFiles({ history, disk: disk.mount(), clock, log })
  await files.load()
  const record = async (fromStep: number, toStep: number): Promise<void> => {
    for (let step = fromStep; step <= toStep; step += 1) {
      history.add(frameOf(step), nowMs)
      await files.save([frameOf(step)])
    }
  }
  const runs = () =>
    history.contents.flatMap((each) =>
      each.runs.map(({ firstMs, lastMs }) => [firstMs / stepMs, lastMs / stepMs]),
    )
  return { history, files, warnings, record, runs }
}

const newDisk = (): SimulatedDisk => new SimulatedDisk(new SeededRandom(1))

t.test('the disk stores the current history, and only a few expired frames', async (t) => {
  const disk = newDisk()
  await (await startProcess(disk)).record(1, 1000)
  t.ok(disk.usedBytes <= (360 + 30) * (16 + rowBytes))
  const { history, files, runs } = await startProcess(disk)
  t.same(runs(), [[641, 1000]])
  t.same(history.get(frameOf(700)), frameOf(700))
  history.clear()
  await files.save([])
  t.same(disk.names('metrics'), [])
})

t.test('corruption loses only the rest of the damaged file, not later files', async (t) => {
  const disk = newDisk()
  await (await startProcess(disk)).record(1, 40)
  disk.corrupt('metrics/units-10000-1.v1', 10 * (16 + rowBytes) + 20)
  await (await startProcess(disk)).record(41, 45)
  t.same((await startProcess(disk)).runs(), [
    [1, 10],
    [31, 45],
  ])
})

t.test('the history is not written to a nearly full disk, to leave space for Raft', async (t) => {
  const disk = newDisk()
  disk.capacityBytes = 100 * 2 ** 20
  await (await startProcess(disk)).record(1, 3)
  t.equal(disk.usedBytes, 0)
})

t.test('a disk that refuses files causes one warning, and is used again later', async (t) => {
  const disk = newDisk()
  const { record, warnings } = await startProcess(disk)
  disk.capacityInodes = 0
  await record(1, 3)
  disk.capacityInodes = Infinity
  await record(4, 5)
  t.same(warnings, ['cannot keep the history of metrics on the disk'])
  t.same((await startProcess(disk)).runs(), [[4, 5]])
})
