/** The state of backups for the scope `read`, which may not see the addresses of targets. */
import type { BackupTarget } from '../../../core/records/schemas/backup.ts'
import { boolean, namedSchema, time } from '../fields.ts'
import { nullable, type Shape } from '../responses.ts'

export const backupSummarySchema = namedSchema('BackupSummary', 'The backups to one target.', {
  startedMs: nullable(time('When the last successful backup began.')),
  verifiedMs: nullable(time('When a verification last succeeded.')),
  hasFailed: boolean('The last backup, verification or removal of old backups has failed.'),
})
export type BackupSummary = Shape<typeof backupSummarySchema>

export function backupSummary(target: BackupTarget): BackupSummary {
  const { success, failure, retentionFailure, verification } = target
  return {
    startedMs: success?.startedMs ?? null,
    verifiedMs: verification?.succeededMs ?? null,
    hasFailed: (failure ?? verification?.failure ?? retentionFailure) !== undefined,
  }
}
