/**
 * `jangada docker-proxy ENGINE_SOCKET RUN_DIRECTORY`: passes the requests of host units to the container engine, and
 * marks each container that they create (`containerOfHostUnit`). Host units find it through `DOCKER_HOST`.
 *
 * systemd starts this process at the first connection. It is separate from the node, because `docker run` ends when its
 * connection does, and a restart of the node must not stop units.
 */
import { readFileSync } from 'node:fs'
import http from 'node:http'
import net from 'node:net'
import { pipeline } from 'node:stream'
import { describeError } from '../base/errors.ts'
import type { HostUnitOwner } from '../base/host-units.ts'
import { containerOfHostUnit } from '../core/reconcile/labels.ts'
import { systemClock } from '../platform/clock.ts'
import { peerProcessOf } from '../platform/host-units/peer-process.ts'
import { HostUnitRecords } from '../platform/host-units/records.ts'
import { proxyCacheDirectory } from '../platform/host-units/systemd-host-units.ts'
import type { Timer } from '../ports/clock.ts'

/** The first descriptor that systemd passes. Source: sd_listen_fds(3). */
const listenFd = 3
/** The process exits after this time without a connection. Its next start runs the current binary. */
const idleMs = 60_000
/** Each attached `docker run` has two connections. */
const connectionsMax = 16_384
/** A seccomp profile, the largest part of a request, has about 20 kB. */
const createBytesMax = 4 * 1024 * 1024

export interface DockerProxyOptions {
  readonly engineSocket: string
  /** The host unit of the process at the other end. Undefined if it belongs to none. */
  readonly unitOf: (
    client: net.Socket,
  ) => { readonly name: string; readonly owner: HostUnitOwner } | undefined
}

export function runDockerProxy(engineSocket: string, runDirectory: string): Promise<void> {
  const records = new HostUnitRecords(runDirectory)
  const unitOf: DockerProxyOptions['unitOf'] = (client) => {
    const cgroups = readFileSync(
      `/proc/${peerProcessOf(proxyCacheDirectory, client)}/cgroup`,
      'utf8',
    )
    for (const name of new Set(
      cgroups.split(/[/\n]/).filter((part) => part.endsWith('.service')),
    )) {
      // systemd writes `_` before a name that could be mistaken for a file of the kernel, such as `memory.service`.
      const unit = name.replace(/^_/, '')
      const owner = records.read(unit)
      if (owner !== undefined) return { name: unit, owner }
    }
    return undefined
  }
  const server = dockerProxy({ engineSocket, unitOf })
  const clock = systemClock()
  let connections = 0
  let idle: Timer | undefined
  server.on('connection', (socket) => {
    connections += 1
    idle?.cancel()
    socket.once('close', () => {
      connections -= 1
      if (connections === 0) idle = clock.after(idleMs, () => server.close())
    })
  })
  return new Promise((resolve, reject) => {
    server.once('close', resolve).once('error', reject).listen({ fd: listenFd })
  })
}

export function dockerProxy(options: DockerProxyOptions): http.Server {
  // A build uploads for a long time, and `docker wait` is silent for as long as its container runs.
  const server = http.createServer(
    { requestTimeout: 0, keepAliveTimeout: 0 },
    (request, response) => {
      forward(request, response, options).catch((error: unknown) => fail(response, error))
    },
  )
  server.maxConnections = connectionsMax
  server.on('upgrade', (request, client, head) => {
    const engine = net.connect({ path: options.engineSocket, allowHalfOpen: true })
    const headers = Object.entries(request.headersDistinct).flatMap(([name, values = []]) =>
      values.map((value) => `${name}: ${value}\r\n`),
    )
    engine.write(`${request.method} ${request.url} HTTP/1.1\r\n${headers.join('')}\r\n`)
    engine.write(head)
    client.pipe(engine).pipe(client)
    client.on('error', () => undefined).once('close', () => engine.destroy())
    engine.on('error', () => client.end().resume())
  })
  return server
}

async function forward(
  request: http.IncomingMessage,
  response: http.ServerResponse,
  { engineSocket, unitOf }: DockerProxyOptions,
): Promise<void> {
  const { method, url = '', headers } = request
  let body: string | undefined
  if (method === 'POST' && /^(?:\/v[\d.]+)?\/containers\/create(?:\?|$)/.test(url)) {
    const unit = unitOf(request.socket)
    if (unit === undefined)
      throw new Error('this process belongs to no host unit: unset DOCKER_HOST')
    body = JSON.stringify(containerOfHostUnit(await readJson(request), unit.name, unit.owner))
    delete headers['transfer-encoding']
    headers['content-length'] = String(Buffer.byteLength(body))
  }
  const upstream = http.request({
    socketPath: engineSocket,
    agent: false,
    method,
    path: url,
    headers,
  })
  upstream.on('error', (error) => fail(response, error))
  response.once('close', () => upstream.destroy())
  upstream.once('response', (answer) => {
    response.writeHead(answer.statusCode ?? 502, answer.headers).flushHeaders()
    pipeline(answer, response, () => undefined)
  })
  if (body === undefined) request.pipe(upstream)
  else upstream.end(body)
}

async function readJson(request: http.IncomingMessage): Promise<object> {
  let text = ''
  for await (const part of request.setEncoding('utf8')) {
    text += part as string
    if (text.length > createBytesMax) throw new Error('the request is too large')
  }
  // Keep large integers exactly: limits such as 2^63 - 1 occur in requests.
  const { rawJSON } = JSON as unknown as { rawJSON: (source: string) => unknown }
  return JSON.parse(text, (_key, value: unknown, context?: { source: string }) =>
    typeof value === 'number' && context !== undefined ? rawJSON(context.source) : value,
  ) as object
}

/** Answers in the form of the engine's errors, which its clients print. */
function fail(response: http.ServerResponse, error: unknown): void {
  if (response.headersSent) return void response.destroy()
  const message = `Jangada's Docker proxy: ${describeError(error)}`
  response.writeHead(502, { 'content-type': 'application/json' }).end(JSON.stringify({ message }))
}
