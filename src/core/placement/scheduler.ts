/**
 * A scheduler that keeps its state between plans. The caller reports what has changed, and the cost of a plan
 * grows with the changes. For the same cluster, it makes the same plans as the stateless `plan` function.
 */
import type { MachineId, UnitName } from '../../base/ids.ts'
import { runWithoutYielding } from '../../base/concurrency/parts.ts'
import { SchedulerState } from './scheduler-state.ts'
import { type PlanInput, planFrom } from './plan.ts'
import { Explainer, type MachineReason } from './explain.ts'
import { lacksCapacity } from './constraints/capacity.ts'
import { ObstacleCache } from './index/obstacle-cache.ts'
import type { ReplacesRelation } from './constraints/replaces.ts'
import { needsNewHome } from './search.ts'
import type { ObstacleCounts, Plan } from './decisions.ts'
import type {
  SchedulerLeavingUnit,
  SchedulerMachine,
  SchedulerPlacement,
  SchedulerUnit,
  SchedulerVolume,
} from './types.ts'

type PlacementRef = Pick<SchedulerPlacement, 'unit' | 'machine'>

/** New and changed items. The `*Gone` fields list the removed items. */
export interface Changes {
  readonly machines?: Iterable<SchedulerMachine>
  readonly machinesGone?: Iterable<MachineId>
  readonly units?: Iterable<SchedulerUnit>
  readonly unitsGone?: Iterable<UnitName>
  readonly placements?: Iterable<SchedulerPlacement>
  readonly placementsGone?: Iterable<PlacementRef>
  readonly leaving?: Iterable<SchedulerLeavingUnit>
  readonly leavingGone?: Iterable<PlacementRef>
  readonly volumes?: Iterable<SchedulerVolume>
  readonly volumesGone?: Iterable<SchedulerVolume>
}

export class Scheduler {
  readonly #cluster = new SchedulerState()
  readonly #obstacleCache = new ObstacleCache(this.#cluster)
  readonly #unplaced = new Map<UnitName, ObstacleCounts>()

  /** Applies the changes. Passing an item that has not changed is harmless. */
  update(changes: Changes): void {
    for (const unit of changes.unitsGone ?? []) this.#cluster.removeUnit(unit)
    for (const machine of changes.machinesGone ?? []) this.#cluster.removeMachine(machine)
    for (const unit of changes.units ?? []) this.#cluster.setUnit(unit)
    for (const machine of changes.machines ?? []) this.#cluster.setMachine(machine)
    for (const placement of changes.placementsGone ?? []) this.#cluster.removePlacement(placement)
    for (const placement of changes.placements ?? []) this.#cluster.setPlacement(placement)
    for (const gone of changes.leavingGone ?? []) this.#cluster.removeLeaving(gone)
    for (const leaving of changes.leaving ?? []) this.#cluster.setLeaving(leaving)
    for (const gone of changes.volumesGone ?? []) this.#cluster.volumes.removeRecord(gone)
    for (const volume of changes.volumes ?? []) this.#cluster.volumes.addRecord(volume)
  }

  /**
   * Assumes that the whole plan is carried out. Before the next plan, the caller must report the actual state of every
   * placement that this plan changes, including whether its unit is leaving. The next plan mutates the `unplaced`
   * map of the returned plan.
   */
  plan(input: PlanInput): Plan {
    return runWithoutYielding(this.planYielding(input))
  }

  /** Like `plan`, but yields where the caller can do other work. Do not use the scheduler while it is paused. */
  planYielding(input: PlanInput): Generator<undefined, Plan> {
    return planFrom(
      { cluster: this.#cluster, obstacleCache: this.#obstacleCache, unplaced: this.#unplaced },
      input,
    )
  }

  /**
   * The placements for which the next plan needs to know whether the unit runs, or has stopped:
   * - placements of units that are on several machines, except global units
   * - placements of units that have to stop before they start elsewhere
   * - displaced placements, and their replacements
   * - placements of groups that need another machine
   * - placements of units with `MinAvailable=`, while a unit moves or needs capacity
   */
  placementsToCheck(): readonly PlacementRef[] {
    const { unitSets, stoppingPlacements, hasDrainsOrMoves } = this.#cluster
    const mayFreeCapacity =
      hasDrainsOrMoves || unitSets.needingMachine.some((unit) => this.#mayLackCapacity(unit))
    const units = new Set([
      ...unitSets.onSeveralMachines,
      ...[...this.#cluster.displacedPlacements].flatMap(
        ({ unit }) => this.#cluster.unit(unit) ?? [],
      ),
      ...this.#unitsNeedingNewHome(),
      ...(mayFreeCapacity ? unitSets.withMinAvailable : []),
    ])
    const placements = [...units].flatMap(({ name }) =>
      [...this.#cluster.machinesOf(name)].map((machine) => ({ unit: name, machine })),
    )
    return [...placements, ...stoppingPlacements.values(), ...this.#cluster.displacedPlacements]
  }

  #unitsNeedingNewHome(): readonly SchedulerUnit[] {
    const cluster = this.#cluster
    return cluster.groups.incomplete.flatMap((members) =>
      members.some((unit) => cluster.needsMachine(unit) && needsNewHome(unit, cluster))
        ? members
        : [],
    )
  }

  /** False when the last plan has found that more capacity would not help the unit. */
  #mayLackCapacity({ name }: SchedulerUnit): boolean {
    const counts = this.#unplaced.get(name)
    return counts === undefined || lacksCapacity(counts)
  }

  /**
   * Whether the plan waits for an event that `Changes` does not report, such as the start of a replacement. The
   * caller then has to plan again after a while.
   */
  get needsRecheck(): boolean {
    const { unitSets, stoppingPlacements, movingPlacements, machines } = this.#cluster
    const isReady = (id: MachineId): boolean => machines.get(id)?.machine.status === 'ready'
    const onSeveralMachines = unitSets.onSeveralMachines.values()
    const isReplacementAwaited = onSeveralMachines.some(({ name }) =>
      [...this.machinesOf(name)].some(isReady),
    )
    if (!this.#cluster.displacedPlacements.isEmpty || this.#unitsNeedingNewHome().length > 0)
      return true
    return stoppingPlacements.size > 0 || movingPlacements.size > 0 || isReplacementAwaited
  }

  /** See `Explainer.why`. Undefined for an unknown unit. */
  why(name: string, nameOf: (machine: MachineId) => string): MachineReason[] | undefined {
    const unit = this.#cluster.unit(name as UnitName)
    return unit && new Explainer(this.#cluster).why(unit, nameOf)
  }

  /** Which unit replaces which, among all units. */
  get replacesRelation(): ReplacesRelation {
    return this.#cluster.replacesRelation
  }

  machinesOf(unit: UnitName): ReadonlySet<MachineId> {
    return this.#cluster.machinesOf(unit)
  }
}
