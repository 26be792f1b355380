/** The alert rules about backups. Their public summaries do not name the target. */
import { utcText } from '../../base/units/schedules.ts'
import { isOverdue } from '../../base/backups/overdue.ts'
import type { AlertRule } from './rule.ts'

const weekMs = 7 * 86_400_000

export const backupFailed: AlertRule = {
  name: 'JangadaBackupFailed',
  severity: 'warning',
  forMs: 10_000,
  plural: 'backups have failed',
  command: 'jangada backup ls',
  *problems({ backupTargets, commonWallMs }) {
    for (const { key: subject, failure, retentionFailure, verification } of backupTargets) {
      const next = 'Next: "jangada backup ls" shows the cause. Then run "jangada backup run"'
      if (failure !== undefined) {
        const description = `The last backup has failed with ${failure.code}. ${next}`
        yield { subject, summary: 'a backup has failed', description }
      } else if (verification?.failure !== undefined) {
        const description = `The last verification has failed with ${verification.failure.code}, so a restore may fail too. Next: "jangada backup ls" shows the cause. Then run "jangada backup verify"`
        yield { subject, summary: 'a backup cannot be read back', description }
      } else if (retentionFailure !== undefined) {
        const description = `Old backups were not removed (${retentionFailure.code}), so the target will fill up. ${next}`
        yield { subject, summary: 'old backups cannot be removed', description }
      } else if (verification !== undefined && commonWallMs > verification.dueMs + weekMs) {
        const description = 'A verification has been due for a week. Next: jangada backup verify'
        yield { subject, summary: 'backups are not verified', description }
      }
    }
  },
}

export const backupOverdue: AlertRule = {
  name: 'JangadaBackupOverdue',
  severity: 'critical',
  forMs: 10_000,
  plural: 'backups are overdue',
  command: 'jangada backup ls',
  *problems({ backupTargets, commonWallMs }) {
    for (const { key: subject, dueMs, success } of backupTargets) {
      if (!isOverdue({ dueMs, success }, commonWallMs)) continue
      const description = `No backup has been completed since one was due at ${utcText(dueMs)}. Next: jangada backup ls`
      yield { subject, summary: 'a backup is overdue', description }
    }
  },
}
