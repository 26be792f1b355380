/** Says what a restore would lose, if all machines were gone for good. */
import { isAccepted } from '../../base/backups/omissions.ts'
import { isOverdue } from '../../base/backups/overdue.ts'
import type { BackupTarget } from '../records/schemas/backup.ts'
import type { VolumeRecord } from '../records/schemas/unit.ts'
import { coverageOf, type DataUser, findUnsavedData } from './coverage.ts'

interface Data {
  readonly volumes: readonly VolumeRecord[]
  readonly users: readonly DataUser[]
}

interface RestoreLoss {
  /** The time since the backup began. */
  readonly lossMs: number
  /** The data that the backup should have, and does not. */
  readonly lacks: string[]
  /** The data that it leaves out on purpose. */
  readonly excluded: string[]
  /** The time since a backup of this target was last read back. */
  readonly verifiedAgoMs?: number
  readonly hasFailedVerification: boolean
  /** A later backup has failed, or is overdue. */
  readonly isBehind: boolean
  /** The target is a directory on one of the machines. */
  readonly isOnSite: boolean
}

/** A restore reads one target, so the result is that of the best one. Undefined if no target has a backup. */
export function predictRestore(
  targets: readonly BackupTarget[],
  data: Data,
  nowMs: number,
): RestoreLoss | undefined {
  const since = (atMs: number): number => Math.max(0, Math.ceil(nowMs - atMs))
  const losses = targets.flatMap((target): RestoreLoss[] => {
    const { success, verification, machine } = target
    if (success === undefined) return []
    const { volumes, leftOut } = findUnsavedData([target], data.volumes, data.users)
    const verifiedMs = verification?.succeededMs
    return [
      {
        lossMs: since(success.startedMs),
        lacks: [...volumes, ...leftOut.map(({ name }) => name)],
        excluded: excludedBy(target, data),
        ...(verifiedMs !== undefined && { verifiedAgoMs: since(verifiedMs) }),
        hasFailedVerification: verification?.failure !== undefined,
        isBehind: target.failure !== undefined || isOverdue(target, nowMs),
        isOnSite: machine !== undefined,
      },
    ]
  })
  return losses.toSorted(
    (a, b) =>
      Number(a.isOnSite) - Number(b.isOnSite) ||
      Number(a.hasFailedVerification) - Number(b.hasFailedVerification) ||
      Number(a.verifiedAgoMs === undefined) - Number(b.verifiedAgoMs === undefined) ||
      Number(a.isBehind) - Number(b.isBehind) ||
      a.lacks.length + a.excluded.length - (b.lacks.length + b.excluded.length) ||
      a.lossMs - b.lossMs,
  )[0]
}

function excludedBy({ settings }: BackupTarget, { volumes, users }: Data): string[] {
  const recorded = volumes.map(({ name }) => ({ name, isOrphaned: false }))
  return coverageOf(settings, recorded, users)
    .leftOut.filter(isAccepted)
    .map(({ name }) => name)
}
