/** `restart` starts units again. `start` does the same for a unit that has exited or failed. */
import t from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import { units } from '../../../src/core/records/keyspace.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import { openHttpClient } from '../../../src/platform/http/client.ts'
import type { EventsResponse } from '../../../src/node/api/response-schemas.ts'
import { ids, unitFile } from '../../node/api/fixture.ts'
import { makeTestCluster, simulateAgents } from './fixture.ts'

t.test('`start` does not wait for a unit that has ended', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t)
  simulateAgents(t, node, () => 'ends')
  files.set('once.service', unitFile())
  let nowMs = 0
  const clock = {
    monotonicMs: () => nowMs,
    sleep: async (ms: number) => {
      nowMs += ms
    },
  }
  const { code, out } = await jangada('start once.service', clock)
  t.same({ code, out }, { code: 0, out: 'Unit once.service ran on n1 (10.77.0.1) and has ended\n' })
  const status = await jangada('status')
  t.match(status.out, /units +0 of 1 running, 1 ended/)
  t.notMatch(status.out, /problems:/)
  t.match((await jangada('why once')).out, /placed +it is placed here: inactive \(dead\)/)
  t.ok(
    nowMs < 5000,
    'start skips the five-second wait, because the container shows that the unit ran',
  )
  const secondStart = await jangada('start once.service', clock)
  t.match(secondStart, { code: 0, err: 'once.service had ended and is started again\n' })
  t.equal(secondStart.out, out)
})

t.test('a unit that has ended is started again, even if its machine is gone', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t)
  files.set('once.service', unitFile())
  await jangada('start once.service --no-block')
  const key = { key: units.key('once.service') }
  const record = units.read((await node.store.range(key, 'local')).items[0]!)!.value
  const ended = { active: 'inactive', message: 'exit code 0', atMs: 0, machine: ids.n1 } as const
  node.store.put(units.put({ ...record, ended }, 'once.service'))
  t.match((await jangada('status')).out, /units +0 of 1 running, 1 ended/)
  simulateAgents(t, node, () => 'ends')
  const secondStart = await jangada('start once.service')
  t.match(secondStart, { code: 0, err: 'once.service had ended and is started again\n' })
  const now = units.read((await node.store.range(key, 'local')).items[0]!)!.value
  t.match(now, { desired: 'launched', ended: undefined })
})

t.test(
  'start and restart both start a failed unit again, and do not report the previous failure',
  async (t) => {
    let broken = 'web.service'
    const { node, files, jangada } = await makeTestCluster(t)
    simulateAgents(t, node, (name) => (name === broken ? 'fails' : 'runs'))
    files.set('web.service', unitFile())
    const failed = { code: 1, out: 'Unit web.service failed on n1 (10.77.0.1): exit code 1\n' }
    t.match(await jangada('start web.service'), failed)
    t.match(await jangada('start web'), {
      ...failed,
      err: 'web.service had ended and is started again\n',
    })
    t.match(await jangada('restart web'), failed)
    broken = ''
    const runs = { code: 0, out: 'Unit web.service launched on n1 (10.77.0.1)\n' }
    t.match(await jangada('restart web'), runs)
    broken = 'web.service'
    t.match(await jangada('restart web'), failed)
    broken = ''
    t.match(await jangada('start web'), { ...runs, err: /started again/ })
    t.same(await jangada('start web'), { ...runs, err: '' }, 'a running unit keeps running')
  },
)

t.test(
  '"restart" handles one unit at a time, and gives up at the first unit that fails to start',
  async (t) => {
    let broken = ''
    const { node, files, jangada } = await makeTestCluster(t)
    simulateAgents(t, node, (name) => (name === broken ? 'fails' : 'runs'))
    files.set('hello@.service', unitFile('busybox echo %i'))
    files.set('everywhere.service', unitFile('busybox true', '[X-Fleet]\nGlobal=true\n'))
    await jangada('submit hello@.service everywhere.service')
    await jangada('start hello@{1..3}')
    /** The events `unit.loaded` and `unit.launched`. */
    const desiredStateEvents = async (): Promise<string[]> => {
      const { events } = (await node.ask('GET', '/v1/events')).value as EventsResponse
      return events.flatMap(({ kind, unit }) =>
        kind.startsWith('unit.l') ? `${kind} ${unit}` : [],
      )
    }
    const before = (await desiredStateEvents()).length
    const restarted = await jangada(['restart', 'hello@[12]*'])
    t.match(restarted, { code: 0, err: '' })
    t.equal(
      restarted.out,
      'Unit hello@1.service launched on n1 (10.77.0.1)\nUnit hello@2.service launched on n1 (10.77.0.1)\n',
    )
    t.same((await desiredStateEvents()).slice(before), [
      'unit.loaded hello@1.service',
      'unit.launched hello@1.service',
      'unit.loaded hello@2.service',
      'unit.launched hello@2.service',
    ])

    broken = 'hello@1.service'
    const halted = await jangada(['restart', 'hello@*'])
    t.match(halted, {
      code: 1,
      out: 'Unit hello@1.service failed on n1 (10.77.0.1): exit code 1\n',
    })
    t.equal((await desiredStateEvents()).length, before + 6, 'the other units were not touched')

    t.match(await jangada('restart hello@.service'), { code: 1, err: /JGD_UNIT_IS_TEMPLATE/ })
    await jangada('start everywhere.service')
    t.match(await jangada('restart everywhere'), {
      code: 1,
      err: /global, and a restart would stop it on all machines/,
    })
    await jangada('stop hello@2')
    t.match(await jangada('restart hello@3 hello@2'), {
      code: 1,
      err: /cannot be restarted.*\nnext: /,
    })
    t.equal(
      (await desiredStateEvents()).at(-1),
      'unit.loaded hello@2.service',
      'all units are checked before the first restart',
    )
  },
)

t.test('an interrupted restart does not leave a running unit stopped', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t)
  simulateAgents(t, node)
  files.set('hello@.service', unitFile('busybox echo %i'))
  await jangada('submit hello@.service')
  await jangada('start hello@{1..3}')
  const stop = new AbortController()
  stop.abort()
  t.match(await jangada('restart hello@2', { signal: stop.signal }), { code: 130 })
  const interrupting = new AbortController()
  const sleep = async (): Promise<void> => interrupting.abort()
  const interrupted = jangada('restart hello@3', { signal: interrupting.signal, sleep })
  t.match(await interrupted, { err: /interrupted|^$/ })
  const { value } = await node.ask('GET', '/v1/units/hello@3.service')
  t.equal(value.desired, 'launched', 'Ctrl-C does not leave a running unit stopped')

  const afterFirst = new AbortController()
  const restart = jangada('restart hello@1 hello@2', {
    signal: afterFirst.signal,
    stdout: () => afterFirst.abort(),
  })
  t.match(await restart, { code: 130, err: /interrupted; not restarted: hello@2\.service/ })
})

t.test('a restart whose first request gets no response leaves the unit running', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t)
  simulateAgents(t, node)
  files.set('web.service', unitFile())
  await jangada('start web.service')
  let failures = 0
  /** Drops the responses to the first two writes, as when the leader is killed. */
  const openNode: CliEnvironment['openNode'] = (target) => {
    const http = openHttpClient(target)
    return {
      request: async (request) => {
        const response = await http.request(request)
        if (request.method !== 'POST' || failures === 2) return response
        failures += 1
        throw new JangadaError('JGD_OUTCOME_UNKNOWN', 'the leader went away')
      },
    }
  }
  const restarted = await jangada('restart web', { openNode })
  t.match(restarted, { code: 1, err: /JGD_OUTCOME_UNKNOWN/ })
  t.equal((await node.ask('GET', '/v1/units/web.service')).value.desired, 'launched')

  // If no request reaches the node, the command says how to start the unit later.
  const openUnreachableNode: CliEnvironment['openNode'] = (target) => {
    const http = openHttpClient(target)
    return {
      request: (request) => {
        if (request.method !== 'POST') return http.request(request)
        throw new JangadaError('JGD_UNREACHABLE', 'the node does not answer')
      },
    }
  }
  const lost = await jangada('restart web', { openNode: openUnreachableNode })
  t.match(lost, {
    code: 1,
    err: /web\.service may be stopped, and was not started again: the node does not answer.*\nnext: .*jangada start web/,
  })
})
