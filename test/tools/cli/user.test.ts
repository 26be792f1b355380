/** `jangada cluster user`, and its certificates over real connections. */
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { Agent, request } from 'node:https'
import { tmpdir } from 'node:os'
import path from 'node:path'
import t from 'tap'
import type { Test } from 'tap'
import { openListener } from '../../../src/platform/http/server.ts'
import { crypto, silentLog } from '../../node/api/fixture.ts'
import { makeTestCluster, type TestCluster } from './fixture.ts'

interface UserTest extends TestCluster {
  readonly endpoint: string
  readonly pathOf: (name: string) => string
}

async function start(t: Test): Promise<UserTest> {
  const cluster = await makeTestCluster(t)
  const { node } = cluster
  const address = { kind: 'tls', host: '127.0.0.1', port: 0, identity: node.init.files } as const
  const listener = await openListener(node.api, address, silentLog)
  t.teardown(() => listener.close())
  const directory = mkdtempSync(path.join(tmpdir(), 'jangada-user-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  const endpoint = `https://127.0.0.1:${listener.port}`
  return { ...cluster, endpoint, pathOf: (name) => path.join(directory, name) }
}

/**
 * Sends a request as curl does: the key, the certificate and the CA come from one file, and the
 * certificate of the server must match that CA.
 */
const statusWith = (endpoint: string, pem: string): Promise<number | undefined> =>
  new Promise((resolve, reject) => {
    const agent = new Agent({ key: pem, cert: pem, ca: pem })
    const sent = request(`${endpoint}/v1/units`, { agent }, (response) => {
      resolve(response.resume().statusCode)
      agent.destroy()
    })
    sent.on('error', reject).end()
  })

t.test(
  'one PEM file authenticates a user in jangada and in other clients, until the user is removed',
  async (t) => {
    const { jangada, files, endpoint, pathOf } = await start(t)
    const file = pathOf('alice.pem')
    t.match(await jangada(['cluster', 'user', 'add', 'alice', '--out', file]), {
      code: 0,
      out: /alice\.pem/,
    })
    t.equal(statSync(file).mode & 0o777, 0o600)
    const pem = readFileSync(file, 'utf8')
    files.set(file, pem)
    const units = ['units', '--endpoint', endpoint]
    t.match(await jangada([...units, '--cert-file', file]), { code: 0 })
    const { defaults } = await defaultsWith(file)
    t.match(await jangada(units, { defaults }), { code: 0 })
    t.equal(await statusWith(endpoint, pem), 200)
    t.match(await jangada(['cluster', 'user', 'ls']), { out: /alice +read/ })
    t.match(
      await jangada(['machine', 'drain', 'n1', '--endpoint', endpoint, '--cert-file', file]),
      {
        err: /alice has the scope "read"[^]*next: .*--replace --scope deploy/,
      },
    )
    t.match(await jangada(['cluster', 'user', 'rm', 'alice']), {
      code: 0,
      out: 'User alice removed\n',
    })
    t.match(await jangada([...units, '--cert-file', file]), { code: 1, err: /JGD_KEY_UNKNOWN/ })
    t.equal(await statusWith(endpoint, pem), 403)
  },
)

async function defaultsWith(certFile: string) {
  const config = await import('../../../src/daemon/config.ts')
  return {
    defaults: {
      stateDirectory: config.defaultStateDirectory,
      socketPath: config.defaultSocketPath,
      dockerSocket: config.defaultDockerSocket,
      ports: config.defaultPorts,
      endpoint: undefined,
      token: undefined,
      tokenFile: undefined,
      certFile,
    },
  }
}

t.test('an existing file is never replaced, and a refused command creates no file', async (t) => {
  const { jangada, pathOf } = await start(t)
  const file = pathOf('alice.pem')
  writeFileSync(file, 'important')
  const add = ['cluster', 'user', 'add', 'alice', '--out']
  t.match(await jangada([...add, file]), { code: 1, err: /JGD_CONFLICT[^]*another file/ })
  t.equal(readFileSync(file, 'utf8'), 'important')
  t.match(await jangada([...add, pathOf('b.pem')]), { code: 0 }, 'alice did not exist yet')
  t.match(await jangada([...add, pathOf('c.pem')]), { code: 1, err: /next: .*--replace/ })
  t.throws(() => statSync(pathOf('c.pem')), { code: 'ENOENT' })
  t.match(await jangada([...add, pathOf('c.pem'), '--replace']), { code: 0 })
})

t.test('--replace without other options keeps the permissions of the user', async (t) => {
  const { jangada, pathOf } = await start(t)
  const add = ['cluster', 'user', 'add', 'alice', '--out']
  const permissions = ['--scope', 'deploy', '--units', 'web-*']
  t.match(await jangada([...add, pathOf('a.pem'), ...permissions]), { code: 0 })
  t.match(await jangada([...add, pathOf('b.pem'), '--replace']), { code: 0 })
  t.match(await jangada(['cluster', 'user', 'ls']), { out: /alice +deploy .*web-\*/ })
})

t.test('with --csr, the private key stays with its owner', async (t) => {
  const { jangada, files, endpoint, pathOf } = await start(t)
  const key = await crypto.generateKey()
  files.set('bob.csr', await crypto.createCsr(key, 'another name'))
  const file = pathOf('bob.pem')
  const add = ['cluster', 'user', 'add', 'bob', '--out', file, '--csr']
  t.match(await jangada([...add, 'missing.csr']), { code: 2, err: /does not exist/ })
  t.match(await jangada([...add, 'bob.csr']), { code: 0 })
  const pem = readFileSync(file, 'utf8')
  t.notMatch(pem, 'PRIVATE KEY')
  const units = ['units', '--endpoint', endpoint, '--cert-file', file]
  files.set(file, pem)
  t.match(await jangada(units), { code: 2, err: /no private key that fits/ })
  files.set(file, key.privateKeyPem + pem)
  t.match(await jangada(units), { code: 0 })
})
