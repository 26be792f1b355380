/** Reports the clients that a limit has disconnected or refused. A metric counts all of them; logging is rate-limited. */
import type { Log } from '../../ports/log.ts'
import type { Metrics } from '../../ports/metrics.ts'

export type ClientLimit =
  /** Too many connections: see `connection-limits.ts`. */
  | 'connections'
  /** Too many bytes that the clients have not read. */
  | 'unread-bytes'
  /** The client has neither read nor sent anything for too long. */
  | 'no-progress'

export type OnLimit = (limit: ClientLimit, address: string) => void

/** The shortest time between two log lines, so that clients that exceed a limit cannot fill the log too. */
const logEveryMs = 60_000

export function reportLimits(listener: string, log: Log, metrics: Metrics | undefined): OnLimit {
  let loggedAtMs = -Infinity
  let count = 0
  return (limit, address) => {
    metrics?.count('jangada_clients_disconnected_total', { listener, limit })
    count += 1
    if (performance.now() - loggedAtMs < logEveryMs) return
    log.warn('disconnected clients that exceed a limit', { listener, limit, address, count })
    loggedAtMs = performance.now()
    count = 0
  }
}
