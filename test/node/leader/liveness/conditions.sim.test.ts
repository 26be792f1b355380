/**
 * Machines that still send heartbeats but have a problem: a hanging engine, no free inodes or memory, a clock that
 * is a year ahead. Simulated clusters.
 */
import t from 'tap'
import { JangadaError } from '../../../../src/base/errors.ts'
import { readLabels } from '../../../../src/core/reconcile/labels.ts'
import {
  startCluster,
  startWithOneVoter,
  eventMessages,
  memberIdOf,
} from '../../../sim/helpers/cluster-helpers.ts'
import { jobFile, range, startJob, waitForJob } from '../../../sim/helpers/job-helpers.ts'
import type { SimulatedMachine } from '../../../sim/machine.ts'
import {
  request,
  requestFrom,
  nonLeaders,
  machinesRunning,
  runningContainers,
  waitUntilUnitsRunExactlyOnce,
  startUnit,
  unitFile,
  explainPlacement,
} from '../../../sim/helpers/unit-helpers.ts'
import {
  begin,
  deployWriter,
  startVolumeCluster,
  startWriter,
  untilPhase,
} from '../../../sim/helpers/volume-helpers.ts'
import type { SimulatedCluster } from '../../../sim/cluster.ts'

t.setTimeout(240_000)

const plainUnit = unitFile('')
const yearMs = 365 * 86_400_000
/** The longest time until a condition is set or cleared for the first time. */
const conditionMsMax = 240_000

/** `alone.service` is the only unit here with `Fencing=stop`. */
const usesFencing = (labels: Readonly<Record<string, string>>): boolean =>
  readLabels(labels)?.unit === 'alone.service'

const conditionsOf = (cluster: SimulatedCluster, machine: SimulatedMachine): string[] => {
  const record = cluster.records.machines.values.find(({ id }) => id === machine.id)
  return (record?.conditions ?? []).map(({ type, status }) => `${type}=${status}`)
}

async function waitForConditions(
  cluster: SimulatedCluster,
  machine: SimulatedMachine,
  expected: readonly string[],
): Promise<boolean> {
  const hasConditions = (): boolean => conditionsOf(cluster, machine).join() === expected.join()
  return cluster.runUntil(hasConditions, conditionMsMax)
}

t.test(
  'while an engine hangs, its units keep running, and new units start elsewhere',
  async (t) => {
    const cluster = await startWithOneVoter(3)
    const names = [1, 2, 3, 4, 5, 6].map((number) => `job-${number}.service`)
    for (const name of names) await startUnit(cluster, name, plainUnit)
    await startUnit(cluster, 'alone.service', unitFile('Fencing=stop'))
    await waitUntilUnitsRunExactlyOnce(cluster, ...names, 'alone.service')
    // Units that have just started might not have been reported yet.
    await cluster.runFor(5000)
    const [machine] = nonLeaders(cluster)
    const before = runningContainers(cluster.machines)
    machine!.engine.hang()
    // The leader does not know yet that the engine hangs, so some of these units are placed on the machine.
    const earlyUnits = [1, 2, 3].map((number) => `early-${number}.service`)
    for (const name of earlyUnits) await startUnit(cluster, name, plainUnit)
    t.ok(await waitForConditions(cluster, machine!, ['EngineReady=false']))
    await waitUntilUnitsRunExactlyOnce(cluster, ...earlyUnits)
    const lateUnits = [1, 2, 3].map((number) => `late-${number}.service`)
    for (const name of lateUnits) await startUnit(cluster, name, plainUnit)
    await waitUntilUnitsRunExactlyOnce(cluster, ...lateUnits)
    const placed = [...earlyUnits, ...lateUnits].flatMap((name) => machinesRunning(cluster, name))
    t.notOk(placed.includes(machine!.name))
    const { machines } = await explainPlacement(cluster, 'late-1.service')
    const row = machines.find(({ name }) => name === machine!.name)
    t.match(row?.reason, /container engine of the machine does not answer/)
    await cluster.runFor(120_000)
    const after = runningContainers(cluster.machines)
    t.same(
      before.filter((each) => !after.includes(each)),
      [],
      'no running container was stopped',
    )
    t.match(
      (await eventMessages(cluster, 'machine.condition')).join('\n'),
      /systemctl restart docker/,
    )

    const killed = machine!.engine.running.find(({ labels }) => !usesFencing(labels))
    machine!.engine.killContainer(killed!.id)
    const [stoppedUnit] = names.filter((name) => machinesRunning(cluster, name).length === 0)
    t.ok(stoppedUnit !== undefined, 'a container ends while its engine cannot report it')
    await waitUntilUnitsRunExactlyOnce(cluster, stoppedUnit!)
    t.notSame(machinesRunning(cluster, stoppedUnit!), [machine!.name])

    machine!.engine.resume()
    t.ok(await waitForConditions(cluster, machine!, []), 'the condition ends')
    await startUnit(cluster, 'back.service', unitFile(`MachineID=${machine!.id}`))
    await waitUntilUnitsRunExactlyOnce(
      cluster,
      'back.service',
      ...names,
      ...earlyUnits,
      ...lateUnits,
      'alone.service',
    )
    t.equal(
      (await eventMessages(cluster, 'machine.condition')).length,
      2,
      'one event when the condition begins, and one when it ends',
    )
  },
)

t.test('a container that a hang has made unhealthy restarts on its own machine', async (t) => {
  const cluster = await startWithOneVoter(2)
  const service = 'Restart=always\nRestartSec=5\nTimeoutStopSec=1'
  await startUnit(cluster, 'web.service', unitFile('RestartUnhealthy=true', { service }))
  await waitUntilUnitsRunExactlyOnce(cluster, 'web.service')
  const machine = cluster.machines.find(({ engine }) => engine.running.length > 0)!
  const { engine } = machine
  const { id } = engine.running[0]!
  engine.setHealth(id, { status: 'healthy', output: '' })
  await cluster.runFor(2000)
  engine.hang()
  t.ok(await waitForConditions(cluster, machine, ['EngineReady=false']))
  engine.resume()
  engine.setHealth(id, { status: 'unhealthy', output: 'bad address' })
  await cluster.runFor(20_000)
  t.same(await eventMessages(cluster, 'unit.moving'), [])
  t.same(machinesRunning(cluster, 'web.service'), [machine.name])
  t.equal(engine.starts, 2)
})

t.test('an agent that starts while its engine hangs keeps its running units', async (t) => {
  const cluster = await startWithOneVoter(3)
  const names = [1, 2, 3, 4, 5, 6].map((number) => `job-${number}.service`)
  for (const name of names) await startUnit(cluster, name, plainUnit)
  await waitUntilUnitsRunExactlyOnce(cluster, ...names)
  // Units that have just started might not have been reported yet.
  await cluster.runFor(5000)
  const [machine] = nonLeaders(cluster)
  const before = runningContainers(cluster.machines)
  machine!.engine.hang()
  t.ok(await waitForConditions(cluster, machine!, ['EngineReady=false']))
  machine!.crash()
  machine!.startIfStopped()
  await cluster.runFor(120_000)
  t.same(runningContainers(cluster.machines), before)
  t.same(conditionsOf(cluster, machine!), ['EngineReady=false'])
})

t.test('a machine whose containers cannot be listed gets no new units', async (t) => {
  const cluster = await startWithOneVoter(3)
  const [machine] = nonLeaders(cluster)
  machine!.engine.hang('inspections')
  const names = [1, 2, 3].map((number) => `new-${number}.service`)
  for (const name of names) await startUnit(cluster, name, plainUnit)
  await cluster.runFor(50_000)
  t.same(conditionsOf(cluster, machine!), [], 'a busy engine may need 50 s')
  t.ok(await waitForConditions(cluster, machine!, ['EngineReady=false']))
  await waitUntilUnitsRunExactlyOnce(cluster, ...names)
  t.match(await eventMessages(cluster, 'machine.condition'), [/has not answered "docker inspect"/])
})

t.test(
  'if an engine deadlocks while it runs rows, the job still ends and services keep running',
  async (t) => {
    const cluster = await startCluster(3)
    const [machine] = nonLeaders(cluster)
    await startUnit(cluster, 'web.service', unitFile(`MachineID=${machine!.id}`))
    await waitUntilUnitsRunExactlyOnce(cluster, 'web.service')
    const before = runningContainers(cluster.machines)
    await startJob(cluster, 'load', { file: jobFile('sleep 5'), table: range(12), parallel: 6 })
    await cluster.runUntil(() => machine!.engine.running.length > 1, conditionMsMax)
    await cluster.runFor(3000)
    machine!.engine.hang('deadlock')
    t.ok(await waitForConditions(cluster, machine!, ['EngineReady=false']))
    t.match(await waitForJob(cluster, 'load', undefined, conditionMsMax), {
      state: 'succeeded',
      done: 12,
    })
    t.ok(await waitForConditions(cluster, machine!, []), 'the machine is used again')
    t.same(runningContainers(cluster.machines), before)
    t.match(await eventMessages(cluster, 'engine.restarted'), [/has deadlocked, and was restarted/])
  },
)

t.test('a machine with a read-only disk keeps its units and gets no new ones', async (t) => {
  const cluster = await startWithOneVoter(3)
  const [machine, ...others] = cluster.machines
  await startUnit(cluster, 'here.service', unitFile(`MachineID=${machine!.id}`))
  await waitUntilUnitsRunExactlyOnce(cluster, 'here.service')
  for (const number of [1, 2, 3, 4]) {
    const other = others[number % 2]!
    await startUnit(cluster, `old-${number}.service`, unitFile(`MachineID=${other.id}`))
  }
  await waitUntilUnitsRunExactlyOnce(
    cluster,
    'old-1.service',
    'old-2.service',
    'old-3.service',
    'old-4.service',
  )
  machine!.engine.imageStore.isReadOnly = true
  // This unit is placed on the machine: it has the fewest units, and has not reported the condition yet.
  await startUnit(cluster, 'early.service', plainUnit)
  t.ok(await waitForConditions(cluster, machine!, ['ReadonlyFilesystem=true']))
  const lateUnits = [1, 2].map((number) => `late-${number}.service`)
  for (const name of lateUnits) await startUnit(cluster, name, plainUnit)
  await waitUntilUnitsRunExactlyOnce(cluster, 'early.service', ...lateUnits)
  for (const name of ['early.service', ...lateUnits])
    t.notSame(machinesRunning(cluster, name), [machine!.name])
  const { machines } = await explainPlacement(cluster, 'late-1.service')
  const row = machines.find(({ name }) => name === machine!.name)
  t.match(row?.reason, /read-only/)
  t.same(machinesRunning(cluster, 'here.service'), [machine!.name], 'its own unit keeps running')
  machine!.engine.imageStore.isReadOnly = false
  t.ok(await waitForConditions(cluster, machine!, []))
  await startUnit(cluster, 'back.service', plainUnit)
  await waitUntilUnitsRunExactlyOnce(cluster, 'back.service')
  t.same(machinesRunning(cluster, 'back.service'), [machine!.name])
})

t.test('an update does not stop a unit that is tied to a read-only disk', async (t) => {
  const cluster = await startWithOneVoter(2)
  const machine = cluster.machines[1]!
  // The disk says nothing about the new file, so the update must not be rolled back.
  const rules = `MachineID=${machine.id}\nUpdateParallelism=1\nUpdateFailureAction=rollback`
  const deploy = (version: number) =>
    request(cluster, 'PUT', '/v1/units/here.service', {
      file: unitFile(rules, { flags: `--env VERSION=${version}` }),
      desired: 'launched',
      replace: true,
    })
  await deploy(1)
  await waitUntilUnitsRunExactlyOnce(cluster, 'here.service')
  const before = runningContainers([machine])
  machine.engine.imageStore.isReadOnly = true
  t.ok(await waitForConditions(cluster, machine, ['ReadonlyFilesystem=true']))
  await deploy(2)
  await cluster.runFor(40_000)
  t.same(runningContainers([machine]), before)
  machine.engine.imageStore.isReadOnly = false
  const isReplaced = () => runningContainers([machine]).some((each) => !before.includes(each))
  t.ok(await cluster.runUntil(isReplaced, conditionMsMax), 'the update goes on after the repair')
})

t.test('an update does not stop a unit that is tied to a full disk', async (t) => {
  const cluster = await startWithOneVoter(2)
  const machine = cluster.machines[1]!
  const { imageStore } = machine.engine
  const deploy = (version: number) =>
    request(cluster, 'PUT', '/v1/units/here.service', {
      file: unitFile(`MachineID=${machine.id}\nUpdateParallelism=1`, {
        flags: `--env VERSION=${version}`,
      }),
      desired: 'launched',
      replace: true,
    })
  await deploy(1)
  await waitUntilUnitsRunExactlyOnce(cluster, 'here.service')
  const before = runningContainers([machine])
  imageStore.otherBytes = imageStore.totalBytes
  await deploy(2)
  await cluster.runFor(15_000)
  t.same(runningContainers([machine]), before)
  t.same(conditionsOf(cluster, machine), ['DiskPressure=true'], 'the machine says why at once')
  imageStore.otherBytes = imageStore.totalBytes * 0.97
  const isReplaced = () => runningContainers([machine]).some((each) => !before.includes(each))
  t.ok(await cluster.runUntil(isReplaced, conditionMsMax), 'a little room is enough')
})

t.test('an update on a disk that hangs pauses, and keeps the old container', async (t) => {
  const cluster = await startVolumeCluster()
  const machine = await startWriter(cluster, 'UpdateParallelism=1')
  await cluster.runFor(5000)
  const before = runningContainers([machine])
  machine.doEngineWritesHang = true
  await deployWriter(cluster, 'UpdateParallelism=2')
  await cluster.runFor(60_000)
  t.same(runningContainers([machine]), before)
  t.match(await request(cluster, 'GET', '/v1/services'), {
    services: [{ phase: 'paused', waitsFor: { isMachineFault: true } }],
  })
})

t.test('an update finds a failed disk that only a write shows', async (t) => {
  const cluster = await startVolumeCluster()
  const rules = 'UpdateFailureAction=rollback\nUpdateParallelism='
  const machine = await startWriter(cluster, `${rules}1`)
  await cluster.runFor(5000)
  const before = runningContainers([machine])
  machine.engine.imageStore.isReadOnly = true
  machine.isReadOnlyDiskMarked = false
  await deployWriter(cluster, `${rules}2`)
  await cluster.runFor(15_000)
  t.same(runningContainers([machine]), before)
  t.same(conditionsOf(cluster, machine), ['ReadonlyFilesystem=true'])
  t.match(await request(cluster, 'GET', '/v1/services'), {
    services: [{ phase: 'paused', waitsFor: { isMachineFault: true } }],
  })
})

t.test('an update is no longer paused when its volume leaves the full disk', async (t) => {
  const cluster = await startVolumeCluster()
  const { imageStore } = (await startWriter(cluster, 'UpdateParallelism=1')).engine
  await cluster.runFor(5000)
  imageStore.otherBytes = imageStore.totalBytes
  await deployWriter(cluster, 'UpdateParallelism=2')
  await cluster.runFor(15_000)
  const services = () => request(cluster, 'GET', '/v1/services')
  const paused = { services: [{ phase: 'paused' }] }
  t.match(await services(), paused)
  await untilPhase(cluster, await begin(cluster, { kind: 'move', volume: 'data' }), 'starting')
  t.notMatch(await services(), paused)
})

t.test('a start that fails on a full disk brings the condition at once', async (t) => {
  const cluster = await startWithOneVoter(1)
  const machine = cluster.machines[0]!
  const { engine } = machine
  engine.imageStore.otherBytes = engine.imageStore.totalBytes
  engine.create = () => Promise.reject(new JangadaError('JGD_DISK_FULL', 'no space'))
  await startUnit(cluster, 'web.service', unitFile('', { flags: '--pull never' }))
  await cluster.runFor(5000)
  t.same(conditionsOf(cluster, machine), ['DiskPressure=true'])
})

t.test('a condition that a boot has ended does not come back', async (t) => {
  const cluster = await startWithOneVoter(2)
  const machine = cluster.machines[1]!
  machine.engine.volumes.isPoolReadOnly = true
  t.ok(await waitForConditions(cluster, machine, ['PoolUnwritable=true']))
  const before = await eventMessages(cluster, 'machine.condition')
  machine.losePower()
  await cluster.runFor(15_000)
  machine.engine.volumes.isPoolReadOnly = false
  machine.engine.volumeTools.testWriteMs = 4000
  machine.restorePower()
  await cluster.runFor(15_000)
  t.same(conditionsOf(cluster, machine), [])
  t.same(await eventMessages(cluster, 'machine.condition'), before)
})

t.test('the late end of an old connection brings no condition back', async (t) => {
  const cluster = await startCluster(3, 3)
  const [machine, voter] = nonLeaders(cluster) as [SimulatedMachine, SimulatedMachine]
  const { relay } = voter.process!.core!
  const { bootId } = cluster.records.machines.values.find(({ id }) => id === machine.id)!
  const peer = {
    machineId: machine.id,
    keyHash: '',
    clusterId: '',
    roleCeiling: 'worker',
    remoteAddress: '10.0.0.99',
  } as const
  const conditions = [
    { type: 'PoolUnwritable', status: true, reason: 'MountedReadOnly', message: 'old' },
  ]
  const position = { run: 'earlier', sequence: 1 }
  const memberId = memberIdOf(machine)
  void relay.receive(machine.id, { position, bootId, memberId, silentForMs: 0, conditions }, peer)
  await cluster.runFor(5000)
  const before = await eventMessages(cluster, 'machine.condition')
  relay.onConnectionEnd(peer)
  await cluster.runFor(5000)
  t.same(await eventMessages(cluster, 'machine.condition'), before)
})

t.test('a read-only state directory is a condition, also across a restart', async (t) => {
  const cluster = await startWithOneVoter(2)
  const machine = cluster.machines[1]!
  const space = { totalBytes: 1e9, freeBytes: 1e9, totalInodes: 0, freeInodes: 0 }
  machine.stateDiskSpace = { path: '/var/lib/jangada', ...space }
  machine.isStateDiskReadOnly = true
  t.ok(await waitForConditions(cluster, machine, ['ReadonlyFilesystem=true']))
  machine.crash()
  machine.start()
  await cluster.runFor(15_000)
  t.match(await eventMessages(cluster, 'machine.condition'), { 0: '/var/lib/jangada', length: 1 })
  machine.isStateDiskReadOnly = false
  t.ok(await waitForConditions(cluster, machine, []))
})

t.test('machines without firewall rules or conntrack space rank last', async (t) => {
  const cluster = await startWithOneVoter(3)
  const [withoutRules, withoutConnections, healthy] = cluster.machines
  withoutRules!.hasEngineRules = false
  withoutConnections!.kernelResources = [{ kind: 'conntrack', used: 65_536, max: 65_536 }]
  t.ok(await waitForConditions(cluster, withoutRules!, ['NetworkUnavailable=true']))
  t.ok(await waitForConditions(cluster, withoutConnections!, ['ConntrackPressure=true']))
  const names = [1, 2, 3].map((number) => `job-${number}.service`)
  for (const name of names) await startUnit(cluster, name, plainUnit)
  await waitUntilUnitsRunExactlyOnce(cluster, ...names)
  t.same(new Set(names.flatMap((name) => machinesRunning(cluster, name))), new Set([healthy!.name]))
  withoutRules!.hasEngineRules = true
  withoutConnections!.kernelResources = []
  t.ok(await waitForConditions(cluster, withoutRules!, []))
  t.ok(await waitForConditions(cluster, withoutConnections!, []))
})

t.test('machines that are out of inodes or memory rank last, but stay eligible', async (t) => {
  const cluster = await startWithOneVoter(3)
  const [withoutInodes, lowMemory, healthy] = cluster.machines
  withoutInodes!.engine.imageStore.otherInodes = 970_000
  lowMemory!.memory = { ...lowMemory!.memory, availableBytes: 2 ** 20 }
  t.ok(await waitForConditions(cluster, withoutInodes!, ['InodePressure=true']))
  t.ok(await waitForConditions(cluster, lowMemory!, ['MemoryPressure=true']))
  const names = [1, 2, 3, 4].map((number) => `job-${number}.service`)
  for (const name of names) await startUnit(cluster, name, plainUnit)
  await waitUntilUnitsRunExactlyOnce(cluster, ...names)
  t.same(new Set(names.flatMap((name) => machinesRunning(cluster, name))), new Set([healthy!.name]))
  await startUnit(cluster, 'there.service', unitFile(`MachineID=${withoutInodes!.id}`))
  await waitUntilUnitsRunExactlyOnce(cluster, 'there.service')
  t.match(
    (await eventMessages(cluster, 'machine.condition')).join('\n'),
    /inodes at \/var\/lib\/docker/,
  )
  withoutInodes!.engine.imageStore.otherInodes = 0
  lowMemory!.memory = { ...lowMemory!.memory, availableBytes: 2 ** 31 }
  t.ok(await waitForConditions(cluster, withoutInodes!, []))
  t.ok(await waitForConditions(cluster, lowMemory!, []))
})

t.test(
  'a leader whose clock is a year ahead gets a condition, and no deadline passes early',
  async (t) => {
    const cluster = await startCluster(3)
    const { machine } = cluster.leader!
    const [other] = nonLeaders(cluster)
    await startUnit(cluster, 'there.service', unitFile(`MachineID=${other!.id}`))
    await waitUntilUnitsRunExactlyOnce(cluster, 'there.service')
    const before = await eventMessages(cluster, 'machine.ready')
    machine.stepWallClock(yearMs)
    const drain = { deadlineMs: 100_000 }
    const response = await requestFrom(
      cluster,
      other!,
      'POST',
      `/v1/machines/${other!.id}/drain`,
      drain,
    )
    t.equal(response.status, 200)
    t.ok(await waitForConditions(cluster, machine, ['ClockInSync=false']))
    for (const each of cluster.machines)
      if (each !== machine) t.same(conditionsOf(cluster, each), [])
    t.match((await eventMessages(cluster, 'machine.condition')).join('\n'), /365 days ahead/)
    t.same(
      machinesRunning(cluster, 'there.service'),
      [other!.name],
      'the drain deadline has not passed',
    )
    t.ok(
      await cluster.runUntil(() => machinesRunning(cluster, 'there.service').length === 0, 100_000),
    )
    // Old events are removed once a minute.
    await cluster.runFor(65_000)
    t.same((await eventMessages(cluster, 'machine.ready')).slice(0, before.length), before)
    machine.stepWallClock(-yearMs)
    t.ok(await waitForConditions(cluster, machine, []))
  },
)

t.test('elections are a condition if leaders pause, but not if they hand over', async (t) => {
  const cluster = await startCluster(3)
  const all = (): string[] => cluster.machines.flatMap((each) => conditionsOf(cluster, each))
  // In seven elections, one of three voters loses the leadership three times.
  for (let round = 0; round < 7; round += 1) {
    cluster.leader!.store.member.transferTo(memberIdOf(nonLeaders(cluster)[0]!))
    await cluster.runFor(1000)
  }
  await cluster.runFor(11_000)
  t.same(all(), [])
  for (let round = 0; round < 7; round += 1) {
    const { machine } = cluster.leader!
    machine.pause()
    await cluster.runUntil(() => cluster.leader?.machine !== machine, 5000)
    machine.resume()
    await cluster.runFor(1000)
  }
  t.ok(await cluster.runUntil(() => all().includes('FrequentElections=true'), 20_000))
})
