/** Summarizes the standby copies of a set, for lists, alerts and metrics. */
import { writingMsMax } from '../../base/units/fencing-times.ts'
import { defaultMaxLossMs, type VolumePolicy } from '../../base/units/volume-policy.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { VolumeRecord } from '../records/schemas/unit.ts'
import type { VolumeOperation, VolumeSet, VolumeStoreReport } from '../records/schemas/volume.ts'
import { parseSnapshotId } from './snapshots.ts'
import { canTakeOver, type Machines } from './standbys.ts'

export interface CopySummary {
  readonly machine: string
  readonly machineName: string
  /** Only a ready machine whose pool is not broken can take over. */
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
        isReady: canTakeOver(machine(id)),
        ...(takenMs !== undefined && { takenMs, ageMs: Math.max(0, nowMs - takenMs) }),
        ...(error !== undefined && { error }),
      }
    })
    .toSorted((a, b) => (b.takenMs ?? 0) - (a.takenMs ?? 0))

interface Copies {
  readonly policy: VolumePolicy
  readonly standbys: readonly CopySummary[]
}

/** An older copy is too old. A policy would not fail over to it. */
export const copyAgeMsMax = ({ failover, intervalMs }: VolumePolicy): number =>
  failover === undefined
    ? defaultMaxLossMs(intervalMs)
    : failover.maxLossMs - Math.ceil(writingMsMax({ intervalMs, failover }))

/** How many of the copies that the policy asks for are too old, or do not exist. */
export function missingCopiesOf({ policy, standbys }: Copies): number {
  const recent = standbys.filter(({ ageMs = Infinity }) => ageMs <= copyAgeMsMax(policy))
  return Math.max(0, policy.copies - 1 - recent.length)
}

export type CopyState = 'recent' | 'first-copy' | 'too-few' | 'stale'

export function copyStateOf(copies: Copies): CopyState {
  const { policy, standbys } = copies
  const missing = missingCopiesOf(copies)
  if (missing === 0) return 'recent'
  const arriving = standbys.filter(
    ({ isReady, ageMs, error }) => isReady && (ageMs ?? error) === undefined,
  )
  if (arriving.length >= missing) return 'first-copy'
  return standbys.length < policy.copies - 1 ? 'too-few' : 'stale'
}

/** What alerts and metrics read. `unitOf` returns the unit that has created the first of these volumes, or ''. */
export function volumeFactsOf(records: {
  readonly volumes: readonly VolumeRecord[]
  readonly sets: readonly VolumeSet[]
  readonly operations: readonly VolumeOperation[]
  readonly reports: readonly VolumeStoreReport[]
  readonly machines: readonly MachineRecord[]
  readonly nowMs: number
}) {
  const { sets, operations, reports, nowMs } = records
  const machines = new Map(records.machines.map((each) => [each.id, each]))
  const byMachine = new Map(reports.map((each) => [each.machine, each]))
  const units = new Map(records.volumes.map(({ name, unit }) => [name, unit]))
  return {
    sets,
    operations,
    reports,
    nowMs,
    machine: (id: string) => machines.get(id),
    report: (id: string) => byMachine.get(id),
    unitOf: ([first = '']: readonly string[]) => units.get(first) ?? '',
  }
}
export type VolumeFacts = ReturnType<typeof volumeFactsOf>

/** The sets of which the machine is the owner or a standby, and whose copies are all current. */
export const currentSetsOn = (
  sets: readonly VolumeSet[],
  id: string,
  machines: Omit<Machines, 'domainOf'>,
): VolumeSet[] =>
  sets
    .filter(({ owner, standbys }) => owner === id || standbys.includes(id))
    .filter((set) =>
      copiesOf(set, machines).every(
        ({ ageMs = Infinity, error }) => error === undefined && ageMs <= copyAgeMsMax(set.policy),
      ),
    )

/** A set whose copy on this standby has not caught up since the machine came back. */
export function findLaggingSet(
  sets: readonly VolumeSet[],
  standby: string,
  machines: Omit<Machines, 'domainOf'>,
): VolumeSet | undefined {
  const backMs = machines.machine(standby)?.statusSinceMs ?? 0
  return sets.find((set) => {
    if (!set.standbys.includes(standby) || machines.machine(set.owner)?.status !== 'ready')
      return false
    const [copy] = copiesOf({ ...set, standbys: [standby] }, machines)
    const { takenMs = 0, ageMs = Infinity, error } = copy ?? {}
    const limitMs = takenMs < backMs ? set.policy.intervalMs : copyAgeMsMax(set.policy)
    return error !== undefined || ageMs > limitMs
  })
}
