/** Backups in a simulated cluster: their schedule, their retention, and what happens when something fails. */
import t from 'tap'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { listAll } from '../../../src/node/cluster-state/follow.ts'
import { cancelOperation } from '../../../src/node/volumes/client.ts'
import {
  machinesRunning,
  request,
  requestFrom,
  startUnit,
  unitFile,
} from '../../sim/helpers/unit-helpers.ts'
import * as volumes from '../../sim/helpers/volume-helpers.ts'
import { pipedTerminal } from '../../tools/cli/fixture.ts'
import { jangada } from '../../tools/cli/simulated-environment.ts'
import * as f from './fixture.ts'

t.setTimeout(300_000)

void t.test('a wrong target changes nothing, and the store never has the passphrase', async (t) => {
  const cluster = await volumes.startVolumeCluster()
  const { repositories } = cluster
  const last = cluster.machines[2]!.name
  repositories.failure = (_call, machine) => (machine === last ? 'JGD_TOOL_MISSING' : undefined)
  await t.rejects(f.addTarget(cluster), new RegExp(`JGD_TOOL_MISSING.*on ${last}, `))
  repositories.failure = () => undefined
  await t.rejects(f.addTarget(cluster, { cron: '0 0 30 2 *' }), /no date matches/)
  const ssh = { privateKey: 'key', hostKeys: ['ssh-ed25519 AAAA'] }
  for (const url of ['sftp://-oProxyCommand=x@host/a', 'sftp://ada:secret@host/a', 'b2:bucket'])
    await t.rejects(f.addTarget(cluster, {}, { url, passphrase: 'x', ssh }), /target is not valid/)
  t.equal(repositories.all.size, 0)
  t.same((await f.statusOf(cluster)).targets, [])

  await f.addTarget(cluster)
  const wrong = { ...f.source, passphrase: 'wrong' }
  await t.rejects(f.addTarget(cluster, {}, wrong), /JGD_BACKUP_PASSPHRASE/)
  // The key of a CA is kept for one rotation.
  for (const _ of [1, 2]) {
    await request(cluster, 'POST', '/v1/ca/rotation', { force: true })
    await cluster.runFor(3000)
  }
  t.equal((await f.backUp(cluster)).error, undefined, 'the passphrase survives rotations of the CA')
  const { store } = volumes.storeContextOf(cluster)
  const { items } = await listAll(store, { key: '/', rangeEnd: '0' }, 'local')
  t.notMatch(items.map(({ value }) => fromUtf8(value)).join(), /correct horse|opensesame/)
})

void t.test('backups run on their schedule, stop only what has no pool, and expire', async (t) => {
  const cluster = await volumes.startVolumeCluster()
  const owner = await volumes.startWriter(cluster, 'VolumeCopies=2')
  await startUnit(cluster, 'plain.service', volumes.writerFile('', ['files', 'cache']))
  await volumes.untilWritten(cluster, 'files')
  const containerOf = () => owner.engine.running.find(({ name }) => name.includes('db'))?.id
  const before = containerOf()
  const keep = { ...f.settings.keep, last: 2 }
  const added = await f.addTarget(cluster, { cron: '*/20 * * * * *', keep, excluded: ['ca*'] })
  t.same(added.volumes.toSorted(), ['data', 'files'])
  t.match(added.stops, [{ units: ['plain.service'], bytes: Number }])
  t.equal(added.stops.length, 1)

  const ids: string[] = []
  while (ids.length < 3) {
    const task = await f.untilTask(cluster, ({ id, endedMs }) => !!endedMs && !ids.includes(id))
    t.match(task.notes, [
      /^Backup \w+ is complete$/,
      /^Left out: cache /,
      /^The units of files were stopped for /,
    ])
    ids.push(task.id)
  }
  t.equal(f.backupsIn(cluster).length, 2)
  t.same(Object.keys(f.newestManifest(cluster).parts).toSorted(), [
    'data.tar',
    'files.tar',
    'records.jsonl',
  ])
  t.equal(f.snapshotsIn(cluster).length, 2 * 4, 'the parts of the oldest backup are gone')
  t.equal(containerOf(), before)
  await volumes.untilWritten(cluster, 'files')
  t.same(f.openOperations(cluster), [])

  const { value } = await requestFrom(cluster, cluster.leader!.machine, 'GET', '/v1/backup')
  t.match(value, { targets: [{ success: { startedMs: Number } }] })
  const metrics = await request(
    cluster,
    'GET',
    `/v1/machines/${cluster.leader!.machine.id}/metrics`,
  )
  t.match(metrics, /jangada_backup_last_success_timestamp_seconds \w+/)
  await request(cluster, 'DELETE', `/v1/backup/targets?url=${f.url}`)
  await cluster.runFor(30_000)
  t.equal((await f.statusOf(cluster)).task?.id, ids.at(-1), 'a removed target gets no backup')
})

void t.test('a backup outlives the leader, and the machine that makes it', async (t) => {
  const cluster = await volumes.startVolumeCluster(4, 1)
  await volumes.startWriter(cluster, `MachineID=${cluster.machines[3]!.id}`)
  await f.addTarget(cluster)
  cluster.repositories.callMs = 3000
  const untilExported = async () => {
    await f.startTask(cluster, { kind: 'backup' })
    await volumes.until(
      cluster,
      'an export is ready',
      () => f.openOperations(cluster)[0]?.phase === 'ready',
    )
    return volumes.machineWithId(cluster, (await f.statusOf(cluster)).task?.machine)!
  }
  await untilExported()
  const leader = cluster.leader!.machine
  leader.losePower()
  t.match(await f.untilTask(cluster), { attempts: 1, error: undefined })
  leader.restorePower()
  await cluster.runFor(5000)

  const worker = await untilExported()
  worker.losePower()
  const task = await f.untilTask(cluster)
  t.match(task, { attempts: 2, error: undefined })
  t.not(task.machine, worker.id)
  t.equal(f.snapshotsIn(cluster).length, 2 * 3, 'the parts of the lost attempt are gone')
  worker.restorePower()
  await cluster.runFor(5000)

  await untilExported()
  await request(cluster, 'DELETE', '/v1/backup/task')
  await cluster.runFor(20_000)
  t.same(f.openOperations(cluster), [], 'every export was released')
  t.equal(f.backupsIn(cluster).length, 2)
  t.same(await f.alertsOf(cluster), [], 'a cancelled backup raises no alert')
  t.equal(machinesRunning(cluster, 'db.service').length, 1)
})

void t.test(
  'an export is repeated after a restart of its node, but not if cancelled',
  async (t) => {
    const cluster = await volumes.startVolumeCluster(4, 1)
    const owner = await volumes.startWriter(cluster, `MachineID=${cluster.machines[3]!.id}`)
    await f.addTarget(cluster)
    owner.engine.volumeTools.stepMsMax = 1000
    const backUpWith = async (interrupt: () => unknown) => {
      let isSending = false
      owner.engine.volumeTools.onStep = (step) => (isSending ||= step === 'read')
      await f.startTask(cluster, { kind: 'backup' })
      await volumes.until(cluster, 'the export is read', () => isSending)
      await interrupt()
      return f.untilTask(cluster)
    }
    for (const stop of [async () => owner.crash(), () => volumes.settled(cluster, owner.stop())]) {
      const task = await backUpWith(async () => {
        await stop()
        await cluster.runFor(10_000)
        owner.startIfStopped()
      })
      t.equal(task.error, undefined)
      t.match(f.backupsIn(cluster)[0], { state: 'complete', volumes: 1 })
    }
    const { store } = volumes.storeContextOf(cluster)
    const cancel = () => cancelOperation(store, f.openOperations(cluster)[0]!.id)
    const task = await backUpWith(() => volumes.settled(cluster, cancel()))
    t.ok(task.error)
    t.match(f.backupsIn(cluster)[0], { state: 'partial' })
  },
)

void t.test('the locks that rebooted voters have left do not fail a backup', async (t) => {
  const cluster = await volumes.startVolumeCluster()
  await f.addTarget(cluster)
  for (const { name } of cluster.machines) cluster.repositories.locks.add(name)
  t.same((await f.backUp(cluster)).retention, {})
})

void t.test('a partial or failed backup is no success, and raises alerts', async (t) => {
  const cluster = await volumes.startVolumeCluster(4, 1)
  const owner = await volumes.startWriter(cluster, `MachineID=${cluster.machines[3]!.id}`)
  await startUnit(
    cluster,
    'other.service',
    volumes.writerFile(`MachineID=${cluster.machines[0]!.id}`, ['files']),
  )
  await volumes.untilWritten(cluster, 'files')
  await f.addTarget(cluster, { keep: { ...f.settings.keep, last: 1 } })
  await f.backUp(cluster)
  const [{ success } = {}] = (await f.statusOf(cluster)).targets

  cluster.repositories.callMs = 1000
  await f.startTask(cluster, { kind: 'backup' })
  const isReady = () =>
    f.openOperations(cluster).some((each) => each.phase === 'ready' && each.to === owner.id)
  await volumes.until(cluster, 'the export is ready', isReady)
  owner.losePower()
  t.match((await f.untilTask(cluster)).error, {
    message: /^backup \w+ is partial, and lacks data: /,
  })
  t.match(f.backupsIn(cluster), [
    { state: 'partial', volumes: 1 },
    { state: 'complete', volumes: 2 },
  ])
  t.notOk(f.newestManifest(cluster).parts['data.tar'], 'no manifest names the stream that was cut')
  const verified = await f.runTask(cluster, { kind: 'verify' })
  t.match(verified.notes, [new RegExp(`^Backup ${f.backupsIn(cluster)[1]!.id} of .* is intact$`)])

  owner.restorePower()
  await volumes.untilWritten(cluster)
  cluster.repositories.failure = (call, _machine, file) =>
    call === 'write' && file === 'files.tar' ? 'JGD_BACKUP_NO_SPACE' : undefined
  t.equal((await f.backUp(cluster)).error?.code, 'JGD_BACKUP_NO_SPACE')
  t.equal(f.backupsIn(cluster).length, 2)
  await cluster.runFor(15_000)
  t.same(f.openOperations(cluster), [])
  t.same((await f.statusOf(cluster)).targets[0]?.success, success)
  t.same(await f.alertsOf(cluster), ['JangadaBackupFailed'])

  for (const machine of cluster.machines) machine.stepWallClock(5 * 3_600_000)
  await cluster.runFor(40_000)
  t.same((await f.alertsOf(cluster)).toSorted(), ['JangadaBackupFailed', 'JangadaBackupOverdue'])
  cluster.repositories.failure = () => undefined
  await f.backUp(cluster)
  t.match(f.backupsIn(cluster), { length: 1, 0: { state: 'complete' } })
  const [target] = (await f.statusOf(cluster)).targets
  t.match(target, { failure: undefined, dueMs: Date.parse('2026-01-02T03:00Z') })
})

void t.test('a template whose instances each have a volume leaves nothing out', async (t) => {
  const cluster = await volumes.startVolumeCluster()
  const file = unitFile('', { flags: '-v data-%i:/data', command: 'append 0.2' })
  await request(cluster, 'PUT', '/v1/units/db@.service', { file })
  await startUnit(cluster, 'db@1.service')
  await volumes.untilWritten(cluster, 'data-1')
  await f.addTarget(cluster)
  await f.backUp(cluster)
  t.same(f.newestManifest(cluster).leftOut, [])
  t.ok(f.newestManifest(cluster).parts['data-1.tar'])
})

void t.test(
  'a backup with a date far ahead is repeated when the clocks are corrected',
  async (t) => {
    const cluster = await volumes.startVolumeCluster()
    const stepClocks = async (byMs: number) => {
      for (const machine of cluster.machines) machine.stepWallClock(byMs)
      await cluster.runFor(40_000)
      return (await f.statusOf(cluster)).targets[0]!
    }
    const yearMs = 365 * 86_400_000
    const { dueMs } = (await f.addTarget(cluster)).target
    t.ok((await stepClocks(yearMs)).dueMs >= dueMs + yearMs)
    const corrected = await stepClocks(-yearMs)
    t.equal(corrected.dueMs, dueMs)
    t.ok(corrected.success!.startedMs < dueMs)
    t.equal(f.backupsIn(cluster).length, 2)

    await stepClocks(yearMs)
    cluster.repositories.failure = () => 'JGD_BACKUP_NO_SPACE'
    await stepClocks(-yearMs)
    await stepClocks(2 * 3_600_000)
    t.match(await f.alertsOf(cluster).then(String), 'JangadaBackupOverdue')
  },
)

void t.test(
  'backups become overdue although one has ended on a machine with a wrong clock',
  async (t) => {
    const cluster = await volumes.startVolumeCluster()
    const dayMs = 86_400_000
    await f.addTarget(cluster)
    const { machine: name } = await f.backUp(cluster)
    const machine = cluster.machines.find((each) => [each.id, each.name].includes(name!))!
    machine.stepWallClock(30 * dayMs)
    await f.backUp(cluster)
    machine.stepWallClock(-30 * dayMs)
    t.ok((await f.statusOf(cluster)).targets[0]!.dueMs > machine.wallMs + 29 * dayMs)
    cluster.repositories.failure = () => 'JGD_BACKUP_NO_SPACE'
    for (const days of [1, 9]) {
      for (const each of cluster.machines) each.stepWallClock(days * dayMs)
      await cluster.runFor(40_000)
    }
    t.match(await f.alertsOf(cluster).then(String), 'JangadaBackupOverdue')
  },
)

void t.test('a target that cannot be read does not hide the backups of another', async (t) => {
  const cluster = await volumes.startVolumeCluster()
  const other = { ...f.source, url: 's3://other' }
  await f.addTarget(cluster)
  await f.addTarget(cluster, {}, other)
  await f.backUp(cluster)
  const { id } = f.backupsIn(cluster)[0]!
  cluster.repositories.all.delete(other.url)
  t.match(await jangada(cluster, 'backup ls'), { code: 1, out: id, err: 'cannot open s3://other' })
  const listed = await jangada(cluster, 'backup ls --json')
  t.equal(listed.code, 1)
  t.match(JSON.parse(listed.out), { backups: [{ id }] })
  cluster.repositories.all.delete(f.url)
  t.match(await jangada(cluster, 'backup ls'), { code: 1, err: 'JGD_BACKUP_NO_REPOSITORY' })
})

void t.test('with two targets, the advised commands name theirs', async (t) => {
  const cluster = await volumes.startVolumeCluster()
  const follow = async ({ out, err }: { out: string; err: string }) => {
    const advice = /^next: .*?jangada (backup [^"\n]*)/m.exec(out + err)?.[1] ?? ''
    return (await jangada(cluster, advice)).code
  }
  await f.addTarget(cluster)
  const terminal = pipedTerminal('secret\n')
  t.equal(await follow(await jangada(cluster, 'backup add /mnt/backup', { terminal })), 0)
  await f.backUp(cluster)
  await f.backUp(cluster)
  f.snapshotsIn(cluster).pop()
  t.equal(await follow(await jangada(cluster, `backup verify ${f.url}`)), 0)
})

void t.test('without a target, a backup goes to each one, also if another fails', async (t) => {
  const cluster = await volumes.startVolumeCluster()
  const broken = { ...f.source, url: 's3://a-broken-one' }
  await f.addTarget(cluster, {}, broken)
  await f.addTarget(cluster)
  t.match(await jangada(cluster, 'backup run'), { code: 0 })
  t.match(await jangada(cluster, 'backup verify'), { code: 0 })
  cluster.repositories.all.delete(broken.url)
  t.match(await jangada(cluster, 'backup run'), { code: 1, err: broken.url })
  t.equal(f.backupsIn(cluster).length, 2)
})
