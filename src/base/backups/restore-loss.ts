/** What a restore would lose, and the words that the CLI and the dashboard share. */
import type { Omission } from './omissions.ts'

export interface RestoreLoss {
  readonly startedMs: number
  /** The volumes that the backup has. Absent if there are too many. */
  readonly volumes?: readonly string[]
  /** The time since the backup began. */
  readonly lossMs: number
  /** The data that the backup should have, and does not. */
  readonly lacks: readonly string[]
  /** The data that it leaves out on purpose. */
  readonly excluded: readonly string[]
  /** Those of `lacks` and `excluded` that the next backup will not have either. */
  readonly leftOut: readonly Omission[]
  /** The time since a backup of this target was last read back. */
  readonly verifiedAgoMs?: number
  readonly hasFailedVerification: boolean
  /** A later backup has failed, or is overdue. */
  readonly isBehind: boolean
  /** The target is a directory on one of the machines. */
  readonly isOnSite: boolean
}

/** Why a restore may fail, even for the data that the backup has. */
export function restoreRisks(restore: RestoreLoss): string[] {
  const risks: string[] = []
  if (restore.isOnSite)
    risks.push(
      'The backup is in a directory of one of the machines, and may be lost with them. Add a target elsewhere.',
    )
  if (restore.isBehind) risks.push('A later backup has failed, or is overdue.')
  if (restore.hasFailedVerification)
    risks.push('The last attempt to read the backup back has failed.')
  else if (restore.verifiedAgoMs === undefined) risks.push('No backup has been read back yet.')
  return risks
}
