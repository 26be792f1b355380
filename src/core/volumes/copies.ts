/** Summarizes the standby copies of a set, for lists, alerts and metrics. */
import type { VolumeSet } from '../records/schemas/volume.ts'
import { parseSnapshotId } from './snapshots.ts'
import type { Machines } from './standbys.ts'

export interface CopySummary {
  readonly machine: string
  readonly machineName: string
  /** Only a ready machine can take over. */
  readonly isReady: boolean
  /** The copy has all writes before this time. Both are absent until the first copy is complete. */
  readonly takenMs?: number
  readonly ageMs?: number
  /** Why the last round has failed. */
  readonly error?: string
}

/** One summary for each standby, the newest copy first. */
export const copiesOf = (
  set: VolumeSet,
  { machine, report, nowMs }: Omit<Machines, 'domainOf'>,
): CopySummary[] =>
  set.standbys
    .map((id): CopySummary => {
      const { snapshot, error } = report(id)?.copies.find((copy) => copy.set === set.id) ?? {}
      const takenMs = snapshot === undefined ? undefined : parseSnapshotId(snapshot).takenMs
      return {
        machine: id,
        machineName: machine(id)?.name ?? id,
        isReady: machine(id)?.status === 'ready',
        ...(takenMs !== undefined && { takenMs, ageMs: Math.max(0, nowMs - takenMs) }),
        ...(error !== undefined && { error }),
      }
    })
    .toSorted((a, b) => (b.takenMs ?? 0) - (a.takenMs ?? 0))
