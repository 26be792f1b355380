/** Decides when a notification is sent again, and when it is given up. */

const firstPauseMs = 1000
const pauseMsMax = 300_000
/**
 * These attempts take about six hours. Later notifications wait meanwhile, because a receiver must get them in order.
 */
export const attemptsMax = 80
/**
 * These attempts take about four minutes. A receiver that refuses a notification will probably refuse it again, and one
 * bad notification must not hold up the others for hours. The attempts give an operator time to correct a URL or a
 * password.
 */
export const refusedAttemptsMax = 9
const attemptsByFailure = { unavailable: attemptsMax, refused: refusedAttemptsMax, partial: 1 }

/**
 * The pause after `attempts` failures. It doubles with each failure. Undefined if the notification is given up.
 * A message that has reached some of its recipients is not sent again, because they would get it at each attempt.
 */
export function retryPauseMs(
  attempts: number,
  failure: keyof typeof attemptsByFailure,
): number | undefined {
  if (attempts >= attemptsByFailure[failure]) return undefined
  return Math.min(pauseMsMax, firstPauseMs * 2 ** (attempts - 1))
}
