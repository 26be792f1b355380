/** Repeats the agent's reads and writes of the store until they succeed. */
import { describeError } from '../../base/errors.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'

const retryMs = 250

export interface RetryContext {
  readonly clock: Clock
  readonly log: Log
  /** Aborts when the agent stops. */
  readonly signal: AbortSignal
}

/** Repeats `attempt` until it resolves with true or the agent stops. Never rejects. */
export async function retryUntilDone(
  { clock, log, signal }: RetryContext,
  failureText: string,
  attempt: () => Promise<boolean>,
): Promise<void> {
  while (!signal.aborted) {
    try {
      if (await attempt()) return
    } catch (error) {
      log.debug(failureText, { cause: describeError(error) })
    }
    await sleep(clock, retryMs, signal)
  }
}
