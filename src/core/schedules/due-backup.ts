/** Decides when a target gets its next scheduled backup, also after a clock was wrong. */
import type { BackupTarget } from '../records/schemas/backup.ts'
import { type Calendar, findDue, type Progress, stepBackMsMax } from './due.ts'

export interface DueBackup {
  /** The caller records these in the target. */
  readonly changes: Progress & Pick<BackupTarget, 'dueMs'>
  readonly begins: boolean
}

/** A backup that was missed runs once, however late. Undefined if there is nothing to do or record. */
export function findDueBackup(
  target: BackupTarget,
  calendar: Calendar,
  nowMs: number,
): DueBackup | undefined {
  const { activeSinceMs, checkedMs = nowMs, dueMs } = target
  // The clocks were set back, so the age of the last backup is unknown. `dueMs` alone does not show that: the one
  // machine that has written it may still be ahead, and backups would then follow each other without end.
  if (Math.min(checkedMs, dueMs) > nowMs + stepBackMsMax)
    return { changes: { checkedMs: nowMs, handledRanges: [], dueMs: nowMs }, begins: true }

  const timing = { missed: 'run-once', graceMs: Infinity, activeSinceMs } as const
  const due = findDue(timing, target, calendar, nowMs)
  if (due === undefined) return undefined
  if (due.runMs === undefined) return { changes: { ...due.progress, dueMs }, begins: false }
  // Only a wrong clock writes a `dueMs` after the next scheduled time.
  const nextMs = calendar.next(nowMs) ?? dueMs
  return { changes: { ...due.progress, dueMs: Math.min(dueMs, nextMs) }, begins: true }
}
