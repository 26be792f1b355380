/**
 * Sends requests to the private entry point of this machine's proxies. It has the metrics of all projects, so it listens
 * only on the container's loopback address. The node runs `wget` in the container, as the health check does.
 */
import { describeError } from '../../../base/errors.ts'
import { isProxyUnit } from '../../../base/network/proxy.ts'
import type { ContainerFacts } from '../../../base/units/engine-facts.ts'
import { healthAddress } from '../../../core/proxy/traefik.ts'
import { ownerOf } from '../../../core/reconcile/labels.ts'
import { type Clock, waitAtMost } from '../../../ports/clock.ts'
import type { Containers } from '../../../ports/engine/containers.ts'

/** An overloaded engine needs seconds to start a command. */
const timeoutMs = 10_000
/** Enough for the metrics of thousands of containers. */
const responseBytesMax = 32 * 1024 * 1024

export interface LocalProxiesOptions {
  readonly containers: Pick<Containers, 'exec'>
  readonly lastContainerList: () => readonly ContainerFacts[] | undefined
  readonly clock: Clock
  readonly signal: AbortSignal
}

type Outcome =
  /** The body is empty unless the status is a success. */
  | {
      readonly kind: 'response'
      readonly status: number
      readonly body: string
      readonly etag: string | undefined
    }
  /** `isClosed`: the proxy takes no connection, as while it starts or stops. */
  | { readonly kind: 'failed'; readonly cause: string; readonly isClosed?: boolean }

type ProxyResponse = Outcome & { readonly containerId: string }

export class LocalProxies {
  readonly #options: LocalProxiesOptions

  constructor(options: LocalProxiesOptions) {
    this.#options = options
  }

  /** Has one result for each running proxy, and none while the engine does not answer. Never rejects. */
  get(path: string): Promise<readonly ProxyResponse[]> {
    const running = (this.#options.lastContainerList() ?? []).filter(
      (each) => each.state === 'running' && isProxyUnit(ownerOf(each)?.unit ?? ''),
    )
    return Promise.all(running.map(({ id }) => this.#getFrom(id, path)))
  }

  async #getFrom(containerId: string, path: string): Promise<ProxyResponse> {
    const stop = new AbortController()
    const signal = AbortSignal.any([stop.signal, this.#options.signal])
    try {
      const running = this.#run(containerId, path, signal)
      const outcome = await waitAtMost(this.#options.clock, timeoutMs, running)
      if (outcome === undefined) throw new Error(`no response in ${timeoutMs / 1000} s`)
      return { containerId, ...outcome }
    } catch (error) {
      stop.abort()
      return { containerId, kind: 'failed', cause: describeError(error) }
    }
  }

  async #run(id: string, path: string, signal: AbortSignal): Promise<Outcome> {
    // -S copies the head of the response to stderr.
    const command = ['wget', '-qSO-', `http://${healthAddress}${path}`]
    const wget = await this.#options.containers.exec(id, { command, terminal: undefined }, signal)
    wget.end()
    const decoders = { stdout: new TextDecoder(), stderr: new TextDecoder() }
    const printed = { stdout: '', stderr: '' }
    let byteCount = 0
    for await (const { stream, bytes } of wget.output) {
      byteCount += bytes.length
      if (byteCount > responseBytesMax) throw new Error('the response is too large')
      printed[stream] += decoders[stream].decode(bytes, { stream: true })
    }
    const exitCode = await wget.exitCode()
    const status = Number(/^ *HTTP\/1\.\d (\d{3})/.exec(printed.stderr)?.[1] ?? 0)
    // A truncated body must not be mistaken for the whole.
    if (status === 0 || (exitCode !== 0 && status < 400))
      return {
        kind: 'failed',
        cause: `wget exited with ${exitCode}`,
        isClosed: status === 0 && exitCode === 1,
      }
    const etag = /^ *etag: *(\S+)/im.exec(printed.stderr)?.[1]
    return { kind: 'response', status, body: printed.stdout, etag }
  }
}
