/** Users with certificates, and what their requests may do. */
import t from 'tap'
import { machines, members, users } from '../../../../src/core/records/keyspace.ts'
import { ApiForwarder } from '../../../../src/node/api/forward.ts'
import {
  type TestResponse,
  type AskOptions,
  crypto,
  entropy,
  ids,
  machine,
  makeNode,
  type Node,
  unitFile,
} from '../fixture.ts'

const codeOf = ({ value }: TestResponse): string => value?.error?.code

/** Adds a user, and returns the client options for requests with the user's certificate. */
async function addUser(
  { ask }: Node,
  name: string,
  permissions: Readonly<Record<string, unknown>> = {},
): Promise<{ added: TestResponse; as: AskOptions }> {
  const key = await crypto.generateKey()
  const csrPem = await crypto.createCsr(key, name)
  const added = await ask('POST', '/v1/users', { name, csrPem, ...permissions })
  return { added, as: { listener: 'tls', user: { name, keyHash: key.keyHash } } }
}

t.test('a user has the permissions in its record until the user is removed', async (t) => {
  const node = await makeNode()
  node.store.put(machine(ids.n1, 'n1'))
  const { ask } = node
  const { added, as } = await addUser(node, 'alice', { scope: 'deploy', units: ['web-*'] })
  t.match(added, { status: 201, value: { name: 'alice', certificatePem: /BEGIN CERTIFICATE/ } })
  const unit = { file: unitFile() }
  t.equal((await ask('PUT', '/v1/units/web-1.service', unit, as)).status, 201)
  t.equal(codeOf(await ask('PUT', '/v1/units/db.service', unit, as)), 'JGD_FORBIDDEN')
  t.equal(codeOf(await ask('GET', '/v1/users', undefined, as)), 'JGD_FORBIDDEN')
  const listed = await ask('GET', '/v1/users')
  t.match(listed.value.users, [{ name: 'alice', scope: 'deploy', units: ['web-*'] }])
  t.type(listed.value.users[0].lastUsedMs, 'number')
  t.notMatch(listed.text, 'keyHash')
  const audit = await ask('GET', '/v1/audit?callerId=alice')
  t.match(audit.value.entries, [
    { caller: 'user', id: 'alice', result: 'ok' },
    { caller: 'user', id: 'alice', result: 'JGD_FORBIDDEN' },
    { caller: 'user', id: 'alice', result: 'JGD_FORBIDDEN' },
  ])
  t.equal((await ask('DELETE', '/v1/users/alice')).status, 200)
  t.equal(codeOf(await ask('GET', '/v1/units', undefined, as)), 'JGD_KEY_UNKNOWN')
  t.equal(codeOf(await ask('DELETE', '/v1/users/alice')), 'JGD_NOT_FOUND')
})

t.test('a replaced certificate is rejected immediately, and so is an expired one', async (t) => {
  const node = await makeNode()
  const { as } = await addUser(node, 'alice')
  const { added } = await addUser(node, 'alice')
  t.match(added.value.error, { code: 'JGD_CONFLICT', hint: /user add alice --replace/ })
  const list = (client: AskOptions): Promise<TestResponse> =>
    node.ask('GET', '/v1/units', undefined, client)
  t.equal((await list(as)).status, 200)
  const { as: asAgain } = await addUser(node, 'alice', { replace: true })
  t.equal(codeOf(await list(as)), 'JGD_KEY_UNKNOWN')
  t.equal((await list(asAgain)).status, 200)
  const { items } = await node.store.range({ key: users.key('alice') }, 'local')
  const record = users.read(items[0]!)!.value
  node.store.put(users.put({ ...record, expiresMs: 1 }, 'alice'))
  t.equal(codeOf(await list(asAgain)), 'JGD_CERTIFICATE_EXPIRED')
})

t.test(
  'replacing a certificate keeps the permissions that the request does not specify',
  async (t) => {
    const node = await makeNode()
    const permissionsAfter = async (
      permissions: Readonly<Record<string, unknown>>,
    ): Promise<unknown> => {
      t.equal((await addUser(node, 'alice', { replace: true, ...permissions })).added.status, 201)
      const [row] = (await node.ask('GET', '/v1/users')).value.users
      const fields = ['scope', 'privileged', 'units', 'machines']
      return Object.fromEntries(Object.entries(row).filter(([field]) => fields.includes(field)))
    }
    t.same(await permissionsAfter({}), { scope: 'read' }, 'a new user gets the scope read')
    const limits = { units: ['web-*'], machines: { disk: ['ssd'] } }
    const team = { scope: 'deploy', privileged: true, ...limits }
    t.same(await permissionsAfter(team), team)
    t.same(await permissionsAfter({}), team)
    t.same(await permissionsAfter({ units: ['db-*'] }), { ...team, units: ['db-*'] })
    t.same(await permissionsAfter({ ...limits, privileged: false }), { scope: 'deploy', ...limits })
    t.same(await permissionsAfter({ scope: 'read' }), { scope: 'read', ...limits })
    t.same(await permissionsAfter({ scope: 'admin' }), { scope: 'admin' }, 'an admin has no limits')
  },
)

t.test('a replacement certificate must have a new key', async (t) => {
  const { ask } = await makeNode()
  const csrPem = await crypto.createCsr(await crypto.generateKey(), 'alice')
  const request = { name: 'alice', csrPem, replace: true }
  t.equal((await ask('POST', '/v1/users', request)).status, 201)
  const refused = await ask('POST', '/v1/users', { ...request, scope: 'monitor' })
  t.match(refused.value.error, { code: 'JGD_CONFLICT', hint: /new key: openssl/ })
  t.match((await ask('GET', '/v1/users')).value.users, [{ scope: 'read' }])
})

t.test('an invalid request adds no user', async (t) => {
  const node = await makeNode()
  const names = [
    '',
    '-a',
    'a b',
    'a/b',
    'a\nOU=voter',
    // Names that look like the id of a machine and the id of a token.
    'f'.repeat(32),
    '0'.repeat(16),
    'x'.repeat(65),
  ]
  for (const name of names) {
    t.match(
      (await addUser(node, name)).added.value.error,
      { code: 'JGD_BAD_REQUEST', hint: /./ },
      name,
    )
  }
  for (const permissions of [
    { csrPem: 'nonsense' },
    { scope: 'machine' },
    { privileged: true },
    { scope: 'admin', units: ['web'] },
    { ttlMs: 1e15 },
  ]) {
    t.equal(codeOf((await addUser(node, 'alice', permissions)).added), 'JGD_BAD_REQUEST')
  }
  t.same((await node.ask('GET', '/v1/users')).value.users, [])
})

t.test(
  'a worker cannot verify user certificates, and refers the client to a machine that can',
  async (t) => {
    const forwarder = new ApiForwarder({
      entropy,
      api: () => undefined,
      connectToMember: () => Promise.reject(new Error('nothing is forwarded')),
    })
    const node = await makeNode({ apiForwarder: () => forwarder })
    const member = { v: 1, memberId: 1, machineId: ids.n1, incarnation: 'a', addedMs: 1 } as const
    node.store.put(
      machine(ids.n1, 'n1'),
      members.put({ ...member, address: '10.77.0.1:7382' }, '1'),
    )
    const as = { listener: 'tls', user: { name: 'alice', keyHash: 'a'.repeat(64) } } as const
    const refused = await node.ask('GET', '/v1/units', undefined, as)
    t.match(refused.value.error, {
      code: 'JGD_UNAUTHENTICATED',
      hint: /https:\/\/10\.77\.0\.1:7381/,
    })
    node.store.put({ kind: 'delete', ...machines.range }, { kind: 'delete', ...members.range })
    t.match((await node.ask('GET', '/v1/units', undefined, as)).value.error, { hint: /may vote$/ })
  },
)
