/** Restarts a container engine with a fault from which it never recovers by itself (docs/decisions/engine.md). */
import { describeError, isJangadaError } from '../../../base/errors.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { Containers } from '../../../ports/engine/containers.ts'
import type { Log } from '../../../ports/log.ts'

/** An engine is restarted when its probes have indicated a deadlock for this long without interruption. */
export const deadlockMs = 60_000
/** The minimum time between two attempts for the same fault, in case a restart does not help. */
export const restartEveryMs = 600_000

export interface EngineRestartEvent {
  readonly kind: 'engine.restarted' | 'engine.needs-restart'
  readonly severity: 'warning'
  readonly message: string
}

export interface EngineRestartsOptions {
  /** The machine's name, for messages. */
  readonly name: string
  readonly containers: Pick<Containers, 'restartEngine'>
  readonly clock: Clock
  readonly log: Log
  readonly onEvent: (event: EngineRestartEvent) => void
}

export interface EngineSymptoms {
  readonly looksDeadlocked: boolean
  /** See `VolumeStore.takeStuckVolume`. */
  readonly stuckVolume: string | undefined
}

interface Attempt {
  /** On the monotonic clock. */
  readonly atMs: number
  /** A restart that is refused again and again is reported once. */
  isRefused: boolean
}

export class EngineRestarts {
  readonly #options: EngineRestartsOptions
  /** On the monotonic clock. Set only if the latest probe indicated a deadlock. */
  #deadlockedSinceMs: number | undefined
  /** The latest attempt for each recent fault. */
  readonly #attempts = new Map<string, Attempt>()

  constructor(options: EngineRestartsOptions) {
    this.#options = options
  }

  /** Call this after each probe of the engine. */
  update({ looksDeadlocked, stuckVolume }: EngineSymptoms): void {
    const nowMs = this.#options.clock.monotonicMs()
    for (const [fault, { atMs }] of this.#attempts)
      if (nowMs - atMs > 2 * restartEveryMs) this.#attempts.delete(fault)
    this.#deadlockedSinceMs = looksDeadlocked ? (this.#deadlockedSinceMs ?? nowMs) : undefined
    if (nowMs - (this.#deadlockedSinceMs ?? nowMs) >= deadlockMs)
      void this.#restart('has deadlocked')
    else if (stuckVolume !== undefined)
      void this.#restart(`has refused to remove the unused volume ${stuckVolume}`)
  }

  /** Never rejects. */
  async #restart(fault: string): Promise<void> {
    const { containers, clock, name } = this.#options
    const previous = this.#attempts.get(fault)
    const attempt: Attempt = { atMs: clock.monotonicMs(), isRefused: false }
    if (previous !== undefined && attempt.atMs - previous.atMs < restartEveryMs) return
    this.#attempts.set(fault, attempt)
    const problem = `the container engine of ${name} ${fault}`
    try {
      await containers.restartEngine()
      this.#report('engine.restarted', `${problem}, and was restarted. Its containers keep running`)
    } catch (error) {
      attempt.isRefused = true
      if (previous?.isRefused) return
      const reason = isJangadaError(error) ? error.message : describeError(error)
      const next = 'Next: drain the machine, then run "systemctl restart docker" there'
      this.#report('engine.needs-restart', `${problem}, and was not restarted: ${reason}. ${next}`)
    }
  }

  #report(kind: EngineRestartEvent['kind'], message: string): void {
    this.#options.log.warn(message)
    this.#options.onEvent({ kind, severity: 'warning', message })
  }
}
