/**
 * `Fencing=stop` in simulated clusters. The fencer, a process beside the agent, stops a fenced unit when its machine
 * loses contact with the cluster. Whatever the fault, a second copy of the unit never starts while the first one runs;
 * the invariant `never twice` checks this. In the end, exactly one copy runs. Fencing never stops a unit without
 * `Fencing=stop`.
 */
import t from 'tap'
import { machines, units } from '../../../src/core/records/keyspace.ts'
import { readLabels } from '../../../src/core/reconcile/labels.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import { startCluster, timeoutMs, eventMessages, write } from '../../sim/helpers/cluster-helpers.ts'
import { nonLeaders, request, startUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'
import { unitFiles } from '../../sim/actors/unit-files.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'

const fencedUnit = 'alone.service'
const unfencedUnit = 'report.service'
/** Longer than every fencing deadline. */
const longMs = 6000

const machinesWith = (cluster: SimulatedCluster, unit: string): SimulatedMachine[] =>
  cluster.machines.filter(({ engine }) =>
    engine.running.some(({ labels }) => readLabels(labels)?.unit === unit),
  )

async function putUnit(
  cluster: SimulatedCluster,
  name: string,
  isStarted = true,
  edit = '',
): Promise<void> {
  const found = unitFiles(cluster.machines[0]!.id).find((each) => each.name === name)
  const file = `${found?.file ?? ''}${edit}`
  const desired = isStarted ? 'launched' : 'inactive'
  const hash = name + edit
  await write(cluster, units.put({ v: 1, name, file, hash, desired, submittedMs: 0 }, name))
}

/**
 * Starts five machines and both units. `original` is the machine that runs the fenced unit. That machine is the
 * leader only if `onLeader` is true.
 */
async function startWithUnits(
  onLeader = false,
  voters: 3 | 5 = 3,
): Promise<{ cluster: SimulatedCluster; original: SimulatedMachine }> {
  const cluster = await startCluster(5, voters)
  await putUnit(cluster, fencedUnit)
  await putUnit(cluster, unfencedUnit)
  const runs = (): boolean =>
    machinesWith(cluster, fencedUnit).length === 1 &&
    machinesWith(cluster, unfencedUnit).length === 1
  t.ok(await cluster.runUntil(runs, timeoutMs), 'both units run')
  const original = machinesWith(cluster, fencedUnit)[0]!
  const hasExpectedLeader = (): boolean => (cluster.leader?.machine === original) === onLeader
  if (!hasExpectedLeader()) {
    const nextLeader = onLeader ? original : cluster.machines.find((each) => each !== original)
    const id = nextLeader?.process?.core?.memberId
    if (id !== undefined && id > 0) cluster.leader?.store.member.transferTo(id)
  }
  await cluster.runUntil(hasExpectedLeader, 5000)
  await cluster.runFor(500)
  return { cluster, original }
}

const otherHosts = (cluster: SimulatedCluster, machine: SimulatedMachine): string[] =>
  cluster.machines.flatMap((each) => (each === machine ? [] : [each.host]))

const runsElsewhere = (cluster: SimulatedCluster, original: SimulatedMachine) => (): boolean =>
  machinesWith(cluster, fencedUnit).some((each) => each !== original)
const hasOneCopy = (cluster: SimulatedCluster) => (): boolean =>
  machinesWith(cluster, fencedUnit).length === 1

t.test(
  'the fencer stops the unit of a partitioned machine, and then a replacement starts',
  async (t) => {
    const { cluster, original } = await startWithUnits()
    cluster.network.partition([original.host], otherHosts(cluster, original))
    t.ok(
      await cluster.runUntil(() => machinesWith(cluster, fencedUnit).length === 0, timeoutMs),
      'it is stopped',
    )
    t.ok(await cluster.runUntil(runsElsewhere(cluster, original), timeoutMs), 'it starts elsewhere')
    t.ok(original.fencer.kills > 0)
    cluster.network.healAll()
    t.ok(
      await cluster.runUntil(
        () => original.engine.all.length === 0 || hasOneCopy(cluster)(),
        timeoutMs,
      ),
    )
    await cluster.runFor(longMs)
    t.notOk(machinesWith(cluster, fencedUnit).includes(original), 'it does not move back by itself')
    t.ok(hasOneCopy(cluster)())
    t.match(await eventMessages(cluster, 'unit.fenced'), [/^alone\.service was stopped on/])
  },
)

t.test('a fenced unit prepares no start while its machine is cut off', async (t) => {
  const cluster = await startCluster(3, 3)
  const [machine] = nonLeaders(cluster) as [SimulatedMachine]
  await request(cluster, 'PUT', '/v1/secrets/key', { value: 'x', allowed: ['*'] })
  const file = unitFile(`Fencing=stop\nMachineID=${machine.id}`, { flags: '--secret key' })
  await startUnit(cluster, fencedUnit, file)
  t.ok(await cluster.runUntil(hasOneCopy(cluster), timeoutMs))
  cluster.network.partition([machine.host], otherHosts(cluster, machine))
  await cluster.runFor(25_000)
  cluster.network.healAll()
  t.ok(await cluster.runUntil(hasOneCopy(cluster), timeoutMs))
  await cluster.runFor(longMs)
  t.equal((await eventMessages(cluster, 'unit.fenced')).length, 1)
  t.same(await eventMessages(cluster, 'unit.secrets-unconfirmed'), [], 'no event claims a start')
})

t.test(
  'a unit without fencing keeps running on a partitioned machine, and has one copy afterwards',
  async () => {
    const { cluster } = await startWithUnits()
    const [runningMachine] = machinesWith(cluster, unfencedUnit) as [SimulatedMachine]
    cluster.network.partition([runningMachine.host], otherHosts(cluster, runningMachine))
    await cluster.runFor(longMs)
    t.ok(machinesWith(cluster, unfencedUnit).includes(runningMachine), 'it was not stopped')
    cluster.network.healAll()
    t.ok(await cluster.runUntil(() => machinesWith(cluster, unfencedUnit).length === 1, timeoutMs))
  },
)

t.test('a long timeout of a stop does not delay the fencer', async (t) => {
  const cluster = await startCluster(5)
  await cluster.runFor(3000)
  // Without `--init`, the container ignores its stop signal.
  await startUnit(
    cluster,
    fencedUnit,
    unitFile('Fencing=stop\nFencingTimeout=2s').replace('--init', ''),
  )
  t.ok(await cluster.runUntil(hasOneCopy(cluster), timeoutMs))
  const original = machinesWith(cluster, fencedUnit)[0]!
  const setState = (body: object) => request(cluster, 'POST', `/v1/units/${fencedUnit}/state`, body)
  await setState({ desired: 'loaded', stopGraceMs: 3_600_000 })
  await cluster.runFor(longMs)
  await setState({ desired: 'launched' })
  t.ok(machinesWith(cluster, fencedUnit).includes(original), 'the container is still stopping')
  cluster.network.partition([original.host], otherHosts(cluster, original))
  t.ok(await cluster.runUntil(runsElsewhere(cluster, original), timeoutMs))
  t.ok(hasOneCopy(cluster)())
})

t.test('a short partition does not stop or move the unit', async (t) => {
  const { cluster, original } = await startWithUnits()
  const [originalContainer] = original.engine.running.filter(
    ({ labels }) => readLabels(labels)?.unit === fencedUnit,
  )
  cluster.network.partition([original.host], otherHosts(cluster, original))
  await cluster.runFor(1200)
  cluster.network.healAll()
  await cluster.runFor(longMs)
  t.ok(
    original.engine.running.some(({ id }) => id === originalContainer?.id),
    'the same container still runs',
  )
})

t.test('a lost machine that registers again just before its deadline keeps its unit', async (t) => {
  // The partition begins at different times between two heartbeats.
  for (const delayMs of [0, 25, 60, 120, 180]) {
    const { cluster, original } = await startWithUnits()
    await cluster.runFor(delayMs)
    cluster.network.partition([original.host], otherHosts(cluster, original))
    await cluster.runFor(1550)
    cluster.network.healAll()
    await cluster.runFor(2000)
    t.equal(original.fencer.kills, 0, `after a delay of ${delayMs} ms`)
  }
})

t.test(
  'the unit is stopped even if a heartbeat is acknowledged just after the deadline',
  async (t) => {
    const slowUnit = 'alone-slow.service'
    const { cluster } = await startWithUnits()
    await putUnit(cluster, slowUnit)
    await putUnit(cluster, 'everywhere.service')
    const hasCopies = (unit: string, copies: number) => () =>
      machinesWith(cluster, unit).length === copies
    t.ok(await cluster.runUntil(hasCopies(slowUnit, 1), timeoutMs))
    t.ok(await cluster.runUntil(hasCopies('everywhere.service', 5), timeoutMs))
    const [original] = machinesWith(cluster, slowUnit) as [SimulatedMachine]
    const [originalContainer] = original.engine.running.filter(
      ({ labels }) => readLabels(labels)?.unit === slowUnit,
    )
    await cluster.runFor(500)
    cluster.network.partition([original.host], otherHosts(cluster, original))
    const isOverdue = (): boolean => {
      const { clock, agent } = original.process!
      return (
        clock.monotonicMs() - (agent?.lastAckedSentAtMs ?? 0) >=
        readLabels(originalContainer!.labels)!.fence!.timeoutMs
      )
    }
    t.ok(await cluster.runUntil(isOverdue, timeoutMs))
    cluster.network.healAll()
    t.ok(await cluster.runUntil(() => !isOverdue(), 1000), 'a heartbeat is acknowledged')
    // The exit of another container wakes the agent, which then stops the unit before its fencer answers. The reason
    // is the earlier gap between acknowledged heartbeats, although heartbeats have resumed by now. The invariant
    // `no unjustified stops` must remember that gap, or it would report this stop as a violation.
    const other = original.engine.running.find(({ id }) => id !== originalContainer?.id)
    original.engine.killContainer(other!.id)
    await cluster.runFor(longMs)
    t.notOk(original.engine.running.some(({ id }) => id === originalContainer?.id))
    t.equal(machinesWith(cluster, slowUnit).length, 1)
  },
)

for (const [what, directionOf] of [
  ['cannot send', (host: string) => [host, 'others']],
  ['cannot receive', (host: string) => ['others', host]],
] as const) {
  t.test(`the unit is stopped if its machine ${what}`, async (t) => {
    const { cluster, original } = await startWithUnits()
    for (const other of otherHosts(cluster, original)) {
      const [a, b] = directionOf(original.host)
      cluster.network.cut(
        a === 'others' ? other : original.host,
        b === 'others' ? other : original.host,
      )
    }
    t.ok(
      await cluster.runUntil(() => machinesWith(cluster, fencedUnit).length === 0, timeoutMs),
      'the unit is stopped',
    )
    t.ok(
      await cluster.runUntil(runsElsewhere(cluster, original), timeoutMs),
      'the unit starts elsewhere',
    )
    cluster.network.healAll()
    await cluster.runFor(longMs)
    t.ok(hasOneCopy(cluster)())
  })
}

t.test('a partitioned leader with a drifting clock is fenced', async (t) => {
  const { cluster, original } = await startWithUnits(true)
  original.setClockRate(0.991)
  for (const each of cluster.machines) if (each !== original) each.setClockRate(1.009)
  original.stepWallClock(-3_600_000)
  await cluster.runFor(1000)
  cluster.network.partition([original.host], otherHosts(cluster, original))
  t.ok(await cluster.runUntil(runsElsewhere(cluster, original), timeoutMs))
  original.stepWallClock(7_200_000)
  cluster.network.healAll()
  await cluster.runFor(longMs)
  t.ok(hasOneCopy(cluster)())
})

t.test("the fencer stops a paused agent's unit, and the agent does not restart it", async (t) => {
  const { cluster, original } = await startWithUnits()
  original.pause()
  t.ok(
    await cluster.runUntil(() => machinesWith(cluster, fencedUnit).length === 0, timeoutMs),
    'it is stopped',
  )
  t.ok(await cluster.runUntil(runsElsewhere(cluster, original), timeoutMs), 'it starts elsewhere')
  original.resume()
  await cluster.runFor(longMs)
  t.notOk(machinesWith(cluster, fencedUnit).includes(original))
  t.ok(hasOneCopy(cluster)())
})

t.test('the fencer stops the unit even if the agent has crashed', async (t) => {
  const { cluster, original } = await startWithUnits()
  original.crash()
  cluster.network.partition([original.host], otherHosts(cluster, original))
  t.ok(
    await cluster.runUntil(() => machinesWith(cluster, fencedUnit).length === 0, timeoutMs),
    'it is stopped',
  )
  original.start()
  t.ok(
    await cluster.runUntil(runsElsewhere(cluster, original), timeoutMs + 10_000),
    'it starts elsewhere',
  )
  cluster.network.healAll()
  await cluster.runFor(longMs)
  t.ok(hasOneCopy(cluster)())
})

t.test(
  'a restarted agent continues to use the running fencer, and the unit is not stopped',
  async (t) => {
    const { cluster, original } = await startWithUnits()
    const [originalContainer] = original.engine.running.filter(
      ({ labels }) => readLabels(labels)?.unit === fencedUnit,
    )
    original.crash()
    await cluster.runFor(300)
    original.start()
    await cluster.runFor(longMs)
    t.ok(
      original.engine.running.some(({ id }) => id === originalContainer?.id),
      'the same container still runs',
    )
  },
)

t.test('restarting all agents while a voter is off does not stop the unit', async (t) => {
  const cluster = await startCluster(3)
  await putUnit(cluster, fencedUnit)
  t.ok(await cluster.runUntil(hasOneCopy(cluster), timeoutMs))
  const [runningMachine] = machinesWith(cluster, fencedUnit) as [SimulatedMachine]
  const [poweredOff, ...others] = cluster.machines.toSorted(
    (a, b) => Number(a === runningMachine) - Number(b === runningMachine),
  )
  poweredOff!.losePower()
  await cluster.runFor(longMs)
  const [originalContainer] = runningMachine.engine.running.filter(
    ({ labels }) => readLabels(labels)?.unit === fencedUnit,
  )
  for (const machine of others) machine.crash()
  await cluster.runFor(700)
  for (const machine of others) machine.startIfStopped()
  await cluster.runFor(longMs)
  t.equal(runningMachine.fencer.kills, 0)
  const isTheSame = runningMachine.engine.running.some(({ id }) => id === originalContainer?.id)
  t.ok(isTheSame, 'the same container still runs')
})

t.test('a restart of the node does not stop the unit while the engine is slow', async (t) => {
  const { cluster, original } = await startWithUnits()
  original.crash()
  original.engine.list = () => new Promise(() => undefined)
  original.start()
  await cluster.runFor(longMs)
  t.equal(original.fencer.kills, 0)
  cluster.network.partition([original.host], otherHosts(cluster, original))
  t.ok(await cluster.runUntil(runsElsewhere(cluster, original), timeoutMs))
  t.equal(original.fencer.kills, 1)
})

t.test('if agent and fencer crash together, the restarted agent stops the unit', async (t) => {
  const { cluster, original } = await startWithUnits()
  const [originalContainer] = original.engine.running.filter(
    ({ labels }) => readLabels(labels)?.unit === fencedUnit,
  )
  original.crash()
  original.fencer.crash()
  cluster.network.partition([original.host], otherHosts(cluster, original))
  original.start()
  const stopped = (): boolean =>
    original.engine.running.every(({ id }) => id !== originalContainer?.id)
  t.ok(await cluster.runUntil(stopped, 2000))
  t.ok(
    await cluster.runUntil(runsElsewhere(cluster, original), timeoutMs),
    'then it starts elsewhere',
  )
  cluster.network.healAll()
  await cluster.runFor(longMs * 2)
  t.ok(hasOneCopy(cluster)())
})

t.test('the fencer stops the unit while the engine is down', async (t) => {
  const { cluster, original } = await startWithUnits()
  original.engine.crash()
  cluster.network.partition([original.host], otherHosts(cluster, original))
  t.ok(
    await cluster.runUntil(() => machinesWith(cluster, fencedUnit).length === 0, timeoutMs),
    'it is stopped',
  )
  t.ok(await cluster.runUntil(runsElsewhere(cluster, original), timeoutMs))
  original.engine.restart()
  cluster.network.healAll()
  await cluster.runFor(longMs)
  t.ok(hasOneCopy(cluster)())
})

t.test('a new leader restarts the full fencing wait before it starts a replacement', async (t) => {
  const { cluster, original } = await startWithUnits(false, 5)
  cluster.network.partition([original.host], otherHosts(cluster, original))
  // Without a new leader, the replacement would start 2.85 s after the last heartbeat.
  await cluster.runFor(2600)
  const { leader } = cluster
  leader?.machine.crash()
  t.ok(await cluster.runUntil(runsElsewhere(cluster, original), timeoutMs))
  leader?.machine.startIfStopped()
  cluster.network.healAll()
  await cluster.runFor(longMs)
  t.ok(hasOneCopy(cluster)())
})

t.test('when its machine drains, the unit stops before its replacement starts', async (t) => {
  const { cluster, original } = await startWithUnits()
  const record = cluster.records.machines.values.find(({ id }) => id === original.id)!
  await write(cluster, machines.put({ ...record, drain: { sinceMs: 1 } }, original.id))
  t.ok(await cluster.runUntil(runsElsewhere(cluster, original), timeoutMs))
  t.ok(hasOneCopy(cluster)())
})

t.test(
  'a unit that is stopped, started, destroyed and submitted again never runs twice',
  async (t) => {
    const { cluster } = await startWithUnits()
    await putUnit(cluster, fencedUnit, false)
    await putUnit(cluster, fencedUnit)
    await cluster.runFor(longMs)
    t.ok(hasOneCopy(cluster)())
    await write(cluster, { kind: 'delete', key: units.key(fencedUnit) })
    await cluster.runFor(20)
    await putUnit(cluster, fencedUnit, true, '\n# another\n')
    await cluster.runFor(longMs)
    t.ok(hasOneCopy(cluster)())
  },
)

t.test('the fencer stops a running container that the engine has not listed yet', async (t) => {
  const cluster = await startCluster(3, 3)
  const machine = nonLeaders(cluster)[0]!
  const here = `MachineID=${machine.id}`
  const list = machine.engine.list.bind(machine.engine)
  machine.engine.list = async (...args) => {
    await new Promise<void>((resolve) => cluster.time.after(1000, resolve))
    return list(...args)
  }
  await startUnit(cluster, fencedUnit, unitFile(`${here}\nFencing=stop\nFencingTimeout=2s`))
  t.ok(await cluster.runUntil(hasOneCopy(cluster), timeoutMs))
  // Another placement makes the agent reconcile with its old container list, which lacks the new container.
  await startUnit(cluster, unfencedUnit, unitFile(here))
  await cluster.runFor(200)
  cluster.network.partition([machine.host], otherHosts(cluster, machine))
  machine.crash()
  await cluster.runFor(longMs)
  t.equal(machinesWith(cluster, fencedUnit).length, 0)
})

t.test(
  'a fencer that starts after the deadline causes no event about a unit that has not run',
  async (t) => {
    const cluster = await startCluster(3)
    for (const { fencer } of cluster.machines) fencer.startupMs = 4500
    await putUnit(cluster, fencedUnit)
    t.ok(await cluster.runUntil(() => machinesWith(cluster, fencedUnit).length === 1, 30_000))
    await cluster.runFor(1000)
    t.same(await eventMessages(cluster, 'unit.ran-twice'), [])
    t.same(await eventMessages(cluster, 'unit.fenced'), [])
  },
)
