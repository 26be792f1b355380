/** The input of the scheduler. Plain data: the caller reads it from the store. */
import type { Architecture } from '../../base/machines/architecture.ts'
import type { MachineId, UnitName } from '../../base/ids.ts'
import type { Capacity, Needs } from '../../base/units/resources.ts'
import type { PlacementRules } from '../../base/units/placement-rules.ts'
import type { ConditionType } from '../records/schemas/machine.ts'

export interface SchedulerMachine {
  readonly id: MachineId
  readonly metadata: Readonly<Record<string, string>>
  /** `lost`: no unit is placed there, and units that can run elsewhere are moved. */
  readonly status: 'ready' | 'lost'
  /**
   * `replacing`: no unit is placed there, and each unit leaves once its replacement runs elsewhere. `now`:
   * units leave immediately. Global units stay. `constraints/drain.ts` has the exceptions.
   */
  readonly drain: 'none' | 'replacing' | 'now'
  /** The deadline has passed by the wall clock. A new leader counts it down again, but restarts no unit there. */
  readonly isDrainOverdue?: true
  /** The drain no longer waits for the instances of jobs to finish. They move like other units. */
  readonly movesJobInstances?: true
  /** `switchingOff`: the machine is ready, but gets no units. `off` and `waking`: its status is `lost`. */
  readonly power?: 'switchingOff' | 'off' | 'waking'
  readonly capacity: Capacity
  readonly architecture: Architecture
  /** The machine can run host units: units that its systemd runs outside a container. */
  readonly hasSystemd?: true
  /** The paths of the machine's devices. Absent if they are unknown; see `constraints/devices.ts`. */
  readonly devices?: readonly string[]
  /** The container engine does not answer; see `constraints/engine-ready.ts`. */
  readonly engineDown?: true
  /** The container engine cannot write to its disk; see `constraints/readonly-filesystem.ts`. */
  readonly readonlyFilesystem?: true
  /**
   * The conditions that make the machine the last resort, such as `DiskPressure`; see `compareConditions` in
   * `ranking.ts`. Never empty.
   */
  readonly lastResortConditions?: readonly ConditionType[]
}

/** Returns the machine as it would be after waking. Assumes that a boot clears any fault of its engine or disk. */
export function asWoken(machine: SchedulerMachine): SchedulerMachine {
  const { power: _power, engineDown: _engine, readonlyFilesystem: _disk, ...rest } = machine
  return { ...rest, status: 'ready' }
}

/** The part of a crash record that affects placement. */
export interface Crashes {
  /** With `pause`, the unit waits for a while. With `startLimitHit`, it waits until an operator starts it. */
  readonly hold: 'none' | 'pause' | 'startLimitHit'
  /** Keyed by machine: the number of recent placements that failed there. */
  readonly failedOn: ReadonlyMap<MachineId, number>
}

/** A unit whose desired state is `loaded` or `launched`, or was until the latest change. */
export interface SchedulerUnit {
  readonly name: UnitName
  /** Whether the unit should be on a machine. */
  readonly wanted: boolean
  /** The unit is not wanted only because an operation has locked this volume (`core/volumes`). */
  readonly lockedVolume?: string
  /** Only in a question to `Explainer`: the unit's volumes would be on whichever machine it gets. */
  readonly bringsVolumes?: true
  readonly rules: PlacementRules
  readonly needs: Needs
  /** The unit runs a part of a batch job. It ends by itself, and a move discards its work. */
  readonly isJobInstance?: true
  /** The container of `compose run`. */
  readonly isOneOff?: true
  /** The machines that the unit's job excludes; see `constraints/job-exclusion.ts`. */
  readonly excludedByJob?: readonly MachineId[]
  /** Set if the unit was in a crash loop recently, or is a job instance whose previous attempt has failed. */
  readonly crashes?: Crashes
  /**
   * The machine where the unit ended permanently. No agent starts the unit again, and its placement normally stays
   * there. If other units follow it (`MachineOf=`), its placement moves with them. The placement of a job instance
   * never moves.
   */
  readonly endedOnMachine?: MachineId
}

/** A placement whose unit file has changed since the unit was placed, or whose machine has lost a label that it needs. */
export interface ChangedPlacement {
  readonly unit: UnitName
  readonly machine: MachineId
  /** The needs with which the unit was placed, before its file changed. */
  readonly previousNeeds: Needs
  readonly isDisplaceable: boolean
  readonly mayMove: boolean
}

/**
 * A placement is *displaced* when its machine may no longer run its unit (`displaced.ts`). Its stages:
 * - `begun`: the unit gets no other machine yet, because the old container's reservation is not recorded.
 * - `replacing`: the unit may be placed on another machine.
 * - `unchanged`: likewise, but the container has the unit's current file. It runs until its replacement does.
 * - `replaced`: the new container has taken over.
 * - `stopped`: the old container has ended before the new one took over.
 * - `distrusted`: the machine has lost a restricted label that the old container's file needs. It stops at once.
 */
export type Displacement =
  'begun' | 'replacing' | 'unchanged' | 'replaced' | 'stopped' | 'distrusted'

export interface SchedulerPlacement {
  readonly unit: UnitName
  readonly machine: MachineId
  /**
   * Whether the unit is running on this machine. Set only for the placements that
   * `Scheduler.placementsToCheck` returns.
   */
  readonly isRunning?: boolean
  /** The unit is not running on this machine, because its image is missing or it keeps failing. */
  readonly isDown?: boolean
  /** The machine has started the unit, which has not failed for good, or waits only for another unit to do so. */
  readonly hasStarted?: boolean
  /** The container can be displaced, and has no volume, not even one that only its image declares. */
  readonly isPortable?: boolean
  /**
   * The unit is being moved, although its machine is not being drained. It leaves once its replacement is
   * running.
   */
  readonly isMoving?: boolean
  /**
   * The needs with which the unit was placed, if its file has changed since, or its machine has lost a label that it
   * needs. Any additional needs of the new file are checked as for a new unit.
   */
  readonly previousNeeds?: Needs
  /** The container can keep running if the unit must leave. Set only if `previousNeeds` is set. */
  readonly isDisplaceable?: true
  /** The rolling update may move the unit to spread its service (`crowding.ts`). */
  readonly mayMove?: true
  readonly displaced?: Displacement
  /** Only for a unit that must never run twice; see `constraints/fencing.ts`. */
  readonly fence?: {
    /**
     * The agent must stop the unit there permanently. The placement remains only because a copy of the unit may
     * still run there.
     */
    readonly isLeaving: boolean
    /** No copy of the unit runs there any more, and none will. */
    readonly hasStopped: boolean
  }
}

/** A unit that was taken off a machine. Its needs stay reserved there until its container is gone. */
export interface SchedulerLeavingUnit {
  readonly unit: UnitName
  readonly machine: MachineId
  readonly needs: Needs
}

/** The machine that has a volume. A new volume is created on the machine of the first unit that uses it. */
export interface SchedulerVolume {
  readonly name: string
  readonly machine: MachineId
}

/**
 * The cluster at one moment, as the input of a plan. Templates are not in `units`, because they never run.
 * The plan removes placements of unknown units.
 */
export interface Snapshot {
  readonly machines: readonly SchedulerMachine[]
  readonly units: readonly SchedulerUnit[]
  readonly placements: readonly SchedulerPlacement[]
  /** How many units may move off lost machines now; undefined: all. Higher priorities come first. */
  readonly movesMax?: number
  /**
   * The plan ends after this many decisions, or a few more. The next plan makes the remaining decisions.
   * Undefined if there is no limit.
   */
  readonly decisionsMax?: number
  /** Units that were taken off a machine and have not been placed there again. */
  readonly leaving?: readonly SchedulerLeavingUnit[]
  readonly volumes?: readonly SchedulerVolume[]
}
