/** An operator works with two real clusters over TLS. The operator's own machine runs a third cluster. */
import { readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import t, { type Test } from 'tap'
import { parseToken } from '../../../src/core/trust/token-text.ts'
import * as config from '../../../src/daemon/config.ts'
import { userConfigFiles } from '../../../src/platform/files/config-files.ts'
import { openHttpClient } from '../../../src/platform/http/client.ts'
import { openListener } from '../../../src/platform/http/server.ts'
import type { NodeTarget } from '../../../src/ports/network/http-client.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import { ids, machine, silentLog, unitFile } from '../../node/api/fixture.ts'
import { makeTestCluster, pipedTerminal, simulateAgents } from './fixture.ts'

/** A cluster whose second machine is named after the cluster, so that output shows which cluster answered. */
async function remoteCluster(t: Test, name: string) {
  const cluster = await makeTestCluster(t, {}, name)
  const { api, init, store } = cluster.node
  store.put(machine(ids.n2, name))
  const address = { kind: 'tls', host: '127.0.0.1', port: 0, identity: init.files } as const
  const listener = await openListener(api, address, silentLog)
  t.teardown(() => listener.close())
  return { ...cluster, endpoint: `https://127.0.0.1:${listener.port}`, token: init.adminToken }
}

async function setUp(t: Test) {
  const prod = await remoteCluster(t, 'prod')
  const lab = await remoteCluster(t, 'lab')
  const local = await makeTestCluster(t)
  for (const [name, { endpoint, token }] of Object.entries({ prod, lab })) {
    local.files.set(`${name}.token`, `${token}\n`)
    const line = `context add ${name} --endpoint ${endpoint} --token-file ${name}.token`
    t.match(await local.jangada(line), { code: 0, err: '' })
  }
  const withVariables = (variables: Partial<CliEnvironment['defaults']>) => ({
    defaults: {
      stateDirectory: config.defaultStateDirectory,
      socketPath: local.socket,
      dockerSocket: config.defaultDockerSocket,
      ports: config.defaultPorts,
      endpoint: undefined,
      token: undefined,
      tokenFile: undefined,
      ...variables,
    },
  })
  /** The name of the cluster that answers, or the error. */
  const whoAnswers = async (options = '', variables = {}): Promise<string | undefined> => {
    const line = `machines --fields=name --no-legend ${options}`.trim()
    const { code, out, err } = await local.jangada(line, withVariables(variables))
    return code === 0 ? (/prod|lab/.exec(out)?.[0] ?? 'local') : err
  }
  const home = path.dirname(local.socket)
  const directory = path.join(home, '.config/jangada')
  return { ...local, prod, lab, home, directory, withVariables, whoAnswers }
}

t.test('options override variables, and variables override the current context', async (t) => {
  const { jangada, files, lab, whoAnswers } = await setUp(t)
  t.equal(await whoAnswers(), 'local', 'adding a context does not choose it')
  await jangada('context use prod')
  files.delete('prod.token')
  t.equal(await whoAnswers(), 'prod', 'the context has its own copy of the token')
  const labVariables = { endpoint: lab.endpoint, token: lab.token }
  t.equal(await whoAnswers('', { context: 'lab' }), 'lab')
  t.equal(await whoAnswers('', labVariables), 'lab')
  t.equal(await whoAnswers('--context prod', labVariables), 'prod')
  t.equal(await whoAnswers('--context local', { context: 'lab' }), 'local')
  const labOptions = `--endpoint ${lab.endpoint} --token-file lab.token`
  t.equal(await whoAnswers(labOptions, { context: 'prod' }), 'lab')
  t.match(await whoAnswers(`${labOptions} --context lab`), /--endpoint and --context exclude/)
  t.match(await whoAnswers('', { ...labVariables, context: 'lab' }), /exclude each other/)
  await jangada('context use local')
  t.equal(await whoAnswers(), 'local')
})

t.test('an explicit token overrides the token of the context', async (t) => {
  const { jangada, files, prod, withVariables } = await setUp(t)
  await jangada('context use prod')
  const token = (await prod.jangada('token add --scope read')).out.trim()
  files.set('read', token)
  const refused = { code: 1, err: /JGD_FORBIDDEN/ }
  t.match(await jangada('machine label n1 a=b', withVariables({ token })), refused)
  t.match(await jangada('machine label n1 a=b --context prod --token-file read'), refused)
  t.match(await jangada('machine label n1 a=b'), { code: 0 })
})

t.test('the token of a context goes only to the endpoint of that context', async (t) => {
  const { jangada, socket, prod, lab, withVariables } = await setUp(t)
  await jangada('context use prod')
  const targets: NodeTarget[] = []
  const openNode = (target: NodeTarget) => {
    targets.push(target)
    return openHttpClient(target)
  }
  for (const endpoint of [lab.endpoint, `unix://${socket}`]) {
    const variable = withVariables({ context: 'prod' })
    await jangada(`machines --endpoint ${endpoint}`, { openNode, ...variable })
    await jangada('machines', { openNode, ...withVariables({ endpoint }) })
    await jangada(`context add prod --replace --endpoint ${endpoint}/other`, { openNode })
  }
  t.ok(targets.length > 0)
  t.notOk(JSON.stringify(targets).includes(parseToken(prod.token)?.secret ?? ''))
})

t.test('with --context, a token from the environment is not sent to a unix socket', async (t) => {
  const { jangada, socket, prod, withVariables } = await setUp(t)
  const targets: NodeTarget[] = []
  const openNode = (target: NodeTarget) => {
    targets.push(target)
    return openHttpClient(target)
  }
  const variables = withVariables({ token: prod.token })
  t.match(await jangada('machines --context local', { openNode, ...variables }), { code: 0 })
  t.same(targets, [{ kind: 'socket', path: socket }])
  const added = await jangada(`context add again --endpoint ${prod.endpoint}`, variables)
  t.match(added.out, `saved (credentials: token ${parseToken(prod.token)?.id})`)
})

t.test('a command that changes something first names its cluster, exactly once', async (t) => {
  const { jangada, files, prod, lab, withVariables } = await setUp(t)
  simulateAgents(t, prod.node)
  files.set('web.service', unitFile()).set('db.service', unitFile())
  t.match(await jangada('machine label n1 a=b'), { code: 0, err: /^$/ }, 'no context, so no notice')
  await jangada('context use prod')
  const err = `Using the context prod (${prod.endpoint})\n`
  for (const line of ['start web db', 'destroy web', 'kv put a b', 'kv del a']) {
    t.has(await jangada(line), { code: 0, err }, line)
  }
  t.equal((await jangada('machines')).err, '')
  t.equal((await jangada('kv put a b --json')).err, '')
  const forgotten = withVariables({ endpoint: lab.endpoint, token: lab.token })
  t.match((await jangada('kv put a b', forgotten)).err, /JANGADA_ENDPOINT .* not the context prod/)
  t.match((await jangada('context use prod', forgotten)).err, /warning: \$JANGADA_ENDPOINT is set/)
})

t.test('"restart" keeps using its cluster if the current context changes midway', async (t) => {
  const { jangada, files, prod, home } = await setUp(t)
  simulateAgents(t, prod.node)
  files.set('web.service', unitFile())
  await jangada('context use prod')
  await jangada('start web')
  const openNode = (target: NodeTarget) => {
    writeFileSync(userConfigFiles({ HOME: home }).pathOf('current-context'), 'lab\n')
    return openHttpClient(target)
  }
  t.match(await jangada('restart web', { openNode }), { code: 0, out: /web\.service/ })
})

t.test(
  '"leave" and "image import" do not confuse this machine with a remote context',
  async (t) => {
    const { jangada } = await setUp(t)
    await jangada('context add off --endpoint unix:///nonexistent --no-check')
    await jangada('context use prod')
    t.match(await jangada('machine leave'), { code: 2, err: /jangada machine rm MACHINE/ })
    await jangada('context use off')
    const openFile = async () => ({ bytes: 0, chunks: (async function* () {})() })
    const imported = await jangada(`boot image import a --sha256 ${'0'.repeat(64)}`, { openFile })
    t.match(
      imported,
      { code: 1, err: /JGD_UNREACHABLE/ },
      'the image is not stored on this machine',
    )
  },
)

t.test('only the owner can read a context, and no command prints its secret', async (t) => {
  const { jangada, directory, prod, lab } = await setUp(t)
  await jangada('context use prod')
  const modes = readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .map((name) => `${name} ${(statSync(path.join(directory, name)).mode & 0o777).toString(8)}`)
    .toSorted()
  t.same(modes, [
    'contexts 700',
    'contexts/lab.json 600',
    'contexts/prod.json 600',
    'current-context 600',
  ])
  const { id = '', secret = '' } = parseToken(prod.token) ?? {}
  for (const line of ['ls', 'ls --json', 'show', 'show --json', 'use prod --json']) {
    const { out } = await jangada(`context ${line}`)
    t.ok(out.includes(`token ${id}`) && !out.includes(secret), line)
  }
  const list = await jangada('context ls --fields=name,current --no-legend')
  t.equal(list.out, 'local  -\nlab    -\nprod   *\n')
  t.match(JSON.parse((await jangada('context show --context lab --json')).out), {
    name: 'lab',
    endpoint: lab.endpoint,
    chosenBy: '--context',
  })
})

t.test('one command and the line that it prints give a colleague one project', async (t) => {
  const { jangada, prod, whoAnswers } = await setUp(t)
  const command = 'token add alice --scope deploy --project shop'
  const { err } = await jangada(`${command} --context prod`, { isOutputTty: true })
  const [, token = '', add = '', use = ''] =
    /echo (\S+) \| jangada (.+) && jangada (.+)/.exec(err) ?? []
  t.match(await jangada(add, { terminal: pipedTerminal(token) }), { code: 0 })
  t.match(await jangada(use), { code: 0, out: /context is shop/ })
  t.equal(await whoAnswers(), 'prod')
  t.match(await jangada('ps'), { code: 0 })
  t.match((await jangada('kv put a b')).err, /limited to .*shop/)
  t.match((await prod.jangada('token ls')).out, /alice +deploy .* in (89|90)d/)
  await prod.jangada('token rm alice')
  t.match(await whoAnswers(), /JGD_TOKEN_INVALID/)
  t.match((await prod.jangada('cluster audit --caller alice')).out, /token alice .*JGD_FORBIDDEN/)
  const onMachine = await prod.jangada('token add bob', { isOutputTty: true })
  t.match(onMachine.err, 'context add cluster --endpoint https://10.77.0.1 ')
  t.match((await prod.jangada('token ls')).out, /bob +read /)
})

t.test('a refused change leaves the contexts as they are', async (t) => {
  const { jangada, prod } = await setUp(t)
  await jangada('context use prod')
  const before = await jangada('context ls')
  const valid = `--endpoint ${prod.endpoint} --token-file prod.token`
  for (const [line, err] of [
    [`add prod ${valid}`, /the context prod exists/],
    [`add local ${valid}`, /cannot be the name/],
    [`add ../a ${valid}`, /cannot be the name/],
    ['add a --token-file prod.token', /the option endpoint is missing/],
    [`add a --endpoint ${prod.endpoint} --no-check`, /needs an API token/],
    [`add prod --replace --endpoint ${prod.endpoint} --token-file lab.token`, /JGD_PIN_MISMATCH/],
    ['use nope', /the context "nope" does not exist/],
    ['rm ../current-context', /does not exist/],
    ['rm local', /cannot be removed/],
    ['rm prod', /prod is the current context/],
  ] as const) {
    t.match(await jangada(`context ${line}`), { out: /^$/, err }, line)
  }
  t.same(await jangada('context ls'), before)
  t.equal((await jangada('context rm lab')).code, 0)
  t.notMatch((await jangada('context ls')).out, 'lab')
})

t.test(
  'a missing or damaged context is an error, with no fallback to another cluster',
  async (t) => {
    const { jangada, directory, prod, whoAnswers } = await setUp(t)
    await jangada('context use prod')
    t.match(await whoAnswers('', { context: '' }), /the context "" does not exist/)
    const file = path.join(directory, 'contexts/prod.json')
    for (const text of [prod.token, '{"v":2,"endpoint":"h"}', 'null']) {
      writeFileSync(file, text)
      t.match(await whoAnswers(), /^jangada: \S+prod.json is damaged, or a newer release/)
      t.match(await jangada('context ls'), { code: 0, out: /lab.*\nprod .*cannot be read/ })
    }
    rmSync(file)
    t.match(await whoAnswers(), /the context "prod" does not exist/)
    t.match(await jangada('context ls'), { code: 0, out: /lab/ })
  },
)
