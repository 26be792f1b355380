/** The output of the scheduler. */
import type { MachineId, UnitName } from '../../base/ids.ts'
import type { Obstacle, ObstacleKind } from './constraints/list.ts'

export type UnplaceReason =
  | { readonly kind: 'notWanted' }
  | { readonly kind: 'machineGone' }
  /** The agent has stopped the unit there, as ordered. */
  | { readonly kind: 'stopped' }
  /** The unit is also on another machine, and stays there. */
  | { readonly kind: 'duplicate' }
  | { readonly kind: 'obstacle'; readonly obstacle: Obstacle }
  /** The machine is being drained, and the unit is running elsewhere or the drain deadline has passed. */
  | { readonly kind: 'drained' }
  /** The unit has moved, and runs elsewhere. */
  | { readonly kind: 'moved' }
  /** See `Displacement`. */
  | { readonly kind: 'distrusted' }
  /** An update spreads the instances of the unit's template. */
  | { readonly kind: 'crowded' }
  /** A unit of higher priority needs the capacity. */
  | { readonly kind: 'preempted'; readonly by: UnitName }

/** Decisions must be committed in this order: every prefix of a plan satisfies the rules. */
export type Decision =
  | { readonly kind: 'place'; readonly unit: UnitName; readonly machine: MachineId }
  /** Moves a unit off a lost machine, in one transaction. */
  | {
      readonly kind: 'move'
      readonly unit: UnitName
      /** The lost machine. */
      readonly from: MachineId
      readonly machine: MachineId
      /**
       * True if the old placement stays until the unit runs on the new machine: the lost machine may come back before
       * that, with its container intact. False if the old copy is certainly dead: the old placement is then
       * removed immediately.
       */
      readonly keepsOldPlacement: boolean
    }
  /**
   * For a unit that must never run twice: the agent of `machine` stops the unit. Once it has stopped, a later
   * plan places it elsewhere.
   */
  | {
      readonly kind: 'stopFirst'
      readonly unit: UnitName
      readonly machine: MachineId
      readonly reason: UnplaceReason
    }
  /** The unit must leave `machine`. The old container runs until it is replaced: see `displaced.ts`. */
  | {
      readonly kind: 'displace'
      readonly unit: UnitName
      readonly machine: MachineId
      readonly reason: UnplaceReason
    }
  | {
      readonly kind: 'unplace'
      readonly unit: UnitName
      readonly machine: MachineId
      readonly reason: UnplaceReason
    }

/** A decision that takes a unit off a machine, without placing it on another one. */
export type Removal = Exclude<Decision, { kind: 'place' | 'move' }>

export const isRemoval = (decision: Decision): decision is Removal =>
  decision.kind !== 'place' && decision.kind !== 'move'

/** The number of machines that refused a unit, by kind of obstacle. */
export type ObstacleCounts = Readonly<Partial<Record<ObstacleKind, number>>>

export interface Plan {
  readonly decisions: readonly Decision[]
  /** The units that should be placed, but that no machine accepts now. */
  readonly unplaced: ReadonlyMap<UnitName, ObstacleCounts>
  /**
   * Whether a unit in `unplaced` is waiting to preempt other units. Those units cannot be evicted yet, because too few
   * instances of their templates run (`MinAvailable=`).
   */
  readonly waitsForCapacity: boolean
  /** False if the plan ended because of `Snapshot.decisionsMax`. Other units may then need a decision too. */
  readonly isComplete: boolean
}
