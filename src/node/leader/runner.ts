/**
 * Runs the passes of one controller: when it is woken or its timer fires, one at a time, again after a failure, and
 * only until the leader's term ends.
 */
import { CoalescedTask } from '../../base/concurrency/coalesced-task.ts'
import { describeError, isJangadaError } from '../../base/errors.ts'
import { type Clock, sleep, type Timer } from '../../ports/clock.ts'
import type { ControllerContext, LeaderTerm } from './context.ts'

export interface RunnerOptions {
  readonly pass: () => Promise<void> | void
  /** The pause after each pass. Without it, only `wake` and `wakeAfter` begin the next one. */
  readonly everyMs?: number
  /** Without it, a pass that throws ends the process. */
  readonly retry?: Retry
}

/** A bug is retried too. It must not end the process, because the next leader would hit it as well. */
interface Retry {
  /** The message in the log. */
  readonly message: string
  /** The default is `debug` for a `JangadaError`, and `error` for a bug. */
  readonly level?: 'info' | 'warn'
  /** The pause before the next pass. Nothing ends it early. */
  readonly afterMs: number
  /** If set, the pause doubles with each further failure, up to this limit. */
  readonly afterMsMax?: number
}

export class Runner {
  readonly #context: Pick<ControllerContext, 'clock' | 'log'>
  readonly #signal: AbortSignal
  readonly #options: RunnerOptions
  readonly #task = new CoalescedTask(() => this.#run())
  #timer: Timer | undefined
  /** The number of passes that have failed since the last success. */
  #failures = 0
  #isStopped: boolean

  /** No pass runs before the first `wake` or `wakeAfter`. */
  constructor(
    context: Pick<ControllerContext, 'clock' | 'log'>,
    { signal }: Pick<LeaderTerm, 'signal'>,
    options: RunnerOptions,
  ) {
    this.#context = context
    this.#signal = signal
    this.#options = options
    this.#isStopped = signal.aborted
    signal.addEventListener('abort', this.stop)
  }

  /** Begins a pass at once. All calls during a pass together cause one further pass. */
  readonly wake = (): void => this.#task.request()

  /** Replaces the timer. `Infinity` only cancels it. */
  wakeAfter(ms: number): void {
    this.#timer?.cancel()
    if (ms !== Infinity && !this.#isStopped) this.#timer = this.#context.clock.after(ms, this.wake)
  }

  /** A pass that has begun goes on. */
  readonly stop = (): void => {
    this.#isStopped = true
    this.#timer?.cancel()
    this.#signal.removeEventListener('abort', this.stop)
  }

  async #run(): Promise<void> {
    if (this.#isStopped) return
    const { pass, everyMs, retry } = this.#options
    try {
      await pass()
      this.#failures = 0
      if (everyMs !== undefined) this.wakeAfter(everyMs)
    } catch (error) {
      if (retry === undefined) throw error
      await this.#backOff(retry, error)
    }
  }

  async #backOff({ message, level, afterMs, afterMsMax }: Retry, error: unknown): Promise<void> {
    if (this.#isStopped) return
    const { clock, log } = this.#context
    const usual = level ?? (isJangadaError(error) ? 'debug' : 'error')
    log[isJangadaError(error, 'JGD_STALE_TERM') ? 'debug' : usual](message, {
      cause: describeError(error),
    })
    const pauseMs = Math.min(afterMs * 2 ** this.#failures, afterMsMax ?? afterMs)
    this.#failures += 1
    await sleep(clock, pauseMs, this.#signal)
    this.wake()
  }
}

/** Roughly twice the time that a controller needs for a hundred units. */
const pauseMsPerHundredUnits = 5

/**
 * The pause after a pass that has gone over `units` units, so that the next pass handles many changes at once. Without
 * it, a change of each unit would cost a pass over all of them. The pause is longer if the pass was slow.
 */
export async function pauseAfterPass(
  clock: Clock,
  { units, computedMs }: { readonly units: number; readonly computedMs: number },
  signal: AbortSignal,
): Promise<void> {
  const pauseMs = Math.max(Math.floor(units / 100) * pauseMsPerHundredUnits, computedMs * 2)
  if (pauseMs >= 2) await sleep(clock, pauseMs, signal)
}

/** A runner that pauses for `everyMs` after each pass, also after one that has failed with `message`. */
export const periodic = (
  context: Pick<ControllerContext, 'clock' | 'log'>,
  leaderTerm: Pick<LeaderTerm, 'signal'>,
  everyMs: number,
  message: string,
  pass: RunnerOptions['pass'],
): Runner =>
  new Runner(context, leaderTerm, { pass, everyMs, retry: { message, afterMs: everyMs } })
