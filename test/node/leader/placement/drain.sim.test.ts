/** Draining machines in simulated clusters, with all invariants checked. */
import t from 'tap'
import type { MachinesResponse } from '../../../../src/node/api/response-schemas.ts'
import { machines, placements, units } from '../../../../src/core/records/keyspace.ts'
import type { MachineRecord } from '../../../../src/core/records/schemas/machine.ts'
import type { UnitRecord } from '../../../../src/core/records/schemas/unit.ts'
import { readLabels } from '../../../../src/core/reconcile/labels.ts'
import { keyOf } from '../../../sim/committed-records.ts'
import {
  startCluster,
  timeoutMs,
  eventMessages,
  write,
} from '../../../sim/helpers/cluster-helpers.ts'
import type { SimulatedMachine } from '../../../sim/machine.ts'
import {
  waitUntilUnitsRunExactlyOnce,
  startUnit,
  request,
  unitFile,
} from '../../../sim/helpers/unit-helpers.ts'
import { instances, unitFiles } from '../../../sim/actors/unit-files.ts'
import type { SimulatedCluster } from '../../../sim/cluster.ts'

const names = [...instances, 'cache.service', 'web.service', 'report.service']

/** The number of running containers of each unit in the whole cluster. */
function copyCounts(cluster: SimulatedCluster): ReadonlyMap<string, number> {
  const counts = new Map<string, number>(names.map((name) => [name, 0]))
  for (const { engine } of cluster.machines) {
    for (const { labels } of engine.running) {
      const unit = readLabels(labels)?.unit ?? ''
      if (counts.has(unit)) counts.set(unit, (counts.get(unit) ?? 0) + 1)
    }
  }
  return counts
}

const runsOn = ({ engine }: SimulatedMachine, unit: string): boolean =>
  engine.running.some(({ labels }) => readLabels(labels)?.unit === unit)

const eachRunsOnce = (cluster: SimulatedCluster): boolean =>
  [...copyCounts(cluster).values()].every((count) => count === 1)
const unitsPlacedOn = (cluster: SimulatedCluster, { id }: SimulatedMachine): string[] =>
  cluster.records.placements.values.flatMap(({ machine, unit }) =>
    machine === id && unit !== 'everywhere.service' ? [unit] : [],
  )

async function startAll(cluster: SimulatedCluster): Promise<void> {
  const files = new Map(unitFiles(cluster.machines[0]!.id).map(({ name, file }) => [name, file]))
  for (const name of names) {
    const file = files.get(name) ?? files.get('hello@.service') ?? ''
    const record = { v: 1, name, file, hash: name, desired: 'launched', submittedMs: 0 } as const
    await write(cluster, units.put(record, name))
  }
  t.ok(await cluster.runUntil(() => eachRunsOnce(cluster), timeoutMs), 'all units run')
}

async function drain(
  cluster: SimulatedCluster,
  { id }: SimulatedMachine,
  drainRecord: MachineRecord['drain'] = { sinceMs: 1 },
): Promise<void> {
  const record = cluster.records.machines.values.find((each) => each.id === id)
  if (record !== undefined)
    await write(cluster, machines.put({ ...record, drain: drainRecord }, id))
}

t.test(
  'during a drain every unit keeps running, and ends up as one copy on another machine',
  async (t) => {
    const cluster = await startCluster(5)
    await startAll(cluster)
    const [busiest] = cluster.machines.toSorted(
      (a, b) => unitsPlacedOn(cluster, b).length - unitsPlacedOn(cluster, a).length,
    ) as [SimulatedMachine]
    const unitsToMove = unitsPlacedOn(cluster, busiest)
    t.ok(unitsToMove.length > 0)
    await drain(cluster, busiest)
    /**
     * Units whose placement was removed before the replacement ran. `web.service` is not checked: it must run
     * on the same machine as `cache.service`, so it stops while both move.
     */
    const removedTooEarly = new Set<string>()
    const prefix = `${placements.prefix}${busiest.id}/`
    cluster.records.onRevision(({ events }) => {
      for (const { kind, key } of events.map((event) => ({ ...event, key: keyOf(event) }))) {
        const unit = key.startsWith(prefix) ? key.slice(prefix.length) : ''
        const isGone = kind === 'delete' && names.includes(unit) && unit !== 'web.service'
        const otherMachines = cluster.machines.filter((machine) => machine !== busiest)
        if (isGone && !otherMachines.some((machine) => runsOn(machine, unit)))
          removedTooEarly.add(unit)
      }
    })
    const unitsWithoutCopy = new Set<string>()
    const isEmpty = (): boolean => {
      for (const [name, count] of copyCounts(cluster)) {
        if (count === 0 && name !== 'web.service') unitsWithoutCopy.add(name)
      }
      return unitsPlacedOn(cluster, busiest).length === 0
    }
    t.ok(await cluster.runUntil(isEmpty, timeoutMs), 'the machine has no units')
    t.same([...removedTooEarly, ...unitsWithoutCopy], [])
    t.ok(await cluster.runUntil(() => eachRunsOnce(cluster), timeoutMs), 'each unit runs once')
    await cluster.runFor(3000)
    t.ok(eachRunsOnce(cluster))
    t.same(unitsPlacedOn(cluster, busiest), [])
  },
)

t.test('a drain continues after a restart of the machine’s agent', async (t) => {
  const cluster = await startCluster(5)
  await startAll(cluster)
  const followers = cluster.machines.filter((machine) => machine !== cluster.leader?.machine)
  const machine = followers.find((each) => unitsPlacedOn(cluster, each).length > 0) ?? followers[0]!
  await drain(cluster, machine)
  machine.crash()
  await cluster.runFor(500)
  machine.startIfStopped()
  t.ok(
    await cluster.runUntil(
      () => unitsPlacedOn(cluster, machine).length === 0 && eachRunsOnce(cluster),
      timeoutMs,
    ),
  )
  const record = cluster.records.machines.values.find(({ id }) => id === machine.id)
  t.ok(record?.drain !== undefined && record.status === 'ready')
  t.ok((await eventMessages(cluster, 'machine.ready')).length > 0)
})

t.test('a unit that fits on no other machine is stopped at the drain deadline', async (t) => {
  const cluster = await startCluster(5)
  const machine = cluster.machines.find((each) => each !== cluster.leader?.machine)!
  const { file } = unitFiles(machine.id).find(({ name }) => name === 'here.service')!
  const pinned = {
    v: 1,
    name: 'here.service',
    file,
    hash: 'h',
    desired: 'launched',
    submittedMs: 0,
  }
  await write(cluster, units.put(pinned as UnitRecord, 'here.service'))
  t.ok(await cluster.runUntil(() => runsOn(machine, 'here.service'), timeoutMs))
  const leadersClock = cluster.leader!.machine.process!.clock
  const sinceMs = leadersClock.wallMs()
  await drain(cluster, machine, { sinceMs, deadlineMs: sinceMs + 8000 })
  await cluster.runFor(5000)
  t.ok(runsOn(machine, 'here.service'), 'it runs until the deadline')
  const isGone = (): boolean => !runsOn(machine, 'here.service')
  t.ok(await cluster.runUntil(isGone, 8000), 'it is stopped soon after the deadline')
})

t.test('an event reports that a unit was preempted', async (t) => {
  const cluster = await startCluster(5)
  const machine = cluster.machines[0]!
  const memoryOfMachine = (): number =>
    cluster.records.machines.values.find(({ id }) => id === machine.id)?.memoryBytes ?? 0
  const startWithPriority = async (name: string, priority: number): Promise<void> => {
    const { file: plain } = unitFiles(machine.id).find((each) => each.name === 'here.service')!
    const file = `${plain}Priority=${priority}\nMemory=${memoryOfMachine()}\n`
    const record = { v: 1, name, file, hash: name, desired: 'launched', submittedMs: 0 } as const
    await write(cluster, units.put(record, name))
  }
  await startWithPriority('low.service', 20)
  t.ok(await cluster.runUntil(() => runsOn(machine, 'low.service'), timeoutMs))
  await startWithPriority('high.service', 80)
  const isDone = (): boolean => runsOn(machine, 'high.service') && !runsOn(machine, 'low.service')
  t.ok(await cluster.runUntil(isDone, timeoutMs))
  t.match(await eventMessages(cluster, 'unit.preempted'), [
    /^low\.service leaves .*high\.service has a higher priority/,
  ])
})

t.test('a unit that cannot start does not delay a drain', async (t) => {
  const cluster = await startCluster(3)
  for (const { engine } of cluster.machines) {
    engine.publish('endless:1')
    engine.stallPulls('endless:1')
  }
  await startUnit(cluster, 'endless.service', unitFile('', { image: 'endless:1' }))
  const machineOfUnit = (): SimulatedMachine | undefined =>
    cluster.machines.find((machine) => unitsPlacedOn(cluster, machine).includes('endless.service'))
  t.ok(await cluster.runUntil(() => machineOfUnit() !== undefined, timeoutMs))
  await cluster.runFor(2000)
  const machine = machineOfUnit()!
  await drain(cluster, machine)
  t.ok(await cluster.runUntil(() => unitsPlacedOn(cluster, machine).length === 0, timeoutMs))
  t.ok(machineOfUnit() !== undefined, 'it is placed on another machine')
})

t.test('a drain ends only when all containers have stopped', async (t) => {
  const cluster = await startCluster(3)
  // The program ignores SIGTERM.
  const file = '[Service]\nTimeoutStopSec=10\nExecStart=/usr/bin/docker run busybox:jangada\n'
  await startUnit(cluster, 'slow.service', file)
  await waitUntilUnitsRunExactlyOnce(cluster, 'slow.service')
  await cluster.runFor(1000)
  const machine = cluster.machines.find((each) => runsOn(each, 'slow.service'))!
  await drain(cluster, machine)
  const unitsToMove = async (): Promise<number | undefined> => {
    const response = await request<MachinesResponse>(cluster, 'GET', '/v1/machines')
    return response.machines.find(({ id }) => id === machine.id)?.unitsToMove
  }
  while ((await unitsToMove()) !== 0) await cluster.runFor(20)
  t.notOk(runsOn(machine, 'slow.service'))
})

t.test(
  'a unit that crashes once during a drain keeps running until its replacement has pulled its image',
  async (t) => {
    const cluster = await startCluster(3)
    for (const { engine } of cluster.machines) engine.publish('big:1')
    const file = unitFile('', { image: 'big:1', service: 'Restart=always\nRestartSec=1' })
    await startUnit(cluster, 'big.service', file)
    await waitUntilUnitsRunExactlyOnce(cluster, 'big.service')
    await cluster.runFor(30_000)
    const machine = cluster.machines.find((each) => runsOn(each, 'big.service'))!
    for (const other of cluster.machines) if (other !== machine) other.engine.stallPulls('big:1')
    // Copying the image from this machine takes longer than the crash and the restart.
    machine.engine.imageStore.saveMs = 20_000
    await drain(cluster, machine)
    await cluster.runFor(5000)
    machine.engine.killContainer(machine.engine.running[0]!.id)
    await cluster.runFor(10_000)
    t.ok(runsOn(machine, 'big.service'))
    for (const other of cluster.machines) other.engine.resumePulls()
    t.ok(await cluster.runUntil(() => unitsPlacedOn(cluster, machine).length === 0, timeoutMs))
  },
)

/** Starts the units, and drains the first unit's machine. From then on, new containers of that unit exit with 1. */
async function drainWithFailingReplacement(files: Readonly<Record<string, string>>) {
  const cluster = await startCluster(3)
  for (const [name, file] of Object.entries(files)) await startUnit(cluster, name, file)
  await cluster.runFor(2000)
  const [first] = Object.keys(files)
  const original = cluster.machines.find((each) => unitsPlacedOn(cluster, each).includes(first!))!
  const failure = { isActive: true }
  for (const { engine } of cluster.machines) {
    engine.programOf = ({ Labels = {} }) =>
      failure.isActive && readLabels(Labels)?.unit === first
        ? [{ kind: 'exit', code: 1 }]
        : undefined
  }
  await drain(cluster, original)
  await cluster.runFor(5000)
  const isDrained = () => unitsPlacedOn(cluster, original).length === 0
  return { cluster, original, failure, isDrained }
}

t.test('the next drain retries the failed move of a unit that has a sidecar', async (t) => {
  const { cluster, original, failure, isDrained } = await drainWithFailingReplacement({
    'web.service': unitFile('', { service: 'Restart=no' }),
    'sidecar.service': unitFile('MachineOf=web.service'),
  })
  t.ok(runsOn(original, 'web.service'))
  failure.isActive = false
  await request(cluster, 'POST', `/v1/machines/${original.id}/undrain`, {})
  await cluster.runFor(3000)
  await drain(cluster, original)
  t.ok(await cluster.runUntil(isDrained, timeoutMs))
})

t.test('a failed replacement is retried, while MachineOf= units keep running', async (t) => {
  const files = {
    'web.service': unitFile('', { service: 'Restart=no' }),
    'sidecar.service': unitFile('MachineOf=web.service'),
    'logger.service': unitFile('MachineOf=sidecar.service'),
  }
  const { cluster, original, failure, isDrained } = await drainWithFailingReplacement(files)
  const allRunOn = (machine: SimulatedMachine): boolean =>
    Object.keys(files).every((name) => runsOn(machine, name))
  t.notOk(await cluster.runUntil(() => !allRunOn(original), 10_000), 'the originals keep running')
  failure.isActive = false
  t.ok(await cluster.runUntil(isDrained, timeoutMs))
  t.ok(cluster.machines.some((each) => each !== original && allRunOn(each)))
})

t.test('a failed replacement does not stop the only copy of a MachineOf= unit', async (t) => {
  const { cluster, failure, isDrained } = await drainWithFailingReplacement({
    'web.service': unitFile('', { service: 'Restart=no' }),
    'db.service': unitFile('MachineOf=web.service\nFencing=stop'),
  })
  const isDown = (): boolean => !cluster.machines.some((each) => runsOn(each, 'db.service'))
  t.notOk(await cluster.runUntil(isDown, 20_000))
  failure.isActive = false
  t.ok(await cluster.runUntil(isDrained, 60_000), 'the replacement is tried again')
})

t.test('an ended unit does not delay a drain, even if its replacement fails', async (t) => {
  const file = unitFile('', { service: 'Restart=no\nRemainAfterExit=yes', command: 'true' })
  const { isDrained } = await drainWithFailingReplacement({ 'setup.service': file })
  t.ok(isDrained())
})

t.test('a unit that follows a global unit leaves a draining machine', async (t) => {
  const cluster = await startCluster(3)
  await startUnit(cluster, 'proxy.service', unitFile('Global=true'))
  await startUnit(cluster, 'web.service', unitFile('MachineOf=proxy.service'))
  await cluster.runFor(2000)
  const original = cluster.machines.find((each) => runsOn(each, 'web.service'))!
  await drain(cluster, original)
  t.ok(await cluster.runUntil(() => !runsOn(original, 'web.service'), timeoutMs))
})

for (const change of ['cancelled', 'extended to the new machine']) {
  t.test(`a sidecar keeps its container when a drain is ${change}`, async (t) => {
    const cluster = await startCluster(3)
    for (const { engine } of cluster.machines) engine.publish('big:1')
    // If two copies run, a tie would favour the machine with the lower id.
    const original = cluster.machines.toSorted((a, b) => (a.id < b.id ? -1 : 1)).at(-1)!
    const others = cluster.machines.filter((each) => each !== original)
    const undrain = ({ id }: SimulatedMachine) =>
      request(cluster, 'POST', `/v1/machines/${id}/undrain`, {})
    for (const other of others) await drain(cluster, other)
    await startUnit(cluster, 'web.service', unitFile('', { image: 'big:1' }))
    await startUnit(cluster, 'sidecar.service', unitFile('MachineOf=web.service'))
    await cluster.runFor(5000)
    const containers = () => original.engine.running.map(({ id }) => id)
    const before = containers()
    t.equal(before.length, 2)
    original.engine.imageStore.saveMs = 60_000
    for (const other of others) {
      other.engine.stallPulls('big:1')
      await undrain(other)
    }
    await drain(cluster, original)
    await cluster.runFor(5000)
    const target = others.find((each) => runsOn(each, 'sidecar.service'))!
    await (change === 'cancelled' ? undrain(original) : drain(cluster, target))
    await cluster.runFor(5000)
    t.same(containers(), before)
  })
}
