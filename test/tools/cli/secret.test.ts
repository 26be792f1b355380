import t from 'tap'
import { fromUtf8, toBase64, utf8 } from '../../../src/base/encoding/bytes.ts'
import { secrets, systemPrefix } from '../../../src/core/records/keyspace.ts'
import type { SecretRow } from '../../../src/node/api/response-schemas.ts'
import { ClusterKeys } from '../../../src/node/enrol/cluster-keys.ts'
import { openSecret } from '../../../src/node/secrets/secrets.ts'
import {
  crypto,
  ids,
  type Node,
  placement,
  putUnitState,
  unitFile,
} from '../../node/api/fixture.ts'
import { rollOut } from '../../node/api/rollouts.ts'
import { memoryBlobs } from '../../node/workloads/jobs/memory-blobs.ts'
import { makeTestCluster, pipedTerminal } from './fixture.ts'

/** Decrypts a secret as a voter does for the machine `machineId`. */
async function readSecret(
  { store, init }: Node,
  name: string,
  { unit = 'db.service', machineId = ids.n2 } = {},
): Promise<string> {
  const key = await crypto.importKey(init.files.privateKeyPem)
  const holder = new ClusterKeys({ machineId: ids.n1, key, store, crypto })
  const value = await openSecret({ store, clusterKeys: holder }, machineId, { unit, name })
  return fromUtf8(value)
}

const value = 'correct horse: battery'
const piped = (text = value) => ({ terminal: pipedTerminal(text) })

/** A cluster with the secret `password`, which `db.service` on n2 uses. */
async function withSecret(t: Parameters<typeof makeTestCluster>[0]) {
  const blobs = { ...memoryBlobs(), exists: async () => true }
  const cluster = await makeTestCluster(t, { blobs })
  const { node, jangada } = cluster
  t.match(await jangada('secret set password', piped()), { code: 0, err: '' })
  const file = unitFile('--secret password busybox')
  t.match(await node.ask('PUT', '/v1/units/db.service', { file }), { status: 201 })
  node.store.put(placement('db.service', ids.n2))
  return cluster
}

t.test('a secret is stored encrypted, and no command or record shows it', async (t) => {
  const { node, jangada } = await withSecret(t)
  t.equal(await readSecret(node, 'password'), value)
  const { items } = await node.store.range({ key: systemPrefix, rangeEnd: '/jangada0' }, 'local')
  const records = items.map((item) => fromUtf8(item.value))
  const outputs = []
  for (const line of ['secret ls', 'secret ls --json', 'events', 'cat db.service', 'status']) {
    outputs.push((await jangada(line)).out)
  }
  const everything = [...records, ...outputs].join('\n')
  t.match(outputs[0], /password +.*ago +all +db\.service/)
  t.ok(everything.includes('password'))
  for (const text of [value, toBase64(utf8(value))]) t.notOk(everything.includes(text))
})

t.test('a machine can read a secret only if a unit placed there uses it', async (t) => {
  const { node, jangada } = await withSecret(t)
  await jangada('secret set other', piped())
  const refused = { code: 'JGD_FORBIDDEN' }
  await t.rejects(readSecret(node, 'password', { machineId: ids.n3 }), refused)
  await t.rejects(readSecret(node, 'other'), refused, 'the unit does not use it')
  await t.rejects(readSecret(node, 'password', { unit: 'web.service' }), refused)
  t.match(await jangada('secret allow password web*'), { out: /password: web\*\n/ })
  await t.rejects(readSecret(node, 'password'), refused, 'the unit is no longer allowed')
})

t.test('a new allowlist names the users that it leaves out, and how to keep them', async (t) => {
  const { node, jangada } = await withSecret(t)
  const file = unitFile('--secret password busybox')
  const services = [{ name: 'web', file, replicas: 2, ports: [] }]
  await node.ask('PUT', '/v1/projects/blog', { services, start: ['web'], basedOn: 0 })
  await node.ask('PUT', '/v1/schedules/dump', { cron: '@daily', job: { file } })
  await rollOut(node)
  const changes = ['allow password project/shop', 'set password --units project/shop']
  for (const change of changes) {
    const { code, err } = await jangada(`secret ${change}`, piped())
    t.equal(code, 0)
    await t.rejects(readSecret(node, 'password'), { code: 'JGD_FORBIDDEN' })
    const [, advice = ''] = /^next: .*jangada (secret allow .*)/m.exec(err) ?? []
    t.match(await jangada(advice.replaceAll("'", '')), { code: 0, err: /^$/ })
    const listed = JSON.parse((await jangada('secret ls --json')).out) as { secrets: SecretRow[] }
    t.same(listed.secrets[0]?.allowed?.toSorted(), [
      'db.service',
      'dump-*@*.service',
      'project/blog',
      'project/shop',
    ])
    t.equal(await readSecret(node, 'password'), value)
  }
})

t.test('a secret is in use while an old project revision or a schedule needs it', async (t) => {
  const { node, jangada } = await makeTestCluster(t, {
    blobs: { ...memoryBlobs(), exists: async () => true },
  })
  for (const name of ['old', 'nightly']) await jangada(`secret set ${name}`, piped())
  for (const [basedOn, file] of [unitFile('--secret old busybox'), unitFile()].entries()) {
    const services = [{ name: 'web', file, replicas: 1, ports: [] }]
    await node.ask('PUT', '/v1/projects/shop', { services, start: [], basedOn })
  }
  const job = { file: unitFile('--secret nightly busybox') }
  await node.ask('PUT', '/v1/schedules/backup', { cron: '@daily', job })
  t.match((await jangada('secret ls')).out, /nightly .*schedule\/backup\nold .*project\/shop/)
  t.match(await jangada('secret rm old'), { code: 1, err: /project\/shop may need[^]*--force/ })
  t.match(await jangada('secret rm nightly'), { code: 1, err: /schedule\/backup/ })
  t.equal((await jangada('secret rm old --force')).code, 0)
})

t.test('a record copied to the name of another secret cannot be decrypted', async (t) => {
  const { node, jangada } = await withSecret(t)
  await jangada('secret set other', piped('another value'))
  const { items } = await node.store.range({ key: secrets.key('other') }, 'local')
  const record = items[0] && secrets.read(items[0])?.value
  if (record === undefined) throw new Error('there is no record')
  node.store.put(secrets.put({ ...record, name: 'password' }, 'password'))
  await t.rejects(readSecret(node, 'password'), { code: 'JGD_NOT_FOUND', message: /decrypted/ })
})

t.test('a unit may use a secret only if the unit name matches an allowed pattern', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  await jangada(['secret', 'set', 'key', '--units', 'api-*', '--units', 'web.service'], piped())
  const file = unitFile('--secret key busybox')
  const submit = (name: string) => node.ask('PUT', `/v1/units/${name}`, { file })
  t.match(await submit('api-1.service'), { status: 201 })
  t.match(await submit('other.service'), {
    status: 403,
    value: {
      error: {
        message: 'other.service may not use the secret key',
        hint: /jangada secret allow key other/,
      },
    },
  })
  t.match(await submit('api-2.service'), { status: 201 })
  node.store.put(placement('api-1.service', ids.n2))
  node.store.put(putUnitState(node, 'api-1.service', ids.n2))
  await node.ask('POST', '/v1/units/api-1.service/state', { desired: 'launched' })
  t.match(await jangada('secret set key', piped('new')), {
    out: /^Secret key stored\n.*restarts .*: api-1\.service\nnext: .* jangada units --full\n$/,
  })
  t.match(await jangada('secret set key --no-restart', piped('newer')), {
    out: /^Secret key stored\n.*value: api-1\.service\nnext: .* jangada restart api-1\.service\n$/,
  })
  t.equal((await submit('other.service')).status, 403, 'a new value keeps the patterns')
  await jangada(['secret', 'allow', 'key', '*'])
  t.equal((await submit('other.service')).status, 201)
  const bad = await jangada(['secret', 'allow', 'key', '['])
  t.match(bad, { code: 2, err: /"\[" is not a pattern/ })
})

t.test('a secret in use is removed only with --force', async (t) => {
  const { jangada } = await withSecret(t)
  t.match(await jangada('secret rm password'), { code: 1, err: /db\.service uses .*\n.*--force/ })
  t.match(await jangada('secret rm password --force'), {
    code: 0,
    out: 'Secret password deleted\n',
  })
  t.match(await jangada('secret rm password'), { code: 1, err: /JGD_NOT_FOUND/ })
  t.match(await jangada('secret ls'), { code: 0, err: /jangada secret set/ })
})

t.test('values come from standard input, a file or a prompt, with their exact bytes', async (t) => {
  const { node, jangada } = await withSecret(t)
  const typed = { terminal: pipedTerminal('typed\r', { isInputTty: true }) }
  t.match(await jangada('secret set password', typed), { err: 'Value of password: \n' })
  t.equal(await readSecret(node, 'password'), 'typed')
  t.match(await jangada('secret set password', piped('line\n')), { code: 0, err: /newline/ })
  t.equal(await readSecret(node, 'password'), 'line\n')
  t.match(await jangada('secret set password', piped('two\nlines\n')), { code: 0, err: '' })
  t.match(await jangada('secret set password', piped('')), { code: 2, err: /empty/ })
  async function* chunks(): AsyncGenerator<Uint8Array> {
    yield new Uint8Array(70_000)
  }
  const openFile = async () => ({ bytes: 70_000, chunks: chunks() })
  const large = await jangada('secret set password --file a', { openFile })
  t.match(large, { code: 1, err: /JGD_TOO_LARGE/ })
  t.equal(await readSecret(node, 'password'), 'two\nlines\n', 'wrong usage changes nothing')
})

t.test('names and sizes are checked', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  t.match(await jangada('secret set ../a', piped()), { code: 2, err: /is not a name/ })
  const put = (body: object) => node.ask('PUT', '/v1/secrets/a', body)
  t.match(await put({}), { status: 404 }, 'a new secret needs a value')
  t.match(await put({ value: '' }), { status: 400 })
  t.match(await put({ value: '*', encoding: 'base64' }), { status: 400 })
  t.match(await put({ value: 'x'.repeat(65_537) }), { status: 413 })
  const longest = await put({ value: 'x'.repeat(65_536) })
  t.match(longest, { status: 200, value: { name: 'a', allowed: null, units: [] } })
  // This value is longer than the longest valid secret in base64, so it is refused before it is decoded.
  const tooLong = await put({ value: 'canary '.repeat(13_000) })
  t.match(tooLong, { status: 400 })
  t.notMatch(tooLong.text, /canary/, 'an error does not repeat the value')
})
