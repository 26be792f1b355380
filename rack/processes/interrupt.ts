/** Cleans up on Ctrl-C. */
import type { Clock } from '../../src/ports/clock.ts'

const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

/**
 * A repeated signal within this time counts as the same signal: `timeout` and `npm` forward a signal that the
 * process group also receives directly.
 */
const repeatedMs = 1000

/**
 * Runs `cleanup` once when a signal tells the process to end, and then ends the process with the signal's
 * usual exit code. A second signal, at least one second later, ends the process immediately;
 * `jangada-rack down` can then finish the cleanup. Returns a function that removes the signal handlers.
 */
export function onInterrupt(
  clock: Clock,
  cleanup: (signal: string) => Promise<unknown>,
): () => void {
  const codes = { SIGINT: 130, SIGTERM: 143, SIGHUP: 129 } as const
  let beganMs: number | undefined
  const handlers = signals.map((signal) => {
    const handler = (): void => {
      const nowMs = clock.monotonicMs()
      if (beganMs !== undefined) {
        if (nowMs - beganMs >= repeatedMs) process.exit(codes[signal])
        return
      }
      beganMs = nowMs
      const end = (): void => process.exit(codes[signal])
      cleanup(signal).then(end, end)
    }
    process.on(signal, handler)
    return () => process.off(signal, handler)
  })
  return () => {
    for (const remove of handlers) remove()
  }
}
