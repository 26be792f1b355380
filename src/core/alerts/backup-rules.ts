/** The alert rules about backups. Their public summaries do not name the target. */
import { utcText } from '../../base/units/schedules.ts'
import type { AlertRule } from './rule.ts'

/** A backup may take this long, or three times as long as the last one. */
const overdueAfterMs = 3_600_000

export const backupFailed: AlertRule = {
  name: 'JangadaBackupFailed',
  severity: 'warning',
  forMs: 10_000,
  plural: 'backups have failed',
  command: 'jangada backup ls',
  *problems({ backupTargets }) {
    for (const { key: subject, failure, retentionFailure } of backupTargets) {
      const next = 'Next: "jangada backup ls" shows the cause. Then run "jangada backup run"'
      if (failure !== undefined) {
        const description = `The last backup has failed with ${failure.code}. ${next}`
        yield { subject, summary: 'a backup has failed', description }
      } else if (retentionFailure !== undefined) {
        const description = `Old backups were not removed (${retentionFailure.code}), so the target will fill up. ${next}`
        yield { subject, summary: 'old backups cannot be removed', description }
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
      const tookMs = success === undefined ? 0 : success.endedMs - success.startedMs
      if (commonWallMs <= dueMs + Math.max(overdueAfterMs, 3 * tookMs)) continue
      const description = `No backup has been completed since one was due at ${utcText(dueMs)}. Next: jangada backup ls`
      yield { subject, summary: 'a backup is overdue', description }
    }
  },
}
