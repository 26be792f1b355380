import t from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import { revision } from '../../../src/base/ids.ts'
import { type NewEvent, putEvent } from '../../../src/node/cluster-state/events.ts'
import { openHttpClient } from '../../../src/platform/http/client.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import { ids, unitFile } from '../../node/api/fixture.ts'
import { makeTestCluster, pipedTerminal, type TestCluster } from './fixture.ts'

const write = ({ node }: TestCluster, message: string, about: Partial<NewEvent> = {}): void =>
  node.store.put(
    putEvent(node.context, { kind: 'unit.submitted', severity: 'info', message, ...about }),
  )

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await new Promise(setImmediate)
}

t.test('an event names the token that caused it, except on the public status page', async (t) => {
  const { jangada, node, files } = await makeTestCluster(t)
  const terminal = pipedTerminal((await jangada('token add --scope deploy')).out.trim())
  files.set('web.service', unitFile())
  await jangada('submit web.service --token-file -', { terminal })
  await jangada('machine drain n2')
  const { out } = await jangada('events')
  const [, id = 'none'] = /token (\w+) +web.service was submitted\n/.exec(out) ?? []
  t.match(out, new RegExp(`root on n1 +token ${id} was created`))
  t.match(out, /root on n1 +n2 is being drained/)
  t.notMatch((await node.ask('GET', '/status', undefined, { listener: 'plain' })).text, id)
  const { events } = (await node.ask('GET', '/status', undefined, { listener: 'plain' })).value
  t.same(events.find(({ unit }: { unit: string }) => unit !== '').author, {
    kind: 'token',
    name: '',
  })
})

t.test('a filter finds old events among many others', async (t) => {
  const cluster = await makeTestCluster(t)
  write(cluster, 'first', { unit: 'web@1.service', machine: ids.n2 })
  write(cluster, 'deployed', { units: ['db.service', 'web@2.service'] })
  for (let at = 0; at < 2500; at += 1)
    write(cluster, 'noise', { unit: 'other.service', machine: ids.n1 })
  write(cluster, 'moved', { unit: 'web@2.service', machine: ids.n1, fromMachine: ids.n2 })
  const messages = async (options: string) =>
    (await cluster.jangada(`events --no-legend --fields message ${options}`)).out.trim().split('\n')
  t.same(await messages('--unit web@*'), ['first', 'deployed', 'moved'])
  t.same(await messages('--unit web@* -n 2'), ['deployed', 'moved'])
  t.same(await messages('--unit db'), ['deployed'])
  t.same(await messages('--machine n2'), ['first', 'moved'])
  t.same(await messages('--machine 2222 --unit web@1'), ['first'])
  t.match((await cluster.jangada('events --machine n9')).err, 'the cluster has no machine n9')
})

t.test('--since leaves out earlier events, and lists more than the usual 50', async (t) => {
  const cluster = await makeTestCluster(t)
  const atMs = Date.parse('2100-05-01T12:00Z')
  write(cluster, 'early', { atMs: atMs - 1 })
  for (let at = 0; at < 120; at += 1) write(cluster, 'late', { atMs })
  write(cluster, 'from a slow clock', { atMs: atMs - 1 })
  const { out } = await cluster.jangada(
    'events --no-legend --fields message --since 2100-05-01T12:00Z',
  )
  t.equal(out, 'late\n'.repeat(120))
  t.equal((await cluster.node.ask('GET', `/v1/events?since=${atMs}`)).value.events.length, 120)
  t.match(await cluster.jangada('events --since soon'), { code: 2, err: /--since/ })
})

/** Starts `jangada events -f`. `disconnect` breaks its connection, and `reconnect` lets it connect again. */
function follow({ jangada }: TestCluster, options: string, changes: Partial<CliEnvironment> = {}) {
  const stop = new AbortController()
  const output = { text: '' }
  let connection = new AbortController()
  const ended = jangada(`events -f ${options}`, {
    ...changes,
    signal: stop.signal,
    stdout: (text) => {
      output.text += text
    },
    openNode: (target) => ({
      request: async (request) => {
        if (connection.signal.aborted) throw new JangadaError('JGD_UNREACHABLE', 'the node is down')
        return openHttpClient(target).request({
          ...request,
          signal: AbortSignal.any([stop.signal, connection.signal]),
        })
      },
    }),
  })
  return {
    waitFor: (text: string) => until(() => output.text.includes(text)),
    disconnect: () => connection.abort(),
    reconnect: () => {
      connection = new AbortController()
    },
    end: async () => {
      stop.abort()
      await ended
      return output.text.trim().split('\n')
    },
  }
}

t.test('"events -f" resumes after a disconnect, even if the store was compacted', async (t) => {
  const cluster = await makeTestCluster(t)
  const about = { unit: 'web.service', author: { kind: 'token', name: 'alice' } } as const
  write(cluster, 'one', about)
  const command = follow(cluster, '--unit web')
  await command.waitFor('one')
  write(cluster, 'other', { unit: 'db.service' })
  write(cluster, 'two', about)
  await command.waitFor('two')
  command.disconnect()
  write(cluster, 'three', about)
  for (let at = 0; at < 1200; at += 1) write(cluster, 'other', { unit: 'db.service' })
  write(cluster, 'four', about)
  await cluster.node.store.compact(revision(cluster.node.store.store.revision))
  command.reconnect()
  await command.waitFor('four')
  write(cluster, 'five', about)
  await command.waitFor('five')
  t.same(
    (await command.end()).map((line) => line.replace(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ +/, '')),
    ['one', 'two', 'three', 'four', 'five'].map(
      (message) => `info     ${message} (by token alice)`,
    ),
  )
})

t.test('with a token limited to some units, "events -f" shows only their events', async (t) => {
  const cluster = await makeTestCluster(t)
  const terminal = pipedTerminal(
    (await cluster.jangada('token add --scope read --units mine*')).out.trim(),
  )
  write(cluster, 'first', { unit: 'mine.service' })
  const command = follow(cluster, '--json --token-file -', { terminal })
  await command.waitFor('first')
  write(cluster, 'hidden', { unit: 'theirs.service' })
  write(cluster, 'hidden', { machine: ids.n1 })
  write(cluster, 'mine.service leaves: theirs.service replaces it', { unit: 'mine.service' })
  await command.waitFor('leaves')
  const messages = (await command.end()).map((line) => JSON.parse(line).message)
  t.same(messages, ['first', 'mine.service leaves: another unit replaces it'])
})
