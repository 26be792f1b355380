import { once } from 'node:events'
import { linkSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { request as httpRequest } from 'node:http'
import { connect, createServer, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { connect as connectTls } from 'node:tls'
import { Readable } from 'node:stream'
import * as consumers from 'node:stream/consumers'
import t from 'tap'
import type { Test } from 'tap'
import { concat, fromUtf8, utf8 } from '../../../src/base/encoding/bytes.ts'
import { encodeExec, encodeExecJson } from '../../../src/base/protocols/exec-frames.ts'
import { errorCodes, isJangadaError, JangadaError } from '../../../src/base/errors.ts'
import { formatBearer, parseToken } from '../../../src/core/trust/token-text.ts'
import type { ExecInput } from '../../../src/node/agent/exec/relay.ts'
import type { OutputLine } from '../../../src/base/logs/output-lines.ts'
import { handleStreaming } from '../../../src/node/wire/handlers.ts'
import { callsTo } from '../../support/calls.ts'
import { fixedLogs, linesOf } from '../../support/fixed-logs.ts'
import type { RouteGroup } from '../../../src/node/api/api.ts'
import type { ApiContext } from '../../../src/node/api/context.ts'
import { ApiForwarder, forwardCall } from '../../../src/node/api/forward.ts'
import { openHttpClient } from '../../../src/platform/http/client.ts'
import {
  type HttpLimits,
  type ListenerAddress,
  type ListenerOptions,
  openListener,
  type OpenListener,
} from '../../../src/platform/http/server.ts'
import type {
  ClientResponse,
  HttpClient,
  NodeTarget,
} from '../../../src/ports/network/http-client.ts'
import {
  entropy,
  ids,
  machine,
  makeNode,
  type Node,
  placement,
  silentLog,
  unitFile,
} from '../../node/api/fixture.ts'

t.setTimeout(300_000)

function socketPath(t: Test): string {
  const directory = mkdtempSync(path.join(tmpdir(), 'jangada-api-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  return path.join(directory, 's.sock')
}

async function serve(
  t: Test,
  address: (node: Node) => ListenerAddress,
  changes: Partial<ApiContext> = {},
  limits: Partial<HttpLimits> = {},
  options: Omit<ListenerOptions, 'limits'> = {},
): Promise<{ node: Node; listener: OpenListener }> {
  const node = await makeNode(changes)
  const listener = await openListener(node.api, address(node), silentLog, { limits, ...options })
  t.teardown(() => listener.close())
  return { node, listener }
}

const onTls = ({ init }: Node): ListenerAddress => ({
  kind: 'tls',
  host: '127.0.0.1',
  port: 0,
  identity: init.files,
})

function targetOf({ init }: Node, port: number | undefined): NodeTarget {
  const token = parseToken(init.adminToken)
  if (token === undefined) throw new Error('cannot parse the admin token')
  return {
    kind: 'tls',
    host: '127.0.0.1',
    port: port ?? 0,
    pin: token.pin,
    bearer: formatBearer(token),
  }
}

async function read(response: ClientResponse): Promise<{ status: number; text: string }> {
  const parts: Uint8Array[] = []
  for await (const part of response.chunks) parts.push(part)
  return { status: response.status, text: fromUtf8(concat(parts)) }
}

const get = async (client: HttpClient, target: string) =>
  read(await client.request({ method: 'GET', path: target }))

t.test('boot responses spell Content-Length with capitals, as GRUB requires', async (t) => {
  const responses: Readonly<Record<string, string | AsyncIterable<Uint8Array>>> = {
    '/boot/script.grub': 'a script',
    '/boot/grubx64.efi': (async function* () {
      yield utf8('a loader')
    })(),
    '/grub/grub.cfg': 'a config',
  }
  const address = { kind: 'plain', host: '127.0.0.1', port: 0 } as const
  const { listener } = await serve(t, () => address, {
    bootRoutes: async ({ path: file }) => ({
      status: 200,
      headers: { 'content-length': '8' },
      body: responses[file] ?? '',
    }),
  })
  for (const file of Object.keys(responses)) {
    for (const method of ['HEAD', 'GET']) {
      const socket = connect(listener.port ?? 0, '127.0.0.1')
      socket.write(`${method} ${file} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n`)
      let response = ''
      for await (const bytes of socket) response += String(bytes)
      t.match(response, /^HTTP\/1\.1 200 OK\r\n/)
      t.equal(response.split('Content-Length: 8\r\n').length, 2, `${method} ${file}`)
      t.notMatch(response, 'content-length')
    }
  }
})

t.test('a boot file is sent in slices of 256 KiB', async (t) => {
  const address = { kind: 'plain', host: '127.0.0.1', port: 0 } as const
  const body = Readable.from([new Uint8Array(600 * 1024)])
  const { listener } = await serve(t, () => address, {
    // Without a length, each slice becomes an HTTP chunk that states its size.
    bootRoutes: async () => ({ status: 200, headers: {}, body }),
  })
  const socket = connect(listener.port ?? 0, '127.0.0.1')
  socket.write('GET /boot/file HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n')
  let response = ''
  for await (const bytes of socket) response += String(bytes)
  const sizes = response.match(/^[0-9a-f]+$/gm)?.map((hex) => Number.parseInt(hex, 16) / 1024)
  t.same(sizes, [256, 256, 88, 0])
})

t.test('a request for a boot file may contain the whole URL', async (t) => {
  const address = { kind: 'plain', host: '127.0.0.1', port: 0 } as const
  const { listener } = await serve(t, () => address, {
    bootRoutes: async ({ path: file, query }) => ({
      status: 200,
      headers: {},
      body: `${file} ${query.get('mac')}`,
    }),
  })
  const socket = connect(listener.port ?? 0, '127.0.0.1')
  socket.write(
    'GET http://x:7380/boot/script.ipxe?mac=1 HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n',
  )
  let response = ''
  for await (const bytes of socket) response += String(bytes)
  t.match(response, '\r\n/boot/script.ipxe 1')
})

t.test('the server can reset the connection while it sends a boot file', async (t) => {
  const address = { kind: 'plain', host: '127.0.0.1', port: 0 } as const
  const { listener } = await serve(t, () => address, {
    bootRoutes: async ({ resetConnection }) => ({
      status: 200,
      headers: { 'content-length': '16' },
      body: (async function* () {
        yield utf8('the half')
        setImmediate(() => resetConnection?.())
        await new Promise(() => undefined)
      })(),
    }),
  })
  const socket = connect(listener.port ?? 0, '127.0.0.1')
  socket.resume().write('GET /boot/file HTTP/1.1\r\nHost: x\r\n\r\n')
  const [error] = (await once(socket, 'error')) as [NodeJS.ErrnoException]
  t.equal(error.code, 'ECONNRESET')
})

t.test('the API accepts a token over TLS 1.3; older TLS and a wrong pin are refused', async (t) => {
  const { node, listener } = await serve(t, onTls)
  const target = targetOf(node, listener.port)
  const client = openHttpClient(target)
  node.store.put(machine(ids.n1, 'n1'))
  t.match(await get(client, '/v1/machines'), { status: 200, text: /"name":"n1"/ })
  const body = { kind: 'json', value: { file: unitFile() } } as const
  const created = await client.request({ method: 'PUT', path: '/v1/units/a@1.service', body })
  t.match(await read(created), { status: 201, text: /a@1\.service/ })

  const other = openHttpClient({ ...target, pin: 'f'.repeat(64) } as NodeTarget)
  const mismatch = await other
    .request({ method: 'GET', path: '/v1/units' })
    .catch((e: unknown) => e)
  t.ok(isJangadaError(mismatch, 'JGD_PIN_MISMATCH'))
  const old = await new Promise<string>((resolve) => {
    const options = { host: '127.0.0.1', port: listener.port ?? 0, rejectUnauthorized: false }
    const socket = connectTls({ ...options, maxVersion: 'TLSv1.2' })
    socket.once('secureConnect', () => resolve('connected'))
    socket.once('error', () => resolve('refused'))
  })
  t.equal(old, 'refused')
})

t.test(
  'a machine presents its certificate to renew it; a machine of another cluster is refused',
  async (t) => {
    const { node, listener } = await serve(t, onTls)
    const otherNode = await makeNode({}, 'other')
    const ask = ({ init }: Node): Promise<string> =>
      new Promise((resolve, reject) => {
        const { privateKeyPem: key, certificatePem: cert } = init.files
        const options = { host: '127.0.0.1', port: listener.port ?? 0, rejectUnauthorized: false }
        const socket = connectTls({ ...options, key, cert })
        let text = ''
        socket.on('data', (data) => {
          text += data.toString()
        })
        socket.on('close', () => resolve(text))
        socket.on('error', reject)
        const body = '{"csrPem":"PEM","addresses":[]}'
        socket.write(
          `POST /v1/renew HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: ${body.length}\r\n\r\n${body}`,
        )
      })
    t.match(await ask(node), /^HTTP\/1\.1 200/)
    const refused = await ask(otherNode)
    t.match(refused, /^HTTP\/1\.1 403/)
    t.match(refused, 'JGD_WRONG_CLUSTER')
  },
)

t.test('only root may use the socket, and a stale socket is replaced', async (t) => {
  const socketFile = socketPath(t)
  // Create a stale socket. On close, Node.js removes the socket's original path, but not a second hard link.
  const earlier = createServer().listen(`${socketFile}.0`)
  linkSync(`${socketFile}.0`, socketFile)
  earlier.close()
  const { node } = await serve(t, () => ({ kind: 'socket', path: socketFile }))
  t.equal(statSync(socketFile).mode & 0o777, 0o600)
  t.match(await get(openHttpClient({ kind: 'socket', path: socketFile }), '/v1/units'), {
    status: 200,
  })
  const second = await openListener(
    node.api,
    { kind: 'socket', path: socketFile },
    silentLog,
  ).catch((error: unknown) => error)
  t.ok(isJangadaError(second, 'JGD_PORT_TAKEN'), 'a live socket is not replaced')
  const missing = openHttpClient({ kind: 'socket', path: `${socketFile}.not` })
  const failed = await missing
    .request({ method: 'GET', path: '/' })
    .catch((error: unknown) => error)
  t.ok(isJangadaError(failed, 'JGD_UNREACHABLE'))
  t.match(failed, { hint: /jangada daemon/ })
})

t.test('a path that cannot become a socket is refused, and its file is kept', async (t) => {
  const file = socketPath(t)
  writeFileSync(file, 'notes')
  const listenAt = (name: string) => serve(t, () => ({ kind: 'socket', path: name }))
  await t.rejects(listenAt(file), { code: 'JGD_PORT_TAKEN', message: /is not a socket/ })
  t.equal(readFileSync(file, 'utf8'), 'notes')
  await t.rejects(listenAt(file + 'x'.repeat(100)), { code: 'JGD_USAGE', message: /too long/ })
})

t.test('a client that is still uploading can read why it was refused', async (t) => {
  const socketFile = socketPath(t)
  await serve(t, () => ({ kind: 'socket', path: socketFile }))
  const socket = connect({ path: socketFile, allowHalfOpen: true })
  t.teardown(() => socket.destroy())
  socket.write('PUT /v1/units/a.service HTTP/1.1\r\nhost: x\r\ncontent-length: 9000000\r\n\r\n')
  const response = consumers.text(socket.iterator({ destroyOnReturn: false }))
  t.match(await response, /JGD_TOO_LARGE/)
  const writeError = await new Promise((resolve) => socket.write('more of the body', resolve))
  t.notOk(writeError)
})

t.test('a request pipelined after a refused upload is not executed', async (t) => {
  const socketFile = socketPath(t)
  const { node } = await serve(t, () => ({ kind: 'socket', path: socketFile }))
  const socket = connect({ path: socketFile, allowHalfOpen: true }).resume()
  const post = (url: string, length: number): string =>
    `POST ${url} HTTP/1.1\r\nhost: x\r\ncontent-length: ${length}\r\n\r\n`
  socket.write(post('/v1/nothing', 2))
  await once(socket, 'end')
  const body = JSON.stringify({ then: [{ op: 'put', key: 'late', value: 'x' }] })
  socket.write(`{}${post('/v1/kv/txn', body.length)}${body}`)
  // Only a write shows that the server has closed its side completely.
  const writing = setInterval(() => socket.write('\r\n'), 10)
  await once(socket, 'error')
  clearInterval(writing)
  t.notMatch((await node.ask('GET', '/v1/kv?prefix=')).text, 'late')
})

t.test('a body that is too large or not JSON is refused with its own error', async (t) => {
  const socketFile = socketPath(t)
  await serve(t, () => ({ kind: 'socket', path: socketFile }))
  const client = openHttpClient({ kind: 'socket', path: socketFile })
  const big = { kind: 'json', value: { file: 'x'.repeat(1_100_000) } } as const
  const long = await client.request({ method: 'PUT', path: '/v1/units/a.service', body: big })
  t.match(await read(long), { status: 413, text: /JGD_TOO_LARGE/ })
  const broken = await new Promise<number>((resolve) => {
    const raw = httpRequest({ socketPath: socketFile, method: 'PUT', path: '/v1/units/a.service' })
    raw.on('response', (response) => {
      response.resume()
      resolve(response.statusCode ?? 0)
    })
    raw.end('{"file":')
  })
  t.equal(broken, 400)
})

/**
 * Sends `head` and then nothing more. Resolves with everything that the server sends until it disconnects.
 */
async function responseTo(t: Test, address: { path: string } | { port: number }, head: string) {
  const socket = connect(address)
  t.teardown(() => socket.destroy())
  socket.write(head)
  const parts: Uint8Array[] = []
  for await (const part of socket) parts.push(part as Uint8Array)
  return fromUtf8(concat(parts))
}

t.test('a body that does not arrive in time is refused', async (t) => {
  const socketFile = socketPath(t)
  const limits = { bodyDeadlineMs: 50 }
  await serve(t, () => ({ kind: 'socket', path: socketFile }), {}, limits)
  const head = 'PUT /v1/units/a.service HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\n\r\n{"fi'
  t.match(await responseTo(t, { path: socketFile }, head), /^HTTP\/1\.1 408 [^]*JGD_TOO_SLOW/)
})

t.test('an upload that stops arriving is refused', async (t) => {
  const socketFile = socketPath(t)
  await serve(t, () => ({ kind: 'socket', path: socketFile }), {}, { bodyDeadlineMs: 50 })
  const type = 'content-type: application/octet-stream\r\ncontent-length: 100'
  const head = `PUT /v1/kv?key=a HTTP/1.1\r\nhost: x\r\n${type}\r\n\r\nabc`
  t.match(await responseTo(t, { path: socketFile }, head), /^HTTP\/1\.1 408 [^]*JGD_TOO_SLOW/)
})

t.test('a text body that stops arriving is refused', async (t) => {
  const socketFile = socketPath(t)
  await serve(t, () => ({ kind: 'socket', path: socketFile }), {}, { bodyDeadlineMs: 50 })
  const head = 'PUT /fleet/v1/units/a.service HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\n\r\n{'
  t.match(await responseTo(t, { path: socketFile }, head), /^HTTP\/1\.1 408 /)
})

t.test('a client that leaves in the middle of its body is no error of the node', async (t) => {
  const socketFile = socketPath(t)
  const errors: string[] = []
  const node = await makeNode({ log: { ...silentLog, error: (message) => errors.push(message) } })
  let failed = Promise.withResolvers<number>()
  const groups = node.api.groups.map((group): RouteGroup => ({
    ...group,
    toErrorBody: (error, request, reply) => {
      failed.resolve(isJangadaError(error) ? error.status : 500)
      return group.toErrorBody(error, request, reply)
    },
  }))
  const address = { kind: 'socket', path: socketFile } as const
  const listener = await openListener({ ...node.api, groups }, address, silentLog)
  t.teardown(() => listener.close())
  for (const [url, type] of [
    ['/v1/units/a.service', 'application/json'],
    ['/v1/kv?key=a', 'application/octet-stream'],
    ['/fleet/v1/units/a.service', 'text/plain'],
  ] as const) {
    failed = Promise.withResolvers()
    const socket = connect(address)
    const headers = `host: x\r\ncontent-type: ${type}\r\ncontent-length: 100\r\nexpect: 100-continue`
    socket.write(`PUT ${url} HTTP/1.1\r\n${headers}\r\n\r\n{`)
    await once(socket, 'data')
    socket.destroy()
    t.equal(await failed.promise, 400, url)
  }
  t.same(errors, [])
  await node.context.audit.close()
  const audited = await node.context.audit.read({ limit: 10 })
  t.match(audited, [{ url: '/v1/kv?key=a', result: 'JGD_BAD_REQUEST' }])
})

t.test('streams that are silent for seconds', (t) => {
  t.jobs = 2
  t.test('an idle exec terminal stays connected', testIdleTerminal)
  t.test('a slow stream that fails before its first byte returns its error code', testLateFailure)
  t.end()
})

async function testIdleTerminal(t: Test): Promise<void> {
  const socketFile = socketPath(t)
  // The body deadline applies until the response begins, so it must not be too short.
  const limits = { bodyDeadlineMs: 2000 }
  const { promise: hasWaited, resolve: endWaiting } = Promise.withResolvers<void>()
  async function* unitExec(
    _: unknown,
    __: unknown,
    input: AsyncIterable<ExecInput>,
  ): ReturnType<ApiContext['unitExec']> {
    const typed = input[Symbol.asyncIterator]().next()
    yield { kind: 'stdout', bytes: utf8('.') }
    await pause(limits.bodyDeadlineMs + 100)
    endWaiting()
    const first = await typed
    const text = first.value?.kind === 'bytes' ? first.value.bytes : utf8('nothing')
    yield { kind: 'stdout', bytes: text }
    yield { kind: 'exit', code: 0 }
  }
  const { node } = await serve(
    t,
    () => ({ kind: 'socket', path: socketFile }),
    { unitExec },
    limits,
  )
  await placeUnit(node)
  async function* typing(): AsyncGenerator<Uint8Array> {
    yield* encodeExecJson('open', { command: ['sh'] })
    await hasWaited
    yield* encodeExec('stdin', utf8('typed late'))
  }
  const body = { kind: 'stream', chunks: typing() } as const
  const client = openHttpClient({ kind: 'socket', path: socketFile })
  const response = client.request({ method: 'POST', path: '/v1/units/a.service/exec', body })
  t.match(await read(await response), { status: 200, text: /typed late/ })
}

async function testLateFailure(t: Test): Promise<void> {
  const socketFile = socketPath(t)
  let fail: (error: Error) => void = () => undefined
  const failed = new Promise<never>((_, reject) => {
    fail = reject
  })
  failed.catch(() => undefined)
  async function* unitExec(): ReturnType<ApiContext['unitExec']> {
    yield await failed
  }
  const { node } = await serve(t, () => ({ kind: 'socket', path: socketFile }), { unitExec })
  await placeUnit(node)
  const client = openHttpClient({ kind: 'socket', path: socketFile })
  const body = {
    kind: 'stream',
    chunks: Readable.from(encodeExecJson('open', { command: ['ls'] })),
  } as const
  const response = client.request({ method: 'POST', path: '/v1/units/a.service/exec', body })
  // The API waits one second for the first output, then passes the stream to the HTTP server. The
  // server sends no status before the first byte, so it can still send the error's status.
  setTimeout(() => fail(new JangadaError('JGD_MACHINE_UNREACHABLE', 'n1 is off')), 1500)
  const { status, text } = await read(await response)
  t.match(JSON.parse(text), { error: { code: 'JGD_MACHINE_UNREACHABLE', message: 'n1 is off' } })
  t.equal(status, errorCodes['JGD_MACHINE_UNREACHABLE'].status)
}

t.test('the time limit for request bodies does not apply to responses', async (t) => {
  const metricsText = async (): Promise<string> => {
    await new Promise((resolve) => setTimeout(resolve, 200))
    return 'all of it'
  }
  const limits = { bodyDeadlineMs: 20 }
  const onPlain = (): ListenerAddress => ({ kind: 'plain', host: '127.0.0.1', port: 0 })
  const { listener } = await serve(t, onPlain, { metricsText }, limits)
  const head = 'GET /metrics HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n'
  t.match(await responseTo(t, { port: listener.port ?? 0 }, head), /^HTTP\/1\.1 200 [^]*all of it/)
})

t.test('the body of an unauthorized request is not read', async (t) => {
  const { listener } = await serve(t, onTls)
  const socket = connectTls({
    host: '127.0.0.1',
    port: listener.port ?? 0,
    rejectUnauthorized: false,
  })
  t.teardown(() => socket.destroy())
  socket.write('PUT /v1/units/a.service HTTP/1.1\r\nhost: x\r\ncontent-length: 1000000\r\n\r\n{')
  const parts: Uint8Array[] = []
  for await (const part of socket) parts.push(part as Uint8Array)
  t.match(fromUtf8(concat(parts)), /^HTTP\/1\.1 401 [^]*connection: close[^]*JGD_UNAUTHENTICATED/i)
})

t.test('the plain listener accepts no bodies, and answers without reading them', async (t) => {
  const { listener } = await serve(t, () => ({ kind: 'plain', host: '127.0.0.1', port: 0 }))
  const head = 'POST /health HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\n\r\n'
  const response = await responseTo(t, { port: listener.port ?? 0 }, head)
  t.match(response, /^HTTP\/1\.1 400 [^]*connection: close/i)
})

t.test('an upload that is refused immediately still gets its response', async (t) => {
  const socketFile = socketPath(t)
  await serve(t, () => ({ kind: 'socket', path: socketFile }))
  async function* endless(): AsyncGenerator<Uint8Array> {
    for (let n = 0; n < 200; n += 1) yield new Uint8Array(65_536)
  }
  const client = openHttpClient({ kind: 'socket', path: socketFile })
  const body = { kind: 'stream', chunks: endless() } as const
  const response = await client.request({ method: 'POST', path: '/v1/images?sha256=x', body })
  t.match(await read(response), { status: 400, text: /sha256/ })
})

t.test('a large response arrives completely, with its length', async (t) => {
  const socketFile = socketPath(t)
  const { node } = await serve(t, () => ({ kind: 'socket', path: socketFile }))
  // Some of these characters straddle the boundary between two slices.
  const value = `x${'🙂'.repeat(50_000)}${'ä'.repeat(100_000)}`
  await node.ask('PUT', '/v1/kv?key=long', { value })
  const client = openHttpClient({ kind: 'socket', path: socketFile })
  const { text } = await get(client, '/v1/kv?key=long')
  t.equal(JSON.parse(text).item.value, value)
  const head = 'GET /v1/kv?key=long HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n'
  const length = Buffer.byteLength(text)
  t.match(await responseTo(t, { path: socketFile }, head), `content-length: ${length}\r\n`)
})

/** Endless output of a unit. `ended` resolves when the output was stopped. */
function endlessLogs(): { logs: ApiContext['logs']; ended: Promise<void>; sent: () => number } {
  let sent = 0
  let end: () => void = () => undefined
  const ended = new Promise<void>((resolve) => {
    end = resolve
  })
  async function* follow(signal: AbortSignal): AsyncGenerator<OutputLine[]> {
    try {
      while (!signal.aborted) {
        sent += 1
        yield linesOf(['line '.repeat(10_000)])
        await new Promise((resolve) => setImmediate(resolve))
      }
    } finally {
      end()
    }
  }
  return { logs: fixedLogs({ follow }), ended, sent: () => sent }
}

const placeUnit = async ({ ask, store }: Node): Promise<void> => {
  store.put(machine(ids.n1, 'n1'))
  await ask('PUT', '/v1/units/a.service', { file: unitFile(), desired: 'launched' })
  store.put(placement('a.service', ids.n1))
}

t.test('a stream ends when its reader disconnects', async (t) => {
  const socketFile = socketPath(t)
  const { logs, ended } = endlessLogs()
  const { node } = await serve(t, () => ({ kind: 'socket', path: socketFile }), { logs })
  await placeUnit(node)
  const client = openHttpClient({ kind: 'socket', path: socketFile })
  const { chunks } = await client.request({
    method: 'GET',
    path: '/v1/logs?unit=a.service&follow',
  })
  for await (const chunk of chunks) {
    if (fromUtf8(chunk).includes('"text":"line ')) break
  }
  await ended
})

t.test('a HEAD request for a stream leaves nothing open', async (t) => {
  const socketFile = socketPath(t)
  const { logs, sent } = endlessLogs()
  let hasEnded = false
  async function* copy(): AsyncGenerator<Uint8Array> {
    try {
      while (true) yield utf8('piece')
    } finally {
      hasEnded = true
    }
  }
  const changes = { logs, saveSnapshot: copy }
  const { node } = await serve(t, () => ({ kind: 'socket', path: socketFile }), changes)
  await placeUnit(node)
  const ask = (what: string) =>
    responseTo(
      t,
      { path: socketFile },
      `HEAD ${what} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n`,
    )
  t.match(await ask('/v1/logs?unit=a.service&follow'), /^HTTP\/1\.1 200 [^]*\r\n\r\n$/)
  t.match(await ask('/v1/snapshot'), /^HTTP\/1\.1 200 [^]*\r\n\r\n$/)
  t.ok(hasEnded)
  t.equal(sent(), 0, 'the output was not read')
})

t.test('a client that stops reading applies backpressure to the source', async (t) => {
  const socketFile = socketPath(t)
  const { logs, ended, sent } = endlessLogs()
  const { node } = await serve(t, () => ({ kind: 'socket', path: socketFile }), { logs })
  await placeUnit(node)
  const socket = connect({ path: socketFile })
  t.teardown(() => socket.destroy())
  socket.pause()
  socket.write('GET /v1/logs?unit=a.service&follow HTTP/1.1\r\nhost: x\r\n\r\n')
  let before = -1
  // Counts turns of the event loop, not time: the source stops once every buffer is full.
  for (
    let unchangedTurns = 0;
    unchangedTurns < 500;
    unchangedTurns = sent() === before && before > 0 ? unchangedTurns + 1 : 0
  ) {
    before = sent()
    await new Promise((resolve) => setImmediate(resolve))
  }
  t.ok(sent() < 200, `${sent()} chunks of 50 kB were taken`)
  socket.destroy()
  await ended
})

/** A client that requests endless output and does not read it. */
function requestLogsAndStall(t: Test, socketFile: string): void {
  const socket = connect({ path: socketFile })
  t.teardown(() => socket.destroy())
  socket.pause()
  socket.write('GET /v1/logs?unit=a.service&follow HTTP/1.1\r\nhost: x\r\n\r\n')
}

t.test('a client that does not read its response for too long is disconnected', async (t) => {
  const socketFile = socketPath(t)
  const { node } = await serve(
    t,
    () => ({ kind: 'socket', path: socketFile }),
    {},
    { stalledMs: 50, checkEveryMs: 10 },
  )
  await node.ask('PUT', '/v1/kv?key=big', { value: 'x'.repeat(1_000_000) })
  const socket = connect({ path: socketFile })
  t.teardown(() => socket.destroy())
  const writeError = new Promise((resolve) => socket.once('error', resolve))
  socket.pause()
  socket.write('GET /v1/kv?key=big HTTP/1.1\r\nhost: x\r\n\r\n')
  // A client that does not read notices the disconnect only when it writes.
  const writing = setInterval(() => socket.write('x'), 10)
  t.teardown(() => clearInterval(writing))
  t.match(await writeError, { code: 'EPIPE' })
})

t.test('unread large responses block further large responses, but not small ones', async (t) => {
  const socketFile = socketPath(t)
  const limits = { unreadBytesPerAddress: 500_000, slowAfterMs: 60_000 }
  const { node } = await serve(t, () => ({ kind: 'socket', path: socketFile }), {}, limits)
  await node.ask('PUT', '/v1/kv?key=big', { value: 'x'.repeat(1_000_000) })
  const slowClient = connect({ path: socketFile })
  t.teardown(() => slowClient.destroy())
  slowClient.pause()
  slowClient.write('GET /v1/kv?key=big HTTP/1.1\r\nhost: x\r\n\r\n')
  const client = openHttpClient({ kind: 'socket', path: socketFile })
  let response = await get(client, '/v1/kv?key=big')
  while (response.status === 200) response = await get(client, '/v1/kv?key=big')
  t.match(response, { status: 503, text: /JGD_OVERLOADED/ })
  t.match(await get(client, '/v1/machines'), { status: 200 })
  slowClient.destroy()
  while (response.status === 503) response = await get(client, '/v1/kv?key=big')
  t.equal(response.status, 200, 'there is capacity again')
})

t.test('all responses buffered for slow clients share one memory limit', async (t) => {
  const socketFile = socketPath(t)
  const { logs, ended, sent } = endlessLogs()
  const changes = { logs }
  const limits = { unreadBytesMax: 100_000, slowAfterMs: 0, checkEveryMs: 10 }
  const { node } = await serve(t, () => ({ kind: 'socket', path: socketFile }), changes, limits)
  await placeUnit(node)
  for (let count = 0; count < 20; count += 1) requestLogsAndStall(t, socketFile)
  while (sent() < 20 * 3) await new Promise((resolve) => setImmediate(resolve))
  const client = openHttpClient({ kind: 'socket', path: socketFile })
  t.match(await get(client, '/v1/machines'), { status: 200 })
  await ended
  t.pass('one of the slow clients was disconnected')
})

t.test('a client that has recently read data does not count as slow', async (t) => {
  const socketFile = socketPath(t)
  const { logs, ended, sent } = endlessLogs()
  const changes = { logs }
  const limits = { unreadBytesMax: 100_000, slowAfterMs: 60_000, checkEveryMs: 1 }
  const { node } = await serve(t, () => ({ kind: 'socket', path: socketFile }), changes, limits)
  await placeUnit(node)
  for (let count = 0; count < 20; count += 1) requestLogsAndStall(t, socketFile)
  while (sent() < 20 * 3) await new Promise((resolve) => setImmediate(resolve))
  let isDisconnected = false
  void ended.then(() => {
    isDisconnected = true
  })
  const client = openHttpClient({ kind: 'socket', path: socketFile })
  for (let count = 0; count < 5; count += 1) await get(client, '/v1/machines')
  t.notOk(isDisconnected)
})

t.test('closing the listener ends streams and does not wait for idle connections', async (t) => {
  const socketFile = socketPath(t)
  const { logs, ended, sent } = endlessLogs()
  const { node, listener } = await serve(t, () => ({ kind: 'socket', path: socketFile }), {
    logs,
  })
  await placeUnit(node)
  const idle = connect({ path: socketFile })
  const closed = new Promise<void>((resolve) => {
    idle.once('close', () => resolve())
  })
  idle.on('error', () => undefined).resume()
  idle.write('GET /health HTTP/1.1\r\nhost: x\r\n\r\n')
  const client = openHttpClient({ kind: 'socket', path: socketFile })
  const stream = await client.request({ method: 'GET', path: '/v1/logs?unit=a.service&follow' })
  const reading = read(stream).catch((error: unknown) => error)
  while (sent() === 0) await new Promise((resolve) => setImmediate(resolve))
  await listener.close()
  await Promise.all([closed, ended, reading])
  t.pass('the stream and the idle connection have ended')
})

t.test('closing the listener does not wait for a client that has not started TLS', async (t) => {
  const { listener } = await serve(t, onTls)
  const client = connect(listener.port ?? 0, '127.0.0.1')
  t.teardown(() => client.destroy())
  await once(client, 'connect')
  // If closing had no time limit, the listener would wait ten seconds for the handshake to time out.
  // The test allows five seconds, in 50 steps, so that a stall of this process uses up only one step.
  const tooLate = async (): Promise<string> => {
    for (let step = 0; step < 50; step += 1) await pause(100, undefined, { ref: false })
    return 'too late'
  }
  t.equal(await Promise.race([listener.close(), tooLate()]), undefined)
})

t.test('a worker treats a client as authenticated once a voter accepts the token', async (t) => {
  const { promise: isReleased, resolve: release } = Promise.withResolvers<void>()
  const forwarder = new ApiForwarder({
    entropy,
    api: () => undefined,
    connectToMember: async () =>
      callsTo([
        handleStreaming(forwardCall, async function* () {
          yield { status: 200, headers: {}, type: 'application/json' }
          yield utf8('{"units":')
          await isReleased
          yield utf8('[]}')
        }),
      ]),
  })
  const connections = {
    total: 9,
    outside: 9,
    perAddress: 9,
    unauthenticated: 9,
    unauthenticatedPerAddress: 1,
  }
  const changes = { apiForwarder: () => forwarder }
  const { node, listener } = await serve(t, onTls, changes, { connections })
  const client = openHttpClient(targetOf(node, listener.port))
  const response = await client.request({ method: 'GET', path: '/v1/units' })
  const idle = await connectIdle(t, listener.port ?? 0, '127.0.0.1')
  const other = await connectIdle(t, listener.port ?? 0, '127.0.0.1')
  await Promise.race([once(idle, 'close'), once(other, 'close')])
  release()
  t.same(await read(response), { status: 200, text: '{"units":[]}' })
  t.not(idle.closed, other.closed, 'only one of the clients without a token is disconnected')
})

/** Connects from a local address and sends nothing. */
async function connectIdle(t: Test, port: number, localAddress: string): Promise<Socket> {
  const socket = connect({ port, host: '127.0.0.1', localAddress })
  t.teardown(() => socket.destroy())
  socket.on('error', () => undefined).resume()
  await once(socket, 'connect')
  return socket
}

t.test('connections closed by a limit are counted, and logged at most once a minute', async (t) => {
  const counted: unknown[] = []
  const logged: unknown[] = []
  const node = await makeNode()
  const connections = {
    total: 9,
    outside: 9,
    perAddress: 2,
    unauthenticated: 9,
    unauthenticatedPerAddress: 9,
  }
  const listener = await openListener(
    node.api,
    { kind: 'plain', host: '127.0.0.1', port: 0 },
    { ...silentLog, warn: (_message, fields) => logged.push(fields) },
    {
      limits: { connections },
      metrics: {
        count: (...update) => counted.push(update),
        gauge: () => undefined,
        observe: () => undefined,
      },
    },
  )
  t.teardown(() => listener.close())
  const clients: Socket[] = []
  for (let count = 0; count < 5; count += 1) {
    clients.push(await connectIdle(t, listener.port ?? 0, '127.0.0.1'))
  }
  for (const client of clients.slice(0, 3)) if (!client.closed) await once(client, 'close')
  const labels = { listener: 'plain', limit: 'connections' }
  const update = ['jangada_clients_disconnected_total', labels]
  t.same(counted, [update, update, update])
  t.same(logged, [{ ...labels, address: '127.0.0.1', count: 1 }])
})
