/** Faults that meet a volume while its owner or its standby is drained or rebooted. */
import t from 'tap'
import { SimulatedCluster } from '../../../sim/cluster.ts'
import { oldImage, systemOf } from '../../../sim/helpers/image-upgrade-helpers.ts'
import {
  destroyUnit,
  request,
  setMetadata,
  startUnit,
  unitFile,
  unitRows,
  unitsOn,
} from '../../../sim/helpers/unit-helpers.ts'
import {
  begin,
  isolate,
  operationOf,
  ownerOf,
  startWriter,
  until,
  untilCopied,
  untilLost,
  untilPhase,
  untilWritten,
} from '../../../sim/helpers/volume-helpers.ts'
import { clusterInvariants } from '../../../sim/invariants/all.ts'
import { SimulatedSystem } from '../../../sim/ports/running-system.ts'

/** The only voter is drained, so the volume and its copy are on the two workers. */
async function startCluster() {
  const shape = { machines: 3, voters: 3, workers: 2 } as const
  const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
  for (const machine of cluster.machines) {
    machine.system = new SimulatedSystem(machine, cluster.time, oldImage)
    machine.system.isInstalled = true
  }
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  await drain(cluster, 'm1')
  return cluster
}

async function startDatabase() {
  const cluster = await startCluster()
  await startWriter(cluster, 'VolumeFailoverAfter=15s')
  const [standby] = await untilCopied(cluster)
  return { cluster, owner: await untilWritten(cluster), standby: standby! }
}

const drain = (cluster: SimulatedCluster, name: string, body = {}) =>
  request(cluster, 'POST', `/v1/machines/${name}/drain`, body)
const reboot = (cluster: SimulatedCluster, name: string) =>
  request(cluster, 'POST', '/v1/reboot', { machines: [name] })
const untilDecided = (cluster: SimulatedCluster, kind: string) =>
  until(cluster, `the ${kind} is decided`, () =>
    cluster.records.volumeOperations.values.find(
      (each) => each.kind === kind && ['failed', 'starting', 'done'].includes(each.phase),
    ),
  )

t.test('a database on a draining machine starts again after an export', async (t) => {
  const cluster = await startCluster()
  const owner = await startWriter(cluster)
  await drain(cluster, owner.name)
  await untilPhase(cluster, await begin(cluster, { kind: 'export', volume: 'data' }), 'ready')
  t.equal((await untilWritten(cluster)).name, owner.name)
})

t.test('a new leader does not restart a database that a deadline has stopped', async (t) => {
  const cluster = await startCluster()
  const owner = await startWriter(cluster)
  await drain(cluster, owner.name, { deadlineMs: 15_000 })
  await until(cluster, 'the database stops', () => unitsOn(owner).length === 0)
  cluster.machines[0]!.losePower()
  cluster.machines[0]!.restorePower()
  await cluster.runFor(12_000)
  t.ok(cluster.leader)
  t.same(unitsOn(owner), [])
})

t.test('a volume fails over to the draining machine that it has just left', async (t) => {
  const { cluster, owner, standby } = await startDatabase()
  await drain(cluster, owner.name)
  await until(cluster, 'the volume has moved', () => ownerOf(cluster) === standby)
  standby.losePower()
  t.equal((await untilWritten(cluster)).name, owner.name)
})

t.test('a standby does not reboot just before a failover needs it', async (t) => {
  const { cluster, owner, standby } = await startDatabase()
  owner.losePower()
  await untilLost(cluster, owner)
  await reboot(cluster, standby.name)
  await until(cluster, 'the standby reboots', () => !standby.hasPower)
  t.equal(ownerOf(cluster)?.name, standby.name)
})

t.test('a slow reboot loses no writes after the move and the last round have failed', async (t) => {
  const { cluster, owner, standby } = await startDatabase()
  standby.engine.volumes.capacityBytes = standby.engine.volumes.usedBytes + 1
  systemOf(owner).staysOff = true
  await reboot(cluster, owner.name)
  await until(cluster, 'the owner reboots', () => !owner.hasPower)
  standby.engine.volumes.capacityBytes = 2 ** 40
  t.match((await untilDecided(cluster, 'failover')).error, { message: 'reboots as planned' })
  owner.restorePower()
  await untilWritten(cluster)
  t.notOk(cluster.records.volumeOperations.values.some(({ loss }) => loss))
})

t.test('a drain does not stop a database whose image the new machine cannot get', async (t) => {
  const cluster = await startCluster()
  const owner = cluster.machines[1]!
  owner.engine.imageStore.add('own:1')
  const container = { image: 'own:1', flags: '-v data:/data', command: 'append 1' }
  await startUnit(cluster, 'db.service', unitFile('Prefer=disk=hdd', container))
  await untilWritten(cluster)
  await drain(cluster, owner.name, { volumes: 'all' })
  const { error, stoppedMs } = await untilDecided(cluster, 'move')
  t.same([error?.code, stoppedMs], ['JGD_IMAGE_PULL', undefined])
})

t.test('a drain stops a database only after the hooks of its moving dependents', async (t) => {
  const cluster = await startCluster()
  const owner = await startWriter(cluster, 'Prefer=disk=hdd')
  const service = 'ExecStartPre=/usr/bin/docker run --rm --volumes-from web busybox:jangada sleep 4'
  const rules = 'Prefer=disk=hdd\nDependsOn=db.service\nOrderScope=cluster'
  await startUnit(cluster, 'web.service', unitFile(rules, { service, flags: '--name web' }))
  await cluster.runFor(6000)
  await drain(cluster, owner.name, { volumes: 'all' })
  await until(cluster, 'the move stops it', () => cluster.records.volumes.values[0]?.isLocked)
  const rows = await unitRows(cluster, 'web.service')
  t.equal(rows.find(({ machine }) => machine !== owner.id)?.run.state, 'running')
})

t.test('a move waits for a target that is lost for a moment', async (t) => {
  const cluster = await startCluster()
  const owner = await startWriter(cluster, 'Prefer=disk=hdd')
  const target = cluster.machines[2]!
  // The hook holds the move until its unit is destroyed.
  const service =
    'ExecStartPre=/usr/bin/docker run --rm --volumes-from web busybox:jangada sleep 60'
  const rules = `MachineID=${owner.id}\nDependsOn=db.service\nOrderScope=cluster`
  await startUnit(cluster, 'web.service', unitFile(rules, { service, flags: '--name web' }))
  await cluster.runFor(6000)
  const move = await begin(cluster, { kind: 'move', volume: 'data', to: target.id })
  await cluster.runFor(5000)
  isolate(cluster, target)
  await untilLost(cluster, target)
  await destroyUnit(cluster, 'web.service')
  await cluster.runFor(1000)
  t.equal(operationOf(cluster, move)?.phase, 'preparing')
  cluster.network.healAll()
  t.equal((await untilPhase(cluster, move, 'starting')).phase, 'starting')
  t.equal((await untilWritten(cluster)).name, target.name)
})

t.test('a manual failover avoids a standby that was told to reboot', async (t) => {
  const cluster = await startCluster()
  await startWriter(cluster, 'VolumeCopies=2\nFencing=stop')
  const standby = (await untilCopied(cluster))[0]!
  const owner = await untilWritten(cluster)
  owner.losePower()
  await untilLost(cluster, owner)
  await reboot(cluster, standby.name)
  await until(cluster, 'it is told to reboot', () => systemOf(standby).reboots > 0)
  await t.rejects(begin(cluster, { kind: 'failover', volume: 'data' }), { code: 'JGD_VOLUME_TIED' })
})

t.test('a fenced database that has lost its label writes until its volume moves', async (t) => {
  const cluster = await startCluster()
  const owner = await startWriter(cluster, 'Group=shop\nFencing=stop\nMachineMetadata=disk=hdd')
  const other = cluster.machines[2]!
  await setMetadata(cluster, owner, { disk: 'ssd' })
  await setMetadata(cluster, other, { disk: 'hdd' })
  await cluster.runFor(4000)
  t.same(unitsOn(owner), ['db.service'])
  await untilPhase(cluster, await begin(cluster, { kind: 'move', volume: 'data' }), 'starting')
  t.equal((await untilWritten(cluster)).name, other.name)
})
