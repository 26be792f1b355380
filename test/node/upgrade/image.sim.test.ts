/** Netbooted machines get a new system image one after the other: the leader drains and reboots each of them. */
import t from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import {
  imageContentOf,
  imageIdentityOf,
  imageIdOf,
  rootImageOf,
} from '../../../src/base/machines/image-manifest.ts'
import { rebootMsMax } from '../../../src/base/machines/status.ts'
import { clusterSettings, machines, upgrades } from '../../../src/core/records/keyspace.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import type { ImageRow } from '../../../src/node/api/response-schemas.ts'
import type { ImagePlanResponse } from '../../../src/node/api/operation-response-schemas.ts'
import { readImageToBoot } from '../../../src/node/cluster-state/image-versions.ts'
import { upgradeImageCall } from '../../../src/node/upgrade/messages.ts'
import { callApi } from '../../support/call-api.ts'
import {
  eventMessages,
  hasAllVoters,
  settingsOf,
  timeoutMs,
  write,
} from '../../sim/helpers/cluster-helpers.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import {
  filled,
  getUpgradeStatus,
  imageWith,
  next,
  old,
  oldImage,
  startCluster,
  startUpgrade,
  systemOf,
  upgradeTimeoutMs,
  upload,
  waitFor,
} from '../../sim/helpers/image-upgrade-helpers.ts'
import { jobFile, startCount, startJob, waitForJob } from '../../sim/helpers/job-helpers.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import { SimulatedProgram } from '../../sim/ports/program.ts'
import { fakeSystemImage, sha256Of } from '../../sim/system-images.ts'
import {
  machinesRunning,
  request,
  startUnit,
  unitFile,
  waitUntilUnitsRunExactlyOnce,
} from '../../sim/helpers/unit-helpers.ts'
import {
  begin,
  ownerOf,
  startWriter,
  untilCopied,
  untilPhase,
} from '../../sim/helpers/volume-helpers.ts'
import { anyCall } from '../../support/calls.ts'

const oldRoot = rootImageOf(old.manifest)!
const nextRoot = rootImageOf(next.manifest)!
const nextContent = encodeURIComponent(imageContentOf(next.manifest))
const planPath = `/v1/upgrade/image?name=jangada&root=${nextRoot}&content=${nextContent}`

const runsRootImage = (digest: string) => (machine: SimulatedMachine) =>
  systemOf(machine).rootImage === digest

const recordOf = (cluster: SimulatedCluster, { id }: SimulatedMachine): MachineRecord =>
  machines.read(cluster.records.get(machines.key(id))!)!.value

async function listImages(cluster: SimulatedCluster): Promise<readonly string[]> {
  const { images } = await request<{ images: ImageRow[] }>(cluster, 'GET', '/v1/images')
  return images.map(({ name, version }) => `${name} ${version}`)
}

/** The name of the image that a boot node would give the machine now. */
function imageToBoot(cluster: SimulatedCluster, machine: SimulatedMachine): Promise<string> {
  const reading = readImageToBoot(cluster.leader!.store, 'jangada', [machine.id])
  return cluster.time.runUntilSettled(reading, timeoutMs)
}

t.test('every machine, even the leader, drains and reboots once, and can roll back', async (t) => {
  const cluster = await startCluster({ seed: 31, size: 4, netbooted: [0, 1, 2, 3] })
  const [, second, , worker] = cluster.machines as [
    SimulatedMachine,
    SimulatedMachine,
    SimulatedMachine,
    SimulatedMachine,
  ]
  await startUnit(cluster, 'web.service', unitFile(''))
  await startUnit(cluster, 'pinned.service', unitFile(`MachineID=${worker.id}`))
  await startUnit(cluster, 'data.service', unitFile('', { flags: '-v data:/data' }))
  await startUnit(cluster, 'everywhere.service', unitFile('Global=true'))
  await waitUntilUnitsRunExactlyOnce(cluster, 'web.service', 'pinned.service', 'data.service')
  await cluster.runUntil(
    () => machinesRunning(cluster, 'everywhere.service').length === 4,
    upgradeTimeoutMs,
  )
  const dataMachines = machinesRunning(cluster, 'data.service')
  await request(cluster, 'POST', `/v1/machines/${second.id}/drain`, {})
  const plan = await request<ImagePlanResponse>(cluster, 'GET', planPath)
  t.same(plan.machines.flatMap(({ unmovableUnits }) => unmovableUnits).toSorted(), [
    'data.service',
    'pinned.service',
  ])
  t.same(await listImages(cluster), ['jangada version-1'], 'the plan changes nothing')

  const check = (): void => {
    if (cluster.machines.filter(({ hasPower }) => !hasPower).length > 1)
      throw new Error('two machines reboot at the same time')
    if (machinesRunning(cluster, 'web.service').length === 0)
      throw new Error('a unit that can move is down')
  }
  await startUpgrade(cluster)
  await waitFor(cluster, 'done', check)
  t.ok(cluster.machines.every(runsRootImage(nextRoot)))
  t.same(
    cluster.machines.map((each) => systemOf(each).reboots),
    [1, 1, 1, 1],
  )
  t.same(
    cluster.machines
      .filter((each) => recordOf(cluster, each).drain !== undefined)
      .map(({ name }) => name),
    [second.name],
    "the operator's drain stays",
  )
  t.same(machinesRunning(cluster, 'pinned.service'), [worker.name])
  t.same(machinesRunning(cluster, 'data.service'), dataMachines)
  t.equal(machinesRunning(cluster, 'everywhere.service').length, 4)
  t.same(await listImages(cluster), ['jangada version-2', 'jangada.previous version-1'])

  await request(cluster, 'POST', '/v1/upgrade/back')
  t.same(await listImages(cluster), ['jangada version-1', 'jangada.next version-2'])
  await waitFor(cluster, 'done', check)
  t.ok(cluster.machines.every(runsRootImage(oldRoot)))
})

t.test('the plan names the units that follow one that cannot move', async (t) => {
  const cluster = await startCluster({ seed: 46, size: 3, netbooted: [0, 1, 2] })
  const rules = {
    'db.service': `MachineID=${cluster.machines[2]!.id}`,
    'app.service': 'MachineOf=db.service',
    'agent.service': 'MachineOf=app.service',
    'web.service': '',
    'cache.service': 'MachineOf=web.service',
  }
  for (const [name, rule] of Object.entries(rules)) await startUnit(cluster, name, unitFile(rule))
  await waitUntilUnitsRunExactlyOnce(cluster, ...Object.keys(rules))
  const plan = await request<ImagePlanResponse>(cluster, 'GET', planPath)
  t.same(plan.machines.flatMap(({ unmovableUnits }) => unmovableUnits).toSorted(), [
    'agent.service',
    'app.service',
    'db.service',
  ])
})

/** Each of the two netbooted machines has a unit that cannot move, and that needs 20 s to become healthy. */
async function startSlowDatabases(seed: number) {
  const cluster = await startCluster({ seed, size: 3, netbooted: [1, 2] })
  const netbooted = cluster.machines.slice(1)
  const flags = '--health-cmd "sleep 20; true"'
  for (const { id, name } of netbooted)
    await startUnit(cluster, `db-${name}.service`, unitFile(`MachineID=${id}`, { flags }))
  await cluster.runFor(25_000)
  const healthy = (): SimulatedMachine[] =>
    netbooted.filter(({ engine }) => engine.running[0]?.health?.status === 'healthy')
  return { cluster, netbooted, healthy }
}

t.test('the next machine reboots only when the units of the last one are healthy', async (t) => {
  const { cluster, healthy } = await startSlowDatabases(44)
  await startUpgrade(cluster)
  await waitFor(cluster, 'done', () => {
    if (healthy().length === 0) throw new Error('both databases are down')
  })
  t.equal(healthy().length, 2)
})

t.test('a unit that stays unhealthy with the new image stops the upgrade', async (t) => {
  const { cluster, netbooted, healthy } = await startSlowDatabases(45)
  const rebooted = () => netbooted.filter((each) => systemOf(each).reboots > 0)
  await startUpgrade(cluster)
  const isStarting = (): boolean => rebooted()[0]?.engine.running[0]?.health?.status === 'starting'
  t.ok(await cluster.runUntil(isStarting, upgradeTimeoutMs))
  const { engine, name } = rebooted()[0]!
  engine.setHealth = () => undefined
  await cluster.runFor(rebootMsMax + 20_000)
  t.match((await getUpgradeStatus(cluster)).upgrade, {
    state: 'failed',
    reason: `db-${name}.service`,
  })
  t.equal(rebooted().length, 1)

  await request(cluster, 'POST', '/v1/upgrade/resume')
  await waitFor(cluster, 'done')
  t.equal(rebooted().length, 2, 'the operator can go on without that unit')
  t.equal(healthy().length, 1)
})

t.test('a machine waits for its running job instance before it reboots', async (t) => {
  const cluster = await startCluster({ seed: 31, size: 4, netbooted: [3] })
  const worker = cluster.machines[3]!
  await startJob(cluster, 'long', { file: jobFile('sleep 10', '', `MachineID=${worker.id}`) })
  await waitUntilUnitsRunExactlyOnce(cluster, 'long@1.service')
  await startUpgrade(cluster)
  t.ok(await cluster.runUntil(() => recordOf(cluster, worker).drain !== undefined, 8000))
  t.ok(recordOf(cluster, worker).drain?.jobsDeadlineMs, 'the wait has a time limit')
  await waitFor(cluster, 'done')
  t.has(await waitForJob(cluster, 'long'), { state: 'succeeded', interruptions: 0 })
  t.equal(startCount(cluster), 1)
})

t.test('a machine that comes back with the old image stops the upgrade', async (t) => {
  const cluster = await startCluster({ seed: 32, size: 4, netbooted: [1, 2, 3] })
  const netbooted = cluster.machines.slice(1)
  for (const machine of netbooted) systemOf(machine).chooseImage = () => oldImage
  await startUpgrade(cluster)
  const { upgrade, machines: rows } = await waitFor(cluster, 'failed')
  // `isCurrent` marks the machine whose turn it is.
  const failed = netbooted.find(({ id }) => rows.some((row) => row.id === id && row.isCurrent))!
  t.equal(upgrade?.reason, `${failed.name} has come back without the new image`)
  t.equal((await eventMessages(cluster, 'upgrade.failed')).length, 1)
  await cluster.runFor(5000)
  const reboots = (): number => netbooted.reduce((sum, each) => sum + systemOf(each).reboots, 0)
  t.equal(reboots(), 1, 'no machine reboots again')
  t.ok(recordOf(cluster, failed).drain, 'the machine stays drained')
  t.equal(await imageToBoot(cluster, failed), 'jangada.next')
  t.equal(
    await imageToBoot(cluster, netbooted.at(-1)!),
    'jangada',
    'an unplanned reboot does not spread the new image',
  )

  systemOf(failed).bootSlotWriteError = new JangadaError('JGD_DISK_FULL', 'no space')
  await request(cluster, 'POST', '/v1/upgrade/resume')
  t.match((await waitFor(cluster, 'failed')).upgrade?.reason, /cannot store .*no space/)
  t.equal(reboots(), 1, 'a machine that cannot write the image to disk does not reboot')

  await request(cluster, 'POST', '/v1/upgrade/back')
  await waitFor(cluster, 'done')
  t.equal(recordOf(cluster, failed).drain, undefined)
  t.equal(await imageToBoot(cluster, failed), 'jangada')
  t.equal(reboots(), 1)
})

t.test(
  'a new leader keeps waiting for a rebooting machine, and reboots no other machine meanwhile',
  async (t) => {
    const cluster = await startCluster({ seed: 33, size: 5, netbooted: [3, 4] })
    const [standby, worker] = cluster.machines.slice(3) as [SimulatedMachine, SimulatedMachine]
    systemOf(standby).staysOff = true
    await startUpgrade(cluster)
    t.ok(await cluster.runUntil(() => systemOf(standby).reboots > 0, upgradeTimeoutMs))
    const leader = cluster.leader!.machine
    leader.crash()
    await cluster.runFor(3000)
    leader.start()
    await cluster.runFor(8000)
    t.match((await getUpgradeStatus(cluster)).upgrade, {
      state: 'running',
      reason: /is not back from its reboot/,
    })
    t.equal(systemOf(worker).reboots, 0)
    standby.restorePower()
    await waitFor(cluster, 'done')
    t.same(
      [standby, worker].map((each) => systemOf(each).reboots),
      [1, 1],
    )
  },
)

t.test(
  'even the only voter reboots, but a machine that would need admission again is skipped',
  async (t) => {
    const cluster = await startCluster({
      seed: 34,
      size: 4,
      netbooted: [0, 1, 2, 3],
      prepare: ({ machines: all }) => {
        systemOf(all[3]!).hasDisk = false
      },
    })
    const worker = cluster.machines[3]!
    await write(cluster, clusterSettings.put({ ...settingsOf(cluster)!, voters: 1 }, 'cluster'))
    t.ok(await cluster.runUntil(() => hasAllVoters(cluster, 1), upgradeTimeoutMs))
    await startUpgrade(cluster)
    const { machines: rows } = await waitFor(cluster, 'done')
    t.equal(rows.at(-1)?.skipReason, 'an operator must admit it after each boot')
    t.same(
      cluster.machines.map((each) => systemOf(each).reboots),
      [1, 1, 1, 0],
    )
    t.match(await eventMessages(cluster, 'upgrade.done'), [
      new RegExp(`reboot them: ${worker.name}$`),
    ])
  },
)

t.test('reboot requests from a worker, or with a stale boot id, have no effect', async (t) => {
  const cluster = await startCluster({ seed: 35, size: 4, netbooted: [1] })
  const [voter, target, , worker] = cluster.machines as SimulatedMachine[]
  const ask = async (from: SimulatedMachine, bootId: string): Promise<unknown> => {
    const body = { ...imageIdentityOf(next.manifest), attempt: 1, bootId, action: 'reboot' }
    const send = async (): Promise<unknown> => {
      const calls = await from.process!.core!.connections.callStreamTo(target!.id)
      // The first request only prepares the machine.
      await calls.call(anyCall(upgradeImageCall.name), body, timeoutMs)
      return calls.call(anyCall(upgradeImageCall.name), body, timeoutMs)
    }
    return cluster.time.runUntilSettled(
      send().catch((error: unknown) => error),
      timeoutMs,
    )
  }
  t.match(await ask(worker!, target!.bootId), { code: 'JGD_FORBIDDEN' })
  await ask(voter!, 'an earlier boot')
  t.equal(systemOf(target!).reboots, 0)
  await ask(voter!, target!.bootId)
  await ask(voter!, target!.bootId)
  t.equal(systemOf(target!).reboots, 1)
})

t.test('a machine does not reboot while the other machines are drained', async (t) => {
  const cluster = await startCluster({ seed: 36, size: 4, netbooted: [3] })
  const worker = cluster.machines[3]!
  for (const { id } of cluster.machines.slice(0, 3))
    await request(cluster, 'POST', `/v1/machines/${id}/drain`, {})
  await startUnit(cluster, 'web.service', unitFile(''))
  await waitUntilUnitsRunExactlyOnce(cluster, 'web.service')
  await startUpgrade(cluster)
  await cluster.runFor(5000)
  t.match((await getUpgradeStatus(cluster)).upgrade, { reason: /web.service has not moved away/ })
  t.equal(systemOf(worker).reboots, 0)
})

t.test(
  'a diskless machine is skipped if a reboot would delete its per-machine volume',
  async (t) => {
    const cluster = await startCluster({
      seed: 37,
      size: 4,
      netbooted: [3],
      prepare: ({ machines: all }) => {
        systemOf(all[3]!).hasDisk = false
      },
    })
    const file = unitFile('Global=true', { flags: '-v data-%H:/data' })
    await startUnit(cluster, 'data.service', file)
    await cluster.runUntil(
      () => machinesRunning(cluster, 'data.service').length === 4,
      upgradeTimeoutMs,
    )
    const plan = await request<ImagePlanResponse>(cluster, 'GET', planPath)
    t.match(plan.machines, [{ skipReason: /its volume for data.service/ }])
  },
)

t.test('a machine reboots only when its volumes have moved to their standbys', async (t) => {
  const cluster = await startCluster({ seed: 41, size: 4, netbooted: [3] })
  const worker = cluster.machines[3]!
  await startWriter(cluster, 'VolumeCopies=2')
  await untilCopied(cluster)
  if (ownerOf(cluster) !== worker)
    await untilPhase(
      cluster,
      await begin(cluster, { kind: 'move', volume: 'data', to: worker.id }),
      'starting',
    )
  await untilCopied(cluster)
  worker.engine.volumeTools.stepMsMax = 500
  await startUpgrade(cluster)
  t.ok(await cluster.runUntil(() => !worker.hasPower, upgradeTimeoutMs))
  t.not(ownerOf(cluster)?.name, worker.name)
})

t.test('a rollback waits for a rebooting machine, and then reboots it again', async (t) => {
  const cluster = await startCluster({ seed: 38, size: 4, netbooted: [3] })
  const worker = cluster.machines[3]!
  systemOf(worker).staysOff = true
  await startUpgrade(cluster)
  t.ok(await cluster.runUntil(() => !worker.hasPower, upgradeTimeoutMs))
  await cluster.runFor(5000)
  await request(cluster, 'POST', '/v1/upgrade/back')
  await cluster.runFor(3000)
  t.match((await getUpgradeStatus(cluster)).upgrade, { state: 'running', reason: /is not back/ })
  systemOf(worker).staysOff = false
  worker.restorePower()
  await waitFor(cluster, 'done')
  t.match(systemOf(worker), { rootImage: oldRoot, reboots: 2 })
})

t.test('a binary upgrade ends a drain left over from an image upgrade', async (t) => {
  const cluster = await startCluster({ seed: 39, size: 4, netbooted: [3] })
  const worker = cluster.machines[3]!
  const drain = { sinceMs: 1, byUpgrade: true } as const
  await write(cluster, machines.put({ ...recordOf(cluster, worker), drain }, worker.id))
  const to = { sha256: nextRoot, version: '0.2.0', featureLevel: 1 }
  const progress = { state: 'running' as const, reason: '', attempt: 1, absent: [] }
  const times = { intervalMs: 0, startedMs: 1 }
  const record = { v: 1 as const, to, from: to, source: worker.id, ...progress, ...times }
  await write(cluster, upgrades.put(record, 'current'))
  t.ok(await cluster.runUntil(() => recordOf(cluster, worker).drain === undefined, 5000))
})

const nextBinary = { archive: filled(4), sha256: sha256Of(filled(4)) }
const hasNextBinary = ({ program }: SimulatedMachine): boolean =>
  program!.sha256 === nextBinary.sha256

/** Starts a cluster whose worker has missed a binary upgrade: it is off while the other machines get `nextBinary`. */
async function startWithMissedBinary(seed: number, netbooted: readonly number[]) {
  const prepare = ({ machines: all, time }: SimulatedCluster): void => {
    for (const machine of all) machine.program = new SimulatedProgram(machine, time, filled(3))
  }
  const cluster = await startCluster({ seed, size: 5, netbooted, prepare })
  const worker = cluster.machines[4]!
  worker.losePower()
  await cluster.runUntil(() => recordOf(cluster, worker).status === 'lost', timeoutMs)
  await upload(cluster, '/v1/upgrade?size=100&interval=0&', nextBinary)
  await waitFor(cluster, 'done')
  return { cluster, worker }
}

t.test('a machine that missed a binary upgrade and an image upgrade gets both', async (t) => {
  const { cluster, worker } = await startWithMissedBinary(44, [3, 4])
  await startUpgrade(cluster)
  await waitFor(cluster, 'done')
  // Hide the binary on the node that the operator uploaded it to, so that the worker must copy it from another node.
  cluster.machines[0]!.program!.find = async () => undefined
  worker.restorePower()
  const hasBoth = () => hasNextBinary(worker) && runsRootImage(nextRoot)(worker)
  t.ok(await cluster.runUntil(hasBoth, upgradeTimeoutMs))
  const upgrade = () => upgrades.read(cluster.records.get(upgrades.key('current'))!)!.value
  const isOver = () => !cluster.records.get(upgrades.key('binary')) && upgrade().absent.length === 0
  t.ok(await cluster.runUntil(isOver, timeoutMs))
  t.match((await getUpgradeStatus(cluster)).upgrade, { image: 'jangada', state: 'done' })
})

t.test('a machine does not get a missed binary while another machine reboots', async (t) => {
  const { cluster, worker } = await startWithMissedBinary(45, [3])
  const standby = cluster.machines[3]!
  systemOf(standby).staysOff = true
  await startUpgrade(cluster)
  t.ok(await cluster.runUntil(() => systemOf(standby).reboots > 0, upgradeTimeoutMs))
  worker.restorePower()
  await cluster.runFor(10_000)
  t.notOk(hasNextBinary(worker))
  standby.restorePower()
  t.ok(await cluster.runUntil(() => hasNextBinary(worker), upgradeTimeoutMs))
  await waitFor(cluster, 'done')
})

t.test('no machine reboots while another one installs a missed binary', async (t) => {
  const { cluster, worker } = await startWithMissedBinary(47, [3])
  const program = worker.program!
  const activate = program.activate.bind(program)
  const slowDisk = Promise.withResolvers<void>()
  program.activate = () => slowDisk.promise.then(activate)
  worker.restorePower()
  await cluster.runFor(5000)
  // A hung engine keeps the binary upgrade from starting on another machine, but does not block the image upgrade.
  cluster.machines[1]!.engine.hang()
  await cluster.runFor(20_000)
  await startUpgrade(cluster)
  t.notOk(await cluster.runUntil(() => systemOf(cluster.machines[3]!).reboots > 0, 15_000))
  slowDisk.resolve()
  await waitFor(cluster, 'done')
  t.ok(hasNextBinary(worker))
})

t.test('an event reports when a missed binary upgrade is blocked for ten minutes', async (t) => {
  const { cluster, worker } = await startWithMissedBinary(48, [3])
  await startUpgrade(cluster)
  await waitFor(cluster, 'done')
  cluster.machines[1]!.engine.hang()
  await cluster.runFor(30_000)
  worker.restorePower()
  await cluster.runFor(10 * 60_000 + 10_000)
  t.notOk(hasNextBinary(worker))
  t.match(await eventMessages(cluster, 'upgrade.waiting'), {
    length: 1,
    0: /to release .* waits: the container engine of m2 does not answer. Next: correct this$/,
  })
})

t.test('a machine gets a missed image after a later upgrade of the binary', async (t) => {
  const { cluster, worker } = await startWithMissedBinary(49, [3, 4])
  await startUpgrade(cluster)
  await waitFor(cluster, 'done')
  await upload(cluster, '/v1/upgrade?size=100&interval=0&', nextBinary)
  t.match((await waitFor(cluster, 'done')).earlier, [{ image: 'jangada', waiting: ['m5'] }])
  worker.restorePower()
  const isOver = () => !cluster.records.get(upgrades.key('image-jangada'))
  t.ok(await cluster.runUntil(isOver, upgradeTimeoutMs))
  t.ok(hasNextBinary(worker))
  t.match(systemOf(worker), { rootImage: nextRoot, reboots: 1 })
  t.equal(recordOf(cluster, worker).drain, undefined)
})

t.test('a failed install of a missed binary raises one alarm, and can be resumed', async (t) => {
  const { cluster, worker } = await startWithMissedBinary(46, [3])
  await startUpgrade(cluster)
  await waitFor(cluster, 'done')
  worker.program!.stageError = new JangadaError('JGD_DISK_FULL', 'no space')
  worker.restorePower()
  await cluster.runFor(15_000)
  t.same((await eventMessages(cluster, 'upgrade.failed')).length, 1)
  t.match(await getUpgradeStatus(cluster), {
    upgrade: { state: 'done' },
    earlier: [{ state: 'failed', reason: /JGD_DISK_FULL/, waiting: ['m5'] }],
  })

  worker.program!.stageError = undefined
  await request(cluster, 'POST', '/v1/upgrade/resume')
  t.ok(await cluster.runUntil(() => hasNextBinary(worker), upgradeTimeoutMs))
})

const newInitramfs = fakeSystemImage({
  vmlinuz: filled(7),
  'initrd.img': filled(6),
  'root.squashfs': filled(1),
})

t.test(
  'an upgrade of only the initramfs reboots each machine, and can be rolled back',
  async (t) => {
    const cluster = await startCluster({ seed: 40, size: 4, netbooted: [0, 1, 2, 3] })
    const readSystems = () =>
      cluster.machines.map(systemOf).map(({ imageId, reboots }) => [imageId, reboots])
    await upload(cluster, '/v1/upgrade/image?name=jangada&interval=0&', newInitramfs)
    t.equal(await imageToBoot(cluster, cluster.machines[3]!), 'jangada', 'not upgraded yet')
    await waitFor(cluster, 'done')
    t.same(
      readSystems(),
      Array.from({ length: 4 }, () => [imageIdOf(newInitramfs.manifest), 1]),
    )
    t.same(await listImages(cluster), ['jangada version-1', 'jangada.previous version-1'])

    await request(cluster, 'POST', '/v1/upgrade/back')
    await waitFor(cluster, 'done')
    t.same(
      readSystems(),
      Array.from({ length: 4 }, () => [imageIdOf(old.manifest), 2]),
    )
    t.same(await listImages(cluster), ['jangada version-1', 'jangada.next version-1'])
  },
)

t.test(
  'an upgrade that is refused after its upload does not replace the image of the upgrade in progress',
  async (t) => {
    const prepare = ({ machines: all }: SimulatedCluster): void => {
      all[1]!.bootBinary = filled(9)
    }
    const cluster = await startCluster({ seed: 42, size: 4, netbooted: [3], prepare })
    const { archive, sha256 } = imageWith(3)
    const otherHasStarted = Promise.withResolvers<void>()
    async function* body(): AsyncGenerator<Uint8Array> {
      await otherHasStarted.promise
      yield archive
    }
    const url = `/v1/upgrade/image?name=jangada&sha256=${sha256}`
    const { api } = cluster.machines[1]!.process!.server!
    const slowUpload = callApi(api, { method: 'POST', url, body: body() })
    await cluster.runFor(300)
    await startUpgrade(cluster)
    otherHasStarted.resolve()
    t.match(await cluster.time.runUntilSettled(slowUpload, timeoutMs), { status: 409 })
    await cluster.runFor(300)
    t.same(await listImages(cluster), ['jangada version-1', 'jangada.next version-2'])
  },
)

t.test('of two uploads that end together, the refused one changes nothing', async (t) => {
  const prepare = ({ machines: all }: SimulatedCluster): void => {
    all[1]!.bootBinary = filled(9)
  }
  const cluster = await startCluster({ seed: 42, size: 4, netbooted: [3], prepare })
  const { archive, sha256 } = imageWith(3)
  const { server, core } = cluster.machines[1]!.process!
  // This node has passed all checks when the other upgrade begins.
  const otherHasStarted = Promise.withResolvers<void>()
  const transact = core!.store.transact.bind(core!.store)
  core!.store.transact = (...args) => otherHasStarted.promise.then(() => transact(...args))
  async function* body(): AsyncGenerator<Uint8Array> {
    yield archive
  }
  const url = `/v1/upgrade/image?name=jangada&sha256=${sha256}`
  const refused = callApi(server!.api, { method: 'POST', url, body: body() })
  await cluster.runFor(1000)
  await startUpgrade(cluster)
  otherHasStarted.resolve()
  t.match(await cluster.time.runUntilSettled(refused, timeoutMs), { status: 409 })
  t.same(await listImages(cluster), ['jangada version-1', 'jangada.next version-2'])
  await waitFor(cluster, 'done')
})

t.test('units stop before the reboot, and start again if the reboot fails', async (t) => {
  const cluster = await startCluster({ seed: 41, size: 4, netbooted: [3] })
  const worker = cluster.machines[3]!
  await startUnit(
    cluster,
    'db.service',
    unitFile(`MachineID=${worker.id}`, { service: 'Restart=no' }),
  )
  await waitUntilUnitsRunExactlyOnce(cluster, 'db.service')
  systemOf(worker).rebootError = new Error('systemd does not answer')
  await startUpgrade(cluster)
  t.match((await waitFor(cluster, 'failed')).upgrade?.reason, /cannot reboot/)
  t.equal(systemOf(worker).containersAtReboot, 0)
  await waitUntilUnitsRunExactlyOnce(cluster, 'db.service')

  systemOf(worker).rebootError = undefined
  await request(cluster, 'POST', '/v1/upgrade/resume')
  await waitFor(cluster, 'done')
  t.match(systemOf(worker), { containersAtReboot: 0, reboots: 1 })
  await waitUntilUnitsRunExactlyOnce(cluster, 'db.service')
})
