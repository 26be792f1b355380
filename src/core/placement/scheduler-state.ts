/**
 * Tracks the cluster for the scheduler: where each unit is, which units need a machine, and what must be
 * checked again. This state reflects both the store's records and the current plan's decisions.
 *
 * Invariants: a machine's `units` has a unit exactly when that unit's `machineIds` has the machine; each set of
 * `unitSets` holds exactly the units that its comment describes; a placement whose unit or machine is unknown
 * is in `unresolvedPlacements`.
 */
import { assert, assertPresent } from '../../base/assert.ts'
import type { MachineId, UnitName } from '../../base/ids.ts'
import { forEachYielding, runWithoutYielding } from '../../base/concurrency/parts.ts'
import { drainFor } from './constraints/drain.ts'
import { DisplacedPlacements } from './displaced.ts'
import { Groups } from './constraints/group.ts'
import { ColocatedDependents } from './constraints/machine-of.ts'
import { countByLabel, type Instance, subtract, type Template, Templates } from './templates.ts'
import { type SchedulerView, type MachineState, Reservations } from './scheduler-view.ts'
import { LeavingUnits } from './constraints/capacity.ts'
import { MachineTable } from './index/machine-table.ts'
import { OldCopies } from './constraints/fencing.ts'
import { PatternIndex } from './index/patterns.ts'
import { conflictPatterns } from './constraints/list.ts'
import { ReplacesRelation } from './constraints/replaces.ts'
import type { QueueEntry } from './order.ts'
import { type UnitSetMember, UnitSets } from './index/unit-sets.ts'
import type {
  ChangedPlacement,
  SchedulerLeavingUnit,
  SchedulerMachine,
  SchedulerPlacement,
  SchedulerUnit,
  Snapshot,
} from './types.ts'
import { Volumes } from './constraints/volumes.ts'

export class SchedulerState implements SchedulerView {
  readonly machines = new Map<MachineId, MachineState>()
  readonly machineTable: MachineTable
  readonly unitSets = new UnitSets<UnitState>()
  readonly drains = new Drains()
  /** Keyed by `machine/unit`: placements whose unit or machine is unknown. */
  readonly unresolvedPlacements = new Map<string, SchedulerPlacement>()
  /**
   * Keyed by `machine/unit`: placements with `Fencing=stop` that wait for the agent to confirm the stop. Their units
   * count as unplaced.
   */
  readonly stoppingPlacements = new Map<string, SchedulerPlacement>()
  readonly displacedPlacements = new DisplacedPlacements()
  /** Units that were taken off a machine while their container still exists there. */
  readonly leavingUnits = new LeavingUnits()
  /** The copies of units with `Fencing=stop` that may still run on their previous machines. */
  readonly oldCopies = new OldCopies((id) => this.machines.get(id)?.machine.status === 'ready')
  /** The `conflictPatterns` of all units: patterns for the units that they must not share a machine with. */
  readonly patterns = new PatternIndex()
  /** Machines on which a rule may be broken. */
  readonly machinesToCheck = new Set<MachineState>()
  readonly #units = new Map<UnitName, UnitState>()
  readonly #templates = new Templates()
  /** The units with `Replaces=`. */
  readonly #replacingUnits = new Set<SchedulerUnit>()
  /** Units that leave their machine once a replacement runs elsewhere. */
  readonly movingPlacements = new PlacementSet()
  /** Keyed by `machine/unit`: the placements with `SchedulerPlacement.previousNeeds`. */
  readonly changedPlacements = new Map<string, ChangedPlacement>()
  readonly volumes = new Volumes()
  /** For each unit, the units that name it in `MachineOf=`. */
  readonly colocatedDependents = new ColocatedDependents()
  readonly groups = new Groups()
  /** The `Replaces=` relations between units. Undefined until they are computed again. */
  #replacesRelation: ReplacesRelation | undefined
  /**
   * Caches the unit that `waitingUnits` returned last. Placing a unit reads its state several times, and a lookup among
   * 100,000 names is slow. Invariant: undefined, or a value of `#units`.
   */
  #current: UnitState | undefined

  constructor() {
    this.machineTable = new MachineTable(this.machines)
  }

  get replacesRelation(): ReplacesRelation {
    this.#replacesRelation ??= runWithoutYielding(this.replacesRelationYielding())
    return this.#replacesRelation
  }

  /**
   * Like `replacesRelation`, but yields between time slices, because recomputing is slow after a unit with
   * `Replaces=` has changed.
   */
  *replacesRelationYielding(): Generator<undefined, ReplacesRelation> {
    this.#replacesRelation ??= yield* ReplacesRelation.fromYielding({
      names: this.#units.keys(),
      replacingUnits: this.#replacingUnits,
      dependents: this.colocatedDependents,
    })
    return this.#replacesRelation
  }

  /** The ready machines, in the order in which the scheduler tries them. */
  get candidates(): readonly MachineState[] {
    return this.machineTable.readyByLoad()
  }

  /** Iterates over the units that need a machine, in scheduling order. Use only one iterator at a time. */
  *waitingUnits(): Generator<undefined, { next(): SchedulerUnit | undefined }> {
    const queue = yield* this.unitSets.needingMachine.queue()
    return {
      next: () => {
        this.#current = queue.next()
        return this.#current?.unit
      },
    }
  }

  #find(name: string): UnitState | undefined {
    return this.#current?.unit.name === name ? this.#current : this.#units.get(name as UnitName)
  }

  unit(name: UnitName): SchedulerUnit | undefined {
    return this.#units.get(name)?.unit
  }

  machinesOf(unit: string): ReadonlySet<MachineId> {
    return this.#find(unit)?.machineIds ?? noMachines
  }

  /** Whether the unit is in `UnitSets.needingMachine`. */
  needsMachine({ name }: SchedulerUnit): boolean {
    return this.#units.get(name)?.queueEntry !== undefined
  }

  /**
   * Whether the unit has ended permanently and is no longer needed. It is still needed while its group is active, or
   * while a wanted unit names it in `MachineOf=`. An ended job instance is always finished, because it must stay on the
   * machine that holds its result.
   */
  isFinished({ name, endedOnMachine, rules, isJobInstance }: SchedulerUnit): boolean {
    if (endedOnMachine === undefined) return false
    if (isJobInstance === true) return true
    if (rules.group !== undefined && this.groups.isActive(rules.group)) return false
    return ![...this.colocatedDependents.dependentsOf(name)].some(
      (dependent) => this.unit(dependent)?.wanted === true,
    )
  }

  /** The unit itself and, if it is an instance, all instances of its template. */
  instancesOf(name: UnitName): Iterable<UnitName> {
    return this.#templates.of(name)?.instanceNames() ?? [name]
  }

  /** Whether any machine is draining or any unit is moving. */
  get hasDrainsOrMoves(): boolean {
    return this.drains.hasAny || this.movingPlacements.size > 0
  }

  isMoving({ name }: SchedulerUnit): boolean {
    for (const id of this.machinesOf(name)) {
      if (this.movingPlacements.has(name, id) && this.#stateOf(id).machine.status === 'ready')
        return true
    }
    return false
  }

  instanceCounts(unit: UnitName, key: string): ReadonlyMap<string | undefined, number> {
    const template = this.#templates.of(unit)
    if (template === undefined) return new Map()
    const counts = template.countsByValue(key, this.#readyMachinesOf(template.instanceNames()))
    return this.machinesOf(unit).size === 0
      ? counts
      : subtract(counts, countByLabel(this.#readyMachinesOf([unit]), key))
  }

  /** Yields one machine for each placement. */
  *#readyMachinesOf(units: Iterable<UnitName>): Generator<SchedulerMachine> {
    for (const name of units) {
      for (const id of this.machinesOf(name)) {
        const { machine } = this.#stateOf(id)
        if (machine.status === 'ready') yield machine
      }
    }
  }

  setMachine(machine: SchedulerMachine): void {
    const state = this.machines.get(machine.id)
    if (state === undefined) {
      const units = new Map<UnitName, SchedulerUnit>()
      const unitsWithConflicts = new Set<SchedulerUnit>()
      const singletonIdSet = new Set([machine.id])
      const added = {
        machine,
        units,
        unitsWithConflicts,
        reserved: new Reservations(),
        singletonIdSet,
        position: -1,
      }
      this.machines.set(machine.id, added)
      this.machineTable.invalidateOrder()
      this.drains.update(added)
      for (const name of this.leavingUnits.unitsOn(machine.id))
        this.leavingUnits.reserve(name, added)
      this.#resolvePlacements((placement) => placement.machine === machine.id)
      return
    }
    if (state.machine === machine) return
    this.machineTable.updateMetadataIndex(state.machine, machine)
    this.#changeMachine(state, () => {
      for (const unit of state.units.values())
        this.#updateTemplateAndVolumeCounts(this.#unitState(unit), state, 'remove')
      state.machine = machine
      for (const unit of state.units.values())
        this.#updateTemplateAndVolumeCounts(this.#unitState(unit), state, 'put')
    })
    this.drains.update(state)
    this.machinesToCheck.add(state)
    for (const unit of state.units.values()) this.#updateSets(this.#unitState(unit))
  }

  removeMachine(id: MachineId): void {
    const state = this.machines.get(id)
    if (state === undefined) return
    for (const unit of state.units.values()) {
      this.#detach(unit, state, true)
      this.#addUnresolved(unit.name, id)
    }
    this.machines.delete(id)
    this.machinesToCheck.delete(state)
    this.drains.forget(state)
    this.leavingUnits.forgetMachine(state)
    this.machineTable.invalidateOrder()
  }

  setUnit(unit: SchedulerUnit): void {
    const unitState = this.#units.get(unit.name)
    if (unitState?.unit === unit) return
    this.#updateRelations(unitState?.unit, unit)
    const previous = unitState?.unit
    for (const pattern of conflictPatterns(unit)) this.patterns.add(pattern)
    if (unitState === undefined) {
      const added = new UnitState(unit)
      added.template = this.#templates.add(added)
      this.#units.set(unit.name, added)
      this.#resolvePlacements((placement) => placement.unit === unit.name)
      this.#updateSets(added)
    } else {
      const states = [...unitState.machineIds].map((id) => this.#stateOf(id))
      for (const state of states) this.#detach(unitState.unit, state, true)
      this.#removeFromSets(unitState)
      for (const pattern of conflictPatterns(unitState.unit)) this.patterns.delete(pattern)
      unitState.unit = unit
      for (const state of states) this.#attach(unit, state)
      for (const state of states) this.machinesToCheck.add(state)
      this.#updateSets(unitState)
    }
    if (previous !== undefined) this.#reindexRelatedEndedUnits(previous)
    this.#reindexRelatedEndedUnits(unit)
  }

  removeUnit(name: UnitName): void {
    const unitState = this.#units.get(name)
    if (unitState === undefined) return
    this.#updateRelations(unitState.unit, undefined)
    for (const id of unitState.machineIds) {
      this.#detachAndRecheckMachine(unitState.unit, this.#stateOf(id), true)
      this.#reserveForLeaving(name, id)
      this.#addUnresolved(name, id)
    }
    this.#removeFromSets(unitState)
    for (const pattern of conflictPatterns(unitState.unit)) this.patterns.delete(pattern)
    this.#units.delete(name)
    this.#current = undefined
    this.#templates.delete(unitState)
    this.#reindexRelatedEndedUnits(unitState.unit)
  }

  /**
   * Call this when a unit changes. The change can alter `isFinished` for the ended units in its group and in its
   * `MachineOf=`.
   */
  #reindexRelatedEndedUnits({ rules: { machineOf, group } }: SchedulerUnit): void {
    const names = group === undefined ? machineOf : this.groups.endedMembersOf(group)
    for (const name of names) {
      const unitState = this.#units.get(name as UnitName)
      if (unitState?.unit.endedOnMachine !== undefined) this.#updateSets(unitState)
    }
  }

  /** Adds or updates a placement from the store. Setting the same placement again has no effect. */
  setPlacement(placement: SchedulerPlacement): void {
    const { unit: name, machine, fence, isMoving, previousNeeds, displaced } = placement
    const key = `${machine}/${name}`
    this.oldCopies.set(placement)
    if (fence?.isLeaving === true) {
      this.#dropPlacementKeepReservation(placement)
      this.stoppingPlacements.set(key, placement)
      return
    }
    if (displaced !== undefined) {
      this.#dropPlacementKeepReservation(placement)
      this.displacedPlacements.set(placement, displaced)
      return
    }
    this.stoppingPlacements.delete(key)
    this.displacedPlacements.delete(placement)
    const { isDisplaceable = false, mayMove = false } = placement
    const update = { isDisplaceable, mayMove }
    if (previousNeeds === undefined) this.changedPlacements.delete(key)
    else this.changedPlacements.set(key, { unit: name, machine, previousNeeds, ...update })
    const wasMoving = this.movingPlacements.has(name, machine)
    this.movingPlacements.set(name, machine, isMoving === true)
    this.#resolvePlacement(placement)
    const unitState = this.#units.get(name)
    if (wasMoving !== (isMoving === true) && unitState !== undefined) this.#updateSets(unitState)
  }

  #resolvePlacement({ unit: name, machine }: SchedulerPlacement): void {
    const state = this.machines.get(machine)
    const unitState = this.#units.get(name)
    if (state === undefined || unitState === undefined) this.#addUnresolved(name, machine)
    else if (!state.units.has(name)) {
      this.#attach(unitState.unit, state)
      this.machinesToCheck.add(state)
    }
  }

  removePlacement(placement: SchedulerPlacement): void {
    this.oldCopies.delete(placement)
    this.#dropPlacementKeepReservation(placement)
  }

  /**
   * Removes the placement. If the store lists the unit as leaving that machine, its capacity stays reserved.
   */
  #dropPlacementKeepReservation({ unit, machine }: SchedulerPlacement): void {
    this.forget(unit, machine, { freesCapacity: true })
    this.#reserveForLeaving(unit, machine)
  }

  /** Removes the placement from every collection that has it. */
  forget(name: UnitName, machine: MachineId, options = { freesCapacity: false }): void {
    this.unresolvedPlacements.delete(`${machine}/${name}`)
    this.stoppingPlacements.delete(`${machine}/${name}`)
    this.displacedPlacements.delete({ unit: name, machine })
    this.movingPlacements.set(name, machine, false)
    const unit = this.machines.get(machine)?.units.get(name)
    if (unit !== undefined) this.remove(unit, machine, options)
    this.changedPlacements.delete(`${machine}/${name}`)
  }

  /**
   * Adds a unit that was taken off a machine, but whose container still exists there according to the store.
   * If the unit is placed there again, only the placement reserves capacity.
   */
  setLeaving(leaving: SchedulerLeavingUnit): void {
    this.leavingUnits.addRecord(leaving)
    this.#reserveForLeaving(leaving.unit, leaving.machine)
  }

  removeLeaving(leaving: Pick<SchedulerLeavingUnit, 'unit' | 'machine'>): void {
    this.leavingUnits.removeRecord(leaving)
    this.#reserveForLeaving(leaving.unit, leaving.machine)
  }

  #reserveForLeaving(name: UnitName, machine: MachineId): void {
    const state = this.machines.get(machine)
    if (state !== undefined)
      this.#changeMachine(state, () => this.leavingUnits.reserve(name, state))
  }

  /** Places the unit on the machine. The caller has checked that no rule forbids it. */
  place(unit: SchedulerUnit, state: MachineState): void {
    assert(!state.units.has(unit.name), 'a unit is placed on a machine once')
    if (!this.displacedPlacements.isEmpty)
      this.displacedPlacements.delete({ unit: unit.name, machine: state.machine.id })
    this.#attach(unit, state)
  }

  /**
   * Takes a placed unit off the machine.
   * `freesCapacity`: the unit's capacity is free immediately, for the unit that replaces it. Otherwise it
   * stays reserved until the container of the unit is gone.
   */
  remove(
    unit: SchedulerUnit,
    machine: MachineId,
    { freesCapacity } = { freesCapacity: false },
  ): void {
    const state = this.#stateOf(machine)
    assert(state.units.has(unit.name), 'only a placed unit is removed')
    this.movingPlacements.set(unit.name, machine, false)
    const wasChanged = this.changedPlacements.delete(`${machine}/${unit.name}`)
    this.#detachAndRecheckMachine(unit, state, freesCapacity)
    if (wasChanged) this.volumes.cancelUse(unit, machine)
  }

  #detachAndRecheckMachine(unit: SchedulerUnit, state: MachineState, freesCapacity: boolean): void {
    this.#detach(unit, state, freesCapacity || state.machine.status === 'lost')
    this.machinesToCheck.add(state)
  }

  #stateOf(id: MachineId): MachineState {
    return assertPresent(this.machines.get(id), 'the machine of a placement')
  }

  #attach(unit: SchedulerUnit, state: MachineState): void {
    this.#changeMachine(state, () => {
      state.units.set(unit.name, unit)
      state.reserved.reserve(unit)
      if (conflictPatterns(unit).length > 0) state.unitsWithConflicts.add(unit)
    })
    this.leavingUnits.update(unit.name, state)
    const unitState = this.#unitState(unit)
    this.#updateTemplateAndVolumeCounts(unitState, state, 'put')
    unitState.add(state.machine.id, state.singletonIdSet)
    this.#updateSets(unitState, state)
  }

  #detach(unit: SchedulerUnit, state: MachineState, freesCapacity: boolean): void {
    this.#changeMachine(state, () => {
      state.units.delete(unit.name)
      state.unitsWithConflicts.delete(unit)
      if (freesCapacity) state.reserved.release(unit)
      else state.reserved.markLeaving(unit)
    })
    if (!freesCapacity) this.leavingUnits.update(unit.name, state)
    const unitState = this.#unitState(unit)
    this.#updateTemplateAndVolumeCounts(unitState, state, 'remove')
    unitState.delete(state.machine.id)
    this.#updateSets(unitState)
  }

  #unitState({ name }: SchedulerUnit): UnitState {
    return assertPresent(this.#find(name), 'a known unit')
  }

  /** Every change to a machine is made here, so that `machineTable` stays sorted. */
  #changeMachine(state: MachineState, change: () => void): void {
    this.machineTable.beforeChange(state)
    change()
    this.machineTable.afterChange(state)
  }

  /**
   * Adds the placement to the counts of template instances and volume users, or removes it from them.
   * Units on a lost machine are not counted. So a volume stays tied to a lost machine only by its volume record, which
   * an operator can remove (`jangada volume forget`).
   */
  #updateTemplateAndVolumeCounts(
    { unit, template }: UnitState,
    { machine }: MachineState,
    operation: 'put' | 'remove',
  ): void {
    if (machine.status !== 'ready') return
    template?.adjustCounts(machine, operation === 'put' ? 1 : -1)
    if (operation === 'put') this.volumes.use(unit, machine.id)
    else this.volumes.leave(unit, machine.id)
  }

  /** Puts a unit into the sets that match its current state. Passing one of its machines as `hint` saves a lookup. */
  #updateSets(unitState: UnitState, hint?: MachineState): void {
    const { unit, machineIds } = unitState
    if (unit.rules.group !== undefined) {
      this.groups.set(
        unit,
        [...machineIds].filter((id) => this.#canStayOn(unit, this.#stateOf(id))),
      )
    }
    const current = {
      machineCount: machineIds.size,
      canStay:
        (hint !== undefined && this.#canStayOn(unit, hint)) ||
        this.isFinished(unit) ||
        this.#canStay(unit, machineIds),
    }
    this.unitSets.update(unitState, current)
  }

  #removeFromSets(unitState: UnitState): void {
    this.unitSets.forget(unitState)
    this.groups.delete(unitState.unit)
  }

  #canStay(unit: SchedulerUnit, machineIds: ReadonlySet<MachineId>): boolean {
    for (const id of machineIds) if (this.#canStayOn(unit, this.#stateOf(id))) return true
    return false
  }

  #canStayOn(unit: SchedulerUnit, { machine }: MachineState): boolean {
    if (machine.status !== 'ready' || drainFor(unit, machine) !== 'none') return false
    return !this.movingPlacements.has(unit.name, machine.id)
  }

  #addUnresolved(unit: UnitName, machine: MachineId): void {
    this.unresolvedPlacements.set(`${machine}/${unit}`, { unit, machine })
  }

  #resolvePlacements(isMatch: (placement: SchedulerPlacement) => boolean): void {
    if (this.unresolvedPlacements.size === 0) return
    // A placement that still lacks its unit or machine is added again, so the loop uses a copy.
    for (const [key, placement] of [...this.unresolvedPlacements]) {
      if (!isMatch(placement)) continue
      this.unresolvedPlacements.delete(key)
      this.#resolvePlacement(placement)
    }
  }

  #updateRelations(before: SchedulerUnit | undefined, after: SchedulerUnit | undefined): void {
    const { name } = assertPresent(after ?? before, 'a unit that changes')
    const isReplacesTarget = this.#replacesRelation?.isReplacesTarget(name) === true
    this.#invalidateReplacesRelation(before, after)
    if (before !== undefined) this.#replacingUnits.delete(before)
    if (after !== undefined && after.rules.replaces.length > 0) this.#replacingUnits.add(after)
    this.colocatedDependents.update(before, after)
    if (affectsPreemption(before, after, isReplacesTarget)) this.machineTable.resetChangeLog()
  }

  /**
   * Discards the cached `Replaces=` relations if the change may create or remove a cycle among them.
   * The cycle can involve units on any machine, so all machines are checked again.
   */
  #invalidateReplacesRelation(
    before: SchedulerUnit | undefined,
    after: SchedulerUnit | undefined,
  ): void {
    const replacesRelation = this.#replacesRelation
    if (replacesRelation === undefined || before?.rules === after?.rules) return
    const unit = assertPresent(after ?? before, 'a unit that changes')
    const has = (what: 'replaces' | 'machineOf'): boolean =>
      [before, after].some((each) => (each?.rules[what].length ?? 0) > 0)
    const isAddedOrRemoved = before === undefined || after === undefined
    const mayChangeCycles =
      has('replaces') ||
      (!replacesRelation.isEmpty &&
        (has('machineOf') || (isAddedOrRemoved && replacesRelation.isReplacesTarget(unit.name))))
    if (!mayChangeCycles) return
    this.#replacesRelation = undefined
    this.machineTable.resetChangeLog()
    for (const state of this.machines.values()) this.machinesToCheck.add(state)
  }
}

/**
 * Whether the change can alter which units may be preempted. Preemption uses the highest priority among a unit, its
 * dependents and the units that it has replaced. So changing a dependent or a replaced unit can affect another unit.
 */
function affectsPreemption(
  before: SchedulerUnit | undefined,
  after: SchedulerUnit | undefined,
  isReplacesTarget: boolean,
): boolean {
  const affectsOthers = (unit: SchedulerUnit | undefined): boolean =>
    unit?.wanted === true && (isReplacesTarget || unit.rules.machineOf.length > 0)
  if (!affectsOthers(before) && !affectsOthers(after)) return false
  return before?.wanted !== after?.wanted || before?.rules !== after?.rules
}

/**
 * Builds the state from `snapshot`. The snapshot must not change until the generator ends. Units and machines are added
 * before placements, so that no placement has to wait for its unit or machine.
 */
export function* schedulerStateYielding(snapshot: Snapshot): Generator<undefined, SchedulerState> {
  const cluster = new SchedulerState()
  yield* forEachYielding(snapshot.units, (unit) => cluster.setUnit(unit))
  yield* forEachYielding(snapshot.machines, (machine) => {
    assert(!cluster.machines.has(machine.id), 'a machine is listed once')
    cluster.setMachine(machine)
  })
  yield* forEachYielding(snapshot.placements, (placement) => cluster.setPlacement(placement))
  yield* forEachYielding(snapshot.volumes ?? [], (volume) => cluster.volumes.addRecord(volume))
  yield* forEachYielding(snapshot.leaving ?? [], (leaving) => cluster.setLeaving(leaving))
  return cluster
}

const noMachines: ReadonlySet<MachineId> = new Set()

/** The state of a unit: the machines that it is on, and the sets of `UnitSets` that it is in. */
class UnitState implements Instance, UnitSetMember<UnitState> {
  unit: SchedulerUnit
  template: Template | undefined
  indexInTemplate = -1
  unitSetFlags = 0
  queueEntry: QueueEntry<UnitState> | undefined
  /**
   * Most units are on exactly one machine. To save memory, they all use that machine's `singletonIdSet` instead of a
   * set of their own.
   */
  #machineIds = noMachines
  #ownSet: Set<MachineId> | undefined

  constructor(unit: SchedulerUnit) {
    this.unit = unit
  }

  get machineIds(): ReadonlySet<MachineId> {
    return this.#machineIds
  }

  /** `singletonIdSet`: a set that contains only `machine` and never changes. */
  add(machine: MachineId, singletonIdSet: ReadonlySet<MachineId>): void {
    if (this.#ownSet === undefined && this.#machineIds.size === 0) {
      this.#machineIds = singletonIdSet
      return
    }
    this.#ownSet ??= new Set(this.#machineIds)
    this.#ownSet.add(machine)
    this.#machineIds = this.#ownSet
  }

  delete(machine: MachineId): void {
    if (this.#ownSet !== undefined) this.#ownSet.delete(machine)
    else if (this.#machineIds.has(machine)) this.#machineIds = noMachines
  }
}

/** Draining machines. */
class Drains {
  readonly #all = new Set<MachineState>()
  /** Ready machines whose drain deadline has passed. */
  readonly pastDrainDeadline = new Set<MachineState>()

  get hasAny(): boolean {
    return this.#all.size > 0
  }

  /** Puts a machine into the sets that match its current state. */
  update(state: MachineState): void {
    const { status, drain } = state.machine
    this.forget(state)
    if (drain !== 'none') this.#all.add(state)
    if (status === 'ready' && drain === 'now') this.pastDrainDeadline.add(state)
  }

  forget(state: MachineState): void {
    this.#all.delete(state)
    this.pastDrainDeadline.delete(state)
  }
}

/** A set of placements. */
class PlacementSet {
  /** `machine/unit` */
  readonly #keys = new Set<string>()

  get size(): number {
    return this.#keys.size
  }

  has(unit: UnitName, machine: MachineId): boolean {
    return this.#keys.size > 0 && this.#keys.has(`${machine}/${unit}`)
  }

  set(unit: UnitName, machine: MachineId, isMember: boolean): void {
    if (isMember) this.#keys.add(`${machine}/${unit}`)
    else if (this.#keys.size > 0) this.#keys.delete(`${machine}/${unit}`)
  }
}
