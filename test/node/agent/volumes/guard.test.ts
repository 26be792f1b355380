/**
 * The agent guards named volumes: if a volume is gone, or the engine starts without its disk, the unit waits instead of
 * starting with an empty volume.
 */
import t from 'tap'
import { poolingMessage } from '../../../../src/base/units/waits.ts'
import { volumes } from '../../../../src/core/records/keyspace.ts'
import { composeWeb } from '../../../core/compose/helpers.ts'
import { AgentFixture, ownId } from '../fixture.ts'

const unit = 'db.service'

/** Records the volume, as the leader does for the first unit that uses it. */
function recordVolume(fixture: AgentFixture, name = 'data'): void {
  const record = { v: 1, name, machine: ownId, driver: 'local', unit, sinceMs: 0 } as const
  fixture.store.put(volumes.put(record, ownId, name))
}

function place(fixture: AgentFixture): void {
  fixture.place(unit, [
    'ExecStart=/usr/bin/docker run --init -v data:/d busybox:jangada sleep 100000',
  ])
}

/** Creates a machine that runs the unit with its volume. The cluster has recorded the volume. */
async function withVolume(): Promise<AgentFixture> {
  const fixture = new AgentFixture()
  recordVolume(fixture)
  place(fixture)
  fixture.agent.start()
  await fixture.untilState(unit, 'active/running')
  await fixture.time.runFor(10_000)
  return fixture
}

async function stop(fixture: AgentFixture): Promise<void> {
  fixture.unplace(unit)
  await fixture.until('its container is gone', () => fixture.engine.all.length === 0)
}

/** Restarts the engine without its disk, and returns when the unit waits for its volume. */
async function restartWithoutDisk(fixture: AgentFixture): Promise<void> {
  await fixture.agent.stop()
  fixture.engine.restartOnDisk('root')
  await fixture.restartAgent()
  const waits = (): boolean => /volume data is missing/.test(fixture.state(unit)?.message ?? '')
  await fixture.until('it waits', waits)
}

const alarmCount = async (fixture: AgentFixture): Promise<number> =>
  (await fixture.events()).filter(({ kind }) => kind === 'volume.missing').length

t.test(
  'a unit waits for the disk that holds its volume, instead of starting with an empty volume',
  async (t) => {
    const fixture = await withVolume()
    await restartWithoutDisk(fixture)
    await fixture.time.runFor(60_000)
    t.same(fixture.engine.all, [])
    t.equal(await alarmCount(fixture), 1)
    fixture.engine.restartOnDisk('first')
    await fixture.untilState(unit, 'active/running')
  },
)

t.test(
  'a volume is guarded even if the leader records it after its unit has started',
  async (t) => {
    const fixture = new AgentFixture()
    place(fixture)
    fixture.agent.start()
    await fixture.untilState(unit, 'active/running')
    await fixture.time.runFor(600_000)
    recordVolume(fixture)
    await fixture.time.runFor(120_000)
    await restartWithoutDisk(fixture)
    t.same(fixture.engine.all, [])
  },
)

t.test('a forgotten volume is guarded when it is used again', async (t) => {
  const fixture = await withVolume()
  await stop(fixture)
  fixture.store.put({ kind: 'delete', key: volumes.key(ownId, 'data') })
  recordVolume(fixture)
  place(fixture)
  await fixture.untilState(unit, 'active/running')
  await fixture.time.runFor(10_000)
  await restartWithoutDisk(fixture)
  t.same(fixture.engine.all, [])
})

t.test('a unit waits for a volume that was removed, and starts when it is forgotten', async (t) => {
  const fixture = await withVolume()
  await stop(fixture)
  fixture.engine.removeVolume('data')
  place(fixture)
  await fixture.time.runFor(60_000)
  t.same(fixture.engine.all, [])
  t.equal(await alarmCount(fixture), 1)
  // This replaces the record, as `jangada volume forget` and the leader do.
  recordVolume(fixture)
  await fixture.untilState(unit, 'active/running')
})

/** The container ignores SIGTERM, so it takes ten seconds to stop. */
const slowToStop = (flags: string, seconds = 10) => [
  `TimeoutStopSec=${seconds}`,
  `ExecStart=/usr/bin/docker run ${flags} busybox:jangada sleep 100000`,
]

/** `db@1.service` and `backup.service` run with the same volume. */
async function withSharedVolume(): Promise<AgentFixture> {
  const fixture = new AgentFixture()
  fixture.place('db@1.service', slowToStop('-v data:/d'))
  fixture.place('backup.service', slowToStop('-v data:/d', 1))
  fixture.agent.start()
  await fixture.untilState('db@1.service', 'active/running')
  await fixture.untilState('backup.service', 'active/running')
  return fixture
}

for (const [successor, waits] of [
  ['pg@1.service', true],
  ['db@2.service', false],
] as const)
  t.test(`${successor} comes while db@1.service leaves their volume`, async (t) => {
    const fixture = await withSharedVolume()
    fixture.unplace('db@1.service')
    fixture.place(successor, slowToStop('-v data:/d'))
    await fixture.time.runFor(5000)
    t.equal(fixture.engine.running.length, waits ? 2 : 3)
    await fixture.time.runFor(10_000)
    t.equal(fixture.engine.running.length, 2)
    t.equal(fixture.state(successor)?.run.state, 'running')
  })

t.test('a unit that has shared a volume does not wait for the other user to stop', async (t) => {
  const fixture = await withSharedVolume()
  await fixture.restartAgent()
  await fixture.time.runFor(1000)
  const before = fixture.engine.running.map(({ id }) => id)
  fixture.unplace('db@1.service')
  fixture.place('backup.service', slowToStop('-v data:/d -e VERSION=2', 1), { hash: 'hash-2' })
  await fixture.time.runFor(5000)
  t.equal(fixture.engine.running.filter(({ id }) => !before.includes(id)).length, 1)
})

/** Makes the engine say that this volume is in the pool. */
function putIntoPool({ engine }: AgentFixture, pooled: string): void {
  const inspect = engine.volume.bind(engine)
  engine.volume = async (name) =>
    name === pooled ? { exists: true, isPooled: true } : inspect(name)
}

t.test('a pool that hangs does not leave a plain volume unguarded', async (t) => {
  const fixture = new AgentFixture({ volumeStore: { list: () => new Promise(() => {}) } })
  putIntoPool(fixture, 'archive')
  recordVolume(fixture, 'archive')
  recordVolume(fixture)
  place(fixture)
  fixture.agent.start()
  await fixture.untilState(unit, 'active/running')
  await fixture.time.runFor(60_000)
  await restartWithoutDisk(fixture)
  t.same(fixture.engine.all, [])
})

t.test('a forgotten volume is not called missing because the pool lacks it', async (t) => {
  const fixture = new AgentFixture()
  putIntoPool(fixture, 'data')
  recordVolume(fixture)
  place(fixture)
  fixture.agent.start()
  await fixture.time.runFor(5000)
  t.equal(fixture.state(unit)?.message, poolingMessage('data'))
  t.equal(await alarmCount(fixture), 0)
})

t.test('labels that the engine cannot add to an existing volume are reported', async (t) => {
  const fixture = await withVolume()
  const flags = '--mount source=data,target=/d,volume-label=backup=daily'
  fixture.place('b.service', [
    `ExecStart=/usr/bin/docker run ${flags} busybox:jangada sleep 100000`,
  ])
  await fixture.untilState('b.service', 'active/running')
  t.ok((await fixture.events()).some(({ kind }) => kind === 'volume.labels-kept'))
})

t.test('a volume that was copied to another disk is found', async (t) => {
  const fixture = await withVolume()
  await stop(fixture)
  fixture.engine.copyVolumesTo('larger')
  for (const disk of ['larger', 'first'] as const) {
    fixture.engine.restartOnDisk(disk)
    place(fixture)
    await fixture.untilState(unit, 'active/running')
    await stop(fixture)
  }
  t.equal(await alarmCount(fixture), 0)
})

for (const [keys, state] of [
  ['name: share', /other driver options/],
  ['name: share, external: true', undefined],
] as const)
  t.test(`a project's volume with driver options is now declared with "${keys}"`, async (t) => {
    const fixture = new AgentFixture()
    const labels = { 'com.docker.compose.project': 'shop' }
    fixture.engine.volume = async () => ({ exists: true, customSetting: 'the option type', labels })
    const service = 'command: sleep 100000, network_mode: none, volumes: ["files:/f"]'
    const file = composeWeb(service, {}, `volumes: {files: {${keys}}}`).unitFile()
    const web = 'shop-web@1.service'
    fixture.place(web, file.replace('nginx', 'busybox:jangada').split('\n'))
    fixture.agent.start()
    await fixture.time.runFor(20_000)
    t.equal(fixture.engine.running.length, state === undefined ? 1 : 0)
    if (state !== undefined) t.match(fixture.state(web)?.message, state)
  })
