/**
 * Sends requests to a Docker engine on a unix socket, most of them with a time limit. dockerode is loaded at
 * the first request, so that commands that do not use the engine start faster.
 */
import { Agent, type ClientRequest } from 'node:http'
import { inspect } from 'node:util'
import type Docker from 'dockerode'
import { patientTimeoutMs } from '../../base/concurrency/patience.ts'
import { describeError, JangadaError } from '../../base/errors.ts'
import { engineError, statusOf } from './errors.ts'

/** An engine that does not answer a read request in this time counts as down. */
const readTimeoutMsDefault = 5_000
/**
 * The time limit for requests that change something. Creating and starting a container use the disk and the kernel, and
 * take seconds on a busy machine.
 */
const changeTimeoutMs = 60_000
/** An unused connection is closed after this time, as Node's own `http.Agent` does. */
const idleMs = 5_000

/**
 * The version of the engine's API that `base/units/container-spec.ts` is written for. Without a version in the request
 * path, the engine uses its newest API version, so an engine upgrade would change the responses.
 */
const apiVersion = '1.41'

/** The part of dockerode that sends each request. */
interface Modem {
  dial(request: ModemRequest, callback: ModemCallback): void
}
interface ModemRequest {
  path: string
  abortSignal?: AbortSignal | undefined
}
type ModemCallback = (error: unknown, response: unknown) => void

/**
 * docker-modem formats the options of each request for a debug message, including the `http.Agent` and all its
 * sockets, even when debug messages are off. That blocked the main thread for 10 ms per request. Objects with this
 * property are formatted as `…` instead.
 */
const briefDescription = { [inspect.custom]: () => '…' }

/**
 * docker-modem 5.0.7 listens for the errors of a request, but Node reports later ones on the response. This passes them
 * on. Otherwise a call could remain open for ever, and not even its time limit would end it.
 */
function forwardResponseErrors(agent: Agent): Agent {
  // Node calls this method for each request. Its types do not declare it.
  const hooks = agent as Agent & { addRequest(request: ClientRequest, ...rest: unknown[]): void }
  const addRequest = hooks.addRequest.bind(agent)
  hooks.addRequest = (request, ...rest) => {
    request.once('response', (response) => {
      response.once('error', (error) => request.emit('error', error))
    })
    addRequest(request, ...rest)
  }
  return agent
}

export interface ConnectionOptions {
  readonly socketPath: string
  /** When it aborts, open requests end and later requests are refused. */
  readonly signal?: AbortSignal | undefined
  /** The time limit of a read request. The default is 5 s. */
  readonly readTimeoutMs?: number | undefined
  /** With false, each request opens its own connection. The default is true. */
  readonly keepAlive?: boolean
}

export class DockerConnection {
  readonly socketPath: string
  readonly #signal: AbortSignal | undefined
  readonly #readTimeoutMs: number
  /** Holds the sockets of all requests. */
  readonly #agent: Agent
  /** How long the last `readPatiently` took. */
  #lastPatientReadMs = 0
  #client: Promise<Docker> | undefined
  /** The timeout signal for the requests that `#withTimeout` is starting; otherwise undefined. */
  #currentTimeout: AbortSignal | undefined
  /**
   * The last API version that the engine accepted. The engine might refuse it later, because Docker can be upgraded
   * while the node runs.
   */
  #apiVersion = apiVersion

  constructor({ socketPath, signal, readTimeoutMs, keepAlive = true }: ConnectionOptions) {
    this.#readTimeoutMs = readTimeoutMs ?? readTimeoutMsDefault
    this.socketPath = socketPath
    this.#signal = signal
    const agent = forwardResponseErrors(new Agent({ keepAlive, timeout: idleMs }))
    this.#agent = Object.assign(agent, briefDescription)
    signal?.addEventListener('abort', () => this.#agent.destroy(), { once: true })
  }

  /** Sends a read request. Like all methods of this class, it rejects with the errors of `engineError`. */
  read<T>(send: (docker: Docker, signal: AbortSignal) => Promise<T>): Promise<T> {
    return this.#withTimeout(this.#readTimeoutMs, send)
  }

  /** Like `read`, for a request that is repeated until it succeeds. */
  async readPatiently<T>(send: (docker: Docker, signal: AbortSignal) => Promise<T>): Promise<T> {
    const sentMs = performance.now()
    try {
      return await this.#withTimeout(
        patientTimeoutMs(this.#readTimeoutMs, this.#lastPatientReadMs),
        send,
      )
    } finally {
      this.#lastPatientReadMs = performance.now() - sentMs
    }
  }

  change<T>(
    change: (docker: Docker, signal: AbortSignal) => Promise<T>,
    limitMs = changeTimeoutMs,
  ): Promise<T> {
    return this.#withTimeout(limitMs, change)
  }

  info(): Promise<Readonly<Record<string, unknown>>> {
    return this.read(async (docker, abortSignal) => {
      // dockerode accepts options here, but its types do not declare them.
      const info = docker.info.bind(docker) as (options: object) => Promise<unknown>
      return (await info({ abortSignal })) as Record<string, unknown>
    })
  }

  /** Applies the time limit to each request that `send` starts, even where dockerode accepts no AbortSignal. */
  #withTimeout<T>(
    limitMs: number,
    send: (docker: Docker, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    return this.call(async (docker) => {
      // Avoid `AbortSignal.timeout`: it cannot be cancelled, so it would fire even after the request has finished.
      const timeout = new AbortController()
      const signal = Object.assign(timeout.signal, briefDescription)
      // Wait in two halves. After the machine freezes, a single timer would fire before the response is read.
      let timer = setTimeout(() => {
        timer = setTimeout(() => timeout.abort(), limitMs / 2).unref()
      }, limitMs / 2).unref()
      this.#currentTimeout = signal
      let response: Promise<T>
      try {
        response = send(docker, signal)
      } finally {
        this.#currentTimeout = undefined
      }
      try {
        return await response
      } catch (error) {
        throw signal.aborted ? new Error(`no response within ${limitMs} ms`) : error
      } finally {
        clearTimeout(timer)
      }
    })
  }

  /** Sends a request without a time limit. */
  async call<T>(call: (docker: Docker) => Promise<T>): Promise<T> {
    try {
      const docker = await this.#docker()
      if (this.#signal?.aborted === true) throw closedError()
      return await call(docker)
    } catch (error) {
      throw engineError(error)
    }
  }

  #docker(): Promise<Docker> {
    // docker-modem, which dockerode uses, accepts `agent`, but the types of dockerode do not declare it.
    const options = { socketPath: this.socketPath, agent: this.#agent }
    this.#client ??= import('dockerode').then(({ default: Client }) => {
      const client = new Client(options)
      const modem = client.modem as Modem
      const dial = modem.dial.bind(modem)
      modem.dial = (request, callback) => {
        request.abortSignal ??= this.#currentTimeout
        this.#dial(dial, request, callback)
      }
      return client
    })
    return this.#client
  }

  /**
   * Sends a request with the API version in its path. An engine that refuses the version names the nearest
   * version that it accepts; the request is then sent again with that version.
   */
  #dial(dial: Modem['dial'], request: ModemRequest, callback: ModemCallback): void {
    const { path } = request
    // `/info` has no version, because the engine reports its firewall backend only from API 1.49 on.
    if (!path.startsWith('/info')) request.path = `/v${this.#apiVersion}${path}`
    dial(request, (error, response) => {
      const supportedVersion = readSupportedVersion(error)
      if (supportedVersion === undefined) {
        callback(error, response)
        return
      }
      this.#apiVersion = supportedVersion
      request.path = `/v${supportedVersion}${path}`
      dial(request, callback)
    })
  }
}

/**
 * Extracts the supported version from "client version 1.41 is too old. Minimum supported API version is 1.44, …", or
 * from the corresponding "too new … Maximum" message.
 */
function readSupportedVersion(error: unknown): string | undefined {
  if (statusOf(error) !== 400) return undefined
  return /client version \S+ is too .*M\w+ supported API version is (\d+\.\d+)/.exec(
    describeError(error),
  )?.[1]
}

const closedError = (): JangadaError =>
  new JangadaError('JGD_SHUTTING_DOWN', 'the connection to the container engine is closed')

/** A signal that aborts after `ms`, or after 24 days at most: Node's timers do not accept a longer delay. */
export const abortAfter = (ms: number): AbortSignal =>
  AbortSignal.timeout(Math.ceil(Math.min(ms, 2 ** 31 - 1)))
