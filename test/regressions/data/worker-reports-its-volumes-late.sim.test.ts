/**
 * The bug: a worker could write one record in ten seconds, and its report on volumes counted as one. The rounds of a few
 * standbys, or the progress of a long copy, used that up. Each phase of a move or a failover then took ten seconds, while
 * the units were stopped.
 */
import t from 'tap'
import * as keyspace from '../../../src/core/records/keyspace.ts'
import { writeBudgets } from '../../../src/core/records/worker-access.ts'
import type { Compare } from '../../../src/core/store/types.ts'
import {
  decideAndCommit,
  readRecord,
  unchanged,
} from '../../../src/node/cluster-state/record-access.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import { startUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'
import {
  begin,
  settled,
  startVolumeCluster,
  startWriter,
  untilCopied,
  untilPhase,
} from '../../sim/helpers/volume-helpers.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'

t.test('a worker that has reported many rounds takes a volume over at once', async (t) => {
  const cluster = await startVolumeCluster(5, 2)
  const exclusions = cluster.machines.slice(0, 3).map(({ id }) => `ExcludeMachineID=${id}`)
  await startWriter(cluster, ['VolumeCopyInterval=1s', ...exclusions].join('\n'))
  const [standby] = await untilCopied(cluster)
  await cluster.runFor(180_000)
  const move = await begin(cluster, { kind: 'move', volume: 'data', to: standby!.id })
  const { phase, stoppedMs, resumedMs } = await untilPhase(cluster, move, 'starting')
  t.equal(phase, 'starting')
  t.ok(resumedMs! - stoppedMs! < 5000, `the units were stopped for ${resumedMs! - stoppedMs!} ms`)
})

/** Writes the worker's own report again, at least `bytes` long. */
function writeReport(
  cluster: SimulatedCluster,
  { id, process }: SimulatedMachine,
  bytes: number,
  padding: readonly Compare[] = [],
) {
  const { store } = process!.core!
  const copy = { set: '0'.repeat(16), error: 'x'.repeat(200) }
  const copies = Array.from({ length: Math.ceil(bytes / 200) }, () => copy)
  const report = { v: 1 as const, machine: id, copies, steps: [], aside: [] }
  const written = decideAndCommit(store, async () => ({
    value: undefined,
    compare: [
      ...padding,
      unchanged(keyspace.volumeStores.key(id), await readRecord(store, keyspace.volumeStores, id)),
    ],
    then: [keyspace.volumeStores.put(report, id)],
  }))
  return settled(cluster, written)
}

t.test('a worker cannot fill the store with large reports, and can still register', async (t) => {
  const cluster = await startVolumeCluster(4, 1)
  const worker = cluster.machines[3]!
  const flood = async (): Promise<void> => {
    for (let count = 0; count < 200; count += 1) await writeReport(cluster, worker, 50_000)
  }
  await t.rejects(flood(), { code: 'JGD_OVERLOADED' })
  const { store } = worker.process!.core!
  const register = () =>
    decideAndCommit(store, async () => {
      const stored = (await readRecord(store, keyspace.machines, worker.id))!
      const then = [keyspace.machines.put(stored.value, worker.id)]
      return { value: undefined, compare: [unchanged(stored.key, stored)], then }
    })
  for (let count = 0; count < 10; count += 1) await t.resolves(settled(cluster, register()))
})

t.test('a worker also pays for the comparisons of a write', async (t) => {
  const cluster = await startVolumeCluster(4, 1)
  const worker = cluster.machines[3]!
  const padding = Array.from({ length: 100 }, () =>
    unchanged(keyspace.volumes.key(worker.id, 'x'.repeat(255)), undefined),
  )
  const flood = async (): Promise<void> => {
    for (let count = 0; count < 400; count += 1) await writeReport(cluster, worker, 0, padding)
  }
  await t.rejects(flood(), { code: 'JGD_OVERLOADED' })
})

t.test('a standby of many volumes stays within the budget of a worker', async (t) => {
  const cluster = await startVolumeCluster(5, 2)
  const exclusions = cluster.machines.slice(0, 3).map(({ id }) => `ExcludeMachineID=${id}`)
  const names = Array.from({ length: 24 }, (_, at) => `data${at}`)
  for (const name of names) {
    const rules = ['VolumeCopyInterval=1s', ...exclusions].join('\n')
    await startUnit(cluster, `${name}.service`, unitFile(rules, { flags: `-v ${name}:/data` }))
  }
  for (const name of names) await untilCopied(cluster, name)
  await cluster.runFor(30_000)
  const key = keyspace.volumeStores.key(cluster.machines[4]!.id)
  const revisions = new Set<number>()
  for (let ms = 0; ms < 10_000; ms += 10) {
    await cluster.runFor(10)
    revisions.add(cluster.records.volumeStores.items.get(key)!.modRevision)
  }
  const perSecond = revisions.size / 10
  // Each write costs at least one token.
  t.ok(perSecond > 1 && perSecond < writeBudgets.volumes.perSecond, `${perSecond} reports a second`)
})
