/** Output and resource usage of units, read on their machine. */
import t from 'tap'
import { AgentFixture } from './fixture.ts'

const read = async (fixture: AgentFixture, body: unknown): Promise<string> => {
  const streamLogs = fixture.agent.methods().streamingCalls.get('agent.logs')
  const peer = {
    keyHash: '',
    machineId: '',
    clusterId: '',
    roleCeiling: 'worker',
    remoteAddress: '',
  } as const
  const collect = async (): Promise<string> => {
    let text = ''
    const items =
      streamLogs?.(body, { peer, callsToPeer: {} as never }, new AbortController().signal) ?? []
    for await (const item of items as AsyncIterable<string>) text += item
    return text
  }
  return fixture.time.runUntilSettled(collect(), 600_000)
}

t.test('logs are returned for running and ended units, but not for unknown ones', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('talk.service', [
    "ExecStart=/usr/bin/docker run busybox:jangada sh -c 'echo one; sleep 60; echo two'",
  ])
  fixture.agent.start()
  await fixture.untilState('talk.service', 'active/running')
  t.equal(await read(fixture, { unit: 'talk.service', tail: 10, follow: false }), 'one\n')
  t.equal(await read(fixture, { unit: 'talk.service', tail: 10, follow: true }), 'one\ntwo\n')
  await fixture.untilState('talk.service', 'inactive/dead')
  t.equal(await read(fixture, { unit: 'talk.service', tail: 1, follow: true }), 'two\n')
  await t.rejects(read(fixture, { unit: 'other.service', tail: 1, follow: false }), {
    code: 'JGD_NOT_FOUND',
  })
  await t.rejects(read(fixture, { unit: 'talk.service', tail: -1, follow: false }), {
    code: 'JGD_BAD_REQUEST',
  })
  fixture.place('work.service', ['ExecStart=/usr/bin/docker run busybox:jangada sleep 1000'])
  await fixture.untilState('work.service', 'active/running')
  fixture.engine.crash()
  await fixture.untilState('work.service', 'unknown/unknown')
  t.equal(fixture.stateText('talk.service'), 'inactive/dead', 'a completed job stays completed')
  await t.rejects(read(fixture, { unit: 'talk.service', tail: 1, follow: false }), {
    code: 'JGD_ENGINE_DOWN',
  })
})

t.test('the error for a stopped unit names the command that shows its last run', async (t) => {
  const fixture = new AgentFixture()
  const lines = [
    "ExecStart=/usr/bin/docker run busybox:jangada sh -c 'echo one; sleep 1000'",
    'TimeoutStopSec=1',
  ]
  fixture.place('talk.service', lines)
  fixture.agent.start()
  await fixture.untilState('talk.service', 'active/running')
  fixture.place('talk.service', lines, { desired: 'loaded' })
  await fixture.untilState('talk.service', 'inactive/dead')
  await t.rejects(read(fixture, { unit: 'talk.service', tail: 1, follow: false }), {
    code: 'JGD_NOT_FOUND',
    hint: /jangada logs --previous talk\.service/,
  })
})

t.test('simultaneous requests for resource usage share one measurement', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('work.service', ['ExecStart=/usr/bin/docker run busybox:jangada sleep 1000'])
  fixture.agent.start()
  await fixture.untilState('work.service', 'active/running')
  let engineCalls = 0
  const { engine } = fixture
  const usage = engine.usage.bind(engine)
  engine.usage = (ids) => {
    engineCalls += 1
    return usage(ids)
  }
  const readUsage = () => fixture.time.runUntilSettled(fixture.agent.usage.units(), 60_000)
  const [first, second] = await fixture.time.runUntilSettled(
    Promise.all([fixture.agent.usage.units(), fixture.agent.usage.units()]),
    60_000,
  )
  t.same(first, second)
  t.match(first, [{ unit: 'work.service', memoryBytes: 2 ** 20 }])
  t.ok(Math.abs((first[0]?.cpus ?? 0) - 0.01) < 0.001, `${first[0]?.cpus} processors`)
  t.equal(engineCalls, 2, 'one measurement takes two readings, because processor use is a rate')
  await fixture.time.runFor(5000)
  await readUsage()
  t.equal(engineCalls, 4)
  engine.crash()
  await fixture.untilState('work.service', 'unknown/unknown')
  await fixture.time.runFor(5000)
  await t.rejects(readUsage(), { code: 'JGD_ENGINE_DOWN' })
})
