import t from 'tap'
import { revision } from '../../../src/base/ids.ts'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import { clusterKey, findRow } from '../../../src/core/metrics/frame.ts'
import { Recorder, rowKeyOf } from '../../../src/node/metrics/recorder.ts'
import { countUnits } from '../../../src/node/metrics/reports.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { newSha256 } from '../../../src/platform/crypto/digest.ts'

/** A leader that was elected at the time 0, with the ready machines `a` and `b`. Each machine uses one core. */
function newLeader() {
  let nowMs = 0
  const recorder = new Recorder({
    clock: { ...systemClock(), monotonicMs: () => nowMs },
    newSha256,
    store: () => ({
      get: () => undefined,
      range: () => ({ kind: 'futureRevision', revision: revision(1) }),
      revision: revision(1),
    }),
  })
  const machines = ['a', 'b'].map((id) => ({ id, status: 'ready' }) as const)
  return {
    reportAt(atMs: number, machine: string): void {
      nowMs = atMs
      recorder.receive(machine, {
        spanMs: 10_000,
        usage: [1],
        containers: [],
        unitCounts: countUnits([]),
      })
    },
    readUrlAt(atMs: number, value: number | null): void {
      nowMs = atMs
      recorder.receiveUrlValue('url', value)
    },
    urlValueAt(atMs: number): number | null | undefined {
      nowMs = atMs
      const facts = { machines, unplacedUnitCount: 0, storeUsedBytes: 0 }
      const frames = runWithoutYielding(recorder.record(atMs, facts))
      const { rows } = frames.find(({ table }) => table === 'units')!
      return findRow('units', rows, rowKeyOf('url', newSha256))?.[0]
    },
    /** The number of cores in use in the cluster; undefined when no frame is recorded. */
    coresAt(atMs: number): number | null | undefined {
      nowMs = atMs
      const facts = { machines, unplacedUnitCount: 0, storeUsedBytes: 0 }
      const [frame] = runWithoutYielding(recorder.record(atMs, facts))
      return frame && findRow('cluster', frame.rows, clusterKey)?.[0]
    },
  }
}

t.test('a new leader records no sum before all machines have reported', async (t) => {
  const leader = newLeader()
  leader.reportAt(1000, 'a')
  t.equal(leader.coresAt(2000), undefined)
  leader.reportAt(3000, 'b')
  t.equal(leader.coresAt(4000), 2)
})

t.test('a machine that sends no reports does not stop the history', async (t) => {
  const leader = newLeader()
  leader.reportAt(11_000, 'a')
  t.equal(leader.coresAt(20_000), 1)
})

t.test('the last report of a machine fills in for one missing report, but not two', async (t) => {
  const leader = newLeader()
  leader.reportAt(1000, 'b')
  leader.reportAt(11_000, 'a')
  t.equal(leader.coresAt(20_000), 2)
  t.equal(leader.coresAt(30_000), 1)
})

t.test('the value read from a URL is recorded until a read fails or polling stops', async (t) => {
  const leader = newLeader()
  leader.readUrlAt(19_000, 7)
  const values = [20_000, 30_000, 40_000, 50_000].map((atMs) => leader.urlValueAt(atMs))
  t.same(values, [7, 7, 7, undefined])
  leader.readUrlAt(51_000, 8)
  leader.readUrlAt(59_000, null)
  t.equal(leader.urlValueAt(60_000), undefined)
})
