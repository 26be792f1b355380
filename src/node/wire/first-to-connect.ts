/** Connects to a peer that has several known addresses, as RFC 8305 ("Happy Eyeballs") does. */
import type { Clock } from '../../ports/clock.ts'
import { StreamError } from '../../ports/network/streams.ts'

/** The next address is tried when the previous one has failed, or has not answered for this long. */
const headStartMs = 200

/**
 * Resolves with the first connection that opens. Connections that open later go to `discard`. When all
 * attempts have failed, rejects with the failure that came first. Usually this is the failure of the first
 * address, which comes from the machine's record.
 */
export function firstToConnect<T>(
  clock: Clock,
  attempts: readonly (() => Promise<T>)[],
  discard: (late: T) => void,
): Promise<T> {
  const [first, second] = attempts
  if (first === undefined) {
    return Promise.reject(new StreamError('unreachable', 'no address of the machine is known'))
  }
  if (second === undefined) return first()
  return new Promise((resolve, reject) => {
    const failures: unknown[] = []
    let begunCount = 0
    let isOpen = false
    const begin = (at: number): void => {
      const attempt = attempts[at]
      if (attempt === undefined || isOpen || at < begunCount) return
      begunCount = at + 1
      const timer = clock.after(headStartMs, () => begin(at + 1))
      attempt().then(
        (opened) => {
          timer.cancel()
          if (isOpen) discard(opened)
          else resolve(opened)
          isOpen = true
        },
        (error: unknown) => {
          timer.cancel()
          failures.push(error)
          if (failures.length === attempts.length) reject(failures[0])
          else begin(at + 1)
        },
      )
    }
    begin(0)
  })
}
