import t from 'tap'
import { AgentFixture, sleepUnitLines } from '../fixture.ts'

t.test('no second container starts while the engine omits the first from its list', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('db.service', [...sleepUnitLines, 'Restart=always'])
  fixture.agent.start()
  await fixture.untilState('db.service', 'active/running')
  const containerIds = fixture.engine.running.map(({ id }) => id)
  // An engine lists only the containers of its current storage driver. The second call of
  // `changeStorageDriver` restores the original driver.
  fixture.engine.changeStorageDriver()
  await fixture.until('it waits', () =>
    /does not list/.test(fixture.state('db.service')?.message ?? ''),
  )
  await fixture.time.runFor(60_000)
  t.same(fixture.engine.all, [])
  const alarms = (await fixture.events()).filter(({ kind }) => kind === 'container.unlisted')
  t.match(alarms, [{ severity: 'alarm', unit: 'db.service' }])
  t.equal(alarms.length, 1)
  fixture.engine.changeStorageDriver()
  await fixture.untilState('db.service', 'active/running')
  t.same(
    fixture.engine.running.map(({ id }) => id),
    containerIds,
  )
})

t.test('a container that was removed by hand is replaced', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('db.service', [...sleepUnitLines, 'Restart=always'])
  fixture.agent.start()
  await fixture.untilState('db.service', 'active/running')
  const [removed] = fixture.engine.running
  fixture.engine.removeContainer(removed?.id ?? '')
  const isNew = (): boolean => fixture.engine.running.some(({ id }) => id !== removed?.id)
  await fixture.until('another runs', isNew)
  t.equal(fixture.engine.running.length, 1)
})
