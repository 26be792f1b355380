/** Nothing read a backup unless an operator asked, and an intact older backup hid the loss of the newest one. */
import t from 'tap'
import * as backups from '../../node/backups/fixture.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import { jangada } from '../../tools/cli/simulated-environment.ts'
import * as f from './fixture.ts'

t.setTimeout(300_000)

const yearly = { cron: '0 0 1 12 *' }
const verificationOf = async (cluster: SimulatedCluster) =>
  (await backups.statusOf(cluster)).targets[0]?.verification

/** Resolves when the cluster has begun a verification by itself. */
async function skipHours(cluster: SimulatedCluster, hours: number) {
  const { task } = await backups.statusOf(cluster)
  for (const machine of cluster.machines) machine.stepWallClock(hours * 3_600_000)
  await backups.untilTask(cluster, ({ id, kind }) => kind === 'verify' && id !== task?.id)
}

await t.test('a backup rots on its target', async (t) => {
  const { cluster } = await f.startWithWorker(yearly)
  await f.backUp(cluster)
  t.match((await jangada(cluster, 'status')).out, /^backup .* ago, never verified$/m)
  await skipHours(cluster, 1)
  await backups.untilTask(cluster)
  t.match((await jangada(cluster, 'status')).out, /^backup .* ago, verified .* ago$/m)
  t.match((await jangada(cluster, 'backup ls')).err, /: verified .* ago; /)

  backups
    .snapshotsIn(cluster)
    .find(({ file }) => file === 'data.tar')!
    .chunks.pop()
  await skipHours(cluster, 7 * 24)
  for (let round = 0; round < 20 && (await backups.alertsOf(cluster)).length === 0; round += 1)
    await cluster.runFor(5000)
  t.same(await backups.alertsOf(cluster), ['JangadaBackupFailed'])
  const { out } = await jangada(cluster, 'status')
  t.match(out, 'has failed; see jangada backup ls')
  t.notMatch(out, /^backup .* verified .* ago$/m, 'the earlier success no longer counts')
  await backups.addTarget(cluster, yearly)
  await f.backUp(cluster)
  t.match(
    (await jangada(cluster, 'backup ls')).err,
    'data.tar is incomplete',
    'a new backup proves nothing',
  )
  await skipHours(cluster, 24)
  await backups.untilTask(cluster)
  t.equal((await verificationOf(cluster))?.failure, undefined)
})

await t.test('an older backup does not hide the loss of the newest one', async (t) => {
  const { cluster } = await f.startWithWorker(yearly)
  const older = await f.backUp(cluster)
  const before = await verificationOf(cluster)
  await backups.runTask(cluster, { kind: 'verify' }, { ...backups.source, passphrase: 'typo' })
  t.same(await verificationOf(cluster), before, 'a wrong passphrase is no fault of the target')
  for (const lost of ['data.tar', 'manifest.json']) {
    await f.backUp(cluster)
    const snapshots = backups.snapshotsIn(cluster)
    snapshots.splice(
      snapshots.findLastIndex(({ file }) => file === lost),
      1,
    )
    t.match(await jangada(cluster, 'backup verify'), { code: 1, err: `would take ${older}` }, lost)
  }
  t.match(await jangada(cluster, `backup verify --backup ${older}`), { code: 0 })
  t.equal((await verificationOf(cluster))?.failure?.code, 'JGD_BACKUP_DAMAGED')
})

await t.test('a routine verification keeps no operator waiting', async (t) => {
  const { cluster } = await f.startWithWorker(yearly)
  const { repositories } = cluster
  await f.backUp(cluster)
  repositories.callMs = 3_600_000
  await skipHours(cluster, 1)
  await cluster.runFor(2000)
  repositories.callMs = 20
  t.match(await jangada(cluster, 'backup restore --volume data --existing replace'), { code: 0 })
  repositories.callMs = 3_600_000
  await backups.untilTask(cluster, ({ kind }) => kind === 'verify')
  t.match(await jangada(cluster, 'backup cancel'), { code: 0 })
  await cluster.runFor(12_000)
  t.ok((await backups.statusOf(cluster)).task?.endedMs, 'it does not begin again at once')
  t.same(Object.keys((await verificationOf(cluster))!), ['dueMs'])
  await skipHours(cluster, 24)
  t.match(await jangada(cluster, `backup rm ${backups.url}`), { code: 0 })
  t.same(await backups.statusOf(cluster), { targets: [] })
})

await t.test('scheduled backups do not wait for a verification without end', async (t) => {
  const { cluster } = await f.startWithWorker({ cron: '0 0 20 * *' })
  await f.backUp(cluster)
  cluster.repositories.callMs = 3_600_000
  await skipHours(cluster, 1)
  const { dueMs } = (await backups.statusOf(cluster)).targets[0]!
  const { startedMs } = await backups.untilTask(cluster, ({ attempts }) => attempts > 0)
  for (const machine of cluster.machines) machine.stepWallClock(dueMs - startedMs + 20 * 60_000)
  await cluster.runFor(15_000)
  const { task } = await backups.statusOf(cluster)
  t.same([task?.kind, task?.endedMs], ['verify', undefined], 'a short wait is accepted')
  cluster.repositories.callMs = 20
  for (const machine of cluster.machines) machine.stepWallClock(10 * 60_000)
  await backups.untilTask(cluster, ({ kind, endedMs }) => kind === 'backup' && !!endedMs)
  t.equal(backups.backupsIn(cluster).length, 2)
  t.match((await jangada(cluster, 'backup ls')).err, 'has given way to a scheduled backup')
})

await t.test('an archive that a restore would refuse is not called intact', async (t) => {
  const { cluster } = await f.startWithWorker(yearly)
  await f.backUp(cluster)
  const { chunks } = backups.snapshotsIn(cluster).find(({ file }) => file === 'data.tar')!
  chunks[0] = new Uint8Array(chunks[0]!.length)
  const { error } = await backups.runTask(cluster, { kind: 'verify' })
  t.match(error, { code: 'JGD_BACKUP_DAMAGED', message: 'data.tar' })
})
