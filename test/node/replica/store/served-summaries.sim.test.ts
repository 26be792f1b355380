import t from 'tap'
import { fromUtf8 } from '../../../../src/base/encoding/bytes.ts'
import { revision } from '../../../../src/base/ids.ts'
import { machines, overlaySubnets } from '../../../../src/core/records/keyspace.ts'
import { machineSummaries } from '../../../../src/core/records/summaries.ts'
import type { EventBatch } from '../../../../src/core/store/types.ts'
import { ServedSummaries } from '../../../../src/node/replica/store/served-summaries.ts'
import { WatchHub } from '../../../../src/node/replica/member/watch-hub.ts'
import { LocalStore } from '../../../support/local-store.ts'
import { SimulatedCluster } from '../../../sim/cluster.ts'
import { clusterInvariants } from '../../../sim/invariants/all.ts'
import { write } from '../../../sim/helpers/cluster-helpers.ts'

const shape = { machines: 4, voters: 3, workers: 1 } as const
const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
t.ok(await cluster.start())
const { store, machine } = cluster.leader!
const served = new ServedSummaries(store.member, machine.process!.clock)
const id = 'e'.repeat(32)
const own = machines.read(cluster.records.get(machines.key(machine.id))!)!.value
const put = (change: Partial<typeof own>) =>
  write(cluster, machines.put({ ...own, id, status: 'lost', ...change }, id))

function watch(watcher: string, signal: AbortSignal): EventBatch[] {
  const batches: EventBatch[] = []
  const request = {
    ...machineSummaries.range,
    fromRevision: revision(store.member.store.revision + 1),
  }
  void (async () => {
    for await (const batch of served.watch(watcher, request, signal)) batches.push(batch)
  })()
  return batches
}

const valuesOf = (batches: readonly EventBatch[]) =>
  batches
    .flatMap(({ events }) => events)
    .map((each) =>
      each.kind === 'put' ? (JSON.parse(fromUtf8(each.item.value)) as typeof own) : undefined,
    )

t.test('a watch gets only the summary, and only when that changes', async (t) => {
  const stop = new AbortController()
  const batches = watch('a', stop.signal)
  for (const change of [{ name: 'one' }, { name: 'one', cpus: 99 }, { name: 'two' }])
    await put(change)
  await write(cluster, { kind: 'delete', key: machines.key(id) })
  await put({ name: 'two' })
  await cluster.runFor(100)
  t.strictSame(
    valuesOf(batches).map((each) => each?.name),
    ['one', 'two', undefined, 'two'],
  )
  t.notOk(valuesOf(batches).some((each) => each?.cpus))
  stop.abort()
})

t.test('a write that changes no summary causes no message', async (t) => {
  await put({ name: 'same' })
  const stop = new AbortController()
  const batches = watch('a', stop.signal)
  for (let cpus = 1; cpus <= 10; cpus += 1) await put({ name: 'same', cpus })
  await cluster.runFor(100)
  t.ok(batches.length <= 1, 'only a progress notification may come')
  stop.abort()
})

t.test('many machines get a burst of changes in few messages, and in its order', async (t) => {
  const stops = Array.from({ length: 500 }, () => new AbortController())
  const all = stops.map(({ signal }, at) => watch(`m${at}`, signal))
  const names = Array.from({ length: 30 }, (_, at) => `name-${at}`)
  for (const name of names) await put({ name })
  await cluster.runFor(2000)
  t.ok(all.every((batches) => batches.length <= 3))
  t.strictSame(
    new Set(
      all.map((batches) =>
        valuesOf(batches)
          .map((each) => each?.name)
          .join(),
      ),
    ),
    new Set([names.join()]),
  )
  for (const stop of stops) stop.abort()
})

t.test('a machine with many watches does not delay another', async (t) => {
  const stops = Array.from({ length: 2000 }, () => new AbortController())
  const all = stops.map(({ signal }, at) => watch(at < 1999 ? 'greedy' : 'other', signal))
  await put({ name: 'new' })
  await cluster.runFor(100)
  t.equal(valuesOf(all.at(-1)!).length, 1)
  for (const stop of stops) stop.abort()
})

t.test('a worker gets only summaries, both in its list and in its watch', async (t) => {
  await put({ name: 'watched' })
  await cluster.runFor(100)
  const known = cluster.machines[3]!.process!.core!.machines
  t.equal(known.get(id)?.value.name, 'watched')
  t.notOk(known.values.some((each) => 'cpus' in each))
})

t.test('new subnets for all machines reach a few machines at a time', async (t) => {
  const local = new LocalStore()
  const hub = new WatchHub(() => local.store)
  const member = { store: local.store, watch: hub.watch.bind(hub) }
  const summaries = new ServedSummaries(member, machine.process!.clock)
  const ids = Array.from({ length: 250 }, (_, at) => String(at).padStart(32, '0'))
  const request = { ...overlaySubnets.range, fromRevision: revision(local.store.revision + 1) }
  let records = 0
  const receive = async (watcher: string): Promise<void> => {
    const { value } = await summaries.watch(watcher, request, new AbortController().signal).next()
    records += (value as EventBatch).events.length
  }
  for (const each of ids) void receive(each)
  await cluster.runFor(10)
  local.put(...ids.map((each) => overlaySubnets.put({ v: 1, machine: each, subnet: '' }, each)))
  for await (const batch of local.watch(request, new AbortController().signal)) {
    hub.publish(batch)
    break
  }
  await cluster.runFor(950)
  t.ok(records <= 25_000, `${records} records in the first second`)
  t.ok(await cluster.runUntil(() => records === 250 * 250, 3000))
})
