/**
 * Bug: an agent was killed while its engine started a container. The next agent found a container that was not
 * running yet, treated it as the result of a failed start, and removed it by force. By then the container was
 * running.
 */
import t from 'tap'
import type { Containers } from '../../../src/ports/engine/containers.ts'
import { AgentFixture } from '../../node/agent/fixture.ts'

type Method = (...args: unknown[]) => unknown

t.test('a container that a killed agent has started is not removed', async (t) => {
  const fixture = new AgentFixture()
  const { engine } = fixture
  const startedIds: string[] = []
  const wrapMethods = (wrap: (method: string, original: Method) => Method): Containers =>
    new Proxy<Containers>(engine, {
      get: (target, method) => {
        const value: unknown = Reflect.get(target, method)
        if (typeof value !== 'function') return value
        return wrap(String(method), value.bind(target) as Method)
      },
    })
  let isKilled = false
  const hangsForever = new Promise(() => undefined)
  fixture.containers = wrapMethods((method, original) => (...args) => {
    if (method === 'start') startedIds.push(String(args[0]))
    return isKilled || method === 'start' ? hangsForever : original(...args)
  })
  fixture.agent = fixture.makeAgent()
  fixture.place('late.service', ['ExecStart=/usr/bin/docker run busybox:jangada sleep 100000'])
  fixture.agent.start()
  await fixture.until('the engine gets the start request', () => startedIds.length === 1)
  isKilled = true
  void fixture.agent.stop()
  fixture.containers = wrapMethods((method, original) => {
    if (method !== 'remove' && method !== 'removeStopped') return original
    return async (id) => {
      // The engine executes the killed agent's request just before the removal.
      if (startedIds.includes(String(id))) await engine.start(String(id))
      return original(id)
    }
  })
  fixture.agent = fixture.makeAgent()
  fixture.agent.start()
  await fixture.untilState('late.service', 'active/running')
  t.same(
    engine.running.map(({ id }) => id),
    startedIds,
    'the container of the killed agent runs',
  )
})
