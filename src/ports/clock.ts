import { CoalescedTask } from '../base/concurrency/coalesced-task.ts'

/** The clock that `node/` gets as an argument. Functions in `core/` get times as arguments. */
export interface Clock {
  /** Milliseconds on a clock that never goes back. Its zero has no meaning. May have fractions. */
  monotonicMs(): number
  /**
   * Milliseconds since 1970-01-01 UTC. May jump forwards or backwards: use it only for dates in records and
   * messages.
   */
  wallMs(): number
  /** Calls `fire` once, `delayMs` from now at the earliest. */
  after(delayMs: number, fire: () => void): Timer
  /**
   * Calls `callback` once, after the event loop has handled everything that arrived in this turn. The caller
   * can then process all of it together. The call may come within the same millisecond, and cannot be
   * cancelled.
   */
  atEndOfLoopTurn(callback: () => void): void
}

export interface Timer {
  /** Idempotent; a cancelled timer never fires. */
  cancel(): void
}

/** Resolves after `delayMs`, or immediately when `signal` is aborted. Never rejects. */
export function sleep(clock: Clock, delayMs: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted === true) {
      resolve()
      return
    }
    const timer = clock.after(delayMs, () => {
      signal?.removeEventListener('abort', stop)
      resolve()
    })
    const stop = (): void => {
      timer.cancel()
      resolve()
    }
    signal?.addEventListener('abort', stop, { once: true })
  })
}

/** Settles like `work`, or resolves with undefined after `msMax`. `work` then goes on. */
export function waitAtMost<T>(
  clock: Clock,
  msMax: number,
  work: Promise<T>,
): Promise<T | undefined> {
  const { promise: timeout, resolve } = Promise.withResolvers<undefined>()
  const timer = clock.after(msMax, () => resolve(undefined))
  return Promise.race([work, timeout]).finally(() => timer.cancel())
}

/**
 * The time until the next multiple of `periodMs`: from 1 to `periodMs` + 1. Loops that pause for this time wake the process
 * together, and in an idle node the wake-up costs more than the work. Their periods should be multiples of 250 ms.
 * The multiples within the next `skipMs` are left out.
 */
export const untilTickMs = (
  clock: Pick<Clock, 'monotonicMs'>,
  periodMs: number,
  skipMs = 0,
): number => skipMs + periodMs + 1 - ((clock.monotonicMs() + skipMs + 1) % periodMs)

/**
 * Returns a function that requests a run of `work` at the next multiple of `periodMs`. Runs never overlap, and no request
 * is lost. So events replace a poll, and a storm of them costs no more than the poll. `work` must not reject.
 */
export function atNextTick(
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
  periodMs: number,
  work: () => void | Promise<void>,
): () => void {
  const task = new CoalescedTask(async () => {
    await sleep(clock, untilTickMs(clock, periodMs), signal)
    if (!signal.aborted) await work()
  })
  return () => task.request()
}

/** Resolves when `isDone` returns true, after `msMax`, or when `signal` aborts. Never rejects. */
export async function pollUntil(
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
  isDone: () => boolean,
  { everyMs = 50, msMax = Infinity },
): Promise<void> {
  const endMs = clock.monotonicMs() + msMax
  while (!isDone() && clock.monotonicMs() < endMs && !signal.aborted)
    await sleep(clock, everyMs, signal)
}

/**
 * Provides the pauses of one long-running loop. Unlike `sleep`, it adds only one abort listener for all pauses, because
 * adding and removing a listener costs more than a timer. Invariant: at most one pause is in progress.
 */
export class Sleeper {
  readonly #clock: Clock
  readonly #signal: AbortSignal
  #pause: { readonly timer: Timer; readonly resolve: (isWoken: boolean) => void } | undefined

  constructor(clock: Clock, signal: AbortSignal) {
    this.#clock = clock
    this.#signal = signal
    signal.addEventListener('abort', () => this.wake(), { once: true })
  }

  /** Resolves with false after `delayMs`, or with true when `wake` is called or the signal aborts. Never rejects. */
  sleep(delayMs: number): Promise<boolean> {
    if (this.#signal.aborted) return Promise.resolve(true)
    return new Promise((resolve) => {
      this.#pause = { timer: this.#clock.after(delayMs, () => resolve(false)), resolve }
    })
  }

  /** Ends the pause that is in progress. Has no effect on later pauses. */
  wake(): void {
    this.#pause?.timer.cancel()
    this.#pause?.resolve(true)
  }
}
