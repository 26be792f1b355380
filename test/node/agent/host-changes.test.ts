/**
 * How units cope with changes on their machine: a disk that is not mounted after a boot (moby/moby#17485), ports that
 * outgoing connections could take, and new name servers.
 */
import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { instanceFile } from '../../../src/core/units/sections/job-instance.ts'
import { acceptHeartbeat } from '../../../src/node/replica/heartbeat-messages.ts'
import { replaceFile } from '../../../src/ports/files/disk.ts'
import { AgentFixture } from './fixture.ts'

const run = (flags: string): string[] => [
  'TimeoutStartSec=20',
  `ExecStart=/usr/bin/docker run ${flags} busybox:jangada sleep 100000`,
]

/** A machine that ran `db.service` and was then switched off and on. */
async function afterReboot(flags: string, mountPoints: readonly string[]): Promise<AgentFixture> {
  const fixture = new AgentFixture()
  fixture.mountPoints = mountPoints
  fixture.place('db.service', run(flags))
  fixture.agent.start()
  await fixture.untilState('db.service', 'active/running')
  await fixture.agent.stop()
  for (const { id } of fixture.engine.all) fixture.engine.removeContainer(id)
  fixture.bootId = 'boot-2'
  return fixture
}

t.test('a unit waits for the disk with its data, and other units do not', async (t) => {
  const fixture = await afterReboot('-v /data/db:/var/lib/db', ['/', '/data'])
  fixture.mountPoints = ['/']
  fixture.place('web.service', run('-v /etc/web:/etc/web'))
  await fixture.restartAgent()
  await fixture.untilState('web.service', 'active/running')
  await fixture.time.runFor(120_000)
  t.equal(
    fixture.stateText('db.service'),
    'activating/start-pre',
    'the unit does not fail, however long the disk is missing',
  )
  t.match(fixture.state('db.service')?.message, /waits until \/data is mounted/)
  const conditions = fixture.heartbeats.at(-1)?.heartbeat.conditions
  t.match(conditions, [
    { type: 'MountMissing', status: true, remedy: /mount \/data on that machine/ },
  ])
  fixture.mountPoints = ['/', '/data']
  await fixture.untilState('db.service', 'active/running')
  await fixture.time.runFor(20_000)
  t.same(fixture.heartbeats.at(-1)?.heartbeat.conditions, [])
})

t.test('a unit keeps waiting for its disk while data-mounts.json cannot be read', async (t) => {
  const fixture = await afterReboot('-v /data/db:/var/lib/db', ['/', '/data'])
  fixture.mountPoints = ['/']
  await fixture.restartAgent()
  await fixture.untilState('db.service', 'activating/start-pre')
  fixture.disk.faultProbabilities.failedRead = 1
  fixture.place('web.service', run('-v /etc/localtime:/etc/localtime'))
  await fixture.untilState('web.service', 'active/running')
  await fixture.time.runFor(30_000)
  t.equal(fixture.stateText('db.service'), 'activating/start-pre')
  t.match(fixture.state('db.service')?.message, /remove data-mounts\.json/)
  fixture.disk.faultProbabilities.failedRead = 0
  await fixture.time.runFor(30_000)
  t.match(fixture.state('db.service')?.message, /waits until \/data is mounted/)
})

t.test('nobody is told to remove data-mounts.json while the kernel lists no mounts', async (t) => {
  const fixture = await afterReboot('-v /data/db:/var/lib/db', ['/', '/data'])
  fixture.mountPoints = new Error('too many open files')
  await fixture.restartAgent()
  await fixture.untilState('db.service', 'activating/start-pre')
  await fixture.time.runFor(30_000)
  t.match(fixture.state('db.service')?.message, /too many open files$/)
})

t.test('the mounts of all units that start at the same time are recorded', async (t) => {
  const fixture = new AgentFixture()
  fixture.mountPoints = ['/', '/data', '/srv']
  const units = ['/data', '/srv', '/data', '/srv'].map((path, index) => ({
    name: `unit-${index}.service`,
    path,
  }))
  for (const { name, path } of units) fixture.place(name, run(`-v ${path}/${name}:/d`))
  fixture.agent.start()
  for (const { name } of units) await fixture.untilState(name, 'active/running')
  const file = JSON.parse(new TextDecoder().decode(fixture.disk.contentOf('data-mounts.json'))) as {
    units: { unit: string; mountPoints: string[] }[]
  }
  const byName = file.units.toSorted((a, b) => (a.unit < b.unit ? -1 : 1))
  t.same(
    byName,
    units.map(({ name, path }) => ({ unit: name, mountPoints: [path] })),
  )
})

t.test('in data-mounts.json, many jobs do not evict the entry of a stopped unit', async (t) => {
  const fixture = new AgentFixture()
  const db = { unit: 'db.service', mountPoints: ['/data'] }
  const jobs = Array.from({ length: 1023 }, (_, at) => ({
    unit: `run-${at}@.service`,
    mountPoints: [],
  }))
  await replaceFile(
    fixture.disk.mount(),
    'data-mounts.json',
    utf8(JSON.stringify({ v: 1, units: [db, ...jobs] })),
  )
  fixture.mountPoints = ['/', '/data']
  await fixture.restartAgent()
  fixture.place('web.service', run('-v /etc/web:/etc/web'))
  await fixture.untilState('web.service', 'active/running')
  const { units } = JSON.parse(new TextDecoder().decode(fixture.disk.contentOf('data-mounts.json')))
  t.same([units[0], units[1].unit], [db, 'web.service'])
})

t.test('in data-mounts.json, the instances of a job share one entry for all mounts', async (t) => {
  const fixture = new AgentFixture()
  fixture.mountPoints = ['/', '/data', '/srv']
  fixture.agent.start()
  for (const [at, path] of ['/data', '/srv', '/data'].entries()) {
    const row = { row: at + 1, values: {} }
    const job = { job: 'load', id: '1.1', attempt: 1, rows: [row], isBatch: false }
    const lines = instanceFile(run(`-v ${path}:/d`).join('\n'), { ...job, timeoutMs: undefined })
    fixture.place(`load@${row.row}.service`, lines.split('\n'))
    await fixture.untilState(`load@${row.row}.service`, 'active/running')
  }
  const file = new TextDecoder().decode(fixture.disk.contentOf('data-mounts.json'))
  t.same(JSON.parse(file).units, [{ unit: 'load@.service', mountPoints: ['/data', '/srv'] }])
})

t.test(
  'when the disk of the container engine is missing, units run, and the machine reports it',
  async (t) => {
    const fixture = await afterReboot('', ['/', '/var/lib/docker'])
    fixture.mountPoints = ['/']
    await fixture.restartAgent()
    await fixture.untilState('db.service', 'active/running')
    await fixture.time.runFor(20_000)
    t.match(fixture.heartbeats.at(-1)?.heartbeat.conditions, [
      { type: 'MountMissing', message: /\/var\/lib\/docker on n1 is not mounted/ },
    ])
  },
)

t.test('removing data-mounts.json lets a waiting unit start without its disk', async () => {
  const fixture = await afterReboot('-v /data/db:/var/lib/db', ['/', '/data'])
  fixture.mountPoints = ['/']
  await fixture.restartAgent()
  await fixture.untilState('db.service', 'activating/start-pre')
  await fixture.agent.stop()
  await fixture.time.runUntilSettled(fixture.disk.mount().remove('data-mounts.json'), 1000)
  await fixture.restartAgent()
  await fixture.untilState('db.service', 'active/running')
})

t.test('a unit waits for a missing disk below its bind-mounted directory', async (t) => {
  const fixture = await afterReboot('-v /srv:/srv', ['/', '/srv/db'])
  fixture.mountPoints = ['/']
  await fixture.restartAgent()
  await fixture.untilState('db.service', 'activating/start-pre')
  t.match(fixture.state('db.service')?.message, /waits until \/srv\/db is mounted/)
  t.same(fixture.engine.running, [])
})

t.test('a removed data-mounts.json is written again for the running units', async (t) => {
  const fixture = new AgentFixture()
  fixture.mountPoints = ['/', '/data']
  fixture.place('db.service', run('-v /data/db:/var/lib/db'))
  fixture.agent.start()
  await fixture.untilState('db.service', 'active/running')
  await fixture.agent.stop()
  await fixture.time.runUntilSettled(fixture.disk.mount().remove('data-mounts.json'), 1000)
  await fixture.restartAgent()
  await fixture.time.runFor(20_000)
  await fixture.agent.stop()
  for (const { id } of fixture.engine.all) fixture.engine.removeContainer(id)
  fixture.bootId = 'boot-2'
  fixture.mountPoints = ['/']
  await fixture.restartAgent()
  await fixture.untilState('db.service', 'activating/start-pre')
  t.match(fixture.state('db.service')?.message, /waits until \/data is mounted/)
})

t.test('a unit does not wait for a disk that was mounted after the unit had started', async (t) => {
  const fixture = new AgentFixture()
  fixture.mountPoints = ['/']
  fixture.place('backup.service', run('-v /mnt:/mnt'))
  fixture.agent.start()
  await fixture.untilState('backup.service', 'active/running')
  fixture.mountPoints = ['/', '/mnt/stick']
  await fixture.time.runFor(60_000)
  fixture.mountPoints = ['/']
  await fixture.time.runFor(60_000)
  t.same(fixture.heartbeats.at(-1)?.heartbeat.conditions, [])
})

t.test(
  'a new unit waits for a disk that is no longer mounted, and its message says how to start it without the disk',
  async (t) => {
    const fixture = new AgentFixture()
    fixture.mountPoints = ['/', '/old', '/data']
    fixture.place('old.service', run('--init -v /old/x:/x -v /data/x:/y'))
    fixture.agent.start()
    await fixture.untilState('old.service', 'active/running')
    fixture.unplace('old.service')
    await fixture.until('its container is gone', () => fixture.engine.all.length === 0)
    fixture.mountPoints = ['/']
    fixture.place('new.service', run('-v /old/y:/y'))
    await fixture.untilState('new.service', 'activating/start-pre')
    await fixture.time.runFor(20_000)
    t.match(fixture.state('new.service')?.message, /replace "\/old" by "\/" in data-mounts\.json/)
    t.match(fixture.heartbeats.at(-1)?.heartbeat.conditions, [
      { type: 'MountMissing', message: /^\/old on n1 is not mounted/ },
    ])

    const file = new TextDecoder().decode(fixture.disk.contentOf('data-mounts.json'))
    // The trailing spaces preserve the length of the file, because `overwrite` does not truncate it.
    const edited = file.replaceAll('"/old"', '"/"   ')
    fixture.disk.overwrite('data-mounts.json', 0, new TextEncoder().encode(edited))
    await fixture.untilState('new.service', 'active/running')
    await fixture.time.runFor(20_000)
    t.same(fixture.heartbeats.at(-1)?.heartbeat.conditions, [])
    fixture.place('other.service', run('-v /data/y:/y'))
    await fixture.untilState('other.service', 'activating/start-pre')
    t.match(
      fixture.state('other.service')?.message,
      /\/data is mounted/,
      'units still wait for other missing disks',
    )
  },
)

t.test('a heartbeat stays valid even if the missing disks have very long paths', async (t) => {
  const points = ['a', 'b', 'c', 'd', 'e'].map((letter) => `/${letter.repeat(250)}`)
  const fixture = await afterReboot(points.map((point) => `-v ${point}:${point}`).join(' '), points)
  fixture.mountPoints = ['/']
  await fixture.restartAgent()
  await fixture.time.runFor(20_000)
  const heartbeat = fixture.heartbeats.at(-1)?.heartbeat
  t.match(heartbeat?.conditions, [{ type: 'MountMissing' }])
  t.doesNotThrow(() => acceptHeartbeat(heartbeat))
})

t.test(
  'before a unit starts, its ports are reserved, so that no outgoing connection gets them',
  async (t) => {
    const fixture = new AgentFixture()
    fixture.place('web.service', run('-p 40000:80 -p 53:53/udp'))
    fixture.agent.start()
    await fixture.untilState('web.service', 'active/running')
    t.same(fixture.reservedPorts, [40_000, 53])
  },
)

t.test('a condition names the units that still use outdated name servers', async (t) => {
  const fixture = new AgentFixture()
  const { files } = fixture
  files.set('/etc/resolv.conf', 'nameserver 10.0.0.1\n')
  fixture.place('db.service', run('--init'))
  fixture.place('web.service', run(''))
  fixture.place('own.service', run('--dns 9.9.9.9'))
  fixture.agent.start()
  await fixture.untilState('db.service', 'active/running')
  await fixture.untilState('web.service', 'active/running')
  await fixture.untilState('own.service', 'active/running')
  const fileOf = (id: string): string => `/var/lib/docker/containers/${id}/resolv.conf`
  for (const { id, hasNameServers } of fixture.engine.running) {
    files.set(fileOf(id), `nameserver ${hasNameServers === true ? '9.9.9.9' : '10.0.0.1'}\n`)
  }
  await fixture.time.runFor(120_000)
  const conditions = () => fixture.heartbeats.at(-1)?.heartbeat.conditions
  t.same(conditions(), [])
  files.set('/etc/resolv.conf', 'nameserver 10.0.0.2\n')
  await fixture.time.runFor(120_000)
  t.match(conditions(), [
    { type: 'NameServersOutdated', remedy: /jangada restart db\.service web\.service"$/ },
  ])
  fixture.unplace('db.service')
  await fixture.until('its container is gone', () => fixture.engine.running.length === 2)
  await fixture.time.runFor(120_000)
  t.match(conditions(), [{ remedy: /jangada restart web\.service"$/ }], 'one unit remains')
})

t.test('when the disk of the container engine hangs, conditions are still reported', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('web.service', run(''))
  fixture.agent.start()
  await fixture.untilState('web.service', 'active/running')
  const conditions = () =>
    (fixture.heartbeats.at(-1)?.heartbeat.conditions ?? []).map(({ type }) => type)
  fixture.engineDiskHangs = true
  await fixture.until('writes fail', () => conditions().includes('ReadonlyFilesystem'), 120_000)
  const { length } = fixture.heartbeats
  await fixture.restartAgent()
  await fixture.time.runFor(30_000)
  const laterCounts = fixture.heartbeats
    .slice(length)
    .map(({ heartbeat }) => heartbeat.conditions?.length)
  t.notOk(laterCounts.includes(0), 'a restarted agent never reports the machine as healthy')
  fixture.engine.hang()
  await fixture.until('the engine is silent', () => conditions().includes('EngineReady'))
})

t.test('a machine with Podman has one condition, and gets no advice about Docker', async (t) => {
  const fixture = new AgentFixture({ unsupported: 'Podman', liveRestore: false })
  fixture.agent.start()
  await fixture.time.runFor(1_000)
  fixture.engine.hang()
  await fixture.time.runFor(60_000)
  const { conditions = [] } = fixture.heartbeats.at(-1)?.heartbeat ?? {}
  t.same(
    conditions.map(({ type, reason }) => [type, reason]),
    [['EngineUnsupported', 'Podman']],
  )
  t.notOk((await fixture.events()).some(({ code }) => code === 'JGD_ENGINE_NO_LIVE_RESTORE'))
})
