/**
 * Each plan that the leader makes equals the plan that a new scheduler would make from scratch, and breaks no placement
 * rule. The leader keeps one scheduler for its whole term, so this file monkey-patches the methods of `Scheduler` to
 * record their input.
 */
import { plan as planFromScratch, type PlanInput } from '../../../src/core/placement/plan.ts'
import { type Changes, Scheduler } from '../../../src/core/placement/scheduler.ts'
import type { Plan } from '../../../src/core/placement/decisions.ts'
import type { Snapshot } from '../../../src/core/placement/types.ts'
import { violationsOf } from '../../../src/core/placement/verify.ts'
import { placementKeyOf } from '../../../src/node/cluster-state/placement-keys.ts'
import { assertHolds, type Invariant } from './invariant.ts'

const name = 'incremental plans'

/** The complete input of one scheduler, collected from its `update` calls. */
class SchedulerInput {
  readonly #machines = new Map<string, Snapshot['machines'][number]>()
  readonly #units = new Map<string, Snapshot['units'][number]>()
  readonly #placements = new Map<string, Snapshot['placements'][number]>()
  readonly #leaving = new Map<string, NonNullable<Snapshot['leaving']>[number]>()
  readonly #volumes = new Map<string, NonNullable<Snapshot['volumes']>[number]>()

  update(changes: Changes): void {
    for (const id of changes.machinesGone ?? []) this.#machines.delete(id)
    for (const each of changes.machines ?? []) this.#machines.set(each.id, each)
    for (const unit of changes.unitsGone ?? []) this.#units.delete(unit)
    for (const each of changes.units ?? []) this.#units.set(each.name, each)
    for (const gone of changes.placementsGone ?? []) this.#placements.delete(placementKeyOf(gone))
    for (const each of changes.placements ?? []) this.#placements.set(placementKeyOf(each), each)
    for (const gone of changes.leavingGone ?? []) this.#leaving.delete(placementKeyOf(gone))
    for (const each of changes.leaving ?? []) this.#leaving.set(placementKeyOf(each), each)
    for (const gone of changes.volumesGone ?? []) this.#volumes.delete(JSON.stringify(gone))
    for (const each of changes.volumes ?? []) this.#volumes.set(JSON.stringify(each), each)
  }

  snapshot(input: PlanInput): Snapshot {
    const { runStates, downPlacements, movesMax, decisionsMax } = input
    return {
      machines: [...this.#machines.values()],
      units: [...this.#units.values()],
      placements: [...this.#placements].map(([place, placement]) => {
        const isRunning = runStates.get(place)
        return {
          ...placement,
          ...(isRunning !== undefined && { isRunning }),
          ...(downPlacements?.has(place) === true && { isDown: true }),
          ...(input.startedPlacements?.has(place) === true && { hasStarted: true }),
          ...(input.portablePlacements?.has(place) === true && { isPortable: true }),
        }
      }),
      leaving: [...this.#leaving.values()],
      volumes: [...this.#volumes.values()],
      ...(movesMax !== undefined && { movesMax }),
      ...(decisionsMax !== undefined && { decisionsMax }),
    }
  }
}

const inputs = new WeakMap<Scheduler, SchedulerInput>()
/** Describes the first wrong plan in the current simulation. */
let failure: string | undefined

const methods = Scheduler.prototype
const update = Reflect.get(methods, 'update')
const planYielding = Reflect.get(methods, 'planYielding')

const recordingUpdate: Scheduler['update'] = function (this: Scheduler, changes) {
  const all = inputs.get(this) ?? new SchedulerInput()
  inputs.set(this, all)
  all.update(changes)
  update.call(this, changes)
}

const checkedPlanYielding: Scheduler['planYielding'] = function* (this: Scheduler, planInput) {
  const snapshot = (inputs.get(this) ?? new SchedulerInput()).snapshot(planInput)
  const result = yield* planYielding.call(this, planInput)
  const expected = textOf(planFromScratch(snapshot))
  if (textOf(result) !== expected) failure ??= `${textOf(result)} is not ${expected}`
  const [violation] = violationsOf(snapshot, result.decisions)
  if (violation !== undefined) failure ??= `a plan breaks a rule: ${JSON.stringify(violation)}`
  return result
}

/** Serializes a plan for comparison. Omits the unplaced units of an incomplete plan, because that list may change. */
const textOf = ({ decisions, unplaced, isComplete }: Plan): string =>
  JSON.stringify([decisions, isComplete && [...unplaced].toSorted(([a], [b]) => (a < b ? -1 : 1))])

export function incrementalPlans(): Invariant {
  // Patch `Scheduler` here, not at import time. Otherwise a test that only imports a helper would also affect the
  // scheduler's tests, which share its process.
  methods.update = recordingUpdate
  methods.planYielding = checkedPlanYielding
  failure = undefined
  return {
    name,
    always: () => assertHolds(failure === undefined, name, failure ?? ''),
  }
}
