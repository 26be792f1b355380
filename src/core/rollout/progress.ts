/**
 * Measures how long a service has been `progressing`, and sets its deadline, like `progressDeadlineSeconds` in Kubernetes.
 * The times are in the status, so an election does not restart them. They cause only alerts, so wall clocks suffice.
 */
import type { ServiceStatus } from '../records/schemas/service.ts'

const progressDeadlineMs = 600_000

type Status = Pick<ServiceStatus, 'phase' | 'counts' | 'waitsFor' | 'progress'>

/** `delayMs` is the time for which the file tells the update to stand still. */
export function progressOf(
  status: Status,
  previous: Status | undefined,
  wallMs: number,
  delayMs: number,
): ServiceStatus['progress'] {
  if (status.phase !== 'progressing') return undefined
  const deadlineMs = Math.round(wallMs + progressDeadlineMs + delayMs)
  const fresh = { sinceMs: wallMs, deadlineMs, isStalled: false, mostReady: status.counts.ready }
  if (previous?.progress === undefined) return fresh
  const { progress } = previous
  // A container that is ready now and then makes no progress.
  const hasAdvanced =
    stageOf(status) !== stageOf(previous) || status.counts.ready > progress.mostReady
  const wasClockAhead = progress.deadlineMs > deadlineMs + progressDeadlineMs
  if (!hasAdvanced && !wasClockAhead)
    return { ...progress, isStalled: wallMs >= progress.deadlineMs }
  return { ...fresh, sinceMs: Math.min(progress.sinceMs, wallMs) }
}

function stageOf({ counts, waitsFor }: Status): string {
  const awaited = waitsFor?.kind === 'stop' ? waitsFor.unit : waitsFor?.awaited
  return `${counts.wanted} ${counts.updated} ${awaited}`
}
