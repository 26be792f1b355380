/**
 * Limits the number of concurrent pulls. Pulls start in the order in which they were requested. When a registry
 * has stalled, its pulls run one at a time, with exponential backoff, until one succeeds. A stalled registry therefore
 * occupies at most one download slot, however many units need its images.
 */
import { setNewest } from '../../../base/collections/set-newest.ts'
import { registryOfImage } from '../../../base/units/registry-name.ts'
import { type Clock, type Timer } from '../../../ports/clock.ts'

/** The number of download slots of an engine. */
export const concurrentPullsMax = 3
/** A failed pull counts as stalled if it had reported no progress for at least this long. */
const stalledMs = 10_000
/**
 * Pauses before the next pull from a stalled registry, as in kubelet's back-off of image pulls: 10 s, 20 s,
 * and so on up to 5 min.
 */
const firstPauseMs = 10_000
const pauseMsMax = 300_000
/** The number of stalled registries to remember. Beyond this, the registry that stalled first is forgotten. */
const registriesMax = 256

interface WaitingPull {
  readonly registry: string
  readonly start: () => void
}

interface StalledRegistry {
  readonly stallCount: number
  readonly retryAtMs: number
  /** True while a pull is testing whether the registry works again. */
  readonly isTesting: boolean
}

export class PullQueue {
  readonly #clock: Clock
  /** Invariant: 0 <= `#running` <= `concurrentPullsMax`. */
  #running = 0
  #waiting: readonly WaitingPull[] = []
  readonly #stalled = new Map<string, StalledRegistry>()
  #timer: Timer | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** The registry of `image` if that registry has stalled. */
  stalledRegistry(image: string): string | undefined {
    const registry = registryOfImage(image)
    return this.#stalled.has(registry) ? registry : undefined
  }

  /**
   * Runs `pull` when a slot is free. `pull` must call `progress` whenever the engine reports progress. Rejects when
   * `signal` aborts first.
   */
  async run(
    image: string,
    signal: AbortSignal,
    pull: (progress: () => void) => Promise<void>,
  ): Promise<void> {
    const registry = registryOfImage(image)
    await this.#waitForSlot(registry, signal)
    let lastProgressMs = this.#clock.monotonicMs()
    const progress = (): void => {
      lastProgressMs = this.#clock.monotonicMs()
    }
    try {
      await pull(progress)
      this.#stalled.delete(registry)
    } catch (error) {
      this.#recordFailure(registry, this.#clock.monotonicMs() - lastProgressMs, signal)
      throw error
    } finally {
      this.#running -= 1
      this.#startNext()
    }
  }

  #waitForSlot(registry: string, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    return new Promise((resolve, reject) => {
      const waiting: WaitingPull = {
        registry,
        start: () => {
          signal.removeEventListener('abort', cancel)
          resolve()
        },
      }
      const cancel = (): void => {
        this.#waiting = this.#waiting.filter((each) => each !== waiting)
        this.#startNext()
        reject(new Error('the pull was cancelled'))
      }
      signal.addEventListener('abort', cancel, { once: true })
      this.#waiting = [...this.#waiting, waiting]
      this.#startNext()
    })
  }

  #startNext(): void {
    const nowMs = this.#clock.monotonicMs()
    let nextMs = Infinity
    for (const waiting of this.#waiting) {
      if (this.#running >= concurrentPullsMax) break
      const { registry } = waiting
      const stalled = this.#stalled.get(registry)
      if (stalled?.isTesting === true) continue
      if (stalled !== undefined && stalled.retryAtMs > nowMs) {
        nextMs = Math.min(nextMs, stalled.retryAtMs)
        continue
      }
      if (stalled !== undefined) this.#stalled.set(registry, { ...stalled, isTesting: true })
      this.#running += 1
      this.#waiting = this.#waiting.filter((each) => each !== waiting)
      waiting.start()
    }
    this.#timer?.cancel()
    this.#timer =
      nextMs === Infinity ? undefined : this.#clock.after(nextMs - nowMs, () => this.#startNext())
  }

  #recordFailure(registry: string, silentMs: number, signal: AbortSignal): void {
    const previousStall = this.#stalled.get(registry)
    if (signal.aborted) {
      // A cancelled pull does not show whether its registry works.
      if (previousStall !== undefined)
        this.#stalled.set(registry, { ...previousStall, isTesting: false })
      return
    }
    if (silentMs < stalledMs) {
      // The registry refused the pull, so it does answer.
      this.#stalled.delete(registry)
      return
    }
    // Concurrent pulls stall together. Count them as one stall.
    if (previousStall?.isTesting === false) return
    const stallCount = (previousStall?.stallCount ?? 0) + 1
    const pauseMs = Math.min(pauseMsMax, firstPauseMs * 2 ** (stallCount - 1))
    const retryAtMs = this.#clock.monotonicMs() + pauseMs
    setNewest(this.#stalled, registry, { stallCount, retryAtMs, isTesting: false }, registriesMax)
  }
}
