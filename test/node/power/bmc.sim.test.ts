/** Power by BMC in simulated clusters, with BMCs that are silent, slow, stuck, or have another password. */
import t from 'tap'
import { imageIdentityOf } from '../../../src/base/machines/image-manifest.ts'
import { statusOf } from '../../../src/base/machines/status.ts'
import { bmcs } from '../../../src/core/records/keyspace.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import { eventMessages } from '../../sim/helpers/cluster-helpers.ts'
import * as images from '../../sim/helpers/image-upgrade-helpers.ts'
import { machinesRunning, request, requestFrom } from '../../sim/helpers/unit-helpers.ts'
import { setMetadata, startUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'
import { waitUntilUnitsRunExactlyOnce } from '../../sim/helpers/unit-helpers.ts'
import {
  begin,
  isolate,
  startVolumeCluster,
  startWriter,
} from '../../sim/helpers/volume-helpers.ts'
import { until, untilCopied, untilLost, untilWritten } from '../../sim/helpers/volume-helpers.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import { SimulatedBmc } from '../../sim/ports/bmc.ts'
import { account } from '../../support/bmc/machine.ts'
import { anyCall } from '../../support/calls.ts'

t.setTimeout(300_000)

const recordOf = (cluster: SimulatedCluster, { id }: SimulatedMachine) =>
  cluster.records.machines.values.find((record) => record.id === id)!
const untilStatus = (cluster: SimulatedCluster, machine: SimulatedMachine, status: string) =>
  until(cluster, status, () => statusOf(recordOf(cluster, machine)) === status, 120_000)
const onLeader = (cluster: SimulatedCluster, method: string, path: string, body?: unknown) =>
  requestFrom(cluster, cluster.leader!.machine, method, path, body)
const set = (cluster: SimulatedCluster, settings: Record<string, string>) =>
  onLeader(cluster, 'PATCH', '/v1/settings', { settings })
const bmcOf = ({ name }: SimulatedMachine) => ({
  url: `ipmi://${account.user}@${name}.bmc`,
  password: account.password,
})
const codeOf = ({ value }: { value: unknown }) =>
  (value as { error?: { code: string } }).error?.code

async function addBmcs(cluster: SimulatedCluster, ...machines: SimulatedMachine[]): Promise<void> {
  for (const machine of machines) await request(cluster, 'POST', '/v1/bmcs', bmcOf(machine))
}

/** Three voters and `size` restricted workers without Wake-on-LAN. All have a BMC. */
async function start(size: number) {
  const cluster = await startVolumeCluster(3 + size, size)
  for (const { power } of cluster.machines) power.problem = 'it has no Wake-on-LAN'
  await addBmcs(cluster, ...cluster.machines)
  return { cluster, workers: cluster.machines.slice(3) as [SimulatedMachine, SimulatedMachine] }
}

t.test('a BMC is stored only after a login, and only for its own machine', async (t) => {
  const cluster = await startVolumeCluster(5, 2)
  const [honest, thief] = cluster.machines.slice(3) as [SimulatedMachine, SimulatedMachine]
  const add = async (machine: SimulatedMachine, changes: object) =>
    codeOf(await onLeader(cluster, 'POST', '/v1/bmcs', { ...bmcOf(machine), ...changes }))
  t.equal(await add(honest, { password: 'another' }), 'JGD_BMC_PASSWORD')
  t.equal(await add(honest, { url: 'ipmi://nobody@m4.bmc' }), 'JGD_BMC_USER')
  t.equal(await add(honest, { url: 'ipmi://nobody@nowhere' }), 'JGD_BMC_SILENT')
  t.equal(await add(honest, { machine: thief.name }), 'JGD_CONFLICT')

  thief.proposedBmc = '10.9.0.4'
  thief.crash()
  thief.start()
  await until(cluster, 'a proposal', () => recordOf(cluster, thief).proposedBmc)
  t.same((await onLeader(cluster, 'GET', '/v1/bmcs')).value, {
    bmcs: [],
    proposals: [{ id: thief.id, name: 'm5', address: '10.9.0.4' }],
  })
  t.equal(await add(honest, { proposedBy: thief.id }), 'JGD_CONFLICT', 'the BMC of another machine')
  const redfish = { url: `redfish://${account.user}@m5.bmc`, proposedBy: thief.id }
  t.equal(await add(thief, redfish), 'JGD_BAD_REQUEST', 'Redfish would give the password away')
  t.equal(thief.bmc.logins, 0)
  t.equal(await add(honest, { proposedBy: honest.id }), undefined)

  const key = bmcs.key('m4.bmc')
  const stored = Buffer.from(cluster.records.get(key)!.value).toString()
  t.notMatch(stored, account.password)
  const { core } = thief.process!
  const settle = (promise: Promise<unknown>) => cluster.time.runUntilSettled(promise, 10_000)
  await t.rejects(settle(core!.store.range({ key }, 'linearizable')), { code: 'JGD_FORBIDDEN' })
  const call = { record: JSON.parse(stored), command: 'off', needsNetboot: false }
  await t.rejects(settle(core!.forwarder.callLeader(anyCall('power.bmc', 5000), call)), {
    code: 'JGD_FORBIDDEN',
  })

  const { caKeyHash } = recordOf(cluster, honest)
  await request(cluster, 'POST', '/v1/ca/rotation', {})
  await until(cluster, 'a new CA', () => recordOf(cluster, honest).caKeyHash !== caKeyHash)
  await until(
    cluster,
    'a new seal',
    () => !Buffer.from(stored).equals(cluster.records.get(key)!.value),
  )
  t.match((await onLeader(cluster, 'GET', '/v1/machines/m4/bmc')).value, { isOn: true })
  honest.bmc.uuid = thief.id
  t.equal(await add(honest, {}), 'JGD_BMC_CHANGED')
})

t.test(
  'an operator cycles hung voters without a quorum, but no ready machine by mistake',
  async (t) => {
    const { cluster } = await start(0)
    const leader = cluster.leader!.machine
    const others = cluster.machines.filter((each) => each !== leader)
    const cycle = ({ name }: SimulatedMachine, force: boolean) =>
      requestFrom(cluster, leader, 'POST', `/v1/machines/${name}/bmc`, { command: 'cycle', force })
    t.equal(codeOf(await cycle(others[0]!, false)), 'JGD_CONFLICT')
    for (const machine of others) machine.pause()
    await until(cluster, 'there is no leader', () => cluster.leader === undefined)
    for (const machine of others) t.equal((await cycle(machine, true)).status, 200)
    await until(cluster, 'all are back', () => others.every(({ process }) => process?.server))
    await until(cluster, 'there is a leader', () => cluster.leader)

    void cycle(leader, true).catch(() => undefined)
    await until(cluster, 'another voter has cycled it', () => leader.bmc.commands.length === 2)
    t.same(
      cluster.machines.map(({ bmc }) => bmc.commands.join()),
      Array(3).fill('off,on'),
    )
  },
)

t.test('idle machines go off if their BMC works, and a slow BMC holds up no other', async (t) => {
  const { cluster } = await start(3)
  const farm = cluster.machines.slice(3)
  const [slow, quick, silent] = farm as [SimulatedMachine, SimulatedMachine, SimulatedMachine]
  for (const machine of farm) await setMetadata(cluster, machine, { pool: machine.name })
  silent.bmc.isSilent = true
  await set(cluster, { 'power-off-idle-seconds': '2' })
  for (const machine of [slow, quick]) await untilStatus(cluster, machine, 'off')
  await cluster.runFor(8000)
  t.match(await eventMessages(cluster, 'machine.stays-on'), [
    /^m6 .*no Wake-on-LAN.*JGD_BMC_SILENT/,
  ])
  await set(cluster, { 'power-off-idle-seconds': 'off' })

  slow.bmc.delayMs = 8000
  await startUnit(cluster, 'a.service', unitFile('MachineMetadata=pool=m4'))
  await until(cluster, 'm4 is woken', () => recordOf(cluster, slow).power?.state === 'waking')
  await cluster.runFor(2000)
  await startUnit(cluster, 'b.service', unitFile('MachineMetadata=pool=m5'))
  await untilStatus(cluster, quick, 'ready')
  t.same(slow.bmc.commands, [])
  await untilStatus(cluster, slow, 'ready')
  t.same([slow.bmc.commands, quick.bmc.commands, slow.power.packets], [['on'], ['on'], 0])
})

t.test('Wake-on-LAN replaces a BMC that refuses the password', async (t) => {
  const { cluster, workers } = await start(1)
  const [machine] = workers
  machine.power.problem = undefined
  machine.power.bootMs = 12_000
  await request(cluster, 'POST', '/v1/machines/m4/power-off', {})
  await untilStatus(cluster, machine, 'off')
  Object.assign(machine.bmc, { password: 'changed', logins: 0 })
  await startUnit(cluster, 'a.service', unitFile(`MachineID=${machine.id}`))
  await untilStatus(cluster, machine, 'ready')
  t.equal(machine.bmc.logins, 1, 'further logins might lock the user out')
})

t.test('a frozen machine is cycled only by the setting, also across an election', async (t) => {
  const { cluster, workers } = await start(1)
  const [machine] = workers
  machine.pause()
  await cluster.runFor(20_000)
  t.same(machine.bmc.commands, [])
  machine.bmc.delayMs = 1000
  await set(cluster, { 'power-cycle-lost-seconds': '10' })
  await until(cluster, 'the power is cut', () => !machine.hasPower)
  const { machine: leader } = cluster.leader!
  leader.crash()
  await until(cluster, 'another machine leads', () => cluster.leader)
  leader.start()
  await untilStatus(cluster, machine, 'ready')
  t.same(machine.bmc.commands, ['off', 'on'])
  t.hasStrict(recordOf(cluster, machine), { power: undefined, seenOff: undefined })
  t.match(await eventMessages(cluster, 'machine.power-cycle'), { length: 1, 0: /^m4 / })
})

t.test('a BMC that was silent is asked again soon', async (t) => {
  const { cluster, workers } = await start(1)
  const [machine] = workers
  await set(cluster, { 'power-cycle-lost-seconds': '10' })
  machine.bmc.isSilent = true
  machine.pause()
  await cluster.runFor(12_000)
  t.match(await eventMessages(cluster, 'bmc.failed'), { length: 1 })
  machine.bmc.isSilent = false
  await until(cluster, 'the power is cut', () => machine.bmc.commands.includes('off'), 15_000)
})

t.test('a machine that returns just before its power is cut is switched on again', async (t) => {
  const { cluster, workers } = await start(1)
  const [machine] = workers
  await set(cluster, { 'power-cycle-lost-seconds': '10' })
  machine.pause()
  await until(cluster, 'a cycle', () => recordOf(cluster, machine).power)
  machine.bmc.delayMs = 5000
  await cluster.runFor(1500)
  machine.resume()
  await untilStatus(cluster, machine, 'ready')
  await until(cluster, 'the power is cut', () => !machine.hasPower)
  await untilLost(cluster, machine)
  await untilStatus(cluster, machine, 'ready')
  t.same(machine.bmc.commands, ['off', 'on'])
})

t.test('nothing is cycled while many are lost, and a machine that is off stays off', async (t) => {
  const { cluster, workers } = await start(2)
  const [frozen, off] = workers
  await set(cluster, { 'power-cycle-lost-seconds': '10' })
  frozen.pause()
  off.losePower()
  await cluster.runFor(25_000)
  t.same([frozen.bmc.commands, off.bmc.commands], [[], []])
  frozen.resume()
  await cluster.runFor(20_000)
  t.same([off.bmc.commands, recordOf(cluster, off).seenOff], [[], true])
})

t.test('only the "off" of a verified BMC ends the wait of a fenced unit', async (t) => {
  const { cluster, workers } = await start(1)
  const [machine] = workers
  const chosen = cluster.machines[1]!
  await setMetadata(cluster, machine, { pool: 'a' })
  await startUnit(cluster, 'a.service', unitFile('MachineMetadata=pool=a'))
  await waitUntilUnitsRunExactlyOnce(cluster, 'a.service')
  await setMetadata(cluster, chosen, { pool: 'a' })
  // The fence comes when the machine cannot learn of it any more. So no deadline ends the wait.
  isolate(cluster, machine)
  const file = unitFile('MachineMetadata=pool=a\nFencing=stop')
  await onLeader(cluster, 'PUT', '/v1/units/a.service', {
    file,
    desired: 'launched',
    replace: true,
  })
  machine.bmc.password = 'changed'
  await untilLost(cluster, machine)
  await cluster.runFor(10_000)
  t.match(await eventMessages(cluster, 'bmc.failed'), { length: 1, 0: /another password/ })

  await onLeader(cluster, 'DELETE', '/v1/machines/m4/bmc')
  Object.assign(machine.bmc, { password: account.password, uuid: '0'.repeat(32) })
  await onLeader(cluster, 'POST', '/v1/bmcs', { ...bmcOf(machine), machine: 'm4' })
  await onLeader(cluster, 'POST', '/v1/machines/m4/bmc', { command: 'off' })
  await cluster.runFor(8000)
  t.same(machinesRunning(cluster, 'a.service'), [], 'the UUID does not show whose BMC it is')

  await onLeader(cluster, 'DELETE', '/v1/machines/m4/bmc')
  machine.bmc.uuid = machine.id
  await onLeader(cluster, 'POST', '/v1/bmcs', bmcOf(machine))
  await until(cluster, 'it runs', () => machinesRunning(cluster, 'a.service').length > 0, 10_000)
  t.same(machinesRunning(cluster, 'a.service'), [chosen.name])
})

t.test('a volume without fencing fails over when the BMC of its owner says "off"', async (t) => {
  const { cluster } = await start(0)
  const owner = await startWriter(cluster, 'VolumeCopyInterval=1s')
  const [standby] = await untilCopied(cluster)
  isolate(cluster, owner)
  await untilLost(cluster, owner)
  await cluster.runFor(6000)
  const failover = { kind: 'failover', volume: 'data' } as const
  await t.rejects(begin(cluster, failover), /has no fencing/)
  await onLeader(cluster, 'POST', `/v1/machines/${owner.name}/bmc`, { command: 'off' })
  await until(cluster, 'it was seen off', () => recordOf(cluster, owner).seenOff)
  await begin(cluster, failover)
  t.equal((await untilWritten(cluster)).name, standby?.name)
})

t.test('"power off" of a lost machine is proof for a failover', async (t) => {
  const { cluster, workers } = await start(1)
  const [machine] = workers
  isolate(cluster, machine)
  await untilLost(cluster, machine)
  await until(cluster, 'the leader has asked', () => machine.bmc.logins > 1)
  await onLeader(cluster, 'POST', '/v1/machines/m4/power-off', {})
  await cluster.runFor(6000)
  t.match(recordOf(cluster, machine), { power: { state: 'off' }, seenOff: true })
})

t.test('a BMC does not speak for a machine whose disk has moved to another server', async (t) => {
  const { cluster, workers } = await start(1)
  const [machine] = workers
  machine.losePower()
  await untilLost(cluster, machine)
  machine.moveDiskTo('8c1d9a5e1f0b4a559b3f0123456789ab')
  const emptyServer = { isOn: () => false, setOn: () => t.fail('the empty server is switched') }
  Object.assign(machine, { bmc: new SimulatedBmc(machine.id, emptyServer) })
  machine.restorePower()
  await untilStatus(cluster, machine, 'ready')
  isolate(cluster, machine)
  await untilLost(cluster, machine)
  await cluster.runFor(6000)
  t.equal(recordOf(cluster, machine).seenOff, undefined)
  t.equal(codeOf(await onLeader(cluster, 'GET', '/v1/machines/m4/bmc')), 'JGD_NOT_FOUND')
})

t.test('a BMC that does not cut the power gives no proof', async (t) => {
  const { cluster, workers } = await start(1)
  const [machine] = workers
  await set(cluster, { 'power-cycle-lost-seconds': '10', 'power-on-timeout-seconds': '10' })
  machine.bmc.isStuck = true
  machine.pause()
  await until(cluster, 'the leader gives up', () => recordOf(cluster, machine).wakeFailed, 90_000)
  t.equal(recordOf(cluster, machine).seenOff, undefined)
  t.match(await eventMessages(cluster, 'machine.wake-failed'), [/JGD_BMC_REFUSED/])
})

t.test('an image upgrade sets a network boot, and cycles a machine that hangs', async (t) => {
  const prepare = ({ machines }: SimulatedCluster) => (machines[3]!.system!.hasDisk = false)
  const cluster = await images.startCluster({ seed: 1, size: 4, netbooted: [3], prepare })
  const machine = cluster.machines[3]!
  const system = images.systemOf(machine)
  await addBmcs(cluster, machine)
  await set(cluster, { 'power-on-timeout-seconds': '20', admission: 'auto' })
  system.chooseImage = () => imageIdentityOf(images.next.manifest)!
  system.reboot = async () => machine.pause()
  await images.startUpgrade(cluster)
  await images.waitFor(cluster, 'done')
  t.same(machine.bmc.commands, ['netboot', 'off', 'netboot', 'on'])
})

t.test('a rolling reboot cycles a machine that hangs, too', async (t) => {
  const cluster = await images.startCluster({ seed: 1, size: 4, netbooted: [3] })
  const machine = cluster.machines[3]!
  await addBmcs(cluster, machine)
  await set(cluster, { 'power-on-timeout-seconds': '20', admission: 'auto' })
  images.systemOf(machine).reboot = async () => machine.pause()
  await request(cluster, 'POST', '/v1/reboot', { machines: [machine.name] })
  await cluster.runFor(60_000)
  t.ok(machine.bmc.commands.includes('off'))
  t.match(await eventMessages(cluster, 'machine.reboot-changed').then(String), '1 rebooted')
})
