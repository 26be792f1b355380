/**
 * How health checks and OOM kills in the engine show up in the unit state and in the cluster's events.
 */
import t from 'tap'
import { healthOfState } from '../../../support/unit-state.ts'
import { AgentFixture } from '../fixture.ts'

const run = 'ExecStart=/usr/bin/docker run --memory 64m busybox:jangada sleep 100000'

async function startUnit(
  lines: readonly string[] = [],
): Promise<{ fixture: AgentFixture; id: string }> {
  const fixture = new AgentFixture()
  fixture.place('web.service', [run, ...lines])
  fixture.agent.start()
  await fixture.untilState('web.service', 'active/running')
  return { fixture, id: fixture.state('web.service')?.containerId ?? '' }
}

const kindsOf = async (fixture: AgentFixture): Promise<string[]> =>
  (await fixture.events()).map(({ kind }) => kind).filter((kind) => kind.startsWith('unit.'))

t.test('an unhealthy container keeps running, and the unit state says why', async (t) => {
  const { fixture, id } = await startUnit()
  fixture.engine.setHealth(id, { status: 'starting', output: '' })
  await fixture.until(
    'it is checked',
    () => healthOfState(fixture.state('web.service')) === 'starting',
  )
  t.same(await kindsOf(fixture), [])
  fixture.engine.setHealth(id, { status: 'unhealthy', output: 'trying\nconnection refused\n' })
  await fixture.until(
    'it is unhealthy',
    () => healthOfState(fixture.state('web.service')) === 'unhealthy',
  )
  t.equal(fixture.state('web.service')?.message, 'its health check fails: "connection refused"')
  await fixture.time.runFor(60_000)
  t.equal(fixture.state('web.service')?.containerId, id)
  t.equal(fixture.stateText('web.service'), 'active/running')
  const event = (await fixture.events()).find(({ unit }) => unit === 'web.service')
  t.notMatch(
    event?.message,
    /refused/,
    'the event omits the container output, because everybody may read events',
  )

  for (let round = 0; round < 5; round += 1) {
    fixture.engine.setHealth(id, { status: 'healthy', output: '' })
    await fixture.time.runFor(1000)
    fixture.engine.setHealth(id, { status: 'unhealthy', output: '' })
    await fixture.time.runFor(1000)
  }
  t.same(
    await kindsOf(fixture),
    ['unit.unhealthy', 'unit.healthy'],
    'a flapping health check causes one pair of events',
  )
})

t.test(
  'after an OOM kill the state names the limit, and keeps outOfMemory set after the restart',
  async (t) => {
    const { fixture, id } = await startUnit(['Restart=always', 'RestartSec=5'])
    fixture.engine.runOutOfMemory(id, 'main')
    await fixture.untilState('web.service', 'activating/auto-restart')
    const text = 'killed at its memory limit of 64 MiB (raise --memory if it needs more)'
    t.match(fixture.state('web.service'), {
      outOfMemory: true,
      message: `${text}; starts again after a pause`,
    })
    await fixture.untilState('web.service', 'active/running')
    t.match(fixture.state('web.service'), { outOfMemory: true, message: '', restarts: 1 })
    t.same(await kindsOf(fixture), ['unit.out-of-memory'])

    const { containerId = '' } = fixture.state('web.service') ?? {}
    fixture.engine.killContainer(containerId)
    await fixture.until(
      'it ended in another way',
      () => fixture.state('web.service')?.outOfMemory !== true,
    )
  },
)

t.test('an OOM-killed process is reported in an event', async (t) => {
  const { fixture, id } = await startUnit(['Restart=no'])
  fixture.engine.runOutOfMemory(id, 'other')
  await fixture.time.runFor(1000)
  t.equal(fixture.stateText('web.service'), 'active/running')
  const event = (await fixture.events()).find(({ unit }) => unit === 'web.service')
  t.match(event, { kind: 'unit.out-of-memory', unit: 'web.service', severity: 'warning' })
  t.match(event?.message, /ran out of memory on n1: one of its processes was killed at .* 64 MiB/)
})

t.test('an anonymous volume is reported once, before its data is lost', async (t) => {
  const fixture = new AgentFixture()
  const start = 'ExecStart=/usr/bin/docker run -v /var/lib/db busybox:jangada'
  fixture.place('db.service', [`${start} sleep 5`, 'Restart=always'])
  fixture.place('web.service', [run])
  fixture.agent.start()
  await fixture.time.runFor(90_000)
  await fixture.restartAgent()
  await fixture.time.runFor(10_000)
  const reported = (await fixture.events()).filter(({ kind }) => kind.startsWith('unit.'))
  t.match(reported, [
    { kind: 'unit.anonymous-volume', unit: 'db.service', message: /-v NAME:\/var\/lib\/db/ },
  ])
  t.equal(reported.length, 1)
})

t.test('the anonymous volume of a "compose run" container is not reported', async (t) => {
  const fixture = new AgentFixture()
  const unit = 'db-run.service'
  const start = 'ExecStart=/usr/bin/docker run -v /var/lib/db busybox:jangada sleep 100000'
  fixture.place(unit, [start, '[X-Fleet]', 'WaitForAttach=true'])
  fixture.engine.attach = () => Promise.resolve({} as never)
  fixture.agent.start()
  await fixture.time.runFor(5000)
  const client = fixture.agent.exec.run(
    { unit, session: '0'.repeat(32) },
    new AbortController().signal,
  )
  await fixture.time.runUntilSettled(client.next(), 60_000)
  await fixture.untilState(unit, 'active/running')
  await fixture.time.runFor(10_000)
  t.same(await kindsOf(fixture), [])
})

t.test(
  'the event of a failed "compose run" includes the exit code, because the unit will be removed',
  async (t) => {
    const fixture = new AgentFixture()
    const unit = 'db-run.service'
    fixture.place(unit, [run, 'Restart=no', '[X-Fleet]', 'WaitForAttach=true'])
    fixture.engine.attach = () => Promise.resolve({} as never)
    fixture.agent.start()
    await fixture.time.runFor(5000)
    const body = { unit, session: '0'.repeat(32), isDetached: true as const }
    const client = fixture.agent.exec.run(body, new AbortController().signal)
    await fixture.time.runUntilSettled(client.next(), 60_000)
    await client.return(undefined)
    await fixture.untilState(unit, 'active/running')
    fixture.engine.killContainer(fixture.state(unit)?.containerId ?? '')
    await fixture.untilState(unit, 'failed/failed')
    await fixture.time.runFor(1000)
    const events = (await fixture.events()).filter(({ kind }) => kind.startsWith('unit.'))
    t.match(events, [
      { kind: 'unit.failed', message: /^the command of db-run.*: ended by signal 9$/ },
    ])
  },
)

t.test('a unit that failed permanently is reported once', async (t) => {
  const { fixture, id } = await startUnit(['Restart=no'])
  fixture.engine.killContainer(id)
  await fixture.untilState('web.service', 'failed/failed')
  await fixture.time.runFor(60_000)
  t.same(await kindsOf(fixture), ['unit.failed'])
})

t.test('the public event of a failed one-off container omits the output of its hook', async (t) => {
  const fixture = new AgentFixture()
  const unit = 'once.service'
  const start = 'ExecStart=docker run --init --name once busybox:jangada sleep 100000'
  const hook = 'ExecStartPost=docker exec once sh -c "echo private; exit 4"'
  fixture.place(unit, [start, hook, '[X-Fleet]', 'WaitForAttach=true'])
  fixture.engine.attach = () => Promise.resolve({} as never)
  fixture.agent.start()
  await fixture.time.runFor(5000)
  const body = { unit, session: '0'.repeat(32), isDetached: true as const }
  const client = fixture.agent.exec.run(body, new AbortController().signal)
  await fixture.time.runUntilSettled(client.next(), 60_000)
  await client.return(undefined)
  await fixture.untilState(unit, 'failed/failed')
  await fixture.time.runFor(1000)
  t.match(fixture.state(unit)?.message, /private/)
  const event = (await fixture.events()).find(({ kind }) => kind === 'unit.failed')
  t.match(event?.message, /hook 1 .*exit code 4$/)
})

t.test('a restarted agent does not report an unhealthy container again', async (t) => {
  const { fixture, id } = await startUnit()
  fixture.engine.setHealth(id, { status: 'unhealthy', output: '' })
  await fixture.time.runFor(1000)
  fixture.storeStates()
  await fixture.restartAgent()
  await fixture.time.runFor(5000)
  fixture.engine.setHealth(id, { status: 'healthy', output: '' })
  await fixture.time.runFor(1000)
  t.same(await kindsOf(fixture), ['unit.unhealthy', 'unit.healthy'])
})

t.test('a rollback does not call the old container healthy again', async (t) => {
  const lines = ['[X-Fleet]', 'UpdateOrder=start-first']
  const { fixture, id } = await startUnit(lines)
  const newestId = () => fixture.state('web.service')?.containerId || id
  fixture.engine.setHealth(id, { status: 'healthy', output: '' })
  fixture.place('web.service', [run, ...lines], { hash: 'hash-2' })
  await fixture.until('the new container runs', () => newestId() !== id)
  fixture.engine.setHealth(newestId(), { status: 'unhealthy', output: '' })
  await fixture.time.runFor(1000)
  fixture.place('web.service', [run, ...lines])
  await fixture.time.runFor(5000)
  t.equal(newestId(), id)
  t.same(await kindsOf(fixture), ['unit.unhealthy'])
})
