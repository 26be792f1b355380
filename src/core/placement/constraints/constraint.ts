/**
 * One rule about the machines that may run a unit (in Kubernetes: a filter). Each rule has a file in this
 * folder, with its check, its message for `jangada why`, and its check by the plan verifier. `list.ts` has
 * all rules, in the order of the checks.
 *
 * **Two checks for one rule.** The scheduler calls `findObstacle`, and the verifier (`verify.ts`) calls
 * `findViolation`. Each implements the rule independently. They share no code, except for the comparison of names with
 * patterns and the `Replaces=` relation. So the verifier finds mistakes in `findObstacle`, and in the state and the
 * indexes that it uses. Both checks of a rule are in one file, because a change to the rule changes both.
 */
import type { MachineId, UnitName } from '../../../base/ids.ts'
import type { Needs } from '../../../base/units/resources.ts'
import type { SchedulerView, ReservingUnit, MachineState } from '../scheduler-view.ts'
import type { SchedulerMachine, SchedulerUnit } from '../types.ts'

/** `O`: the reasons for which the rule refuses a machine. Each `kind` belongs to one rule. */
export interface Constraint<O extends { readonly kind: string }> {
  /**
   * `always`: a unit that breaks the rule after it was placed is removed from its machine. `atPlacement`: the
   * rule is checked when a unit is placed, and by `obstacleAfterChange` when its file changes. Otherwise a
   * unit that is already there stays.
   */
  readonly enforced: 'always' | 'atPlacement'
  /** A short title for each kind of obstacle, as in `no machine fits: 2 Conflicts, 1 not enough memory`. */
  readonly titles: Readonly<Record<O['kind'], string>>

  /**
   * The reason why the machine is not allowed to run the unit, or undefined. A unit that is already there is no
   * obstacle to itself, and neither is a unit that this one would replace.
   *
   * The result may depend only on the unit and on what is on this machine: `index/obstacle-cache.ts` reuses
   * the result until the unit or the machine changes.
   */
  findObstacle(unit: SchedulerUnit, state: MachineState, cluster: SchedulerView): O | undefined

  /**
   * Only for rules between the units of one machine: the name patterns of the units that this unit may exclude from its
   * machine. When a matching unit is placed, `findObstacle` for that unit also considers this unit.
   */
  conflictPatterns?(unit: SchedulerUnit): readonly string[]

  /**
   * The reason why a placed unit must leave its machine after its file has changed. Only for `atPlacement` rules that
   * also apply after a file change. `before`: its needs under the old file.
   */
  obstacleAfterChange?(
    unit: SchedulerUnit,
    state: MachineState,
    cluster: SchedulerView,
    before: Needs,
  ): O | undefined

  /** Describes the obstacle in one line, for `jangada why` and `jangada unit plan`. */
  describe(obstacle: O, context: DescribeContext): string

  /**
   * What an operator can do so that the machine may run the unit. Undefined if the problem must be fixed on another
   * machine. The remedy is then shown for that machine.
   */
  remedy?(obstacle: O, context: RemedyContext): string | undefined

  /** Whether the obstacle clears without operator action, usually within minutes. */
  isTemporary?(obstacle: O): boolean

  /** Returns how the unit violates the rule on this machine, or undefined. It must use only its arguments. */
  findViolation(unit: SchedulerUnit, contents: MachineContents): string | undefined
}

export interface DescribeContext {
  /** Returns the display name of a machine. */
  readonly nameOf: (machine: MachineId) => string
  /** The unit that is refused, and its cluster, if they are known. */
  readonly refused?: { readonly unit: SchedulerUnit; readonly cluster: SchedulerView }
}

export interface RemedyContext {
  readonly unit: UnitName
  /** The name or the id of the refusing machine, for a command. */
  readonly machine: string
  readonly machineId: MachineId
}

/** A machine as the verifier sees it: plain data, and nothing from the scheduler. */
export interface MachineContents {
  readonly machine: SchedulerMachine
  /** The units that are placed there, including the unit that is checked. */
  readonly units: readonly SchedulerUnit[]
  /** The relation between replacing and replaced units. */
  readonly replacesRelation: SchedulerView['replacesRelation']
  /**
   * Units that were taken off the machine and still reserve capacity there. Empty unless the unit is newly
   * placed.
   */
  readonly leaving: readonly ReservingUnit[]
  /** Whether the volume exists only on other machines. Always false unless the unit is newly placed. */
  readonly isVolumeElsewhere: (volume: string) => boolean
  /** Whether the volume exists on this machine. Always false unless the unit is newly placed. */
  readonly isVolumeHere: (volume: string) => boolean
  /** Empty unless the unit is newly placed. */
  readonly volumesOfGroup: (group: string) => readonly string[]
  /** The unit's group just before the unit is placed. Undefined unless a unit with `Group=` is newly placed. */
  readonly group?: GroupContents | undefined
}

export interface GroupContents {
  /** The machines on which units of the group can stay. Units that have ended do not count. */
  readonly homes: ReadonlySet<MachineId>
  /** One of the group's volumes that exists only on other machines. */
  readonly volumeElsewhere: string | undefined
}

/**
 * Finds a unit on the machine that refuses the unit `name`. `reasonOf` returns the other unit's reason for refusing, or
 * undefined. If several units refuse, the result is the unit whose name sorts first, so that the result is
 * deterministic and does not depend on insertion order.
 */
export function findUnitThatRejects<T>(
  name: UnitName,
  state: MachineState,
  cluster: SchedulerView,
  reasonOf: (other: SchedulerUnit) => T | undefined,
): { readonly by: UnitName; readonly reason: T } | undefined {
  if (!cluster.patterns.matchAny(name)) return undefined
  let first: { readonly by: UnitName; readonly reason: T } | undefined
  for (const other of state.unitsWithConflicts) {
    if (other.name === name || (first !== undefined && first.by < other.name)) continue
    const reason = reasonOf(other)
    if (reason !== undefined) first = { by: other.name, reason }
  }
  return first
}
