import t from 'tap'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { registries, systemPrefix } from '../../../src/core/records/keyspace.ts'
import { decryptRegistryLogin } from '../../../src/node/enrol/registries.ts'
import { ClusterKeys } from '../../../src/node/enrol/cluster-keys.ts'
import { crypto, ids, type Node } from '../../node/api/fixture.ts'
import { makeTestCluster, pipedTerminal } from './fixture.ts'

/** Decrypts the credentials, as a voter does for a machine that pulls an image. */
async function openCredentials({ store, init }: Node, registry: string): Promise<unknown> {
  const key = await crypto.importKey(init.files.privateKeyPem)
  const clusterKeys = new ClusterKeys({ machineId: ids.n1, key, store, crypto })
  return decryptRegistryLogin({ store, clusterKeys }, registry)
}

const password = 'correct horse: battery'

t.test('a login is stored encrypted, listed without its password, and removed', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const registry = '10.0.0.1:5000'
  const login = [
    'secret',
    'registry',
    'login',
    `http://${registry}/`,
    '-u',
    'ci',
    '--password-stdin',
  ]
  const result = await jangada(login, { terminal: pipedTerminal(`${password}\n`) })
  t.match(result, { code: 0, out: 'All machines now pull from 10.0.0.1:5000 as ci\n', err: '' })
  t.same(await openCredentials(node, registry), { username: 'ci', password })

  const { items } = await node.store.range({ key: systemPrefix, rangeEnd: '/jangada0' }, 'local')
  const everything = items.map(({ value }) => fromUtf8(value)).join('\n')
  t.ok(everything.includes(registry))
  t.notOk(everything.includes(password), 'no record holds the password')
  const listed = await jangada('secret registry ls')
  t.match(listed.out, /10\.0\.0\.1:5000 +ci /)
  t.notOk(`${listed.out}${(await jangada('secret registry ls --json')).out}`.includes(password))

  t.match(await jangada(`secret registry logout ${registry}`), { code: 0 })
  t.match(await jangada(`secret registry logout ${registry}`), { code: 1, err: /JGD_NOT_FOUND/ })
  t.match(await jangada('secret registry ls'), { code: 0, err: /jangada secret registry login/ })
})

t.test('a user at a terminal is prompted, and the password is not shown', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  const typed = { isInputTty: true }
  const terminal = pipedTerminal('cj\u007Fi\rsecreT\u007Ft\r', typed)
  const result = await jangada('secret registry login docker.io', { terminal })
  t.match(result, { code: 0, err: /User name for docker\.io: cj[\b] [\b]i\nPassword: \n/ })
  t.same(await openCredentials(node, 'docker.io'), { username: 'ci', password: 'secret' })
  const umlaut = await jangada('secret registry login ghcr.io', {
    terminal: pipedTerminal('jö\rx\r', typed),
  })
  t.match(umlaut.err, /User name for ghcr\.io: jö\n/)
  const interrupted = pipedTerminal('ci\rsec\u0003', typed)
  t.equal((await jangada('secret registry login ghcr.io', { terminal: interrupted })).code, 130)
})

t.test('a user name and a password that are pasted together both arrive', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  for (const [at, newline] of ['\r', '\n', '\r\n'].entries()) {
    const chunks = [Buffer.from(`ci${newline}secret ${at}${newline}`)]
    const terminal = {
      ...pipedTerminal('', { isInputTty: true }),
      async *read() {
        yield* chunks.splice(0)
      },
    }
    const result = await jangada('secret registry login docker.io', { terminal })
    t.match(result, { code: 0, err: /: ci\nPassword: \n$/ })
    t.same(await openCredentials(node, 'docker.io'), { username: 'ci', password: `secret ${at}` })
  }
})

t.test('wrong usage changes nothing', async (t) => {
  const { jangada } = await makeTestCluster(t)
  const terminal = pipedTerminal('secret')
  t.match(await jangada('secret registry login ghcr.io', { terminal }), {
    code: 2,
    err: /--username/,
  })
  t.match(await jangada('secret registry login ghcr.io -u ci'), {
    code: 2,
    err: /password is empty/,
  })
  const invalid = await jangada(['secret', 'registry', 'login', 'not a host', '-u', 'ci'], {
    terminal: pipedTerminal('secret'),
  })
  t.match(invalid, { code: 2, err: /"not a host" is not a registry/ })
  const short = await jangada('secret registry login team -u ci', {
    terminal: pipedTerminal('secret'),
  })
  t.match(short, { code: 2, err: /team\/IMAGE as an image of Docker Hub.*\n.*team:5000/ })
  t.same(JSON.parse((await jangada('secret registry ls --json')).out), { registries: [] })
})

t.test('a record copied to the name of another registry cannot be decrypted', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  await jangada('secret registry login good.example.com -u ci', {
    terminal: pipedTerminal('secret'),
  })
  const key = registries.key('good.example.com')
  const { items } = await node.store.range({ key }, 'local')
  const record = items[0] && registries.read(items[0])?.value
  if (record === undefined) throw new Error('there is no record')
  node.store.put(registries.put({ ...record, registry: 'evil.example.com' }, 'evil.example.com'))
  await t.rejects(openCredentials(node, 'evil.example.com'), { code: 'JGD_NOT_FOUND' })
})
