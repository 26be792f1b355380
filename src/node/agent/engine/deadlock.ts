/**
 * Restarts a container engine that has deadlocked, because such an engine never recovers by itself
 * (docs/decisions/engine.md).
 */
import { describeError, isJangadaError } from '../../../base/errors.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { Containers } from '../../../ports/engine/containers.ts'
import type { Log } from '../../../ports/log.ts'

/** An engine is restarted when its probes have indicated a deadlock for this long without interruption. */
export const deadlockMs = 60_000
/** The minimum time between two restart attempts, in case a restart does not help. */
export const restartEveryMs = 600_000

export interface DeadlockEvent {
  readonly kind: 'engine.restarted' | 'engine.deadlocked'
  readonly severity: 'warning'
  readonly message: string
}

export interface DeadlockWatchOptions {
  /** The machine's name, for messages. */
  readonly name: string
  readonly containers: Pick<Containers, 'restartEngine'>
  readonly clock: Clock
  readonly log: Log
  readonly onEvent: (event: DeadlockEvent) => void
}

export class DeadlockWatch {
  readonly #options: DeadlockWatchOptions
  /** On the monotonic clock. Set only if the latest probe indicated a deadlock. */
  #deadlockedSinceMs: number | undefined
  #nextAttemptMs = -Infinity
  /** A restart that fails again and again during one deadlock is reported once. */
  #hasReportedFailure = false

  constructor(options: DeadlockWatchOptions) {
    this.#options = options
  }

  /** Call this after each probe of the engine. */
  update(looksDeadlocked: boolean): void {
    if (!looksDeadlocked) {
      this.#deadlockedSinceMs = undefined
      this.#hasReportedFailure = false
      return
    }
    const nowMs = this.#options.clock.monotonicMs()
    this.#deadlockedSinceMs ??= nowMs
    if (nowMs < Math.max(this.#deadlockedSinceMs + deadlockMs, this.#nextAttemptMs)) return
    this.#nextAttemptMs = nowMs + restartEveryMs
    void this.#restart()
  }

  /** Never rejects. */
  async #restart(): Promise<void> {
    const { containers, name } = this.#options
    const problem = `the container engine of ${name} has deadlocked`
    try {
      await containers.restartEngine()
      this.#report('engine.restarted', `${problem}, and was restarted. Its containers keep running`)
    } catch (error) {
      if (this.#hasReportedFailure) return
      this.#hasReportedFailure = true
      const reason = isJangadaError(error) ? error.message : describeError(error)
      const next = 'Next: drain the machine, then run "systemctl restart docker" there'
      this.#report('engine.deadlocked', `${problem}, and was not restarted: ${reason}. ${next}`)
    }
  }

  #report(kind: DeadlockEvent['kind'], message: string): void {
    this.#options.log.warn(message)
    this.#options.onEvent({ kind, severity: 'warning', message })
  }
}
