/** Resource usage of units, read on their machine. */
import t from 'tap'
import { AgentFixture } from '../fixture.ts'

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
