/** The leader drains and reboots machines one after the other, with the turns of an image upgrade. */
import t from 'tap'
import { alerts, reboots } from '../../../src/core/records/keyspace.ts'
import { JangadaError } from '../../../src/base/errors.ts'
import { rebootMsMax } from '../../../src/base/machines/status.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { eventMessages } from '../../sim/helpers/cluster-helpers.ts'
import {
  oldImage,
  startCluster,
  startUpgrade,
  systemOf,
  waitFor,
} from '../../sim/helpers/image-upgrade-helpers.ts'
import {
  machinesRunning,
  request,
  startUnit,
  unitFile,
  waitUntilUnitsRunExactlyOnce,
} from '../../sim/helpers/unit-helpers.ts'
import {
  ownerOf,
  setOf,
  until,
  untilCopied,
  untilWritten,
} from '../../sim/helpers/volume-helpers.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import { SimulatedSystem } from '../../sim/ports/running-system.ts'
import { jangada, simulatedEnvironment } from '../../tools/cli/simulated-environment.ts'

async function startInstalled(seed: number, machines = 3, voters: 1 | 3 = 3) {
  const shape = { machines, voters: 3, workers: machines - voters } as const
  const cluster = new SimulatedCluster({ seed, shape, invariants: clusterInvariants })
  for (const machine of cluster.machines) {
    machine.system = new SimulatedSystem(machine, cluster.time, oldImage)
    machine.system.isInstalled = true
  }
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  return cluster
}

const recordOf = ({ records }: SimulatedCluster) => {
  const item = records.get(reboots.key('current'))
  return item && reboots.read(item)?.value
}
const rebootCounts = ({ machines }: SimulatedCluster) =>
  machines.map((each) => systemOf(each).reboots)
const drained = ({ records }: SimulatedCluster) =>
  records.machines.values.flatMap(({ name, drain }) => (drain ? name : []))
const start = (cluster: SimulatedCluster, machines = cluster.machines) =>
  request(cluster, 'POST', '/v1/reboot', { machines: machines.map(({ name }) => name) })

const replaceUnit = (cluster: SimulatedCluster, name: string, rules: string) =>
  request(cluster, 'PUT', `/v1/units/${name}`, {
    file: unitFile(rules),
    desired: 'launched',
    replace: true,
  })

const untilDone = (cluster: SimulatedCluster, check = (): void => undefined) =>
  until(
    cluster,
    'the reboot is done',
    () => {
      if (cluster.machines.filter(({ hasPower }) => !hasPower).length > 1)
        throw new Error('two machines are off')
      check()
      return recordOf(cluster)?.state === 'done'
    },
    180_000,
  )

const healthyAfterSeconds = 6
const slowCheck = `--health-cmd "sleep ${healthyAfterSeconds}; true"`

async function startDatabase(cluster: SimulatedCluster) {
  const flags = `-v data:/data ${slowCheck}`
  await startUnit(cluster, 'db.service', unitFile('VolumeCopies=2', { flags, command: 'append 1' }))
  await untilWritten(cluster)
  const standbys = await untilCopied(cluster)
  await cluster.runFor((healthyAfterSeconds + 2) * 1000)
  return standbys
}

t.test('a reboot of all machines moves a database once, and a plain volume never', async (t) => {
  const cluster = await startInstalled(1)
  await startUnit(cluster, 'web.service', unitFile(''))
  await startUnit(cluster, 'everywhere.service', unitFile('Global=true'))
  await startUnit(cluster, 'wiki.service', unitFile('', { flags: '-v plain:/data' }))
  const [standby] = await startDatabase(cluster)
  const owner = ownerOf(cluster)!
  const wiki = machinesRunning(cluster, 'wiki.service')
  const earlier = (await eventMessages(cluster, 'volume.finished')).length
  await start(cluster)
  await untilDone(cluster, () => {
    if (machinesRunning(cluster, 'web.service').length === 0) throw new Error('web is down')
  })
  t.same(rebootCounts(cluster), [1, 1, 1])
  t.equal(recordOf(cluster)?.rebooted.at(-1), owner.id)
  const [move = '', ...others] = (await eventMessages(cluster, 'volume.finished')).slice(earlier)
  t.match(move, `volume data from ${owner.name} to ${standby!.name}`)
  t.same(others, [])
  t.ok(
    Number(/(\d+) s$/.exec(move)?.[1]) > healthyAfterSeconds,
    'the stop lasts until it is healthy',
  )
  t.same(machinesRunning(cluster, 'wiki.service'), wiki)
  t.same(drained(cluster), [])
  t.same(await eventMessages(cluster, 'alert.firing'), [])
  t.notOk(cluster.records.machines.values.some(({ losses }) => losses))
})

t.test('a slow boot of a standby causes no alert and no new copy', async (t) => {
  const cluster = await startInstalled(3)
  const standby = (await startDatabase(cluster))[0]!
  systemOf(standby).staysOff = true
  await start(cluster, [standby])
  await cluster.runFor(240_000)
  standby.restorePower()
  await untilDone(cluster)
  await cluster.runFor(10_000)
  t.same(setOf(cluster)?.standbys, [standby.id])
  t.same(await eventMessages(cluster, 'alert.firing'), [])
})

t.test('the next turn waits until the units of the last machine are healthy', async (t) => {
  const cluster = await startInstalled(4, 3, 1)
  const workers = cluster.machines.slice(1)
  const { id, engine } = workers[0]!
  await startUnit(cluster, 'pinned.service', unitFile(`MachineID=${id}`, { flags: slowCheck }))
  await cluster.runFor(10_000)
  await start(cluster, workers)
  await until(
    cluster,
    'the second turn begins',
    () => recordOf(cluster)?.machine === workers[1]!.id,
  )
  t.same(rebootCounts(cluster), [0, 1, 0])
  t.match(engine.running, [{ health: { status: 'healthy' } }])
})

t.test("elections repeat no reboot, and an operator's drain stays", async (t) => {
  const cluster = await startInstalled(5)
  await request(cluster, 'POST', '/v1/machines/m2/drain', {})
  await start(cluster)
  for (const stage of ['drain', 'reboot', undefined]) {
    await until(cluster, `the stage is ${stage}`, () => recordOf(cluster)?.turn?.stage === stage)
    const { machine } = await until(cluster, 'there is a leader', () => cluster.leader)
    machine.crash()
    await cluster.runFor(300)
    machine.start()
  }
  await untilDone(cluster)
  t.same(rebootCounts(cluster), [1, 1, 1])
  t.same(drained(cluster), ['m2'])
})

t.test(
  'a machine that does not return stops the reboot, until an operator resumes it',
  async (t) => {
    const cluster = await startInstalled(6, 3, 1)
    systemOf(cluster.machines[1]!).staysOff = true
    await start(cluster, cluster.machines.slice(1))
    await cluster.runFor(rebootMsMax + 20_000)
    t.equal(recordOf(cluster)?.state, 'failed')
    t.match(await eventMessages(cluster, 'machine.reboot-failed'), {
      length: 1,
      0: /m2 is not back from its reboot after 15 minutes. Next: .*--resume/,
    })
    t.match((await jangada(cluster, 'status')).out, /m2 is lost: start it again/)
    t.same(rebootCounts(cluster), [0, 1, 0])
    await request(cluster, 'POST', '/v1/reboot/resume')
    await until(cluster, 'the reboot is done', () => recordOf(cluster)?.state === 'done')
    t.same(rebootCounts(cluster), [0, 1, 1])
    t.match(recordOf(cluster)?.skipped, [{ reason: 'it has not come back' }])
    t.same(drained(cluster), [])
  },
)

t.test('no voter reboots while another one is lost', async (t) => {
  const cluster = await startInstalled(7)
  cluster.machines[2]!.losePower()
  await cluster.runFor(5000)
  await start(cluster)
  await cluster.runFor(5000)
  t.match(recordOf(cluster)?.reason, /no majority/)
  t.same(rebootCounts(cluster), [0, 0, 0])
})

t.test('a cancelled reboot ends its drain', async (t) => {
  const cluster = await startInstalled(8, 1, 1)
  await startUnit(cluster, 'needed.service', unitFile('MinAvailable=1'))
  await waitUntilUnitsRunExactlyOnce(cluster, 'needed.service')
  await start(cluster)
  await request(cluster, 'POST', '/v1/reboot/resume')
  await until(cluster, 'the unit holds the reboot up', () =>
    recordOf(cluster)?.reason.includes('MinAvailable'),
  )
  t.same(drained(cluster), ['m1'])
  await request(cluster, 'POST', '/v1/reboot/cancel')
  await untilDone(cluster)
  t.same([rebootCounts(cluster), drained(cluster)], [[0], []])
})

t.test('a reboot and an upgrade exclude each other, and the rollback stays possible', async (t) => {
  const prepare = ({ machines }: SimulatedCluster): void => {
    systemOf(machines[3]!).hasDisk = false
  }
  const cluster = await startCluster({ seed: 9, size: 4, netbooted: [2, 3], prepare })
  const netbooted = cluster.machines.slice(2)
  await startUpgrade(cluster)
  await t.rejects(start(cluster, netbooted), /upgrade .* is not complete/)
  await waitFor(cluster, 'done')
  await start(cluster, netbooted)
  await t.rejects(startUpgrade(cluster), /reboot is in progress/)
  await t.rejects(request(cluster, 'POST', '/v1/upgrade/back'), /reboot is in progress/)
  await untilDone(cluster)
  t.same(
    netbooted.map((each) => systemOf(each).reboots),
    [2, 0],
  )
  t.match(recordOf(cluster)?.skipped, [{ reason: /must admit it/ }])
  await t.resolves(request(cluster, 'POST', '/v1/upgrade/back'))
})

t.test('a copy that was broken before does not hold the reboot up', async (t) => {
  const cluster = await startInstalled(10, 2, 1)
  const standby = (await startDatabase(cluster))[0]!
  standby.engine.volumes.capacityBytes = 0
  await cluster.runFor(40_000)
  await start(cluster, [standby])
  await untilDone(cluster)
  t.equal(systemOf(standby).reboots, 1)
})

t.test('a machine whose pool would be gone after a reboot is left out', async (t) => {
  const cluster = await startInstalled(10, 2, 1)
  const standby = (await startDatabase(cluster))[0]!
  standby.engine.volumes.isPoolFileDeleted = true
  await until(cluster, 'the machine reports it', () =>
    cluster.records.machines.values.some(({ conditions }) => conditions),
  )
  await start(cluster, [standby])
  await untilDone(cluster)
  t.equal(systemOf(standby).reboots, 0)
  t.match(recordOf(cluster)?.skipped, [{ id: standby.id }])
})

t.test('a cancelled reboot does not wait for an obstacle, and then reboot after all', async (t) => {
  const cluster = await startInstalled(11)
  const [first, second] = cluster.machines.filter((each) => each !== cluster.leader?.machine)
  systemOf(first!).reboot = async () => undefined
  await start(cluster, [first!])
  await until(cluster, 'the reboot is recorded', () => recordOf(cluster)?.turn?.stage === 'reboot')
  await cluster.runFor(2000)
  second!.losePower()
  await cluster.runFor(5000)
  await request(cluster, 'POST', '/v1/reboot/cancel')
  await cluster.runFor(3000)
  t.same(drained(cluster), [first!.name], 'a machine that is shutting down stays drained')
  // The new process knows nothing of the request.
  first!.crash()
  first!.start()
  await untilDone(cluster)
  t.same(drained(cluster), [])
})

t.test('a stopped reboot is an alert that its drain does not silence', async (t) => {
  const cluster = await startInstalled(12, 2, 1)
  systemOf(cluster.machines[1]!).rebootError = new Error('denied')
  await start(cluster, cluster.machines.slice(1))
  await cluster.runFor(30_000)
  t.same(drained(cluster), ['m2'])
  t.match(await request(cluster, 'GET', '/v1/alerts'), {
    alerts: [{ rule: 'JangadaMaintenanceStopped', description: /denied/ }],
  })
  t.same(
    alerts.read(cluster.records.get(alerts.key('JangadaMaintenanceStopped', 'reboot'))!)!.value
      .silencedBy,
    undefined,
  )
  t.match((await jangada(cluster, 'status')).out, /problems:\n  the rolling reboot has stopped/)
  t.match((await jangada(cluster, 'machine reboot')).out, /^m2 has not completed its turn/)
})

t.test('a machine that reboots in its turn, or is drained, is not called lost', async (t) => {
  const cluster = await startInstalled(13, 2, 1)
  const machine = cluster.machines[1]!
  systemOf(machine).staysOff = true
  await start(cluster, [machine])
  await cluster.runFor(30_000)
  const { out } = await jangada(cluster, 'status')
  t.match(out, /in progress:\n.*\n  m2 reboots in its turn/)
  t.notMatch(out, /is lost/)
  t.match((await jangada(cluster, 'machines')).out, /m2 +rebooting$/m)
  t.match((await jangada(cluster, 'doctor')).out, /reboots in its turn/)
  machine.restorePower()
  await untilDone(cluster)
  await request(cluster, 'POST', '/v1/machines/m2/drain', {})
  machine.losePower()
  await cluster.runFor(20_000)
  t.match((await jangada(cluster, 'status')).out, /problems:\n  m2 is drained.*undrain m2/)
})

async function startFull(rules: string) {
  const cluster = await startInstalled(14, 2, 1)
  for (const name of ['a', 'b'])
    await startUnit(cluster, `${name}.service`, unitFile(`Memory=1400m\n${rules}`))
  await cluster.runFor(4000)
  await start(cluster)
  await cluster.runFor(10_000)
  await request(cluster, 'POST', '/v1/reboot/resume')
  await cluster.runFor(40_000)
  return cluster
}

t.test('a resumed turn stops a unit that has no room elsewhere', async (t) => {
  const cluster = await startFull('')
  t.same(rebootCounts(cluster), [0, 1])
  t.match(recordOf(cluster)?.reason, /has not moved away from m1/, 'the next turn waits again')
  await request(cluster, 'POST', '/v1/reboot/resume')
  await untilDone(cluster)
  t.same(rebootCounts(cluster), [1, 1])
})

t.test('a resumed turn keeps MinAvailable=', async (t) => {
  const cluster = await startFull('MinAvailable=1')
  t.same(rebootCounts(cluster), [0, 0])
  t.match(recordOf(cluster)?.reason, /MinAvailable/)
})

t.test('a unit that stays unhealthy during the drain stops the reboot', async (t) => {
  const cluster = await startInstalled(15, 1, 1)
  await startUnit(cluster, 'sick.service', unitFile('MinAvailable=1'))
  await cluster.runFor(4000)
  await start(cluster)
  await cluster.runFor(4000)
  await replaceUnit(cluster, 'sick.service', 'MachineMetadata=disk=tape')
  await cluster.runFor(rebootMsMax + 30_000)
  t.has(recordOf(cluster), {
    state: 'failed',
    reason: 'sick.service is not healthy after 15 minutes',
  })
  t.same(rebootCounts(cluster), [0])
})

t.test(
  'a reboot does not wait for a global unit that no longer belongs on the machine',
  async (t) => {
    const cluster = await startInstalled(16, 2, 1)
    const machine = cluster.machines[1]!
    await startUnit(cluster, 'agent.service', unitFile('Global=true'))
    await cluster.runFor(4000)
    await start(cluster, [machine])
    await until(cluster, 'the machine is off', () => !machine.hasPower)
    await replaceUnit(cluster, 'agent.service', 'Global=true\nMachineMetadata=disk=ssd')
    await t.resolves(untilDone(cluster))
  },
)

t.test('the command says what will reboot, and follows while its own node is away', async (t) => {
  const cluster = await startInstalled(17, 3, 1)
  const own = cluster.machines[0]!
  cluster.machines[2]!.losePower()
  await cluster.runFor(10_000)
  const node = simulatedEnvironment(cluster).openNode!({ kind: 'socket', path: '' })
  const ask: typeof node.request = async (each) => {
    if (own.process?.server === undefined) throw new JangadaError('JGD_UNREACHABLE', 'no node')
    return node.request(each)
  }
  const { code, out, err } = await jangada(cluster, 'machine reboot --all', {
    openNode: () => ({ request: ask }),
  })
  t.match(err, /2 machines will reboot; left out: m3 \(lost\)\nyou are connected to m1, which will/)
  t.match(err, /Still waiting/)
  t.match(out, /m1 has rebooted.*not rebooted: m3\n$/s)
  t.equal(code, 1)
})
