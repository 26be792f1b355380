import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import path from 'node:path'
import { Worker } from 'node:worker_threads'
import t, { type Test } from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import { memberId } from '../../../src/base/ids.ts'
import { members, tokens } from '../../../src/core/records/keyspace.ts'
import { makeNode, type Node } from '../../node/api/fixture.ts'
import { addMember, recordingServer, setUp, workerIdentity } from './three-nodes.ts'

t.test('a context works while any machine is off, and remembers who answered', async (t) => {
  const { jangada, port, replace, whoAnswers, hosts } = await setUp(t)
  t.equal(await hosts(), '127.0.0.1,127.0.0.2,127.0.0.3')
  t.match((await jangada('context show')).out, `Addresses:    127.0.0.1:${port}, 127.0.0.2:`)
  const off = createServer()
  let connections = 0
  await replace(
    1,
    off.on('connection', () => (connections += 1)),
  )
  await replace(3, 'nothing')
  t.match(await jangada('kv put a b'), { code: 0 })
  t.equal(connections, 1)
  // If the next command began with the endpoint again, this server would get its request.
  const requests: string[] = []
  await replace(1, recordingServer((await makeNode({}, 'prod')).init.files, requests))
  t.same([await whoAnswers(), requests], ['node-2', []])
  for (const number of [1, 2]) await replace(number, 'nothing')
  const { err } = await jangada('machines')
  t.match(err, /cannot reach 127.0.0.1:.*also tried 127.0.0.2:\d+, 127.0.0.3:/)
})

t.test('a context learns new addresses, voters first, and keeps its endpoint', async (t) => {
  const { jangada, nodes, whoAnswers, hosts, directory, replace } = await setUp(t)
  for (const node of nodes) {
    for (const number of [4, 5, 6, 7, 8, 9]) addMember(node, number)
    node.store.leadership = { ...node.store.leadership, voters: [2, 3, 9].map(memberId) }
    node.store.put({ kind: 'delete', key: members.key('1') })
  }
  await jangada('machines')
  t.equal(await hosts(), [2, 3, 9, 4, 5, 6, 7].map((each) => `127.0.0.${each}`).join(','))
  for (const number of [2, 3]) await replace(number, 'nothing')
  t.equal(await whoAnswers(), 'node-1')

  writeFileSync(path.join(directory, 'addresses/prod.json'), 'damaged')
  t.same([await whoAnswers(), (await hosts())?.split(',').length], ['node-1', 7])
  // Even root can neither read nor replace this file.
  rmSync(path.join(directory, 'addresses/prod.json'))
  mkdirSync(path.join(directory, 'addresses/prod.json/x'), { recursive: true })
  t.has(await jangada('machines'), { code: 0, err: '' })
})

t.test('a node without a quorum is used only if no node has one', async (t) => {
  const { jangada, nodes, replace, whoAnswers } = await setUp(t)
  const cutOff = ({ store }: Node): void => {
    store.leadership = { ...store.leadership, hasQuorum: false }
  }
  await replace(3, 'nothing')
  cutOff(nodes[0]!)
  t.match(await jangada('kv put a b'), { code: 0 })
  t.equal(await whoAnswers(), 'node-2')
  cutOff(nodes[1]!)
  t.match(await jangada('machines'), { code: 0, err: /no contact with a quorum/ })
  t.match((await jangada('kv put a b')).err, 'JGD_NO_QUORUM')
})

t.test('a context passes over a removed machine, whose node cannot check the token', async (t) => {
  const { jangada, nodes, whoAnswers } = await setUp(t)
  const remove = ({ store }: Node): void => {
    store.range = () => Promise.reject(new JangadaError('JGD_UNREACHABLE', 'no member answers'))
  }
  remove(nodes[0]!)
  t.match(await jangada('kv put a b'), { code: 0 })
  t.equal(await whoAnswers(), 'node-2')
  nodes.forEach(remove)
  t.match((await jangada('kv put a b')).err, 'no member answers')
})

t.test('a context passes over a node that lacks its token, if that has no quorum', async (t) => {
  const { jangada, nodes, whoAnswers } = await setUp(t)
  const { store } = nodes[0]!
  store.put({ kind: 'delete', ...tokens.range })
  store.leadership = { ...store.leadership, hasQuorum: false }
  t.has(await jangada('kv put a b'), { code: 0 })
  t.not(await whoAnswers(), 'node-1')
  for (const node of nodes) node.store.put({ kind: 'delete', ...tokens.range })
  t.match((await jangada('kv put a b')).err, 'JGD_TOKEN_INVALID')
})

t.test('a write that a node has begun is not repeated when it fails', async (t) => {
  const { jangada, nodes } = await setUp(t)
  nodes[0]!.store.transact = () => Promise.reject(new JangadaError('JGD_OUTCOME_UNKNOWN', 'late'))
  t.match((await jangada('kv put a b')).err, 'JGD_OUTCOME_UNKNOWN')
})

t.test(
  'after a broken connection, a read is repeated on another node, but a write is not',
  async (t) => {
    const { jangada, nodes, replace, whoAnswers } = await setUp(t)
    const requests: string[] = []
    await replace(3, 'nothing')
    await replace(2, 'nothing')
    await replace(1, recordingServer(nodes[0]!.init.files, requests))
    await replace(2, recordingServer(nodes[0]!.init.files, requests))
    t.match((await jangada('kv put a b')).err, 'JGD_UNREACHABLE')
    t.equal(requests.length, 1)
    await replace(3, recordingServer(nodes[0]!.init.files, requests, ''))
    t.equal(await whoAnswers(), 'node-9')
  },
)

t.test('neither a worker nor a stranger gets the token, or adds an address', async (t) => {
  const { jangada, nodes, port, replace, whoAnswers, hosts } = await setUp(t)
  const worker = await workerIdentity(nodes[0]!)
  const requests: string[] = []
  await replace(1, 'nothing')
  await replace(2, recordingServer(worker, requests, ''))
  await replace(3, recordingServer((await makeNode({}, 'other')).init.files, requests, ''))
  t.match((await jangada('machines')).err, 'JGD_UNREACHABLE')
  t.same(requests, [])
  await replace(1, recordingServer(worker, requests, `127.0.0.9:${port}`))
  t.same([await whoAnswers(), requests], [undefined, []])
  t.equal(await hosts(), '127.0.0.1,127.0.0.2,127.0.0.3')
})

/** Makes the kernel ignore new connections: their listener accepts none, and its queue is full. */
async function dropConnections(t: Test, port: number): Promise<void> {
  const script = `require('net').createServer().listen(${port}, '127.0.0.1', 1, () => {
    require('worker_threads').parentPort.postMessage('')
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
  })`
  const worker = new Worker(script, { eval: true, execArgv: [] })
  await once(worker, 'message')
  const queued = [1, 2, 3].map(() => connect(port, '127.0.0.1').on('error', () => undefined))
  t.teardown(async () => {
    for (const socket of queued) socket.destroy()
    await worker.terminate()
  })
}

t.test(
  'a read stays with a slow node, and goes to another when the machine loses power',
  async (t) => {
    const { nodes, port, replace, whoAnswers } = await setUp(t)
    const slow = recordingServer(nodes[0]!.init.files, []).removeAllListeners('request')
    // The others are down at first, so that they cannot win the race for the first connection.
    await replace(1, slow)
    for (const number of [2, 3]) await replace(number, 'nothing')
    const answer = whoAnswers()
    await once(slow, 'request')
    const requests: string[] = []
    await replace(2, recordingServer(nodes[0]!.init.files, requests, ''))
    await once(slow, 'connection')
    t.same(requests, [])
    slow.close()
    await dropConnections(t, port)
    t.equal(await answer, 'node-9')
  },
)
