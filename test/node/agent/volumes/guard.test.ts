/**
 * The agent guards named volumes: if the engine starts without the disk that holds a volume, the unit waits instead of
 * starting with an empty volume.
 */
import t from 'tap'
import { binaryFeatureLevel, features } from '../../../../src/core/records/features.ts'
import { clusterSettings, volumes } from '../../../../src/core/records/keyspace.ts'
import { AgentFixture, cluster, ownId } from '../fixture.ts'

const unit = 'db.service'
const otherSettings = { admission: 'sticky', status: 'full', voters: 3 } as const

/** Records the volume, as the leader does for the first unit that uses it. */
function recordVolume(fixture: AgentFixture): void {
  const record = { v: 1, name: 'data', machine: ownId, driver: 'local', unit, sinceMs: 0 } as const
  fixture.store.put(volumes.put(record, 'data', ownId))
}

function place(fixture: AgentFixture): void {
  fixture.place(unit, [
    'ExecStart=/usr/bin/docker run --init -v data:/d busybox:jangada sleep 100000',
  ])
}

function setFeatureLevel(fixture: AgentFixture, level: number): void {
  const settings = { v: 1, clusterId: cluster, createdMs: 0, featureLevel: level } as const
  fixture.store.put(clusterSettings.put({ ...settings, ...otherSettings }, 'cluster'))
}

/** Creates a machine that runs the unit with its volume. The cluster has recorded the volume. */
async function withVolume(): Promise<AgentFixture> {
  const fixture = new AgentFixture()
  setFeatureLevel(fixture, binaryFeatureLevel)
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
    setFeatureLevel(fixture, features.volumes - 1)
    place(fixture)
    fixture.agent.start()
    await fixture.untilState(unit, 'active/running')
    await fixture.time.runFor(600_000)
    setFeatureLevel(fixture, binaryFeatureLevel)
    recordVolume(fixture)
    await fixture.time.runFor(120_000)
    await restartWithoutDisk(fixture)
    t.same(fixture.engine.all, [])
  },
)

t.test('a forgotten volume is guarded when it is used again', async (t) => {
  const fixture = await withVolume()
  await stop(fixture)
  fixture.store.put({ kind: 'delete', key: volumes.key('data', ownId) })
  recordVolume(fixture)
  place(fixture)
  await fixture.untilState(unit, 'active/running')
  await fixture.time.runFor(10_000)
  await restartWithoutDisk(fixture)
  t.same(fixture.engine.all, [])
})

t.test('a volume that was removed by hand or forgotten is created anew', async (t) => {
  const fixture = await withVolume()
  await stop(fixture)
  fixture.engine.removeVolume('data')
  place(fixture)
  await fixture.untilState(unit, 'active/running')

  await stop(fixture)
  fixture.engine.restartOnDisk('new')
  // This replaces the record, as `jangada volumes forget` and the next start do. The new record contains no disk id
  // yet, so an empty volume is allowed.
  recordVolume(fixture)
  place(fixture)
  await fixture.untilState(unit, 'active/running')
  t.equal(await alarmCount(fixture), 0)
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
