import t from 'tap'
import { deadlockMs, restartEveryMs } from '../../../../src/node/agent/engine/restarts.ts'
import { AgentFixture, type AgentFixtureOptions, sleepUnitLines } from '../fixture.ts'

/** The time that the agent's probes need to detect a hang. */
const detectionMs = 30_000

async function machineWithUnit(options?: AgentFixtureOptions) {
  const fixture = new AgentFixture(options)
  fixture.place('web.service', sleepUnitLines)
  fixture.agent.start()
  await fixture.untilState('web.service', 'active/running')
  const eventsOf = async (wanted: string): Promise<string[]> =>
    (await fixture.events()).flatMap(({ kind, message }) => (kind === wanted ? [message] : []))
  return { fixture, eventsOf }
}

t.test('an engine that deadlocks again is restarted only after a pause', async (t) => {
  const { fixture, eventsOf } = await machineWithUnit()
  const before = fixture.engine.running
  for (let count = 0; count < 2; count += 1) {
    fixture.engine.hang('deadlock')
    await fixture.time.runFor(deadlockMs + detectionMs)
    t.equal((await eventsOf('engine.restarted')).length, 1)
  }
  await fixture.time.runFor(restartEveryMs)
  t.equal((await eventsOf('engine.restarted')).length, 2)
  t.equal(fixture.stateText('web.service'), 'active/running')
  t.same(fixture.engine.running, before)
})

t.test('exit code 255 counts as lost only if it is first seen after an outage', async (t) => {
  const { fixture } = await machineWithUnit()
  const exitAfter = (seconds: number, code: number) => [
    'Restart=no',
    `ExecStart=/usr/bin/docker run busybox:jangada sh -c "sleep ${seconds}; exit ${code}"`,
  ]
  fixture.place('before.service', exitAfter(1, 255))
  fixture.place('during.service', exitAfter(20, 0))
  fixture.place('after.service', exitAfter(200, 255))
  await fixture.untilState('before.service', 'failed/failed')
  const startsBefore = fixture.engine.starts
  fixture.engine.hang('deadlock')
  await fixture.time.runFor(300_000)
  const states = ['before', 'during', 'after'].map((name) => fixture.stateText(`${name}.service`))
  t.same(states, ['failed/failed', 'inactive/dead', 'failed/failed'])
  t.equal(fixture.engine.starts, startsBefore + 1, 'only during.service has run again')
})

t.test('a lost exit code is recognised even if no listing has failed', async (t) => {
  const { fixture } = await machineWithUnit()
  const { engine } = fixture
  fixture.place('once.service', [
    'Restart=no',
    'ExecStart=/usr/bin/docker run busybox:jangada sleep 20',
  ])
  await fixture.untilState('once.service', 'active/running')
  // docker.socket queues requests until the next dockerd responds. So a listing can arrive late, with stale states.
  const list = engine.list.bind(engine)
  const staleList = engine.all
  const slowListing = Promise.withResolvers<typeof staleList>()
  engine.list = () => slowListing.promise
  engine.hang('deadlock')
  await fixture.time.runFor(deadlockMs / 2)
  // An operator restarts the engine.
  void engine.restartEngine()
  engine.restart()
  engine.list = list
  await fixture.time.runFor(100)
  slowListing.resolve(staleList)
  await fixture.time.runFor(deadlockMs)
  t.equal(fixture.stateText('once.service'), 'inactive/dead')
})

t.test('a short hang, and a hang outside the daemon, cause no restart', async (t) => {
  const { fixture, eventsOf } = await machineWithUnit()
  for (let count = 0; count < 3; count += 1) {
    fixture.engine.hang('deadlock')
    await fixture.time.runFor(deadlockMs * 0.75)
    fixture.engine.resume()
    await fixture.time.runFor(detectionMs)
  }
  for (const mode of ['always', 'changes', 'inspections'] as const) {
    fixture.engine.hang(mode)
    await fixture.time.runFor(2 * deadlockMs)
  }
  t.same(await eventsOf('engine.restarted'), [])
})

t.test('without live-restore, a deadlock causes one event, but no engine restart', async (t) => {
  const { fixture, eventsOf } = await machineWithUnit({ liveRestore: false })
  const before = fixture.engine.running
  fixture.engine.hang('deadlock')
  await fixture.time.runFor(2 * restartEveryMs)
  const events = await eventsOf('engine.needs-restart')
  t.equal(events.length, 1)
  t.match(events[0], /was not restarted: without live-restore, .* Next: drain the machine/)
  t.same(fixture.engine.running, before)
})

t.test('each stuck volume causes one restart in ten minutes', async (t) => {
  let stuck: string | undefined
  const { fixture, eventsOf } = await machineWithUnit({
    volumeStore: { takeStuckVolume: () => stuck },
  })
  const before = fixture.engine.running
  for (stuck of ['first', 'second', 'first']) await fixture.time.runFor(2 * detectionMs)
  stuck = undefined
  await fixture.time.runFor(2 * restartEveryMs)
  const events = await eventsOf('engine.restarted')
  t.equal(events.length, 2)
  for (const volume of ['first', 'second']) t.match(events.join('\n'), `volume ${volume}`)
  t.same(fixture.engine.running, before)
})

t.test('a stuck volume without live-restore causes one event with the reason', async (t) => {
  const { fixture, eventsOf } = await machineWithUnit({
    liveRestore: false,
    volumeStore: { takeStuckVolume: () => 'data' },
  })
  await fixture.time.runFor(3 * restartEveryMs)
  const events = await eventsOf('engine.needs-restart')
  t.equal(events.length, 1)
  t.match(events[0], /volume data.*without live-restore/)
})
