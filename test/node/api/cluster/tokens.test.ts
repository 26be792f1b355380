/** The names of tokens. */
import t from 'tap'
import { JangadaError } from '../../../../src/base/errors.ts'
import { recordRefusal } from '../../../../src/node/api/audited.ts'
import { ids, machine, makeNode, type TestResponse, unitFile } from '../fixture.ts'

const codeOf = ({ value }: TestResponse): string => value?.error?.code

async function setUp() {
  const node = await makeNode()
  node.store.put(machine(ids.n1, 'n1'))
  const add = (name: string, role = 'deploy') => node.ask('POST', '/v1/tokens', { name, role })
  const auditOf = async (caller: string) =>
    (await node.ask('GET', `/v1/audit?callerId=${caller}`)).value.entries
  return { ...node, add, auditOf }
}

t.test('the audit log, revisions and the dashboard keep the name of a revoked token', async (t) => {
  const { ask, add, auditOf } = await setUp()
  const { id, token } = (await add('alice')).value
  const alice = { listener: 'tls', bearer: token } as const
  await ask('PUT', '/v1/units/web.service', { file: unitFile() }, alice)
  await ask('GET', '/v1/tokens', undefined, alice)
  t.same((await ask('DELETE', '/v1/tokens/alice')).value, { id })
  t.match(await auditOf('alice'), [
    { caller: 'token', id, name: 'alice', result: 'ok' },
    { caller: 'token', id, name: 'alice', result: 'JGD_FORBIDDEN' },
  ])
  const { text } = await ask('GET', '/v1/units/web.service/revisions')
  t.match(text, '"author":{"kind":"token","name":"alice"}')
  const bob = { listener: 'tls', bearer: (await add('bob', 'read')).value.token } as const
  const page = (await ask('GET', '/unit?name=web.service', undefined, bob)).text
  t.match(page, 'token alice')
  t.match(page, 'Signed in as bob">bob<')
  t.notMatch((await ask('GET', '/status', undefined, { listener: 'plain' })).text, 'alice')

  t.not((await add('alice')).value.id ?? id, id, 'the name is free again')
  t.equal(codeOf(await ask('GET', '/v1/units', undefined, alice)), 'JGD_TOKEN_INVALID')
})

t.test('of simultaneous requests for one name, only one succeeds', async (t) => {
  const { add } = await setUp()
  const responses = await Promise.all(['alice', 'alice', 'bob'].map((name) => add(name)))
  t.same(
    responses.map(({ status }) => status),
    [201, 409, 201],
  )
})

t.test('a name cannot imitate the cluster, an id or another name', async (t) => {
  const { add } = await setUp()
  const ofCluster = ['root', 'leader', 'jangada', 'root on n1', 'a'.repeat(16), 'a'.repeat(32)]
  for (const name of [...ofCluster, '', 'Alice', '\u0430lice', 'alice\n', 'x'.repeat(64)])
    t.equal(codeOf(await add(name)), 'JGD_BAD_REQUEST', JSON.stringify(name))
  t.equal(codeOf(await add('alice', 'machine')), 'JGD_BAD_REQUEST')
})

t.test('a refusal is not blamed on a token whose secret the client lacks', async (t) => {
  const { context, add, auditOf } = await setUp()
  const { id } = (await add('alice')).value
  const client = {
    listener: 'tls',
    address: '10.0.0.9',
    localAddress: '',
    bearer: `${id}.${'0'.repeat(64)}`,
    disconnectSignal: new AbortController().signal,
  } as const
  const error = new JangadaError('JGD_FORBIDDEN', 'refused before the token was checked')
  recordRefusal(context, { method: 'POST', url: '/v1/tokens', client }, error)
  t.same(await auditOf(id), [])
})
