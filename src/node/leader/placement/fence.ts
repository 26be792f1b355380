/**
 * Handles the `fence` field in the placements of units that must never run twice (`Fencing=stop`). When a machine is
 * cut off from the cluster, its *fencer* process kills these units, so that they can safely start elsewhere.
 */
import { type MachineId, type UnitName, machineId } from '../../../base/ids.ts'
import type { FencingTimes } from '../../../base/units/fencing-times.ts'
import { machines, placements, states } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { PlacementRecord } from '../../../core/records/schemas/unit.ts'
import { fencingTimesOf, type PlacementRules } from '../../../base/units/placement-rules.ts'
import type { Compare, Operation } from '../../../core/store/types.ts'
import { needsAgentReport } from '../../cluster-state/left-machines.ts'
import { unchanged } from '../../cluster-state/record-access.ts'
import type { RecordView } from '../../cluster-state/record-view.ts'

/**
 * The `fence` field of a placement: present if the unit must never run twice. The new fence is marked as `changed`
 * if it is stricter than before, because the agent might not have seen it yet. Stricter means that `currentPlacement`
 * either has no fence, or has a longer time.
 */
export function fenceOf(
  rules: PlacementRules | undefined,
  currentPlacement?: PlacementRecord,
): Pick<PlacementRecord, 'fence'> {
  const times = rules && fencingTimesOf(rules)
  if (times === undefined) return {}
  const { timeoutMs = Infinity, graceMs = Infinity } = currentPlacement?.fence ?? {}
  const isStricter =
    currentPlacement !== undefined && (timeoutMs > times.timeoutMs || graceMs > times.graceMs)
  const changed = isStricter || currentPlacement?.fence?.changed === true
  return { fence: { ...times, ...(changed && { changed: true as const }) } }
}

/**
 * Tells the agent to stop the unit permanently. The placement stays until the agent reports that the unit has
 * stopped.
 */
export function stopPermanently({ value }: Stored<PlacementRecord>): Operation {
  const times = value.fence ?? ({ timeoutMs: 0, graceMs: 0, changed: true } as const)
  const fence = { ...times, leaving: true } as const
  return placements.put({ ...value, desired: 'loaded', fence }, value.machine, value.unit)
}

/** Deletes the placement, and the unit state that the machine last reported. */
export const deletePlacement = (machine: string, unit: string): Operation[] => [
  { kind: 'delete', key: placements.key(machine, unit) },
  { kind: 'delete', key: states.key(machine, unit) },
]

/**
 * For a machine that is not ready: the time until its fencer is guaranteed to have stopped a unit with these times.
 */
export type MsUntilFenced = (machine: MachineId, times: FencingTimes) => number

/** Decides when the units on lost or removed machines have certainly stopped. */
export class Fences {
  readonly #machines: Pick<RecordView<MachineRecord, [string]>, 'get'>
  readonly #placements: Pick<RecordView<PlacementRecord, [string, string]>, 'get'>
  readonly #msUntilFenced: MsUntilFenced

  constructor(
    machineRecords: Pick<RecordView<MachineRecord, [string]>, 'get'>,
    placementRecords: Pick<RecordView<PlacementRecord, [string, string]>, 'get'>,
    msUntilFenced: MsUntilFenced,
  ) {
    this.#machines = machineRecords
    this.#placements = placementRecords
    this.#msUntilFenced = msUntilFenced
  }

  /**
   * How long until the unit has certainly stopped on the machine of this placement. Undefined if the machine
   * is ready, if the unit has stopped already, or if the placement has no fence.
   */
  msUntilStopped({ fence, machine }: PlacementRecord): number | undefined {
    if (fence === undefined || this.#isReady(machine) || this.#wasSeenOff(machine)) return undefined
    const leftMs = this.#msUntilFenced(machineId(machine), fence)
    return leftMs > 0 ? leftMs : undefined
  }

  /**
   * Whether the unit has certainly stopped on the machine of this placement. `isOldFileGone` is the result
   * of `hasReplacedOldFile`.
   */
  hasStopped(placement: PlacementRecord, isOldFileGone: boolean): boolean {
    const { fence, machine } = placement
    if (fence === undefined || this.#isReady(machine)) return false
    if (this.#wasSeenOff(machine)) return true
    if (needsAgentReport(placement, isOldFileGone)) return false
    return this.msUntilStopped(placement) === undefined
  }

  /**
   * Transaction compares that fail if the machine comes back before the commit. A machine that is back keeps running
   * its units, so their placements must not be removed.
   */
  machineUnchangedGuards(machine: MachineId, unit: UnitName): Compare[] {
    const usesFencing = this.#placements.get(machine, unit)?.value.fence !== undefined
    return usesFencing ? [unchanged(machines.key(machine), this.#machines.get(machine))] : []
  }

  #wasSeenOff(machine: string): boolean {
    return this.#machines.get(machine)?.value.seenOff === true
  }

  #isReady(machine: string): boolean {
    return this.#machines.get(machine)?.value.status === 'ready'
  }
}
