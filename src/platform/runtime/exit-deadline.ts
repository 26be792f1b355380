/** Forces the process to exit if it has not done so in time after SIGTERM, and logs what was still open. */
import type { Log } from '../../ports/log.ts'

/**
 * The time limit from SIGTERM to the node's exit. All of the node's work can be cancelled, so a normal shutdown is much
 * faster. A stopping node sends no heartbeats, so if the shutdown hung, the machine would be declared lost.
 */
export const exitMs = 1000

export interface ExitDeadline {
  readonly log: Log
  readonly flush: () => void
  /** The current step of the shutdown, for the log. */
  readonly step: () => string
}

/** Ends the process `exitMs` after `signal` aborts, unless the process has ended by itself. */
export function forceExitAfterDeadline(
  signal: AbortSignal,
  { log, flush, step }: ExitDeadline,
): void {
  const end = (): void => {
    log.warn('the node exits now, although some work has not finished', {
      step: step(),
      open: openResources(),
    })
    flush()
    // Without an argument, this keeps the exit code that a failure has already set.
    process.exit()
  }
  const begin = (): void => void setTimeout(end, exitMs).unref()
  if (signal.aborted) begin()
  else signal.addEventListener('abort', begin, { once: true })
}

/** The resources that keep the event loop alive, in Node's terms: `2 TLSSocketWrap, 1 Timeout`. */
function openResources(): string {
  const counts = new Map<string, number>()
  for (const kind of process.getActiveResourcesInfo()) counts.set(kind, (counts.get(kind) ?? 0) + 1)
  return [...counts].map(([kind, count]) => `${count} ${kind}`).join(', ')
}
