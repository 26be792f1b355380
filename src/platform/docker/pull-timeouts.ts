/**
 * Decides when a pull is cancelled: on request, or when the engine has reported nothing for too long. The limit
 * depends on what the pull is waiting for, as shown by the status of its layers. Docker reports "Waiting"
 * for a layer without a download slot, then "Downloading" every 512 KiB. Docker itself sets no limit, and a
 * registry that stops sending holds the engine's download slots until the client disconnects.
 */
import type { PullLimits } from '../../ports/engine/images.ts'

/** The longest delay that `setTimeout` accepts. */
const timerMsMax = 2 ** 31 - 1

type WaitKind = Exclude<keyof PullLimits, 'totalMs'>

/** A line of the engine's response to a pull. */
export interface PullReport {
  /** The id of a layer. */
  readonly id?: string
  readonly status?: string
  readonly errorDetail?: { readonly message?: string }
  /** The older form of `errorDetail`, deprecated since API 1.4. */
  readonly error?: string
  readonly progressDetail?: { readonly current?: number }
}

const timeoutReasons: Readonly<Record<WaitKind, string>> = {
  registryResponseMs: 'the registry did not answer',
  downloadQueueMs: 'the container engine was busy with other downloads',
  stallMs: 'the registry sent no more data',
}

export class PullTimeouts {
  readonly #limits: PullLimits
  readonly #cancelSignal: AbortSignal
  readonly #abort = new AbortController()
  readonly #layers = new Map<string, { readonly status: string; readonly bytes: number }>()
  readonly #totalTimer: NodeJS.Timeout | undefined
  #silenceTimer: NodeJS.Timeout | undefined
  #reason: string | undefined

  constructor(limits: PullLimits, cancelSignal: AbortSignal) {
    this.#limits = limits
    this.#cancelSignal = cancelSignal
    if (cancelSignal.aborted) this.#cancel()
    else cancelSignal.addEventListener('abort', this.#cancel, { once: true })
    this.#totalTimer = this.#after(
      limits.totalMs,
      (seconds) => `the pull did not finish within ${seconds} s`,
    )
    this.#startSilenceTimer('registryResponseMs')
  }

  /** Aborts when the pull must be cancelled. */
  get signal(): AbortSignal {
    return this.#abort.signal
  }

  /** The reason why the pull was cancelled; undefined when it was not. */
  get reason(): string | undefined {
    return this.#reason
  }

  /**
   * Handles a report of the engine. A report that repeats known values does not count as progress; engines with
   * containerd's image store send such reports.
   */
  handleReport({ id, status = '', progressDetail }: PullReport): void {
    // In the first report, `id` is the tag of the image, not a layer.
    const isLayerReport = id !== undefined && !status.startsWith('Pulling from')
    if (isLayerReport) {
      const bytes = progressDetail?.current ?? 0
      const known = this.#layers.get(id)
      if (known?.status === status && known.bytes === bytes) return
      this.#layers.set(id, { status, bytes })
    }
    this.#startSilenceTimer(currentWait([...this.#layers.values()].map((layer) => layer.status)))
  }

  /** The progress as text, such as `3 of 9 layers`. Before the first layer it is `lastStatus`. */
  describe(lastStatus: string): string {
    const layers = [...this.#layers.values()]
    if (layers.length === 0) return lastStatus
    const done = layers.filter(({ status }) => /^(Pull complete|Already exists)/.test(status))
    return `${done.length} of ${layers.length} layers`
  }

  end(): void {
    clearTimeout(this.#totalTimer)
    clearTimeout(this.#silenceTimer)
    this.#cancelSignal.removeEventListener('abort', this.#cancel)
  }

  #startSilenceTimer(wait: WaitKind | undefined): void {
    clearTimeout(this.#silenceTimer)
    if (wait === undefined) return
    this.#silenceTimer = this.#after(
      this.#limits[wait],
      (seconds) => `${timeoutReasons[wait]} for ${seconds} s`,
    )
  }

  #after(limitMs: number, reason: (seconds: number) => string): NodeJS.Timeout | undefined {
    if (limitMs > timerMsMax) return undefined
    return setTimeout(() => this.#abortPull(reason(Math.round(limitMs / 1000))), limitMs)
  }

  readonly #cancel = (): void => this.#abortPull('the pull was cancelled')

  #abortPull(reason: string): void {
    this.#reason ??= reason
    this.#abort.abort()
  }
}

/**
 * The limit that applies to layers with these statuses. Undefined while the engine does local work:
 * it may verify and unpack layers for minutes without a report.
 */
function currentWait(statuses: readonly string[]): WaitKind | undefined {
  const hasStatus = (pattern: RegExp): boolean => statuses.some((status) => pattern.test(status))
  if (hasStatus(/^(Pulling fs layer|Downloading)/)) return 'stallMs'
  if (hasStatus(/^(Extracting|Verifying)/)) return undefined
  if (hasStatus(/^Waiting/)) return 'downloadQueueMs'
  if (hasStatus(/^Download complete/)) return undefined
  return 'stallMs'
}
