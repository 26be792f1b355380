/** A backup is compared with all data that the units keep (velero-io/velero#4347). */
import t from 'tap'
import { addTarget } from '../../node/backups/fixture.ts'
import { request, startUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'
import * as volumes from '../../sim/helpers/volume-helpers.ts'
import { pipedTerminal } from '../../tools/cli/fixture.ts'
import { jangada } from '../../tools/cli/simulated-environment.ts'

t.setTimeout(300_000)

const cluster = await volumes.startVolumeCluster()
const start = (name: string, flags: string, rules = '') =>
  startUnit(cluster, `${name}.service`, unitFile(rules, { flags }))
await volumes.startWriter(cluster)
await start('pg', '-v pg:/db -v /db/data')
await start('stopped', '-v /var/queue', 'KeepAnonymousVolumes=true')
await start('wiki', '-v /srv/wiki:/data -v /srv/conf:/conf:ro -v /run/docker.sock:/docker.sock')
await start(
  'share',
  '-v /mnt/nfs:/data -v /var/cache/a:/cache',
  'SharedPaths=/mnt/nfs\nDisposablePaths=/var/cache',
)
await start(
  'nfs',
  '--mount type=volume,src=photos,dst=/a,volume-opt=type=nfs,volume-opt=device=:/a',
)
await start('plugin', '--volume-driver rexray -v blocks:/a')
await start('local', '-v spool-%H:/a')
await start('agent', '-v positions:/a', 'Global=true')
await cluster.runFor(10_000)
await request(cluster, 'PUT', '/v1/units/stopped.service', { desired: 'loaded' })
await cluster.runFor(10_000)

const lacking = [
  'pg.service:/db/data',
  'stopped.service:/var/queue',
  'wiki.service:/srv/wiki',
  'share.service:/mnt/nfs',
  'share.service:/var/cache/a',
  'photos',
  'blocks',
  'spool-%H',
  'positions',
]

await t.test('add, run and ls name all that is left out', async (t) => {
  const terminal = pipedTerminal('secret\n')
  for (const line of ['backup add /mnt/backup', 'backup run', 'backup ls', 'backup ls --json']) {
    const { code, out, err } = await jangada(cluster, line, { terminal })
    t.equal(code, 0, err)
    t.same(
      lacking.filter((name) => !(out + err).includes(name)),
      [],
      line,
    )
    t.notMatch(out + err, /complete|\/srv\/conf|docker\.sock/)
  }
})

await t.test('a unit without a container still has its volume named', async (t) => {
  await request(cluster, 'PUT', '/v1/units/stopped.service', { desired: 'inactive' })
  await cluster.runFor(5000)
  t.match((await jangada(cluster, 'backup run')).out, 'stopped.service:/var/queue')
})

await t.test('a path that has got a named volume since is no longer named', async (t) => {
  await request(cluster, 'DELETE', '/v1/units/stopped.service')
  const file = unitFile('', { flags: '-v queue:/var/queue/' })
  await request(cluster, 'PUT', '/v1/units/stopped.service', { file, desired: 'inactive' })
  await cluster.runFor(5000)
  t.match((await jangada(cluster, 'cat stopped.service')).out, 'queue:/var/queue')
  const { out } = await jangada(cluster, 'backup run')
  t.match(out, 'pg.service:/db/data')
  t.notMatch(out, 'stopped.service:/var/queue')
})

await t.test('a backup is complete only when the operator has excluded all of that', async (t) => {
  const stateWith = async (settings: object): Promise<string | undefined> => {
    await addTarget(cluster, settings, { url: '/mnt/backup' })
    t.match((await jangada(cluster, 'backup run')).out, '/db/data')
    return (await jangada(cluster, 'backup ls --no-legend --fields state')).out.split('\n')[0]
  }
  t.equal(await stateWith({ volumes: ['pg'] }), 'limited')
  t.equal(await stateWith({ volumes: ['pg'], excluded: ['*:/*/*'] }), 'complete')
})

await t.test('the first backup names the volume of a unit that has stopped before', async (t) => {
  await start('early', '-v /var/spool', 'KeepAnonymousVolumes=true')
  await cluster.runFor(10_000)
  await request(cluster, 'PUT', '/v1/units/early.service', { desired: 'inactive' })
  await cluster.runFor(10_000)
  cluster.leader!.machine.crash()
  for (const machine of cluster.machines) machine.startIfStopped()
  await cluster.runFor(10_000)
  t.match((await jangada(cluster, 'backup run')).out, 'early.service:/var/spool')
})

await t.test('a volume with options that no unit file has is left out, and only it', async (t) => {
  await startUnit(cluster, 'cms.service', volumes.writerFile('', ['share', 'tables']))
  const owner = await volumes.untilWritten(cluster, 'tables')
  owner.engine.volumeTools.withOptions.add('share')
  await addTarget(cluster, { volumes: ['share', 'tables'] }, { url: '/mnt/backup' })
  t.match(await jangada(cluster, 'backup run'), { code: 0, out: /is limited[^]*Left out: .*share/ })
  const restore = 'backup restore --volume tables --as copy'
  t.match(await jangada(cluster, restore), { code: 0 })
})
