/**
 * Makes the placement plan: on which machine each unit runs. Planning repeats fleet's two passes (fleet
 * `engine/reconciler.go`) until nothing changes, so that a single plan can place both a unit and the peer that it must
 * run next to (`MachineOf=`). Planning is pure: the same snapshot gives the same plan.
 *
 * Differences from fleet:
 * - A unit on a lost machine keeps its placement until another machine can run it. A machine that comes back
 *   therefore still has its units.
 * - A unit evicted by `Replaces=` is placed only where it may run. Otherwise it waits.
 */
import { assert } from '../../base/assert.ts'
import type { MachineId, UnitName } from '../../base/ids.ts'
import { forEachYielding, runWithoutYielding, sortYielding } from '../../base/concurrency/parts.ts'
import { Availability } from './availability.ts'
import { lessCrowdedMachine } from './crowding.ts'
import {
  finishedDisplacements,
  placementsPastDrainDeadline,
  placedUnitsLowestFirst,
  placementsUnderOlderFile,
  unwantedPlacements,
} from './placements-to-check.ts'
import type { MachineState } from './scheduler-view.ts'
import { schedulerStateYielding, type SchedulerState } from './scheduler-state.ts'
import { byPlacementOrder } from './order.ts'
import { lacksCapacity } from './constraints/capacity.ts'
import type { Preemption } from './preemption.ts'
import { ObstacleCache } from './index/obstacle-cache.ts'
import {
  isCausedByNeighbours,
  type Obstacle,
  obstacleAfterChange,
  obstacleOf,
} from './constraints/list.ts'
import { victimsOf } from './constraints/replaces.ts'
import {
  bestHomeFor,
  bestMachineFor,
  lostMachineOf,
  needsNewHome,
  newHomeAtVolume,
} from './search.ts'
import { Retention } from './retention.ts'
import type { Decision, ObstacleCounts, Plan, UnplaceReason } from './decisions.ts'
import type { SchedulerUnit, Snapshot } from './types.ts'

/**
 * The maximum number of rounds in one plan. Units with `MachineOf=` or `Replaces=` that need more rounds wait for the
 * next plan.
 */
const maxRounds = 64
/** After this many machines have refused a unit, the scheduler checks whether all machines refuse it. */
const refusalsBeforeFullCheck = 16
/**
 * The share of `Snapshot.decisionsMax` that may be spent on removing the placements of units that should no longer run.
 * These removals come first. Without the cap, the units of a lost machine might have to wait behind 100,000 removals.
 */
const unwantedShare = 1 / 16

export const plan = (snapshot: Snapshot): Plan => runWithoutYielding(planYielding(snapshot))

/** Like `plan`, but yields where the caller can do other work. The snapshot must not change meanwhile. */
export function* planYielding(snapshot: Snapshot): Generator<undefined, Plan> {
  const cluster = yield* schedulerStateYielding(snapshot)
  const state = {
    cluster,
    obstacleCache: new ObstacleCache(cluster),
    unplaced: new Map<UnitName, ObstacleCounts>(),
  }
  const runStates = new Map(
    snapshot.placements.flatMap((each) =>
      each.isRunning === undefined
        ? []
        : [[`${each.machine}/${each.unit}`, each.isRunning] as const],
    ),
  )
  const keysWith = (flag: 'isDown' | 'hasStarted' | 'isPortable'): Set<string> =>
    new Set(
      snapshot.placements
        .filter((each) => each[flag])
        .map(({ machine, unit }) => `${machine}/${unit}`),
    )
  const { movesMax, decisionsMax } = snapshot
  return yield* planFrom(state, {
    runStates,
    downPlacements: keysWith('isDown'),
    startedPlacements: keysWith('hasStarted'),
    portablePlacements: keysWith('isPortable'),
    movesMax,
    decisionsMax,
  })
}

/** The state that is kept from one plan to the next, and updated with each change. */
export interface PlanningState {
  readonly cluster: SchedulerState
  readonly obstacleCache: ObstacleCache
  readonly unplaced: Map<UnitName, ObstacleCounts>
}

/** The input that is valid for one plan only. */
export interface PlanInput {
  /** As `SchedulerPlacement.isRunning`, by `machine/unit`. */
  readonly runStates: ReadonlyMap<string, boolean>
  /** Keyed by `machine/unit`: the placements for which `SchedulerPlacement.isDown` is true. */
  readonly downPlacements?: ReadonlySet<string>
  /** Likewise for `hasStarted` and `isPortable`. */
  readonly startedPlacements?: ReadonlySet<string>
  readonly portablePlacements?: ReadonlySet<string>
  /** As `Snapshot.movesMax`. */
  readonly movesMax: number | undefined
  /** As `Snapshot.decisionsMax`. */
  readonly decisionsMax?: number | undefined
}

/**
 * Afterwards `state` describes the cluster as it will be once the plan is carried out. The cost grows with
 * the number of changes. The caller must not use `state` while the generator is paused.
 */
export function* planFrom(state: PlanningState, input: PlanInput): Generator<undefined, Plan> {
  state.cluster.volumes.startPlan()
  yield* state.cluster.replacesRelationYielding()
  const builder = new PlanBuilder(state, input)
  yield* builder.removeInvalid()
  yield* builder.place()
  yield* builder.spread()
  return yield* builder.result()
}

class PlanBuilder {
  readonly #cluster: SchedulerState
  readonly #obstacleCache: ObstacleCache
  readonly #decisions: Decision[] = []
  readonly #unplaced: Map<UnitName, ObstacleCounts>
  /**
   * Whether a unit runs on a machine, by `machine/unit`. Excludes the placements that this plan has removed.
   */
  readonly #runStates: Map<string, boolean>
  readonly #availability: Availability
  readonly #retention: Retention
  readonly #input: PlanInput
  /** The fenced units that this plan has placed on draining machines. `oldCopies` learns of them only afterwards. */
  readonly #fencedInDrain = new Set<UnitName>()
  #movesLeft: number
  readonly #decisionsMax: number
  #waitsForCapacity = false
  /** Whether unwanted placements remain for the next plan to remove. */
  #hasUnwantedLeft = false

  constructor({ cluster, obstacleCache, unplaced }: PlanningState, input: PlanInput) {
    const { runStates, downPlacements, movesMax, decisionsMax } = input
    this.#input = input
    this.#cluster = cluster
    this.#obstacleCache = obstacleCache
    this.#unplaced = unplaced
    this.#runStates = new Map(runStates)
    this.#availability = new Availability(cluster, this.#runStates)
    this.#retention = new Retention(cluster, this.#runStates, downPlacements)
    this.#movesLeft = movesMax ?? Infinity
    this.#decisionsMax = decisionsMax ?? Infinity
  }

  /**
   * Whether the plan has reached `decisionsMax`. A plan ends only between two units, so no unit is left half planned.
   */
  get #isFull(): boolean {
    return this.#decisions.length >= this.#decisionsMax
  }

  /** Removes invalid placements: those of unwanted or unknown units, and those that break a rule. */
  *removeInvalid(): Generator<undefined> {
    const removalsMax = Math.ceil(this.#decisionsMax * unwantedShare)
    const unwanted = yield* unwantedPlacements(this.#cluster, removalsMax + 1)
    this.#hasUnwantedLeft = unwanted.length > removalsMax
    yield* forEachYielding(unwanted.slice(0, removalsMax), ({ unit: name, machine, fence }) => {
      const isWanted = this.#cluster.unit(name)?.wanted === true
      // `isLeaving`: the agent was told to stop the unit. The placement is removed once the unit has stopped.
      const kind = fence?.isLeaving === true ? 'stopped' : isWanted ? 'machineGone' : 'notWanted'
      if (this.#decideRemoval(name, machine, { kind })) this.#cluster.forget(name, machine)
    })
    yield* forEachYielding(this.#cluster.groups.takeChanged(), (group) => {
      const home = this.#retention.bestHome(group)
      if (home !== undefined) this.#consolidateGroup(group, home)
    })
    const onSeveralMachines = yield* sortYielding(
      [...this.#cluster.unitSets.onSeveralMachines],
      byPlacementOrder,
    )
    yield* forEachYielding(onSeveralMachines, (unit) => this.#removeDuplicates(unit))
    yield* this.#removeDrained()
    yield* this.#removeAfterChange()
    yield* this.#removeAllBroken()
    yield* this.#removeFinishedDisplacements()
  }

  *#removeFinishedDisplacements(): Generator<undefined> {
    if (this.#cluster.displacedPlacements.isEmpty) return
    const finished = yield* finishedDisplacements(this.#cluster, this.#retention)
    yield* forEachYielding(finished, ({ unit, machine, displaced }) =>
      this.#removeDisplaced(unit, machine, displaced === 'distrusted' ? 'distrusted' : 'moved'),
    )
  }

  #removeDisplaced(unit: UnitName, machine: MachineId, kind: 'moved' | 'distrusted'): void {
    if (this.#decideRemoval(unit, machine, { kind }))
      this.#cluster.displacedPlacements.delete({ unit, machine })
  }

  /** Takes the units of a group off every machine other than `home`. Skips machines that they are leaving anyway. */
  #consolidateGroup(group: string, home: MachineId): void {
    const { groups } = this.#cluster
    const obstacle = { kind: 'groupElsewhere', group, home } as const
    for (const unit of groups.membersOf(group)) {
      for (const machine of groups.staysOn(unit).toSorted()) {
        const state = this.#cluster.machines.get(machine)
        if (machine !== home && state !== undefined) this.#evict(unit, state, obstacle)
      }
    }
  }

  /**
   * Takes the group off a home that does not suit `waiting`, if another machine may run all of it. The containers keep
   * running until they are replaced. A group stays if one of them cannot, or might leave data behind.
   */
  #displaceGroup(waiting: SchedulerUnit, group: string): void {
    const { groups, displacedPlacements } = this.#cluster
    const placed = groups
      .membersOf(group)
      .filter(({ endedOnMachine }) => endedOnMachine === undefined)
      .flatMap((unit) => groups.staysOn(unit).map((machine) => ({ unit, machine })))
    // After a rollback in the middle of such a move, the container on the previous home still serves.
    const isReplacement = (unit: SchedulerUnit): boolean =>
      displacedPlacements.stagesOf(unit).includes('unchanged')
    const mayLeave = placed.every(
      ({ unit, machine }) =>
        !this.#isFollowed(unit) &&
        (isReplacement(unit) || this.#input.portablePlacements?.has(`${machine}/${unit.name}`)),
    )
    const home = mayLeave ? bestHomeFor(waiting, this.#cluster) : undefined
    if (home === undefined) return
    const reason = { kind: 'obstacle', obstacle: { kind: 'groupElsewhere', group, home } } as const
    for (const { unit, machine } of placed) {
      if (isReplacement(unit)) this.#unplace(unit, machine, reason)
      else this.#displace(unit, machine, reason)
    }
  }

  /**
   * Keeps one placement of a unit that has several. Until the unit runs on the chosen machine, the placement that is
   * being replaced also stays, and so do any placements on lost machines.
   */
  #removeDuplicates(unit: SchedulerUnit): void {
    this.#displaceWhereRefused(unit)
    const machineIds = [...this.#cluster.machinesOf(unit.name)].toSorted()
    if (this.#cluster.isFinished(unit)) {
      this.#keepEndedPlacement(unit.endedOnMachine, unit, machineIds)
      return
    }
    const suitable = machineIds.filter((id) => this.#retention.canStay(unit, id))
    const destination = this.#retention.bestRunningPlacement(unit, suitable) ?? suitable[0]
    const keptMachine = destination ?? this.#retention.bestLeavingPlacement(unit, machineIds)
    const beingReplaced =
      destination === undefined
        ? undefined
        : this.#retention.placementToReplace(unit, destination, machineIds)
    const runsOnDestination =
      destination !== undefined && this.#retention.isRunning(unit, destination)
    for (const machine of machineIds) {
      // Keep a placement on a lost machine: the unit might still be running there, and the machine might come back.
      const mayComeBack = !runsOnDestination && this.#retention.statusOf(machine) === 'lost'
      if (machine === keptMachine || machine === beingReplaced || mayComeBack) continue
      this.#unplace(unit, machine, { kind: this.#retention.removalReason(unit, machine) })
    }
  }

  /**
   * Evicts the unit from the machines that may no longer run it. This runs before duplicates are removed, so
   * that a valid placement is kept even after a rollback in the middle of a move.
   */
  #displaceWhereRefused(unit: SchedulerUnit): void {
    for (const id of [...this.#cluster.machinesOf(unit.name)].toSorted()) {
      const changed = this.#cluster.changedPlacements.get(`${id}/${unit.name}`)
      const state = this.#cluster.machines.get(id)
      if (changed === undefined || state === undefined || !this.#canDisplace(unit, state)) continue
      const obstacle =
        obstacleAfterChange(unit, changed.previousNeeds, state, this.#cluster) ??
        this.#findObstacle(unit, state)
      if (obstacle !== undefined) this.#evict(unit, state, obstacle)
    }
  }

  /**
   * A unit that has ended keeps one placement: on the machine where it ended, if it is still placed there.
   */
  #keepEndedPlacement(
    endedOnMachine: MachineId | undefined,
    unit: SchedulerUnit,
    machineIds: readonly MachineId[],
  ): void {
    const keptMachine = machineIds.find((id) => id === endedOnMachine) ?? machineIds[0]
    for (const machine of machineIds) {
      if (machine !== keptMachine) this.#unplace(unit, machine, { kind: 'duplicate' })
    }
  }

  /** Removes the units that remain on machines whose drain deadline has passed, except global units. */
  *#removeDrained(): Generator<undefined> {
    yield* forEachYielding(yield* placementsPastDrainDeadline(this.#cluster), ({ unit, state }) =>
      this.#unplace(unit, state.machine.id, { kind: 'drained' }),
    )
  }

  /**
   * Removes units whose file has changed since they were placed, and whose machine does not accept the new file.
   * If several such units are on a machine, those of lowest priority leave first, and no more than necessary.
   */
  *#removeAfterChange(): Generator<undefined> {
    const changedPlacements = yield* placementsUnderOlderFile(this.#cluster)
    yield* forEachYielding(changedPlacements, ({ unit, state, previousNeeds }) => {
      const obstacle = obstacleAfterChange(unit, previousNeeds, state, this.#cluster)
      if (obstacle !== undefined) this.#evict(unit, state, obstacle)
    })
  }

  /**
   * When a peer leaves, its dependents leave too, transitively. Each round removes at least
   * one unit.
   */
  *#removeAllBroken(): Generator<undefined> {
    while (yield* this.#removeBroken());
  }

  /**
   * Returns true when a unit was removed. Only machines that have changed are checked, because a rule can be
   * newly broken only there.
   */
  *#removeBroken(): Generator<undefined, boolean> {
    const brokenMachines: MachineState[] = []
    for (const state of this.#cluster.machinesToCheck) {
      if (this.#isBroken(state)) brokenMachines.push(state)
      yield undefined
    }
    this.#cluster.machinesToCheck.clear()
    const placedUnits = yield* placedUnitsLowestFirst(brokenMachines)
    // Obstacles that neighbouring units cause are handled last, because the earlier removals may clear them.
    for (const isCausedByOthers of [false, true]) {
      yield* forEachYielding(placedUnits, ({ unit, state }) => {
        const obstacle = state.units.has(unit.name) ? this.#findObstacle(unit, state) : undefined
        if (obstacle === undefined || isCausedByNeighbours(obstacle) !== isCausedByOthers) return
        this.#evict(unit, state, obstacle)
      })
    }
    return placedUnits.length > 0
  }

  #isBroken(state: MachineState): boolean {
    if (state.machine.status === 'lost') return false
    for (const unit of state.units.values()) {
      if (this.#findObstacle(unit, state) !== undefined) return true
    }
    return false
  }

  /**
   * Places global units, then all other units. Both passes are repeated, because a replaced unit frees capacity that
   * global units can use too.
   */
  *place(): Generator<undefined> {
    for (let round = 0; round < maxRounds; round += 1) {
      const hasPlacedGlobals = yield* this.#placeGlobals()
      const hasPlacedOthers = yield* this.#placeOthers()
      if (this.#isFull || (!hasPlacedGlobals && !hasPlacedOthers)) return
    }
  }

  /** Moves updated replicas off crowded machines. This comes last, so it takes no capacity that a waiting unit needs. */
  *spread(): Generator<undefined> {
    const cluster = this.#cluster
    yield* forEachYielding(yield* placementsUnderOlderFile(cluster), ({ unit, state, mayMove }) => {
      if (!mayMove || unit.rules.fencing === 'stop' || cluster.machinesOf(unit.name).size > 1)
        return
      if (!this.#retention.canStay(unit, state.machine.id) || !this.#canDisplace(unit, state))
        return
      const better = lessCrowdedMachine(unit, state, cluster)
      if (better === undefined) return
      this.#displace(unit, state.machine.id, { kind: 'crowded' })
      this.#place(unit, better)
    })
  }

  /**
   * A global unit runs on every ready machine on which no rule forbids it. Returns true when a unit was
   * placed.
   */
  *#placeGlobals(): Generator<undefined, boolean> {
    let hasPlaced = false
    for (const unit of [...this.#cluster.unitSets.globals].toSorted(byPlacementOrder)) {
      if (this.#isFull) break
      if (yield* this.#placeGlobal(unit)) hasPlaced = true
      yield undefined
    }
    return hasPlaced
  }

  *#placeGlobal(unit: SchedulerUnit): Generator<undefined, boolean> {
    // An earlier version of the unit file set `Fencing=stop`, and an old copy may still run.
    if (this.#cluster.oldCopies.machinesOf(unit.name).size > 0) {
      if (this.#cluster.machinesOf(unit.name).size > 0) this.#unplaced.delete(unit.name)
      else this.#unplaced.set(unit.name, { oldCopy: 1 })
      return false
    }
    let hasPlaced = false
    yield* this.#obstacleCache.visitForGlobal(unit, (state) => {
      if (state.units.has(unit.name)) return undefined
      const obstacle = this.#findObstacle(unit, state)
      if (obstacle !== undefined) return obstacle.kind
      this.#place(unit, state)
      hasPlaced = true
      return undefined
    })
    if (this.#cluster.machinesOf(unit.name).size > 0) this.#unplaced.delete(unit.name)
    else this.#unplaced.set(unit.name, this.#obstacleCache.countsForGlobal(unit))
    return hasPlaced
  }

  /** Returns true when a unit was placed. */
  *#placeOthers(): Generator<undefined, boolean> {
    let hasPlaced = false
    const queue = yield* this.#cluster.waitingUnits()
    for (let unit = queue.next(); unit !== undefined && !this.#isFull; unit = queue.next()) {
      const { group } = unit.rules
      if (this.#cluster.displacedPlacements.isJustDisplaced(unit)) this.#unplaced.delete(unit.name)
      else if (group !== undefined)
        hasPlaced = (yield* this.#placeWithGroup(unit, group)) || hasPlaced
      else hasPlaced = (yield* this.#placeRateLimited(unit)) || hasPlaced
      yield undefined
    }
    return hasPlaced
  }

  /** Like `#placeOne`, but respects the rate limit on moving units off lost machines. */
  *#placeRateLimited(unit: SchedulerUnit): Generator<undefined, boolean> {
    if (this.#movesLeft < 1 && lostMachineOf(unit, this.#cluster) !== undefined) {
      this.#unplaced.set(unit.name, { rateLimited: 1 })
      return false
    }
    return yield* this.#placeOne(unit)
  }

  /**
   * Returns true when the plan has placed or stopped a unit of the group. The first unit chooses the group's machine
   * (its *home*). The others follow immediately, so that no other unit takes their capacity.
   */
  *#placeWithGroup(unit: SchedulerUnit, group: string): Generator<undefined, boolean> {
    const { groups } = this.#cluster
    const hasHome = (): boolean => groups.homesOf(group).length > 0
    const newHome = hasHome() ? newHomeAtVolume(group, this.#cluster) : undefined
    if (newHome !== undefined) {
      this.#consolidateGroup(group, newHome)
      yield* this.#removeAllBroken()
    } else if (needsNewHome(unit, this.#cluster)) this.#displaceGroup(unit, group)
    if (hasHome()) return yield* this.#placeOne(unit)
    if (this.#waitsForFencedMember(unit, group)) {
      this.#unplaced.set(unit.name, { oldCopy: 1 })
      return newHome !== undefined
    }
    if (!(yield* this.#placeRateLimited(unit))) return newHome !== undefined
    for (const member of hasHome() ? groups.membersOf(group) : []) {
      if (this.#cluster.needsMachine(member)) yield* this.#placeOne(member)
    }
    return true
  }

  /**
   * Whether a unit whose group has no home must wait for another member with `Fencing=stop`. Fenced members stop before
   * the group moves, and none stops until all of them may stop. A single plan then places the whole group. Exception: a
   * unit that has already left its machine does not wait for members that are still there, because `MinAvailable=`
   * might keep those members there until this unit runs again.
   */
  #waitsForFencedMember(unit: SchedulerUnit, group: string): boolean {
    const { groups, oldCopies } = this.#cluster
    const readyMachinesOf = ({ name }: SchedulerUnit): MachineId[] =>
      [...this.#cluster.machinesOf(name)].filter((id) => this.#retention.statusOf(id) === 'ready')
    const hasLeft = readyMachinesOf(unit).length === 0
    const stopsFirst = oldCopies.machinesOf(unit.name).size > 0
    return groups.membersOf(group).some((member) => {
      if (member === unit || member.endedOnMachine !== undefined) return false
      return [...oldCopies.machinesOf(member.name)].some((id) => {
        if (!readyMachinesOf(member).includes(id)) return !stopsFirst
        return !hasLeft && !(stopsFirst && this.#mayStopFirst(member, id))
      })
    })
  }

  *result(): Generator<undefined, Plan> {
    const { globals } = this.#cluster.unitSets
    yield* forEachYielding(this.#unplaced.keys(), (name) => {
      const unit = this.#cluster.unit(name)
      const isWaiting =
        unit !== undefined && (this.#cluster.needsMachine(unit) || globals.has(unit))
      if (!isWaiting) this.#unplaced.delete(name)
    })
    return {
      decisions: this.#decisions,
      unplaced: this.#unplaced,
      waitsForCapacity: this.#waitsForCapacity,
      isComplete: !this.#isFull && !this.#hasUnwantedLeft,
    }
  }

  /** Returns true when a machine was found for the unit. */
  *#placeOne(unit: SchedulerUnit): Generator<undefined, boolean> {
    const [oldMachine, ...others] = this.#cluster.oldCopies.machinesOf(unit.name)
    const stopsFirst =
      oldMachine !== undefined && others.length === 0 && this.#mayStopFirst(unit, oldMachine)
    if ((oldMachine !== undefined && !stopsFirst) || this.#fencedInDrain.has(unit.name)) {
      this.#unplaced.set(unit.name, { oldCopy: 1 })
      return false
    }
    if (stopsFirst && this.#returnsToOldCopy(unit, oldMachine)) return true
    const best =
      (yield* this.#search(unit)) ??
      (stopsFirst ? (yield* this.#preemption(unit))?.state : yield* this.#preempt(unit))
    if (best === undefined) {
      this.#unplaced.set(unit.name, yield* this.#obstacleCache.countsFor(unit))
      return false
    }
    if (stopsFirst && this.#waitsForPeer(unit, best.machine.id)) {
      this.#unplaced.set(unit.name, { peerElsewhere: 1 })
      return false
    }
    this.#unplaced.delete(unit.name)
    // For a unit that must never run twice, this plan only stops the old copy. A later plan places its replacement, and
    // preempts other units if necessary. For all other units the replacement comes first.
    if (!stopsFirst) this.#place(unit, best)
    else if (!this.#cluster.machinesOf(unit.name).has(oldMachine))
      this.#removeDisplaced(unit.name, oldMachine, 'moved')
    else {
      this.#unplace(unit, oldMachine, { kind: this.#retention.removalReason(unit, oldMachine) })
      // The dependents of the unit cannot stay there without it.
      yield* this.#removeAllBroken()
    }
    return true
  }

  /** Ends the displacement of a fenced unit whose machine may run it again. No copy has to stop for that. */
  #returnsToOldCopy(unit: SchedulerUnit, machine: MachineId): boolean {
    const { displacedPlacements, machines } = this.#cluster
    const state = machines.get(machine)
    if (state === undefined || !displacedPlacements.has({ unit: unit.name, machine })) return false
    if (displacedPlacements.isJustDisplaced(unit)) return false
    if (this.#findObstacle(unit, state) !== undefined) return false
    this.#unplaced.delete(unit.name)
    this.#place(unit, state)
    return true
  }

  /** A fenced unit stops only when its peers have started. It does not wait for their health, which may depend on it. */
  #waitsForPeer(unit: SchedulerUnit, destination: MachineId): boolean {
    return this.#retention
      .peersOnTheirWay(unit, destination)
      .some(({ name }) => !this.#input.startedPlacements?.has(`${destination}/${name}`))
  }

  /**
   * Whether the unit may stop now on the machine that it has to leave: it is displaced, the drain deadline has passed, or
   * enough instances of its template run without it.
   */
  #mayStopFirst(unit: SchedulerUnit, machine: MachineId): boolean {
    if (this.#cluster.displacedPlacements.has({ unit: unit.name, machine }))
      return this.#retention.statusOf(machine) === 'ready'
    const isThere = this.#cluster.machinesOf(unit.name).has(machine)
    const mode = this.#retention.leaveMode(unit, machine)
    return isThere && mode !== 'none' && (mode === 'now' || this.#availability.canSpare(unit))
  }

  *#search(unit: SchedulerUnit): Generator<undefined, MachineState | undefined> {
    // A unit that found no machine before will probably find none now. Updating its known refusals is cheaper
    // than a new search.
    const hasFailedBefore = this.#unplaced.has(unit.name)
    if (hasFailedBefore && (yield* this.#obstacleCache.isKnownToFitNowhere(unit))) return undefined
    // The unit may still be on a machine that drains. It needs another machine.
    const accepts = (state: MachineState): boolean =>
      !state.units.has(unit.name) && this.#findObstacle(unit, state) === undefined
    let refused = 0
    const found = bestMachineFor(unit, this.#cluster, (state) => {
      if (refused >= refusalsBeforeFullCheck) return false
      if (accepts(state)) return true
      refused += 1
      // At the limit, accepting the machine only ends the search. `found` is not used then.
      return refused === refusalsBeforeFullCheck
    })
    if (refused < refusalsBeforeFullCheck) return found
    yield undefined
    if (yield* this.#obstacleCache.isKnownToFitNowhere(unit)) return undefined
    return bestMachineFor(unit, this.#cluster, accepts)
  }

  /**
   * Removes units of lower priority from a machine, and returns that machine. Undefined if no preemption
   * would help.
   */
  *#preempt(unit: SchedulerUnit): Generator<undefined, MachineState | undefined> {
    const found = yield* this.#preemption(unit)
    if (found === undefined) return undefined
    for (const victim of found.victims) {
      this.#unplace(victim, found.state.machine.id, { kind: 'preempted', by: unit.name })
    }
    yield* this.#removeAllBroken()
    return found.state
  }

  *#preemption(unit: SchedulerUnit): Generator<undefined, Preemption | undefined> {
    // A unit preempts nothing if it can stay where it is, or if it has failed recently and may fail again. Preemption
    // also waits until all unwanted units are removed, because that may free enough capacity. The attempts of a job
    // instance are limited, so each of them may preempt.
    const mayFailAgain = unit.crashes !== undefined && unit.isJobInstance !== true
    if (this.#cluster.isMoving(unit) || mayFailAgain || this.#hasUnwantedLeft) return undefined
    if (!lacksCapacity(yield* this.#obstacleCache.countsFor(unit))) return undefined
    const found = yield* this.#obstacleCache.preemption(unit, this.#availability)
    if (found === 'waits') this.#waitsForCapacity = true
    return found === 'waits' ? undefined : found
  }

  #findObstacle(unit: SchedulerUnit, state: MachineState): ReturnType<typeof obstacleOf> {
    return obstacleOf(unit, state, this.#cluster)
  }

  #place(unit: SchedulerUnit, state: MachineState): void {
    const machine = state.machine.id
    for (const { victim, pattern } of victimsOf(unit, state, this.#cluster)) {
      const obstacle = { kind: 'replaced', by: unit.name, pattern } as const
      this.#unplace(victim, machine, { kind: 'obstacle', obstacle })
    }
    assert(obstacleOf(unit, state, this.#cluster) === undefined, 'a plan keeps the rules')
    const from = unit.rules.global ? undefined : lostMachineOf(unit, this.#cluster)
    if (from === undefined) this.#decisions.push({ kind: 'place', unit: unit.name, machine })
    else {
      const keepsOldPlacement = unit.rules.fencing !== 'stop'
      if (keepsOldPlacement) this.#cluster.movingPlacements.set(unit.name, from, true)
      else this.#cluster.remove(unit, from)
      this.#movesLeft -= 1
      this.#decisions.push({ kind: 'move', unit: unit.name, from, machine, keepsOldPlacement })
    }
    this.#cluster.place(unit, state)
    if (unit.rules.fencing === 'stop' && state.machine.drain !== 'none')
      this.#fencedInDrain.add(unit.name)
    this.#availability.recordPlaced(unit, machine)
    // Units that followed a replaced unit leave with it.
    if (unit.rules.replaces.length > 0) runWithoutYielding(this.#removeAllBroken())
  }

  /**
   * Takes the unit off a machine that is no longer allowed to run it. If possible, its old container keeps
   * running.
   */
  #evict(unit: SchedulerUnit, state: MachineState, obstacle: Obstacle): void {
    const machine = state.machine.id
    const reason = { kind: 'obstacle', obstacle } as const
    if (freesCapacityNow(reason) || !this.#canDisplace(unit, state))
      this.#unplace(unit, machine, reason)
    else this.#displace(unit, machine, reason)
  }

  #displace(unit: SchedulerUnit, machine: MachineId, reason: UnplaceReason): void {
    this.#decisions.push({ kind: 'displace', unit: unit.name, machine, reason })
    this.#cluster.remove(unit, machine)
    this.#cluster.displacedPlacements.set({ unit: unit.name, machine }, 'begun')
  }

  /**
   * Whether the old container can keep running until it is replaced. False if other units follow this
   * unit (`MachineOf=`), because they cannot stay behind with the old container.
   */
  #canDisplace(unit: SchedulerUnit, { machine }: MachineState): boolean {
    const changed = this.#cluster.changedPlacements.get(`${machine.id}/${unit.name}`)
    return changed?.isDisplaceable === true && !this.#isFollowed(unit)
  }

  #isFollowed({ name }: SchedulerUnit): boolean {
    return [...this.#cluster.colocatedDependents.dependentsOf(name)].length > 0
  }

  #unplace(unit: SchedulerUnit, machine: MachineId, reason: UnplaceReason): void {
    if (!this.#decideRemoval(unit.name, machine, reason)) return
    this.#cluster.remove(unit, machine, { freesCapacity: freesCapacityNow(reason) })
    this.#availability.recordRemoved(unit, machine)
  }

  /** Returns false when the unit cannot be removed yet. */
  #decideRemoval(unit: UnitName, machine: MachineId, reason: UnplaceReason): boolean {
    const kind = this.#cluster.oldCopies.leaveAction({ unit, machine })
    if (kind === 'wait') return false
    this.#decisions.push({ kind, unit, machine, reason })
    // If the unit comes back to this machine, that is a new placement.
    this.#runStates.delete(`${machine}/${unit}`)
    return true
  }
}

/** A replaced or preempted unit frees capacity for a unit that is placed in the same plan. */
const freesCapacityNow = (reason: UnplaceReason): boolean =>
  reason.kind === 'preempted' || (reason.kind === 'obstacle' && reason.obstacle.kind === 'replaced')
