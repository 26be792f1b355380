/**
 * Tests the client of the container engine with a simulated engine, whose responses a test can delay.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import util from 'node:util'
import t, { type Test } from 'tap'
import { describeError } from '../../../src/base/errors.ts'
import { dockerContainers } from '../../../src/platform/docker/docker.ts'
import type { PullLimits } from '../../../src/ports/engine/images.ts'
import { pullOptions } from '../../support/pull-options.ts'

const ids = ['a'.repeat(64), 'b'.repeat(64)] as const
const dayMs = 86_400_000
const startedAt = '2026-01-01T00:00:00Z'
const eventMs = Date.parse(startedAt) + 5000

type PullReports = readonly (object | 'pause')[]

class ScriptedEngine {
  /**
   * Container ids. An inspect request for one of them is answered only when `release` is called, and a wait request is
   * never answered.
   */
  readonly delayed = new Set<string>()
  readonly signals: string[] = []
  /** The engine refuses every new container with this message and the status 404. */
  createError = ''
  /** If set, a request to list networks gets no response. The engine awaits this function, then drops the request. */
  whileNetworksHang: (() => Promise<void>) | undefined
  /** The engine fails the next starts with these messages and the status 500. */
  readonly startErrors: string[] = []
  /** The result of the health checks of all containers. Undefined if they have no check. */
  health: 'starting' | 'healthy' | 'unhealthy' | undefined
  failedChecks = 3
  hostConfig: object = {}
  /** The time until the engine confirms a signal. */
  signalMs = 0
  /** Unless it is 0, a listing takes this long, and is empty. */
  listMs = 0
  /** The time from the kill request until the container exits. */
  exitMs = 100
  /**
   * The progress reports that the engine sends for a pull, by image name. Without a final report the pull stays open.
   */
  readonly pulls = new Map<string, PullReports>()
  /** The oldest and newest version of the API that the engine accepts. The defaults are those of Docker 20.10. */
  versions: readonly [number, number] = [1.12, 1.41]
  #delayedResponses: (() => void)[] = []
  #onDelayed: () => void = () => undefined
  #events: ServerResponse | undefined
  #eventsVersion = 0
  readonly server: Server = createServer((request, response) =>
    this.#handleRequest(request, response),
  )

  /** Resolves when the engine starts to delay the response to an inspection. */
  readonly untilDelayed = (): Promise<void> => new Promise((resolve) => (this.#onDelayed = resolve))

  release(): void {
    for (const respond of this.#delayedResponses.splice(0)) respond()
  }

  /** API 1.52 and later omit `id` and `status`. */
  sendEvent(id: string, action: string, Attributes = {}, atMs = eventMs): void {
    const older = this.#eventsVersion < 1.52 ? { id, status: action } : {}
    const event = { ...older, Type: 'container', Action: action, Actor: { ID: id, Attributes } }
    this.#events?.write(`${JSON.stringify({ ...event, timeNano: atMs * 1e6 })}\n`)
  }

  endEvents(): void {
    this.#events?.end()
  }

  /** Resolves when no client is connected. */
  async untilDisconnected(): Promise<void> {
    const count = (): Promise<number> =>
      new Promise((resolve) => this.server.getConnections((_error, open) => resolve(open)))
    while ((await count()) > 0) await new Promise((resolve) => setImmediate(resolve))
  }

  /** If the last report has no layer id, it is about the whole image: the pull is complete and the response ends. */
  async #pull(response: ServerResponse, reports: PullReports = []): Promise<void> {
    for (const report of reports) {
      if (response.destroyed) return
      if (report === 'pause') await new Promise((resolve) => setTimeout(resolve, 400))
      else response.write(`${JSON.stringify(report)}\n`)
    }
    const last = reports.at(-1)
    if (typeof last === 'object' && !('id' in last)) response.end()
  }

  #handleRequest(request: IncomingMessage, response: ServerResponse): void {
    const { pathname, searchParams } = new URL(request.url ?? '', 'http://engine')
    const json = (body: unknown): void => {
      response.setHeader('content-type', 'application/json').end(JSON.stringify(body))
    }
    const [oldest, newest] = this.versions
    const version = Number(/^\/v(\d+\.\d+)\//.exec(pathname)?.[1] ?? newest)
    if (version < oldest || version > newest) {
      response.statusCode = 400
      const [reason, limit] =
        version < oldest ? ['old. Minimum', oldest] : (['new. Maximum', newest] as const)
      json({
        message: `client version ${version} is too ${reason} supported API version is ${limit}`,
      })
      return
    }
    if (pathname.includes('/images/unanswered/')) return
    const [, id = '', what = ''] = /\/containers\/([^/]+)\/(\w+)$/.exec(pathname) ?? []
    if (pathname.endsWith('/events')) {
      this.#events = response
      this.#eventsVersion = version
      response.flushHeaders()
    } else if (pathname.endsWith('/containers/json')) {
      const health = this.health?.replace('starting', 'health: starting')
      const Status = `Up 2 seconds${health === undefined ? '' : ` (${health})`}`
      const rows = ids.map((each) => ({ Id: each, State: 'running', Status }))
      if (this.listMs === 0) json(rows)
      else setTimeout(json, this.listMs, [])
    } else if (what === 'json') {
      const inspection = running(id, this.health, this.failedChecks)
      if (!this.delayed.has(id)) return json({ ...inspection, HostConfig: this.hostConfig })
      this.#delayedResponses.push(() => json(running(id)))
      this.#onDelayed()
    } else if (pathname.endsWith('/images/create')) {
      void this.#pull(response, this.pulls.get(searchParams.get('fromImage') ?? ''))
    } else if (pathname.endsWith('/containers/create')) {
      response.statusCode = 404
      json({ message: this.createError })
    } else if (pathname.endsWith('/networks') && this.whileNetworksHang !== undefined) {
      void this.whileNetworksHang().then(() => response.destroy())
    } else if (what === 'start') {
      const message = this.startErrors.shift()
      if (message === undefined) response.writeHead(204).end()
      else response.writeHead(500).end(JSON.stringify({ message }))
    } else if (what === 'kill') {
      this.signals.push(searchParams.get('signal') ?? '')
      setTimeout(() => response.writeHead(204).end(), this.signalMs)
    } else if (what === 'wait') {
      if (!this.delayed.has(id)) setTimeout(() => json({ StatusCode: 0 }), this.exitMs)
    } else response.writeHead(404).end('{}')
  }
}

const running = (id: string, health?: string, failedChecks?: number) => ({
  Id: id,
  Name: `/${id.slice(0, 4)}`,
  Image: 'sha256:0',
  State: {
    Status: 'running',
    StartedAt: startedAt,
    ...(health && { Health: { Status: health, FailingStreak: failedChecks } }),
  },
  Config: { Image: 'app', Labels: {} },
  HostConfig: {},
  NetworkSettings: { Networks: { lan: { IPAddress: id === ids[0] ? '10.0.0.2' : '10.0.0.3' } } },
})

async function startEngine(t: Test, signal?: AbortSignal, readTimeoutMs?: number) {
  const scriptedEngine = new ScriptedEngine()
  // The path of a socket has at most about a hundred characters.
  const directory = mkdtempSync(path.join(tmpdir(), 'jgd-'))
  const socketPath = path.join(directory, 'docker.sock')
  await new Promise<void>((resolve) => scriptedEngine.server.listen(socketPath, resolve))
  t.teardown(() => {
    scriptedEngine.server.closeAllConnections()
    scriptedEngine.server.close()
    rmSync(directory, { recursive: true })
  })
  return {
    scriptedEngine,
    engine: dockerContainers({
      socketPath,
      ...(signal && { signal }),
      ...(readTimeoutMs && { readTimeoutMs }),
    }),
  }
}

t.test(
  'a container is still listed if its event arrives while another container is inspected',
  async (t) => {
    const { scriptedEngine, engine } = await startEngine(t)
    const stop = new AbortController()
    const events = engine.events('label', 'x', stop.signal)[Symbol.asyncIterator]()
    t.match(await events.next(), { value: { kind: 'subscribed' } })
    const [first, second] = ids
    t.equal((await engine.list('label', 'x')).length, 2)

    // A health check of the second container invalidates its cached state. While the second container is
    // inspected, the engine sends an event for the first.
    scriptedEngine.sendEvent(second, 'health_status: healthy')
    await events.next()
    scriptedEngine.delayed.add(second)
    const isDelayed = scriptedEngine.untilDelayed()
    const listing = engine.list('label', 'x')
    await isDelayed
    scriptedEngine.sendEvent(first, 'pause')
    await events.next()
    scriptedEngine.release()
    t.same(
      (await listing).map(({ id }) => id),
      [first, second],
    )
    stop.abort()
  },
)

/** The scripted engine lists and inspects every container as running, so an exit can come only from an event. */
async function followEvents(t: Test, hostConfig = {}) {
  const { scriptedEngine, engine } = await startEngine(t)
  scriptedEngine.hostConfig = hostConfig
  const stream = engine.events('label', 'x', new AbortController().signal)
  const events = stream[Symbol.asyncIterator]()
  await events.next()
  const listFirst = async () => (await engine.list('label', 'x'))[0]
  await listFirst()
  return {
    scriptedEngine,
    engine,
    after: async (action: string, atMs?: number) => {
      scriptedEngine.sendEvent(ids[0], action, { exitCode: '137' }, atMs)
      await events.next()
      return listFirst()
    },
    afterEndOfEvents: async () => {
      scriptedEngine.endEvents()
      await events.next()
      return listFirst()
    },
  }
}

t.test(
  'an exit is detected from its event, while the engine still lists the container',
  async (t) => {
    const { after, afterEndOfEvents } = await followEvents(t)
    const exited = { state: 'exited', exitCode: 137, finishedAtMs: eventMs }
    t.has(await after('die'), exited)
    t.has(await after('start'), { state: 'running' }, 'a person has started the container again')
    t.has(await after('die'), exited)
    t.has(await afterEndOfEvents(), { state: 'running' }, 'a start event may have been missed')
  },
)

t.test('a container is inspected if its exit event does not determine its state', async (t) => {
  for (const hostConfig of [{ RestartPolicy: { Name: 'always' } }, { AutoRemove: true }]) {
    const { after } = await followEvents(t, hostConfig)
    t.has(await after('die'), { state: 'running' }, JSON.stringify(hostConfig))
  }
  const { after } = await followEvents(t)
  const beforeStartMs = Date.parse(startedAt) - 5000
  t.has(await after('die', beforeStartMs), { state: 'running' }, 'the event is from an earlier run')
  await after('oom')
  t.has(await after('die'), { state: 'running' }, 'the container has run out of memory')
})

t.test('a new container waits until an exited one has released its address', async (t) => {
  const { scriptedEngine, engine, after } = await followEvents(t)
  // The scripted engine refuses every request to create a container.
  const create = (IPv4Address: string) => {
    const NetworkingConfig = { EndpointsConfig: { lan: { IPAMConfig: { IPv4Address } } } }
    return engine.create('web', { Image: 'app', NetworkingConfig }).catch(describeError)
  }
  const refusal = 'JGD_IMAGE_MISSING: image app is not on this machine'
  scriptedEngine.delayed.add(ids[0])
  t.has(await after('die'), { state: 'exited' })
  const isDelayed = scriptedEngine.untilDelayed()
  const creating = create('10.0.0.2')
  await Promise.race([creating, isDelayed])
  t.equal(await create('10.0.0.4'), refusal, 'a container with another address does not wait')
  t.equal(await Promise.race([creating, Promise.resolve('waits')]), 'waits')
  scriptedEngine.release()
  t.equal(await creating, refusal)
})

t.test('a change of health is seen although its event was lost', async (t) => {
  const { scriptedEngine, engine } = await startEngine(t)
  for (const status of ['starting', 'healthy', 'unhealthy', 'healthy'] as const) {
    scriptedEngine.health = status
    t.equal((await engine.list('label', 'x'))[0]?.health?.status, status)
  }
})

t.test('a container is not unhealthy only because it was paused', async (t) => {
  const { scriptedEngine, engine } = await startEngine(t)
  scriptedEngine.health = 'unhealthy'
  scriptedEngine.failedChecks = 0
  t.equal((await engine.list('label', 'x'))[0]?.health?.status, 'starting')
})

t.test('a missing volume plugin is not reported as a missing image', async (t) => {
  const { scriptedEngine, engine } = await startEngine(t)
  scriptedEngine.createError = 'No such image: app:latest'
  await t.rejects(engine.create('web', { Image: 'app' }), { code: 'JGD_IMAGE_MISSING' })
  scriptedEngine.createError = 'create data: error looking up volume plugin x: plugin "x" not found'
  await t.rejects(engine.create('web', { Image: 'app' }), { code: 'JGD_BAD_REQUEST' })
})

t.test("an error of the engine is described in the engine's words only", async (t) => {
  const { scriptedEngine, engine } = await startEngine(t)
  scriptedEngine.startErrors.push('port is already allocated')
  t.equal(await engine.start(ids[0]).catch(describeError), 'port is already allocated')
  scriptedEngine.createError = 'plugin "x" not found'
  t.equal(await engine.create('web', { Image: 'app' }).catch(describeError), 'plugin "x" not found')
})

t.test('containerd downtime is an engine outage, but starts fail if it lasts long', async (t) => {
  const { scriptedEngine, engine } = await startEngine(t)
  const resultsOf = async (messages: readonly string[]): Promise<unknown[]> => {
    const codes: unknown[] = []
    for (const message of messages) {
      scriptedEngine.startErrors.push(message)
      await engine.start(ids[0]).catch((error: { code: string }) => codes.push(error.code))
    }
    return codes
  }
  const refused =
    'connection error: desc = "transport: Error while dialing dial unix /run/containerd/containerd.sock: connect: connection refused": unavailable'
  const messages = ['transport is closing: unavailable', refused, 'port is already allocated']
  t.same(await resultsOf(messages), ['JGD_ENGINE_DOWN', 'JGD_ENGINE_DOWN', 'JGD_BAD_REQUEST'])
  t.equal((await resultsOf(Array<string>(40).fill(refused))).at(-1), 'JGD_BAD_REQUEST')
  await engine.start(ids[0])
  t.same(await resultsOf([refused]), ['JGD_ENGINE_DOWN'], 'a successful start resets the count')
})

t.test(
  'an engine looks deadlocked if listing networks hangs and no container starts',
  async (t) => {
    const { scriptedEngine, engine } = await startEngine(t)
    t.equal(await engine.probeEngine(), undefined)
    scriptedEngine.whileNetworksHang = () => Promise.resolve()
    t.same(await engine.probeEngine(), { command: 'docker network ls', looksDeadlocked: true })
    scriptedEngine.whileNetworksHang = () => engine.start(ids[0])
    t.equal(await engine.probeEngine(), undefined, 'an engine that starts containers is only slow')
  },
)

t.test(
  'a probe succeeds although this process was frozen for longer than the timeout',
  async (t) => {
    const { scriptedEngine, engine } = await startEngine(t, undefined, 1000)
    scriptedEngine.server.on('request', ({ url }) => {
      if (url?.includes('/networks'))
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1100)
    })
    t.equal(await engine.probeEngine(), undefined)
  },
)

t.test('an engine that is not docker.service is never restarted', async (t) => {
  const { engine } = await startEngine(t)
  await t.rejects(engine.restartEngine(), { message: /is not the socket of docker.service/ })
})

t.test('an engine is not restarted if the operator has forbidden it', async (t) => {
  const engine = dockerContainers({ socketPath: '/nonexistent', allowsRestart: false })
  await t.rejects(engine.restartEngine(), { code: 'JGD_CONFLICT', message: /--no-engine-restart/ })
})

t.test('environment variables are not in the request URL, which an engine may log', async (t) => {
  const { scriptedEngine, engine } = await startEngine(t)
  const urls: unknown[] = []
  scriptedEngine.server.on('request', ({ url }) => urls.push(url))
  await t.rejects(engine.create('web', { Image: 'app', Env: ['PASSWORD=example'] }))
  t.same(urls, ['/v1.41/containers/create?name=web'])
})

t.test('an engine may be upgraded, and later downgraded, while its agent runs', async (t) => {
  const { scriptedEngine, engine } = await startEngine(t)
  const receivesEvent = async (action: string): Promise<void> => {
    const stop = new AbortController()
    const events = engine.events('label', 'x', stop.signal)[Symbol.asyncIterator]()
    t.match(await events.next(), { value: { kind: 'subscribed' } })
    scriptedEngine.sendEvent(ids[0], action)
    t.match(await events.next(), { value: { id: ids[0], kind: action } })
    stop.abort()
  }
  await receivesEvent('die')
  // Docker 29.
  scriptedEngine.versions = [1.44, 1.52]
  t.equal((await engine.list('label', 'x')).length, 2)
  await receivesEvent('die')
  scriptedEngine.pulls.set('missing', [{ errorDetail: { message: 'manifest unknown' } }])
  await t.rejects(engine.pull('missing', pullOptions({})), { message: /manifest unknown/ })
  scriptedEngine.versions = [1.12, 1.41]
  await receivesEvent('start')
})

t.test('events are read even if the engine API is newer than any known version', async (t) => {
  const { scriptedEngine, engine } = await startEngine(t)
  // Versions 1.60 and 1.70. The simulated engine compares versions as decimal numbers.
  scriptedEngine.versions = [1.6, 1.7]
  const events = engine.events('label', 'x', AbortSignal.timeout(60_000))[Symbol.asyncIterator]()
  t.match(await events.next(), { value: { kind: 'subscribed' } })
  scriptedEngine.sendEvent(ids[0], 'die')
  t.match(await events.next(), { value: { id: ids[0], kind: 'die' } })
})

t.test('a grace period of a month is not shortened to zero', async (t) => {
  const { scriptedEngine, engine } = await startEngine(t)
  await engine.stop(ids[0], 'SIGTERM', 30 * dayMs)
  await engine.stop(ids[0], 'SIGTERM', 60 * dayMs)
  t.same(scriptedEngine.signals, ['SIGTERM', 'SIGTERM'])
})

t.test('the grace period of a container begins when the engine has sent the signal', async (t) => {
  const { scriptedEngine, engine } = await startEngine(t)
  // The container exits just before the engine confirms the signal, so that no timer races with the exit.
  scriptedEngine.signalMs = 1000
  scriptedEngine.exitMs = 900
  await engine.stop(ids[0], 'SIGTERM', 500)
  t.same(scriptedEngine.signals, ['SIGTERM'])
})

t.test('a pull has a separate timeout for each phase', async (t) => {
  const { scriptedEngine, engine } = await startEngine(t)
  const expectFailure = (
    image: string,
    limits: Partial<PullLimits>,
    message: RegExp,
  ): Promise<unknown> =>
    t.rejects(engine.pull(image, pullOptions(limits)), { code: 'JGD_IMAGE_PULL', message })
  await expectFailure('silent', { registryResponseMs: 50 }, /the registry did not answer for 0 s/)
  scriptedEngine.pulls.set('queued', [{ id: 'a', status: 'Waiting' }])
  await expectFailure(
    'queued',
    { downloadQueueMs: 50 },
    /the container engine was busy with other downloads/,
  )
  scriptedEngine.pulls.set('stalled', [
    { id: 'a', status: 'Waiting' },
    { id: 'b', status: 'Downloading', progressDetail: { current: 1 } },
  ])
  await expectFailure('stalled', { stallMs: 50 }, /the registry sent no more data/)
  scriptedEngine.pulls.set('unpacked', [
    { id: 'a', status: 'Extracting' },
    'pause',
    { status: 'Done' },
  ])
  await engine.pull('unpacked', pullOptions({ downloadQueueMs: 50, stallMs: 50 }))
  scriptedEngine.pulls.set('large', [{ id: 'a', status: 'Extracting' }])
  await expectFailure(
    'large',
    { downloadQueueMs: 50, stallMs: 50, totalMs: 100 },
    /the pull did not finish within 0 s/,
  )
})

t.test('a pull that repeats the same progress report is stalled', async (t) => {
  const { scriptedEngine, engine } = await startEngine(t)
  const repeatedReport = { id: 'a', status: 'Downloading', progressDetail: { current: 1 } }
  scriptedEngine.pulls.set(
    'stalled',
    Array.from({ length: 100 }, () => [repeatedReport, 'pause'] as const).flat(),
  )
  await t.rejects(engine.pull('stalled', pullOptions({ stallMs: 1_000 })), {
    message: /the registry sent no more data for 1 s/,
  })
})

t.test('requests to an engine that hangs leave no connection open', async (t) => {
  const { scriptedEngine, engine } = await startEngine(t)
  await t.rejects(engine.imageId('unanswered'), {
    code: 'JGD_ENGINE_DOWN',
    message: /no response within 5000 ms/,
  })
  await scriptedEngine.untilDisconnected()
})

t.test(
  'a request does not make the Docker library run util.inspect on all connections',
  async (t) => {
    const { engine } = await startEngine(t)
    await Promise.all(Array.from({ length: 8 }, () => engine.list('label', 'x')))
    const described = t.capture(util, 'inspect', util.inspect)
    await engine.list('label', 'x')
    const lengths = described().map((call) => ('returned' in call ? call.returned.length : 0))
    t.ok(Math.max(...lengths) < 2000, `the texts have ${lengths.join()} characters`)
  },
)

t.test('all open requests end when the signal of the Docker client is aborted', async (t) => {
  const stop = new AbortController()
  const { scriptedEngine, engine } = await startEngine(t, stop.signal)
  const [first] = ids
  scriptedEngine.delayed.add(first)
  const isDelayed = scriptedEngine.untilDelayed()
  scriptedEngine.pulls.set('stalled', [{ id: 'a', status: 'Downloading' }])
  const open: Promise<unknown>[] = [engine.list('label', 'x'), engine.stop(first, 'SIGTERM', dayMs)]
  const isReported = new Promise<void>((resolve) => {
    open.push(engine.pull('stalled', pullOptions({}, { onProgress: () => resolve() })))
  })
  const ended = Promise.allSettled(open)
  await Promise.all([isDelayed, isReported])
  stop.abort()
  t.same(
    (await ended).map(({ status }) => status),
    ['rejected', 'rejected', 'rejected'],
  )
  await t.rejects(engine.info(), { code: 'JGD_SHUTTING_DOWN' })
  await scriptedEngine.untilDisconnected()
})

t.test(
  'a listing that always exceeds the usual time limit succeeds when it is repeated',
  async (t) => {
    const { scriptedEngine, engine } = await startEngine(t, undefined, 100)
    scriptedEngine.listMs = 300
    let listed: unknown
    for (let attempt = 0; attempt < 8; attempt += 1)
      listed ??= await engine.list('a', 'b').catch(() => undefined)
    t.strictSame(listed, [])
  },
)

t.test('a listing outlasts a container that is locked for a while, but not forever', async (t) => {
  const { scriptedEngine, engine } = await startEngine(t, undefined, 500)
  scriptedEngine.delayed.add(ids[0])
  await t.rejects(engine.list('a', 'b'), { code: 'JGD_ENGINE_DOWN' })
  void scriptedEngine.untilDelayed().then(() => scriptedEngine.delayed.clear())
  t.equal((await engine.list('a', 'b')).length, 2)
})
