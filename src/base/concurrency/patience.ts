/** Time limits for requests that are repeated until they succeed. */

const patienceMsMax = 30_000

/**
 * The time limit after a request that took `lastMs` to succeed or to fail. With a fixed limit, a slow server would do
 * the work again and again, and each result would be discarded.
 */
export const patientTimeoutMs = (usualMs: number, lastMs: number): number =>
  Math.max(usualMs, Math.min(Math.round(2 * lastMs), patienceMsMax))
