/** `init` and `join` start the service, wait for the node, and say what comes next. */
import t from 'tap'
import { JangadaError } from '../../../../src/base/errors.ts'
import type { CliEnvironment } from '../../../../src/tools/cli/environment.ts'
import { makeTestCluster, pipedTerminal, testEnvironment } from '../fixture.ts'

const cluster = { clusterId: 'c', machineId: 'm', address: '10.0.0.1', adminToken: 'A1.x' }
const withService: Partial<CliEnvironment> = {
  init: async () => cluster,
  join: async () => cluster,
  startService: async () => true,
}

t.test('init prints a line that joins the other voters', async (t) => {
  const { jangada, socket, files } = await makeTestCluster(t)
  const { code, out } = await jangada('init', {
    ...withService,
    defaults: { ...testEnvironment(socket, files).defaults, endpoint: 'https://another-cluster' },
    readVariable: (name) => (name === 'SUDO_USER' ? 'ana' : undefined),
  })
  t.equal(code, 0)
  const [, token = ''] = /^ {2}echo (\S+) \| sudo jangada join 10\.0\.0\.1$/m.exec(out) ?? []
  t.match((await jangada('token ls')).out, /machine +voter +2 /)

  const joined = await jangada('join 10.0.0.1', {
    ...withService,
    terminal: pipedTerminal(`${token}\n`),
    join: async (config) => {
      t.equal(config.token, token)
      return cluster
    },
  })
  t.match(joined, { code: 0, out: /the node runs\nnext: jangada status\n$/ })
})

t.test('without a started service, init says what to run, and creates no token', async (t) => {
  const { jangada } = await makeTestCluster(t)
  const next = { code: 0, out: /next: systemctl enable --now jangada/ }
  t.match(await jangada('init', { ...withService, startService: async () => false }), next)
  t.match(await jangada('init --no-start', withService), next)
  t.notMatch((await jangada('token ls')).out, /voter/)
})

t.test('the admin token is printed even if the node does not start', async (t) => {
  const { jangada, node } = await makeTestCluster(t)
  const startService = () => Promise.reject(new JangadaError('JGD_COMMAND_FAILED', 'systemctl'))
  t.match(await jangada('init --json', { ...withService, startService }), { code: 1, out: /A1\.x/ })

  node.store.leadership = { ...node.store.leadership, hasQuorum: false }
  let nowMs = 0
  t.match(await jangada('init', { ...withService, monotonicMs: () => (nowMs += 4000) }), {
    code: 1,
    out: /A1\.x/,
    err: /still waiting.*has not reached the cluster.*journalctl -u jangada/s,
  })
})

t.test('init takes no port that the service would not use', async (t) => {
  const { jangada } = await makeTestCluster(t)
  t.has(await jangada('init --port-api 17381', withService), { code: 2 })
})
