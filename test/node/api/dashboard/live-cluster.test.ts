import { setImmediate } from 'node:timers/promises'
import t from 'tap'
import { SeededRandom } from '../../../support/random.ts'
import { sameJson } from '../../../../src/base/encoding/same-json.ts'
import * as keyspace from '../../../../src/core/records/keyspace.ts'
import type { Operation } from '../../../../src/core/store/types.ts'
import { countHealths, healthOf } from '../../../../src/node/api/dashboard/health.ts'
import { LiveCluster } from '../../../../src/node/api/dashboard/live-cluster.ts'
import { unitRows } from '../../../../src/node/api/rows.ts'
import { readClusterWithFiles } from '../../../../src/node/cluster-state/cluster-records.ts'
import { runs } from '../../../support/unit-state.ts'
import {
  clock,
  ids,
  machine,
  makeNode,
  type Node,
  placement,
  putUnitState,
  unitFile,
} from '../fixture.ts'
import { putInstance, putJob } from '../sample-jobs.ts'

/** Returns a random write or deletion of a record that affects the dashboard's table of units. */
function randomChange(node: Node, random: SeededRandom): Operation {
  const unit = random.pick(['a.service', 'b@1.service', 'data.service'])
  const [name, id] = random.pick(Object.entries(ids))
  const file = unitFile(unit === 'data.service' ? '-v data:/data busybox' : 'busybox')
  const desired = random.pick(['inactive', 'launched'] as const)
  const needs = { memoryBytes: 0, nanoCpus: 0, ports: [] }
  const crash = { failures: [], untilMs: 0, startLimitHit: false, message: 'exit code 1' }
  const put = random.pick([
    keyspace.units.put({ v: 1, name: unit, file, hash: 'h', desired, submittedMs: 1 }, unit),
    placement(unit, id),
    putUnitState(node, unit, id, { run: random.pick([runs.running, runs.failed, runs.unknown]) }),
    machine(id, name, { status: random.pick(['ready', 'lost', 'left'] as const) }),
    keyspace.leavingUnits.put({ v: 1, unit, machine: id, needs, sinceMs: 1 }, id, unit),
    keyspace.crashes.put({ v: 1, unit, hash: 'h', ...crash }, unit),
    keyspace.volumes.put(
      { v: 1, name: 'data', machine: ids.n2, driver: '', unit, sinceMs: 1 },
      ids.n2,
      'data',
    ),
  ])
  return put.kind === 'put' && random.pick([true, false]) ? { kind: 'delete', key: put.key } : put
}

t.test('after random changes, the incrementally updated rows match a full read', async (t) => {
  const node = await makeNode()
  const random = new SeededRandom(1)
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  let changed = Promise.withResolvers<void>()
  const live: LiveCluster = new LiveCluster(node.context, () => {
    if (live.progress === 'all') changed.resolve()
  })
  live.start(stop.signal)
  await changed.promise
  const sorted = (rows: readonly object[]): string[] =>
    rows.map((row) => JSON.stringify(row)).toSorted()
  const differences: object[] = []
  for (let step = 0; step < 1000 && differences.length === 0; step += 1) {
    const before = node.store.store.revision
    changed = Promise.withResolvers()
    node.store.put(randomChange(node, random))
    if (node.store.store.revision === before) continue
    await changed.promise
    const expected = sorted(unitRows(await readClusterWithFiles({ store: node.store, clock })))
    const rows = live.units.sorted.flatMap((unit) => unit.rows)
    const found = sorted(rows)
    const { total, services } = live.units.groups
    if (!sameJson(total, countHealths(rows, healthOf))) differences.push({ step, total })
    const names = [...services.values()].flat().map(({ name }) => name)
    if (
      names.join() !==
      live.units.sorted
        .map(({ name }) => name)
        .toSorted()
        .join()
    )
      differences.push({ step, names })
    if (found.join() !== expected.join()) differences.push({ step, found, expected })
  }
  t.same(differences, [])
})

t.test('job instances trigger no rebuild of the pages, and leave nothing behind', async (t) => {
  const node = await makeNode()
  const job = putJob(node, 'load', { total: 9 })
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  let changes = 0
  const live = new LiveCluster(node.context, () => (changes += 1))
  live.start(stop.signal)
  const until = async (isDone: () => boolean): Promise<void> => {
    while (!isDone()) await setImmediate()
  }
  await until(() => live.progress === 'all')
  const before = changes
  const { jobInstances } = live.units
  const unit = putInstance(node, job, 1)
  node.store.put(placement(unit, ids.n1))
  await until(() => jobInstances.onMachine(ids.n1).get('load') === 1)
  node.store.put({ kind: 'delete', key: keyspace.units.key(unit) })
  await until(() => jobInstances.of('load').size === 0)
  t.same(live.units.sorted, [], 'an instance that is still stopping is not listed as a unit')
  node.store.put({ kind: 'delete', key: keyspace.placements.key(ids.n1, unit) })
  await until(() => live.units.get(unit) === undefined)
  t.same([changes - before, jobInstances.onMachine(ids.n1).size], [0, 0])
})
