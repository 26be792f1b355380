/** How the agent runs commands in the container of a unit (`jangada exec`). */
import t from 'tap'
import type { ExecProcess } from '../../../../src/ports/engine/containers.ts'
import { AgentFixture, sleepUnitLines } from '../fixture.ts'

t.test('commands that are still starting count towards the limit', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('work.service', sleepUnitLines)
  fixture.agent.start()
  await fixture.untilState('work.service', 'active/running')
  const { engine } = fixture
  const pendingResponse = Promise.withResolvers<never>()
  let execCalls = 0
  engine.exec = (): Promise<never> => {
    execCalls += 1
    return pendingResponse.promise
  }
  const run = async (number: number): Promise<string> => {
    const session = String(number).padStart(32, '0')
    const body = { unit: 'work.service', session, command: ['true'] }
    try {
      let last = ''
      for await (const { kind } of fixture.agent.exec.run(body, new AbortController().signal))
        last = kind
      return last
    } catch (error) {
      return (error as { code?: string }).code ?? String(error)
    }
  }
  const runs = Array.from({ length: 65 }, (_, number) => run(number))
  t.equal(await fixture.time.runUntilSettled(runs[64] ?? run(64), 60_000), 'JGD_OVERLOADED')
  t.equal(execCalls, 64)
  const finishedProcess: ExecProcess = {
    output: (async function* () {})(),
    write: () => Promise.resolve(),
    end: () => undefined,
    resize: () => Promise.resolve(),
    exitCode: () => Promise.resolve(0),
  }
  pendingResponse.resolve(finishedProcess as never)
  const codes = await fixture.time.runUntilSettled(Promise.all(runs.slice(0, 64)), 60_000)
  t.same(new Set(codes), new Set(['exit']))
  t.equal(
    await fixture.time.runUntilSettled(run(65), 60_000),
    'exit',
    'the limit allows commands again',
  )
})

/**
 * After a unit file was replaced, the old container runs until the new one can start, for example until the
 * new image can be pulled. The old container may be privileged, but the permissions of a token are checked against
 * the new file. To close this gap, the request carries the hash of the file that was checked, and the agent compares it
 * with the hash of the container's unit file.
 */
t.test('a command does not run in the container of an earlier unit file', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('work.service', sleepUnitLines)
  fixture.agent.start()
  await fixture.untilState('work.service', 'active/running')
  const session = '0'.repeat(32)
  const body = { unit: 'work.service', hash: 'another', session, command: ['true'] }
  const first = fixture.agent.exec.run(body, new AbortController().signal).next()
  await t.rejects(fixture.time.runUntilSettled(first, 60_000), { code: 'JGD_CONFLICT' })
})

t.test('the session of a detached command ends when the command has started', async (t) => {
  const fixture = new AgentFixture()
  fixture.place('work.service', sleepUnitLines)
  fixture.agent.start()
  await fixture.untilState('work.service', 'active/running')
  const started: unknown[] = []
  Object.assign(fixture.engine, { execDetached: async () => void started.push('detached') })
  const body = {
    unit: 'work.service',
    session: '0'.repeat(32),
    command: ['true'],
    isDetached: true as const,
  }
  const itemsOf = async (more: object) => {
    const items = []
    for await (const item of fixture.agent.exec.run(
      { ...body, ...more },
      new AbortController().signal,
    ))
      items.push(item)
    return items
  }
  const run = (more = {}) => fixture.time.runUntilSettled(itemsOf(more), 60_000)
  t.same((await run()).at(-1), { kind: 'exit', code: 0 })
  await t.rejects(run({ hash: 'other' }), /still runs with an earlier file/)
  t.same(started, ['detached'])
})

t.test('a command waits until a node that has just started knows its containers', async (t) => {
  const fixture = new AgentFixture()
  const body = { unit: 'work.service', session: '0'.repeat(32), command: ['true'] }
  const run = () => fixture.agent.exec.run(body, new AbortController().signal).next()
  await t.rejects(fixture.time.runUntilSettled(run(), 60_000), { code: 'JGD_ENGINE_DOWN' })
  fixture.time.after(3000, () => fixture.agent.start())
  await t.rejects(fixture.time.runUntilSettled(run(), 60_000), { message: /does not run/ })
})
