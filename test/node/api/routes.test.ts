import t from 'tap'
import { toHex, utf8 } from '../../../src/base/encoding/bytes.ts'
import { admissions, events, machines, tokens } from '../../../src/core/records/keyspace.ts'
import { createToken } from '../../../src/node/enrol/tokens.ts'
import { parseToken } from '../../../src/core/trust/token-text.ts'
import { type AskOptions, ids, machine, makeNode, type TestResponse, type Node } from './fixture.ts'

const tls: AskOptions = { listener: 'tls' }
const codeOf = ({ value }: TestResponse): string => value?.error?.code

async function newToken(node: Node, scope: 'read' | 'deploy' | 'admin' | 'machine') {
  const { init, context } = node
  const request = { scope, roleCeiling: 'worker', uses: 1, lifetimeMs: 60_000 } as const
  return createToken(context, init.files.caCertificatePem, request)
}

t.test('each listener has its own routes', async (t) => {
  const { ask } = await makeNode()
  for (const path of ['/v1/units', '/v1/status', '/v1/enrol']) {
    t.equal(codeOf(await ask('GET', path, undefined, { listener: 'plain' })), 'JGD_NOT_FOUND', path)
  }
  t.match(await ask('GET', '/metrics', undefined, { listener: 'plain' }), { text: /jangada_up/ })
  const boot = await ask('GET', '/boot/script.ipxe', undefined, { listener: 'plain' })
  t.match(boot.value.error, { code: 'JGD_NOT_FOUND', hint: /--link/ })
  t.match((await ask('DELETE', '/v1/units')).value.error, {
    code: 'JGD_BAD_REQUEST',
    hint: 'use GET',
  })
  t.equal(codeOf(await ask('GET', '/v1/units/%zz')), 'JGD_BAD_REQUEST')
})

t.test('a token gives the access of its scope, and no more', async (t) => {
  const node = await makeNode()
  const { ask } = node
  node.store.put(machine(ids.n1, 'n1'))
  t.equal(codeOf(await ask('GET', '/v1/units', undefined, tls)), 'JGD_UNAUTHENTICATED')
  const read = (await newToken(node, 'read')).text
  const deploy = (await newToken(node, 'deploy')).text
  const machineToken = (await newToken(node, 'machine')).text
  const withToken = (bearer: string): AskOptions => ({ ...tls, bearer })
  t.equal((await ask('GET', '/v1/units', undefined, withToken(read))).status, 200)
  const idAndSecret = read.split('.').slice(-2).join('.')
  t.equal((await ask('GET', '/v1/units', undefined, withToken(idAndSecret))).status, 200)
  const label = { metadata: { disk: 'ssd' } }
  t.equal(codeOf(await ask('PATCH', '/v1/machines/n1', label, withToken(read))), 'JGD_FORBIDDEN')
  t.equal((await ask('PATCH', '/v1/machines/n1', label, withToken(deploy))).status, 200)
  const token = { role: 'machine' }
  t.equal(codeOf(await ask('POST', '/v1/tokens', token, withToken(deploy))), 'JGD_FORBIDDEN')
  t.equal((await ask('POST', '/v1/tokens', token, withToken(node.init.adminToken))).status, 201)
  t.equal(
    codeOf(await ask('GET', '/v1/units', undefined, withToken(machineToken))),
    'JGD_UNAUTHENTICATED',
  )
  const invalidToken = `${idAndSecret.slice(0, -1)}${idAndSecret.endsWith('0') ? '1' : '0'}`
  t.equal(
    codeOf(await ask('GET', '/v1/units', undefined, withToken(invalidToken))),
    'JGD_TOKEN_INVALID',
  )
})

t.test('a known token is checked again when its record changes', async (t) => {
  const node = await makeNode()
  const { text: bearer } = await newToken(node, 'deploy')
  const as = { ...tls, bearer }
  for (let n = 0; n < 3; n += 1) {
    t.equal((await node.ask('GET', '/v1/units', undefined, as)).status, 200)
  }
  const id = parseToken(bearer)?.id ?? ''
  const { items } = await node.store.range({ key: tokens.key(id) }, 'local')
  const record = items[0] && tokens.read(items[0])?.value
  if (record === undefined) throw new Error('the token has no record')
  node.store.put(tokens.put({ ...record, scope: 'read' }, id))
  t.equal(codeOf(await node.ask('PUT', '/v1/kv?key=a', { value: '' }, as)), 'JGD_FORBIDDEN')
  t.equal((await node.ask('GET', '/v1/units', undefined, as)).status, 200)
  node.store.put(tokens.put({ ...record, expiresMs: 1 }, id))
  t.equal(codeOf(await node.ask('GET', '/v1/units', undefined, as)), 'JGD_TOKEN_EXPIRED')
  t.equal((await node.ask('DELETE', `/v1/tokens/${id}`)).status, 200)
  t.equal(codeOf(await node.ask('GET', '/v1/units', undefined, as)), 'JGD_TOKEN_INVALID')
})

t.test('a machine certificate allows its own renewal, but no other request', async (t) => {
  const node = await makeNode()
  const { files } = node.init
  const { keyHash } = await node.context.crypto.importKey(files.privateKeyPem)
  const peer = {
    keyHash,
    machineId: ids.n1,
    roleCeiling: 'voter' as const,
    clusterId: node.init.clusterId,
    remoteAddress: '10.77.0.1',
  }
  const as = { ...tls, machine: peer }
  for (const path of ['/v1/units', '/v1/tokens', '/fleet/v1/units']) {
    t.equal((await node.ask('GET', path, undefined, as)).status, 403, path)
  }
  const refused = await node.ask('DELETE', '/v1/units/a.service', undefined, as)
  t.match(refused.value.error, { code: 'JGD_FORBIDDEN', hint: /jangada token add/ })
  const renew = (client: AskOptions): Promise<TestResponse> =>
    node.ask('POST', '/v1/renew', { csrPem: 'PEM', addresses: [] }, client)
  t.match((await renew(as)).value, { certificatePem: `for ${ids.n1}` })
  t.equal(
    codeOf(await renew({ ...tls, machine: { ...peer, keyHash: 'f'.repeat(64) } })),
    'JGD_KEY_UNKNOWN',
  )
  t.equal(
    codeOf(await renew({ ...tls, bearer: node.init.adminToken })),
    'JGD_UNAUTHENTICATED',
    'a user is not a machine',
  )
  const foreign = {
    ...tls,
    certificateError: { code: 'JGD_WRONG_CLUSTER', message: 'no' } as const,
  }
  t.equal(codeOf(await node.ask('GET', '/v1/units', undefined, foreign)), 'JGD_WRONG_CLUSTER')
  node.store.put({ kind: 'delete', key: admissions.key(ids.n1) })
  t.equal(codeOf(await renew(as)), 'JGD_KEY_UNKNOWN', 'the machine was removed')
})

t.test('tokens are created, listed without secrets, and revoked', async (t) => {
  const { ask } = await makeNode()
  const created = await ask('POST', '/v1/tokens', {
    role: 'machine',
    roleCeiling: 'voter',
    uses: 3,
  })
  t.equal(parseToken(created.value.token)?.use, 'join')
  const { text, value } = await ask('GET', '/v1/tokens')
  t.match(
    value.tokens.find(({ id }: { id: string }) => id === created.value.id),
    { scope: 'machine', roleCeiling: 'voter', usesLeft: 3 },
  )
  t.notMatch(text, 'secret')
  t.equal((await ask('DELETE', `/v1/tokens/${created.value.id}`)).status, 200)
  t.equal(codeOf(await ask('DELETE', `/v1/tokens/${created.value.id}`)), 'JGD_NOT_FOUND')
})

t.test('machines get labels, and an unambiguous name or id prefix selects a machine', async (t) => {
  const { ask, store } = await makeNode()
  store.put(machine(ids.n1, 'n1', { metadata: { a: '1', b: '2' } }), machine(ids.n2, 'n2'))
  const patched = await ask('PATCH', '/v1/machines/1111', {
    metadata: { a: null, c: '3', 'restricted.zone': 'secure' },
  })
  const metadata = { b: '2', c: '3', 'restricted.zone': 'secure' }
  t.same(patched.value.metadata, metadata)
  const { items } = await store.range({ key: machines.key(ids.n1) }, 'local')
  t.same(items[0] && machines.read(items[0])?.value.metadata, metadata)
  t.equal(codeOf(await ask('PATCH', '/v1/machines/n9', { metadata: {} })), 'JGD_NOT_FOUND')
  store.put(machine(ids.n3, 'n1'))
  t.equal(codeOf(await ask('PATCH', '/v1/machines/n1', { metadata: {} })), 'JGD_CONFLICT')
  const { value } = await ask('GET', '/v1/machines')
  t.match(value.machines, [{ name: 'n1', role: 'worker' }, { name: 'n1' }, { name: 'n2' }])
})

t.test('leadership is transferred only to a voter', async (t) => {
  const transferredTo: string[] = []
  const node = await makeNode({
    transferLeader: async (to) => {
      transferredTo.push(to)
    },
  })
  node.store.put(machine(ids.n1, 'n1'), machine(ids.n2, 'n2'))
  const { value } = await node.ask('POST', '/v1/leader/transfer', { machine: 'n2' })
  t.match(value.error, { code: 'JGD_CONFLICT', message: 'n2 is not a voter, so it cannot lead' })
  t.same(transferredTo, [])
})

t.test(
  'an image is imported from a stream; an invalid upload is refused before it is read',
  async (t) => {
    const sha256 = 'a'.repeat(64)
    const stored = {
      sha256,
      manifest: { name: 'jangada', version: '1', kernel: '6.1', files: [{ size: 3 }] } as never,
    }
    let received = ''
    const node = await makeNode({
      importImage: async (archive) => {
        for await (const part of archive) received += toHex(part)
        return stored
      },
    })
    async function* upload(): AsyncGenerator<Uint8Array> {
      yield utf8('ab')
    }
    const invalidDigest = await node.ask('POST', '/v1/images?sha256=x', undefined, {
      upload: upload(),
    })
    t.match(invalidDigest.value.error, { code: 'JGD_BAD_REQUEST', hint: /sha256sum/ })
    const created = await node.ask('POST', `/v1/images?sha256=${sha256}`, undefined, {
      upload: upload(),
    })
    t.match(created, { status: 201, value: { name: 'jangada', bytes: 3 } })
    t.equal(received, '6162')
    const nodeWithoutImages = await makeNode()
    const refused = await nodeWithoutImages.ask('POST', `/v1/images?sha256=${sha256}`, undefined, {
      upload: upload(),
    })
    t.equal(codeOf(refused), 'JGD_NOT_FOUND')
  },
)

t.test('the most recent events are returned, oldest first', async (t) => {
  const { ask, store } = await makeNode()
  for (let n = 1; n <= 5; n += 1) {
    const message = `number ${n}`
    store.put(
      events.put(
        { v: 1, atMs: n, kind: 'k', severity: 'info', message, code: '', machine: '', unit: '' },
        `9${String(n).padStart(14, '0')}-x`,
      ),
    )
  }
  const { value } = await ask('GET', '/v1/events?limit=2')
  t.match(value.events, [{ message: 'number 4' }, { message: 'number 5' }])
  t.equal(value.events.length, 2)
  t.equal(codeOf(await ask('GET', '/v1/events?limit=0')), 'JGD_BAD_REQUEST')
})

t.test('an internal error is logged, and the response omits its details', async (t) => {
  const logged: string[] = []
  const { ask, context } = await makeNode({
    metricsText: async () => {
      throw new Error('secret detail')
    },
  })
  Object.assign(context.log, { error: (message: string) => logged.push(message) })
  const { status, text } = await ask('GET', '/metrics')
  t.equal(status, 500)
  t.notMatch(text, 'secret detail')
  t.same(logged, ['a request failed'])
})
