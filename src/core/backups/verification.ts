/** Decides when the cluster reads the newest backup of a target back. */
import type { BackupTarget } from '../records/schemas/backup.ts'
import type { VolumeProblem } from '../records/schemas/volume.ts'

const dayMs = 86_400_000
/** A verification downloads the whole backup, and some servers charge for that. */
const verifyEveryMs = 7 * dayMs
/** The client of the backup reads its outcome first, also across a restart of its node. */
const afterBackupMs = 300_000

/** A scheduled backup waits this long for a routine verification: half of the time after which it is overdue. */
export const backupWaitsMsMax = 1_800_000

type Verification = BackupTarget['verification']

/** A verification that would be due before the next backup follows this one, so that it has the most time. */
export function verificationAfterBackup(
  last: Verification,
  endedMs: number,
  nextBackupMs: number,
): NonNullable<Verification> {
  const soonMs = endedMs + afterBackupMs
  if (last === undefined) return { dueMs: soonMs }
  return last.dueMs > nextBackupMs ? last : { ...last, dueMs: Math.min(last.dueMs, soonMs) }
}

export const hasFoundDamage = (state: Verification): boolean =>
  state?.failure?.code === 'JGD_BACKUP_DAMAGED'

/**
 * Only a success clears a failure: a new backup shares its data with the damaged one. A failure of another kind, such as an
 * unreachable server, does not hide damage.
 *
 * The leader has written `startedMs`, and the machine that did the work `endedMs`. The next time stays close to the
 * leader's clock. Otherwise one machine with a wrong clock would make each verification due as soon as the last has ended.
 */
export function verificationAfter(
  last: Verification,
  outcome: 'intact' | 'cancelled' | VolumeProblem,
  { startedMs, endedMs }: { readonly startedMs: number; readonly endedMs: number },
): NonNullable<Verification> {
  const fromMs = Math.min(Math.max(startedMs, endedMs), startedMs + verifyEveryMs)
  if (outcome === 'intact') return { dueMs: fromMs + verifyEveryMs, succeededMs: endedMs }
  const retry = { ...last, dueMs: fromMs + dayMs }
  if (outcome === 'cancelled') return retry
  const failed = { ...retry, failure: outcome }
  return hasFoundDamage(last) && !hasFoundDamage(failed) ? retry : failed
}

/** A time too far ahead was written by a wrong clock. */
export const isVerificationDue = (state: Verification, nowMs: number): boolean =>
  state !== undefined && (state.dueMs <= nowMs || state.dueMs > nowMs + 2 * verifyEveryMs)
