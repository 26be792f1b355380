/**
 * `jangada docker-proxy ENGINE_SOCKET RUN_DIRECTORY`: a proxy in front of the container engine for host units. It
 * labels each container that a host unit creates (`labelHostUnitRequest`). It also translates names, so that host units
 * can refer to one of the agent's containers by the `--name` in that container's unit file. Host units find the proxy
 * through `DOCKER_HOST`.
 *
 * systemd starts this process at the first connection. It is separate from the node, because `docker run` ends when its
 * connection does, and a restart of the node must not stop units.
 */
import { readFileSync } from 'node:fs'
import http from 'node:http'
import net from 'node:net'
import { type Duplex, pipeline } from 'node:stream'
import type { HostConfig } from '../base/units/container-spec.ts'
import { describeError } from '../base/errors.ts'
import { fenceSliceOf, type HostUnitOwner } from '../base/units/host-units.ts'
import { labelHostUnitRequest, givenNameLabel, ownerOf } from '../core/reconcile/labels.ts'
import { systemClock } from '../platform/clock.ts'
import { peerProcessOf } from '../platform/host-units/peer-process.ts'
import { HostUnitRecords } from '../platform/host-units/records.ts'
import { proxyCacheDirectory } from '../platform/host-units/systemd-host-units.ts'
import type { Timer } from '../ports/clock.ts'

/** The first descriptor that systemd passes. Source: sd_listen_fds(3). */
const listenFd = 3
/**
 * The process exits after this time without a connection. That way it picks up an upgraded binary at its next start.
 */
const idleMs = 60_000
/** Each attached `docker run` has two connections. */
const connectionsMax = 16_384
/** A seccomp profile, the largest part of a request, has about 20 kB. */
const bodyBytesMax = 4 * 1024 * 1024

/** Capture groups: the path before the container, the container, and the action with its slash. */
const containerUrl = /^((?:\/v[\d.]+)?\/containers\/)([^/?]+)(\/\w+)?/

/** The engine's response to an inspect request. Both fields are missing if the container does not exist. */
interface Inspected {
  readonly Name?: string
  readonly HostConfig?: HostConfig
}

interface Listed {
  readonly Id: string
  readonly Names: readonly string[]
  readonly Labels: Readonly<Record<string, string>>
}

export interface DockerProxyOptions {
  readonly engineSocket: string
  /** The host unit of the client process. Undefined if the process belongs to no host unit. */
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
      // systemd writes `_` before a name that could be mistaken for a kernel file, such as `memory.service`.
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
  // No timeouts: a build uploads for a long time, and `docker wait` is silent for as long as its container runs.
  const server = http.createServer(
    { requestTimeout: 0, keepAliveTimeout: 0 },
    (request, response) => {
      forward(request, response, options).catch((error: unknown) => fail(response, error))
    },
  )
  server.maxConnections = connectionsMax
  server.on('upgrade', (request, client, head) => {
    client.on('error', () => undefined)
    relay(request, { client, head, engineSocket: options.engineSocket }).catch(() =>
      client.destroy(),
    )
  })
  return server
}

/**
 * Passes the streams of `attach` and `exec` in both directions. Each direction can be closed independently of the
 * other. `head` is the input that has arrived after the request's body.
 */
async function relay(
  request: http.IncomingMessage,
  {
    client,
    head,
    engineSocket,
  }: { readonly client: Duplex; readonly head: Buffer; readonly engineSocket: string },
): Promise<void> {
  const body = await readBody(request)
  const url = await resolveNameInUrl(engineSocket, request.url ?? '')
  if (client.destroyed) return
  const { method, headersDistinct } = request
  delete headersDistinct['transfer-encoding']
  headersDistinct['content-length'] = [String(Buffer.byteLength(body))]
  const engine = net.connect({ path: engineSocket, allowHalfOpen: true })
  const headers = Object.entries(headersDistinct).flatMap(([name, values = []]) =>
    values.map((value) => `${name}: ${value}\r\n`),
  )
  engine.write(`${method} ${url} HTTP/1.1\r\n${headers.join('')}\r\n${body}`)
  // Even an empty write fails if the engine has already refused the request and closed.
  if (head.length > 0) engine.write(head)
  client.pipe(engine).pipe(client)
  client.once('close', () => engine.destroy())
  engine.on('error', () => client.end().resume())
}

async function forward(
  request: http.IncomingMessage,
  response: http.ServerResponse,
  { engineSocket, unitOf }: DockerProxyOptions,
): Promise<void> {
  const { method, headers } = request
  const url = await resolveNameInUrl(engineSocket, request.url ?? '')
  const [, , container, action] = containerUrl.exec(url) ?? []
  let body: string | undefined
  if (method === 'POST' && container === 'create') {
    const unit = unitOf(request.socket)
    if (unit === undefined)
      throw new Error('this process belongs to no host unit: unset DOCKER_HOST')
    const linked = await resolveNamesInHostConfig(engineSocket, await readJson(request))
    const imageId = await imageIdOf(engineSocket, linked)
    body = JSON.stringify(labelHostUnitRequest(linked, unit.name, unit.owner, imageId))
    delete headers['transfer-encoding']
    headers['content-length'] = String(Buffer.byteLength(body))
  }
  const fence =
    action === '/start' || action === '/restart' ? unitOf(request.socket)?.owner.fence : undefined
  if (container !== undefined && fence !== undefined) {
    await requireInSlice(engineSocket, container, fenceSliceOf(fence.id))
  }
  if (response.destroyed) return
  const upstream = http.request({
    socketPath: engineSocket,
    agent: false,
    method,
    path: url,
    // With `Connection: close`, the engine may respond and close before the last write of the request, which can be
    // empty. That write would fail with EPIPE, and Node would discard the response.
    headers: { ...headers, connection: 'keep-alive' },
  })
  upstream.on('error', (error) => fail(response, error))
  response.once('close', () => upstream.destroy())
  upstream.once('response', (engineResponse) => {
    response.writeHead(engineResponse.statusCode ?? 502, engineResponse.headers).flushHeaders()
    pipeline(engineResponse, response, () => undefined)
  })
  if (body === undefined) request.pipe(upstream)
  else upstream.end(body)
}

/** Empty if the engine lacks the image. The request then fails, and the client repeats it after a pull. */
async function imageIdOf(socketPath: string, { Image = '' }: { Image?: string }): Promise<string> {
  if (!/^\w[\w.:/@+-]*$/.test(Image)) return ''
  return (await getFromEngine<{ Id?: string }>(socketPath, `/images/${Image}/json`)).Id ?? ''
}

/**
 * Rejects if the container is outside the unit's fence slice, because the fencer kills only that systemd slice when the
 * machine is partitioned. Only the containers that the unit created with `Fencing=stop` are in that slice.
 */
async function requireInSlice(socketPath: string, container: string, slice: string): Promise<void> {
  const { HostConfig } = await getFromEngine<Inspected>(socketPath, `/containers/${container}/json`)
  // If the container does not exist, the engine itself reports the error.
  if (HostConfig === undefined || HostConfig.CgroupParent === slice) return
  throw new Error(
    `${container} was created without Fencing=stop, so this unit cannot start it: remove it, and let the unit create it`,
  )
}

/**
 * Returns the engine's name for the container whose unit file has `--name NAME`. Returns `name` itself if
 * there is no such container, or if the engine has a container with exactly that name.
 */
async function engineNameOf(socketPath: string, name: string): Promise<string> {
  if (!/^[\w.-]+$/.test(name) || /^(?:create|json|prune|[0-9a-f]{64})$/.test(name)) return name
  const filters = encodeURIComponent(JSON.stringify({ label: [`${givenNameLabel}=${name}`] }))
  const listed = await getFromEngine<readonly Listed[]>(
    socketPath,
    `/containers/json?all=1&filters=${filters}`,
  )
  // The newest container comes first. The owner is checked too, because any container can inherit the label from its
  // image.
  const engineName = listed
    .flatMap(({ Id: id, Names, Labels: labels }) =>
      Names.map((each) => ({ id, name: each.slice(1), labels })),
    )
    .find((each) => ownerOf(each) !== undefined)?.name
  if (engineName === undefined) return name
  const { Name } = await getFromEngine<Inspected>(socketPath, `/containers/${name}/json`)
  return Name === `/${name}` ? name : engineName
}

async function resolveNameInUrl(socketPath: string, url: string): Promise<string> {
  const [, prefix = '', name] = containerUrl.exec(url) ?? []
  if (name === undefined) return url
  return prefix + (await engineNameOf(socketPath, name)) + url.slice(prefix.length + name.length)
}

/** Replaces the names in `--link`, `--volumes-from` and `--network container:NAME`. */
async function resolveNamesInHostConfig(
  socketPath: string,
  request: { HostConfig?: HostConfig | null },
): Promise<object> {
  if (!request.HostConfig) return request
  const { Links, VolumesFrom, NetworkMode } = request.HostConfig
  /** `text` is `NAME` or `NAME:REST`. */
  const rename = async (text: string): Promise<string> => {
    const [name = '', ...rest] = text.split(':')
    return [await engineNameOf(socketPath, name), ...rest].join(':')
  }
  const withAlias = (link: string): string => (link.includes(':') ? link : `${link}:${link}`)
  const shared =
    NetworkMode?.startsWith('container:') === true && NetworkMode.slice('container:'.length)
  const renamed = {
    ...(Links && { Links: await Promise.all(Links.map(withAlias).map(rename)) }),
    ...(VolumesFrom && { VolumesFrom: await Promise.all(VolumesFrom.map(rename)) }),
    ...(shared && { NetworkMode: `container:${await rename(shared)}` }),
  }
  return { ...request, HostConfig: { ...request.HostConfig, ...renamed } }
}

/** Resolves with the engine's response, which may be its error object. */
async function getFromEngine<T>(socketPath: string, path: string): Promise<T> {
  const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
    http.get({ socketPath, agent: false, path }, resolve).on('error', reject)
  })
  return (await readJson(response)) as T
}

async function readBody(request: http.IncomingMessage): Promise<string> {
  let text = ''
  for await (const part of request.setEncoding('utf8')) {
    text += part as string
    if (text.length > bodyBytesMax) throw new Error('the request is too large')
  }
  return text
}

async function readJson(request: http.IncomingMessage): Promise<object> {
  // Keep large integers exactly: limits such as 2^63 - 1 occur in requests.
  return JSON.parse(await readBody(request), (_key, value: unknown, { source }) =>
    typeof value === 'number' ? JSON.rawJSON(source!) : value,
  ) as object
}

/** Responds in the engine's error format, so that Docker clients print the message. */
function fail(response: http.ServerResponse, error: unknown): void {
  if (response.headersSent) return void response.destroy()
  const message = `Jangada's Docker proxy: ${describeError(error)}`
  response.writeHead(502, { 'content-type': 'application/json' }).end(JSON.stringify({ message }))
}
