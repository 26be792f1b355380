/** Retention deletes only from a whole list, never the last backup of anything, and does not fail quietly. */
import t from 'tap'
import {
  addTarget,
  alertsOf,
  backupsIn,
  newestManifest,
  snapshotsIn,
  startTask,
  untilTask,
  url,
} from '../../node/backups/fixture.ts'
import { destroyUnit, request } from '../../sim/helpers/unit-helpers.ts'
import { isolate } from '../../sim/helpers/volume-helpers.ts'
import { jangada } from '../../tools/cli/simulated-environment.ts'
import * as f from './fixture.ts'

t.setTimeout(300_000)

await t.test('a volume or a project is no longer in new backups', async (t) => {
  const { cluster } = await f.startWithWorker(f.keepOne)
  await f.deployProject(cluster, 'shop', ['orders'])
  await f.backUp(cluster)
  const withData = await f.backUp(cluster)
  await addTarget(cluster, { ...f.keepOne, excluded: ['data'] })
  const withShop = await f.backUp(cluster)
  await request(cluster, 'DELETE', '/v1/projects/shop')
  await cluster.runFor(10_000)
  await f.backUp(cluster)
  const newest = await f.backUp(cluster)
  const listed = await jangada(cluster, 'backup ls --no-legend --fields id')
  t.same(listed.out.trim().split('\n'), [newest, withShop, withData])
  const data = await jangada(cluster, 'backup restore --volume data --existing replace')
  t.match(data, { code: 0, out: withData })
  const shop = await jangada(cluster, 'backup restore --project shop --existing keep')
  t.match(shop, { code: 0, out: withShop })
})

await t.test(
  'the last backup of a removed project expires, but not that of a volume',
  async (t) => {
    const { cluster } = await f.startWithWorker(f.keepOne)
    const withData = await f.backUp(cluster)
    await addTarget(cluster, { ...f.keepOne, excluded: ['data'] })
    await f.deployProject(cluster, 'preview', ['drafts'])
    const withPreview = await f.backUp(cluster)
    await request(cluster, 'DELETE', '/v1/projects/preview')
    await cluster.runFor(15_000)
    t.match(await jangada(cluster, 'volume forget drafts'), { code: 0 })
    const staysAfter = async (days: number) => {
      for (const machine of cluster.machines) machine.stepWallClock(days * 86_400_000)
      // A scheduled backup is due.
      await cluster.runFor(60_000)
      await untilTask(cluster)
      return backupsIn(cluster)
        .slice(1)
        .map(({ id }) => id)
    }
    t.same(await staysAfter(29), [withPreview, withData])
    t.same(await staysAfter(2), [withPreview, withData], 'one backup may have a wrong time')
    t.same(await staysAfter(1), [withData])

    await destroyUnit(cluster, 'db.service')
    await cluster.runFor(15_000)
    t.match(await jangada(cluster, 'volume forget data'), { code: 0 })
    t.ok((await staysAfter(29)).includes(withData), 'its time begins with the deletion')
    await staysAfter(2)
    t.same(await staysAfter(1), [])
  },
)

await t.test('a backup that has lost a part displaces no good one', async (t) => {
  const { cluster } = await f.startWithWorker()
  const good = await f.backUp(cluster)
  const damaged = await f.backUp(cluster)
  const { snapshot } = newestManifest(cluster).parts['data.tar']!
  const repository = cluster.repositories.all.get(url)!
  repository.snapshots = repository.snapshots.filter(({ id }) => id !== snapshot)
  await addTarget(cluster, f.keepOne)
  cluster.repositories.failure = (call) => (call === 'write' ? 'JGD_BACKUP_NO_SPACE' : undefined)
  t.match(await jangada(cluster, 'backup run'), { code: 1 })
  const restored = await jangada(cluster, 'backup restore --volume data --existing replace')
  t.match(restored, { code: 0, out: good, err: damaged })
})

await t.test(
  'nothing is removed from a damaged target until a verification succeeds',
  async (t) => {
    const { cluster } = await f.startWithWorker()
    const { repositories } = cluster
    const good = await f.backUp(cluster)
    await f.backUp(cluster)
    await addTarget(cluster, f.keepOne)
    // As in restic, each new backup of the volume shares the damaged data.
    repositories.failure = (call, _machine, file) =>
      call === 'read' && file === 'data.tar' ? 'JGD_BACKUP_DAMAGED' : undefined
    t.match(await jangada(cluster, 'backup verify'), { code: 1, err: 'JGD_BACKUP_DAMAGED' })
    const isKept = () => backupsIn(cluster).some(({ id }) => id === good)
    t.match(await jangada(cluster, 'backup run'), { err: /^warning: /m })
    t.ok(isKept())

    repositories.failure = (call) => (call === 'check' ? 'JGD_BACKUP_TARGET' : undefined)
    t.match(await jangada(cluster, 'backup verify'), { code: 1, err: 'JGD_BACKUP_TARGET' })
    await f.backUp(cluster)
    t.ok(isKept(), 'a verification that reads nothing does not disprove the damage')

    repositories.failure = () => undefined
    t.match(await jangada(cluster, 'backup verify'), { code: 0 })
    t.notMatch((await jangada(cluster, 'backup run')).err, /^warning: /m)
    t.equal(backupsIn(cluster).length, 1)
  },
)

await t.test('old backups cannot be deleted', async (t) => {
  const { cluster } = await f.startWithWorker(f.keepOne)
  await f.backUp(cluster)
  cluster.repositories.failure = (call) => (call === 'forget' ? 'JGD_BACKUP_TARGET' : undefined)
  t.match(await jangada(cluster, 'backup run'), { code: 1, out: /is complete/ })
  for (let round = 0; round < 20 && (await alertsOf(cluster)).length === 0; round += 1)
    await cluster.runFor(5000)
  t.same(await alertsOf(cluster), ['JangadaBackupFailed'])
  t.match((await jangada(cluster, 'backup ls')).err, /forget has failed[^]*jangada backup run/)
  cluster.repositories.failure = () => undefined
  t.match(await jangada(cluster, 'backup run'), { code: 0 })
  t.notMatch((await jangada(cluster, 'backup ls')).err, 'forget has failed')
})

await t.test('a snapshot cannot be read', async (t) => {
  const { cluster } = await f.startWithWorker(f.keepOne)
  const first = await f.backUp(cluster)
  const before = snapshotsIn(cluster).length
  cluster.repositories.unreadable.add(first)
  const second = await f.backUp(cluster)
  t.equal(snapshotsIn(cluster).length, 2 * before, 'the backup is made, and nothing is deleted')
  t.match(await jangada(cluster, 'backup ls'), { code: 1, out: second, err: first })
  const line = 'backup restore --volume data --existing replace'
  t.match(await jangada(cluster, line), { code: 1, err: first }, 'the newest one is not known')
  t.match(await jangada(cluster, `${line} --backup ${second}`), { code: 0 })
})

await t.test('the voters were set back to an earlier state of their disks', async (t) => {
  const { cluster } = await f.startWithWorker(f.keepOne)
  await f.backUp(cluster)
  const repository = cluster.repositories.all.get(url)!
  repository.snapshots = repository.snapshots.map((each) => ({
    ...each,
    tags: each.tags.map((tag) => (tag.startsWith('revision=') ? 'revision=900000' : tag)),
  }))
  const newest = await f.backUp(cluster)
  t.same(
    backupsIn(cluster).map(({ id }) => id),
    [newest],
  )
})

await t.test('a voter that was cut off still removes old backups', async (t) => {
  const { cluster } = await f.startWithWorker()
  const { repositories } = cluster
  const { callMs } = repositories
  /** The call after the one that writes `file` takes a minute. Resolves when it has begun. */
  const stallAfter = async (file: string, step: string) => {
    repositories.failure = (call, _machine, each) => {
      if (call === 'write' && each === file) repositories.callMs = 60_000
      return undefined
    }
    const task = await untilTask(cluster, (each) => each.step === step)
    await cluster.runFor(200)
    repositories.failure = () => undefined
    repositories.callMs = callMs
    return task
  }
  await startTask(cluster, { kind: 'backup' })
  const { machine } = await stallAfter('manifest.json', 'removing old backups')
  isolate(
    cluster,
    cluster.machines.find(({ id, name }) => [id, name].includes(machine ?? ''))!,
  )
  await stallAfter('data.tar', 'manifest')
  t.equal((await untilTask(cluster)).error, undefined)
  const stored = new Set(snapshotsIn(cluster).map(({ id }) => id))
  for (const [file, { snapshot }] of Object.entries(newestManifest(cluster).parts))
    t.ok(stored.has(snapshot), `the backup of the next voter has ${file}`)
})

await t.test('a part is gone before its backup has ended', async (t) => {
  const { cluster } = await f.startWithWorker(f.keepOne)
  const good = await f.backUp(cluster)
  const repository = cluster.repositories.all.get(url)!
  cluster.repositories.failure = (call, _machine, file) => {
    if (call === 'write' && file === 'manifest.json') repository.snapshots.pop()
    return undefined
  }
  const run = await jangada(cluster, 'backup run')
  t.match(run, { code: 1, err: 'data' })
  t.notMatch(run.out, 'complete')
  t.ok(backupsIn(cluster).some(({ id }) => id === good))
})
