/** Keeps an upload through an election. If its request failed, the client would have to send the file again. */
import { isJangadaError } from '../../base/errors.ts'
import { type Clock, sleep } from '../../ports/clock.ts'

const leaderWaitMs = 30_000
const leaderPollMs = 500

/** Repeats `step` while the cluster has no leader. An idempotent step is also repeated if its write may have been applied. */
export async function afterUpload<T>(
  clock: Clock,
  step: () => Promise<T>,
  { isIdempotent = false } = {},
): Promise<T> {
  const deadlineMs = clock.monotonicMs() + leaderWaitMs
  for (;;) {
    try {
      return await step()
    } catch (error) {
      const mayRepeat =
        isJangadaError(error, 'JGD_NO_QUORUM') ||
        (isIdempotent && isJangadaError(error, 'JGD_OUTCOME_UNKNOWN'))
      if (!mayRepeat || clock.monotonicMs() >= deadlineMs) throw error
    }
    await sleep(clock, leaderPollMs)
  }
}
