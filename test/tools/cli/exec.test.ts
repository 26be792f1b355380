import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../../src/base/errors.ts'
import { encodeExec, encodeExecJson } from '../../../src/base/protocols/exec-frames.ts'
import type { ApiContext } from '../../../src/node/api/context.ts'
import { createToken } from '../../../src/node/enrol/tokens.ts'
import { openHttpClient } from '../../../src/platform/http/client.ts'
import type { CliEnvironment } from '../../../src/tools/cli/environment.ts'
import {
  type TestResponse,
  ids,
  type Node,
  placement,
  putUnitState,
  unitFile,
} from '../../node/api/fixture.ts'
import { makeTestCluster, pipedTerminal } from './fixture.ts'

type UnitExecArguments = Parameters<ApiContext['unitExec']>
const commands: UnitExecArguments[1][] = []

/**
 * A fake exec that echoes its input and exits with 7. For the command `refuse`, it fails as if the
 * container were not running.
 */
const echo: ApiContext['unitExec'] = async function* ({ machine }, command, input) {
  if (command.command?.[0] === 'refuse') throw new JangadaError('JGD_CONFLICT', 'it does not run')
  commands.push(command)
  yield { kind: 'stdout', bytes: new Uint8Array(0) }
  yield { kind: 'stderr', bytes: utf8(machine === ids.n2 ? 'on n2\n' : 'elsewhere\n') }
  for await (const item of input) {
    if (item.kind === 'end') break
    if (item.kind === 'bytes') yield { kind: 'stdout', bytes: item.bytes }
  }
  yield { kind: 'exit', code: 7 }
}

const submit = (node: Node): Promise<unknown> =>
  node.ask('PUT', '/v1/units/web.service', { file: unitFile() })

t.test('a command has standard input, output, error and an exit code', async (t) => {
  const { node, jangada } = await makeTestCluster(t, { unitExec: echo })
  await submit(node)
  node.store.put(placement('web.service', ids.n2))
  const text = 'a line\n'.repeat(50)
  const line = ['exec', 'web', '--', 'cat', '-n', '--json']
  t.match(await jangada(line, { terminal: pipedTerminal(text) }), {
    code: 7,
    out: text,
    err: 'on n2\n',
  })
  t.same(
    commands.pop(),
    { command: ['cat', '-n', '--json'] },
    'words after -- belong to the command',
  )

  for (const typed of ['exec web -- head -n 5 -', 'exec web sort 1e3 -']) {
    await jangada(typed, { terminal: pipedTerminal('') })
    const command = typed.replace(/^exec web (-- )?/, '').split(' ')
    t.same(commands.pop(), { command }, 'every argument arrives unchanged')
  }

  const json = await jangada(['exec', '--json', 'web', '--', 'cat'], {
    terminal: pipedTerminal('x'),
  })
  const result = { unit: 'web.service', code: 7, stdout: 'x', stderr: 'on n2\n' }
  t.same(JSON.parse(json.out), result)
  t.equal(json.code, 7)
})

t.test('a command that ends with its token does not blame the network', async (t) => {
  const { node, jangada } = await makeTestCluster(t)
  await submit(node)
  const refusal = { error: { code: 'JGD_UNAUTHENTICATED', message: 'the token was removed' } }
  let isRemoved = false
  async function* started(): AsyncGenerator<Uint8Array> {
    yield* encodeExec('stdout', new Uint8Array(0))
    isRemoved = true
    throw new JangadaError('JGD_UNREACHABLE', 'the connection was reset')
  }
  async function* refused(): AsyncGenerator<Uint8Array> {
    yield utf8(JSON.stringify(refusal))
  }
  const openNode: CliEnvironment['openNode'] = (...target) => {
    const http = openHttpClient(...target)
    return {
      async request(request) {
        if (isRemoved) return { status: 401, chunks: refused() }
        return request.path.includes('/exec')
          ? { status: 200, chunks: started() }
          : http.request(request)
      },
    }
  }
  t.match(await jangada('exec web -- sh', { openNode }), { code: 1, err: 'JGD_UNAUTHENTICATED' })
})

t.test('an interactive exec gets a TTY of the same size as the local terminal', async (t) => {
  let isRaw = false
  const unitExec: ApiContext['unitExec'] = (...given) => {
    t.notOk(isRaw, 'Ctrl-C still ends the wait for a response')
    return echo(...given)
  }
  const { node, jangada } = await makeTestCluster(t, { unitExec })
  await submit(node)
  node.store.put(placement('web.service', ids.n2))
  const terminal = {
    ...pipedTerminal('ls\r\u0003', { isInputTty: true }),
    makeRaw: () => {
      isRaw = true
      return () => (isRaw = false)
    },
  }
  t.match(await jangada('exec web -- sh', { terminal, isOutputTty: true }), {
    code: 7,
    out: 'ls\r\u0003',
  })
  t.same(commands.pop(), { command: ['sh'], terminal: { rows: 24, columns: 80 } })
  t.notOk(isRaw, 'the terminal is restored')
  await jangada('exec web -- sh', { terminal })
  t.same(commands.pop(), { command: ['sh'] }, 'no terminal when the output goes to a file')
})

t.test('while a unit moves, the command runs where its container does', async (t) => {
  const { node, jangada } = await makeTestCluster(t, { unitExec: echo })
  const whereRuns = async (unit: string) =>
    (await jangada(`exec ${unit} -- ls`, { terminal: pipedTerminal('') })).err
  await submit(node)
  node.store.put(placement('web.service', ids.n1))
  node.store.put(putUnitState(node, 'web.service', ids.n1))
  node.store.put(placement('web.service', ids.n2))
  t.equal(await whereRuns('web'), 'elsewhere\n', 'the old container, until the new one runs')
  node.store.put(putUnitState(node, 'web.service', ids.n2))
  t.equal(await whereRuns('web'), 'on n2\n')

  await node.ask('PUT', '/v1/units/agent.service', {
    file: `${unitFile()}\n[X-Fleet]\nGlobal=true\n`,
  })
  node.store.put(placement('agent.service', ids.n1), placement('agent.service', ids.n2))
  t.match(await whereRuns('agent'), /is on 2 machines[^]*--machine: n1, n2/)
})

t.test('a refusal is shown, even with a lot of input', async (t) => {
  const { node, jangada } = await makeTestCluster(t, { unitExec: echo })
  const terminal = pipedTerminal('x'.repeat(10_000))
  t.match(await jangada('exec web -- ls', { terminal }), { code: 1, err: /JGD_UNIT_UNKNOWN/ })
  await submit(node)
  t.match(await jangada('exec web -- ls', { terminal }), {
    code: 1,
    err: /web\.service is on no machine/,
  })
  node.store.put(placement('web.service', ids.n2))
  t.match(await jangada('exec web -- refuse', { terminal }), { code: 1, err: /it does not run/ })
  for (const line of ['exec web', 'exec -it web sh'])
    t.match(await jangada(line), { code: 2, err: /exec UNIT -- COMMAND/ }, line)
  t.match(await jangada('exec web ls -l'), {
    code: 2,
    err: /unknown argument: l .*\nnext: jangada exec UNIT -- COMMAND/,
  })
})

t.test('an event names who ran a command in a container, but not the command', async (t) => {
  const { node, jangada } = await makeTestCluster(t, { unitExec: echo })
  await submit(node)
  node.store.put(placement('web.service', ids.n2))
  const execEvents = async (): Promise<readonly string[]> => {
    const { value } = await node.ask('GET', '/v1/events')
    const events: readonly { kind: string; message: string }[] = value.events
    return events.flatMap(({ kind, message }) => (kind === 'unit.exec' ? message : []))
  }
  const run = (command: string) =>
    jangada(`exec web -- ${command}`, { terminal: pipedTerminal('') })
  await run('refuse hunter2')
  t.same(await execEvents(), [], 'no command ran')
  await run('login hunter2')
  await run('login hunter3')
  const rootEvent = 'root on n1 ran a command in the container of web.service on n2'
  t.same(await execEvents(), [rootEvent], 'the same event is not repeated')
  const request = { scope: 'deploy', roleCeiling: 'worker', uses: 1, lifetimeMs: 60_000 } as const
  const { text, record } = await createToken(
    node.context,
    node.init.files.caCertificatePem,
    request,
  )
  async function* upload(): AsyncGenerator<Uint8Array> {
    const terminal = { rows: 24, columns: 80 }
    yield* encodeExecJson('open', { command: ['login', 'hunter2'], terminal })
    yield* encodeExec('end', new Uint8Array(0))
  }
  const remote = {
    listener: 'tls',
    bearer: text,
    address: '10.77.0.9',
    upload: upload(),
  } as const
  t.equal((await node.ask('POST', '/v1/units/web.service/exec', undefined, remote)).status, 200)
  const place = 'in the container of web.service on n2'
  t.same(
    new Set(await execEvents()),
    new Set([rootEvent, `token ${record.id} from 10.77.0.9 opened a terminal ${place}`]),
  )
  t.notMatch(JSON.stringify(await execEvents()), /hunter/)
  const { text: publicStatus } = await node.ask('GET', '/status', undefined, { listener: 'plain' })
  t.match(publicStatus, /web\.service had a command executed in its container/)
  t.notMatch(
    publicStatus,
    /10\.77\.0\.9|opened a terminal/,
    'only requests with a token see who ran the command',
  )
})

/** Sends `frame` as the first frame of an exec request for `web.service` on n2. */
async function open(node: Node, frame: object): Promise<TestResponse> {
  await submit(node)
  node.store.put(placement('web.service', ids.n2))
  async function* upload(): AsyncGenerator<Uint8Array> {
    yield* encodeExecJson('open', frame)
    yield* encodeExec('end', new Uint8Array(0))
  }
  return node.ask('POST', '/v1/units/web.service/exec', undefined, { upload: upload() })
}

t.test('the first frame cannot redirect an authorized request to another unit', async (t) => {
  const { node } = await makeTestCluster(t, { unitExec: echo })
  commands.length = 0
  const response = await open(node, { command: ['sh'], unit: 'privileged.service', hash: 'other' })
  t.equal(response.status, 400)
  t.same(commands, [])
})

t.test('the event names the requested user, but not the variables', async (t) => {
  const { node } = await makeTestCluster(t, { unitExec: echo })
  const frame = { command: ['sh'], user: 'root', variables: ['PASSWORD=hunter2'] }
  t.equal((await open(node, { ...frame, user: 'root in db.service' })).status, 400)
  t.equal((await open(node, frame)).status, 200)
  const events = JSON.stringify((await node.ask('GET', '/v1/events')).value)
  t.match(events, 'ran a command as root in the container of web.service')
  t.notMatch(events, 'hunter2')
})
