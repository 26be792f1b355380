/** Says what a restore would lose, if all machines were gone for good. */
import { isAccepted, type Omission } from '../../base/backups/omissions.ts'
import { isOverdue } from '../../base/backups/overdue.ts'
import type { RestoreLoss } from '../../base/backups/restore-loss.ts'
import type { BackupTarget } from '../records/schemas/backup.ts'
import type { VolumeRecord } from '../records/schemas/unit.ts'
import { coverageOf, type DataUser, findUnsavedData } from './coverage.ts'

interface Data {
  readonly volumes: readonly VolumeRecord[]
  readonly users: readonly DataUser[]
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
    const excluded = leftOutBy(target, data).filter(isAccepted)
    const verifiedMs = verification?.succeededMs
    return [
      {
        startedMs: success.startedMs,
        ...(success.volumes && { volumes: success.volumes }),
        lossMs: since(success.startedMs),
        lacks: [...volumes, ...leftOut.map(({ name }) => name)],
        excluded: excluded.map(({ name }) => name),
        leftOut: [...leftOut, ...excluded],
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

function leftOutBy({ settings }: BackupTarget, { volumes, users }: Data): readonly Omission[] {
  const recorded = volumes.map(({ name }) => ({ name, isOrphaned: false }))
  return coverageOf(settings, recorded, users).leftOut
}
