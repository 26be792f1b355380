/**
 * Keeps a scheduler up to date for a leader's whole term: with changes in the store, with the reports of
 * agents, and with changes that depend only on time.
 */
import { forEachYielding } from '../../../base/concurrency/parts.ts'
import {
  engineRecovering,
  engineStarting,
  engineStartMsMax,
} from '../../../core/conditions/engine-ready.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { ConditionRecord, MachineRecord } from '../../../core/records/schemas/machine.ts'
import type {
  CrashRecord,
  PlacementRecord,
  UnitRecord,
} from '../../../core/records/schemas/unit.ts'
import { backoffLeftMs } from '../../../core/placement/constraints/crash-loop.ts'
import { Scheduler } from '../../../core/placement/scheduler.ts'
import type { Decision } from '../../../core/placement/decisions.ts'
import type {
  SchedulerMachine,
  SchedulerPlacement,
  Snapshot,
} from '../../../core/placement/types.ts'
import type { Clock } from '../../../ports/clock.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { splitKey, placementKeyOf } from '../../cluster-state/placement-keys.ts'
import type { ChangeTrackingView } from '../../cluster-state/record-view.ts'
import { type RecordLookup, SchedulerInput } from '../../cluster-state/scheduler-input.ts'
import type { DrainDeadlines } from './drain-deadlines.ts'
import type { Fences } from './fence.ts'
import type { ResourceRecords, GuardedWrites } from './resource-records.ts'
import type { PlacementState } from './read-unit-states.ts'

/** The number of changes passed to the scheduler between two checks of the time slice. */
const batchMax = 16
/** How often unit states are read on machines that cannot start containers. */
const stuckUnitCheckMs = 2_000
/**
 * How long a started job instance stays on a machine whose engine does not answer. A move discards the instance's work,
 * so the engine gets time to restart. Kubernetes waits equally long before it evicts pods from a not-ready node.
 */
const instanceWaitsForEngineMs = 300_000

export interface SchedulerRecords {
  readonly machines: ChangeTrackingView<MachineRecord, [string]>
  readonly units: ChangeTrackingView<UnitRecord, [string]>
  readonly placements: ChangeTrackingView<PlacementRecord, [string, string]>
  readonly crashes: ChangeTrackingView<CrashRecord, [string]>
  readonly resources: ResourceRecords
}

export class SchedulerUpdater {
  readonly scheduler = new Scheduler()
  readonly #records: SchedulerRecords
  readonly #fences: Fences
  readonly #drains: DrainDeadlines
  readonly #input: SchedulerInput
  /**
   * Keys of the placements that are moving or waiting to be fenced. Their state changes with time.
   */
  readonly #timeDependent = new Set<string>()
  readonly #draining = new Set<string>()
  /** Ready machines that cannot start containers. */
  readonly #machinesUnableToStartUnits = new Set<string>()
  /** Keys of placements whose record may be older than the record of their unit. */
  readonly #outdated = new Set<string>()
  /** The last unit states that were read, by placement key. */
  #unitStates: ReadonlyMap<string, PlacementState> = new Map()
  /**
   * The revision of the machine records at which `hasNewlyLostMachine` was last false. Unchanged records are not
   * scanned again.
   */
  #noLossAtRevision: number | undefined
  /** The time at which `#unitStates` were applied. */
  #statesWallMs = -Infinity

  /**
   * `excludedUnits` maps units to record revisions. Plans skip each of these units until its revision changes.
   */
  constructor(
    records: SchedulerRecords,
    fences: Fences,
    drains: DrainDeadlines,
    excludedUnits: ReadonlyMap<string, number>,
  ) {
    this.#records = records
    this.#fences = fences
    this.#drains = drains
    const { machines, units, placements, crashes, resources } = records
    this.#input = new SchedulerInput(lookupIn(records), {
      drainLeftMs: (machine, deadline) => drains.leftMs(machine, deadline),
      hasStopped: (placement) => this.#hasStopped(placement),
      isStuck: (placement) => this.#isStuck(placement),
      displacementOf: (placement) => this.#stateOf(placement)?.displacement ?? 'begun',
      isExcluded: (unit) =>
        excludedUnits.has(unit) && excludedUnits.get(unit) === units.get(unit)?.modRevision,
    })
    const views = [machines, units, placements, crashes, resources.leaving, resources.volumes]
    for (const view of views) view.markAllChanged()
  }

  /** Gives the scheduler all changes so far, with pauses in which the event loop does other work. */
  async catchUp(clock: Clock, signal: AbortSignal): Promise<void> {
    const slices = new TimeSlices(clock, signal)
    while (!signal.aborted && this.#updateSome(clock.wallMs())) {
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
  }

  /**
   * Like `catchUp`, but also applies unit states and elapsed deadlines.
   * `unitStates`: the states of the placements that `placementsToRead` returns.
   * The records must not change while the generator is paused.
   */
  *updateAll(wallMs: number, unitStates: readonly PlacementState[]): Generator<undefined> {
    const states = new Map(unitStates.map((each) => [placementKeyOf(each.placement.value), each]))
    const keys = [...this.#unitStates.keys(), ...states.keys(), ...this.#timeDependent]
    this.#unitStates = states
    this.#statesWallMs = wallMs
    yield* forEachYielding(keys, (key) => this.#input.placementChanged(...splitKey(key)))
    yield* forEachYielding(this.#records.crashes.items.values(), ({ value }) => {
      this.#input.unitChanged(value.unit)
    })
    for (const id of this.#draining) this.#input.machineChanged(id)
    while (this.#updateSome(wallMs)) yield undefined
  }

  /** The placements whose unit states the next plan depends on. */
  placementsToRead(): readonly Stored<PlacementRecord>[] {
    const { placements } = this.#records
    const keys = new Set(this.scheduler.placementsToCheck().map(placementKeyOf))
    for (const key of this.#timeDependent) {
      if (placements.get(...splitKey(key))?.value.fence?.changed === true) keys.add(key)
    }
    for (const id of this.#machinesUnableToStartUnits) {
      for (const unit of this.#input.unitsOn(id)) keys.add(placementKeyOf({ machine: id, unit }))
    }
    return [...keys].flatMap((key) => placements.get(...splitKey(key)) ?? [])
  }

  /**
   * Whether the unit should leave a machine that cannot start containers: it waits to start there, or `#isEngineOverdue`
   * applies. A unit that must never run twice stays there, because its agent cannot confirm that the unit has stopped. A
   * global unit stays too, because it runs on every machine.
   */
  #isStuck({ machine, unit, fence }: PlacementRecord): boolean {
    if (!cannotStartContainers(this.#input.machine(machine)) || fence !== undefined) return false
    if (this.#input.unit(unit)?.rules.global === true) return false
    const state = this.#stateOf({ machine, unit })
    if (state === undefined) return false
    const isBlocked = state.isWaiting && !this.#startsSoon(machine, state)
    return isBlocked || this.#isEngineOverdue(machine, unit)
  }

  #startsSoon(machine: string, { isReported }: PlacementState): boolean {
    if (this.#input.machine(machine)?.readonlyFilesystem === true) return false
    const condition = this.#engineConditionOf(machine)
    // After a boot, the machine's own units wait for its engine. Otherwise they would pile up on the fastest machines.
    if (condition?.reason === engineStarting) {
      // The absolute value, because a boot is when clocks get corrected.
      const waitedMs = Math.abs(this.#statesWallMs - condition.sinceMs)
      return isReported === true && waitedMs < engineStartMsMax
    }
    // The condition outlasts a hang. Containers often restart in that time, because the hang has failed their health checks.
    return condition?.isAnswering === true
  }

  #engineConditionOf(machine: string): ConditionRecord | undefined {
    const { conditions = [] } = this.#records.machines.get(machine)?.value ?? {}
    return conditions.find(({ type }) => type === 'EngineReady')
  }

  /**
   * Whether the unit is a job instance that has waited long enough for its engine. Without the engine, the agent can
   * neither read the instance's exit code nor enforce its timeout, so the job would never end.
   */
  #isEngineOverdue(machine: string, unit: string): boolean {
    if (this.#input.unit(unit)?.isJobInstance !== true) return false
    const condition = this.#engineConditionOf(machine)
    if (condition === undefined || condition.reason === engineRecovering) return false
    // `sinceMs` is the time when the condition's reason last changed.
    return this.#statesWallMs - condition.sinceMs >= instanceWaitsForEngineMs
  }

  /** Undefined when the placement has changed since its unit state was read. */
  #stateOf(placement: Pick<PlacementRecord, 'machine' | 'unit'>): PlacementState | undefined {
    const state = this.#unitStates.get(placementKeyOf(placement))
    const stored = this.#records.placements.get(placement.machine, placement.unit)
    return state?.placement.modRevision === stored?.modRevision ? state : undefined
  }

  /** Whether a unit with `Fencing=stop` has certainly stopped on the machine of this placement. */
  #hasStopped(placement: PlacementRecord): boolean {
    const state = this.#stateOf(placement)
    if (placement.fence?.leaving === true && state?.isInDesiredState === true) return true
    return this.#fences.hasStopped(placement, state?.isOldFileGone === true)
  }

  isDisplaced(placement: PlacementRecord): boolean {
    return this.#input.isDisplaced(placement)
  }

  canBeDisplaced(placement: PlacementRecord): boolean {
    return this.#input.canBeDisplaced(placement)
  }

  /** See `PlacementState.isWaiting`. False unless the last plan has read the placement's unit state. */
  isWaitingToStart(placement: PlacementRecord): boolean {
    return this.#stateOf(placement)?.isWaiting === true
  }

  /** As of the last plan. The machine's record may be newer. */
  isMachineReady(id: string): boolean {
    return this.#input.machine(id)?.status === 'ready'
  }

  /** The placements of a unit on machines other than `machine`. */
  placementsOnOtherMachines(unit: string, machine: string): readonly Stored<PlacementRecord>[] {
    return [...this.#input.machinesOf(unit)].flatMap((id) =>
      id === machine ? [] : (this.#records.placements.get(id, unit) ?? []),
    )
  }

  /** The placements on machines other than `machine` where the unit is stuck: see `#isStuck`. */
  stuckPlacementsOnOtherMachines(
    unit: string,
    machine: string,
  ): readonly Stored<PlacementRecord>[] {
    // A global unit is never stuck. Return early to avoid searching its placements, one on every machine.
    if (
      this.#machinesUnableToStartUnits.size === 0 ||
      this.#input.unit(unit)?.rules.global === true
    )
      return []
    return this.placementsOnOtherMachines(unit, machine).filter(({ value }) => this.#isStuck(value))
  }

  /**
   * The scheduler assumes that its decisions are carried out. This method marks the affected placements as changed, so
   * that the scheduler learns the actual result.
   */
  recordDecisions(decisions: readonly Decision[]): Generator<undefined> {
    return forEachYielding(decisions, (decision) => {
      this.#input.placementChanged(decision.machine, decision.unit)
      if (decision.kind === 'move') this.#input.placementChanged(decision.from, decision.unit)
    })
  }

  /**
   * Calls `computeUpdate` for each placement record that may be outdated, and returns the updates. `computeUpdate`
   * returns undefined for a record that is up to date.
   */
  *placementUpdates(
    computeUpdate: (placement: Stored<PlacementRecord>) => GuardedWrites | undefined,
  ): Generator<undefined, GuardedWrites[]> {
    const updates: GuardedWrites[] = []
    yield* forEachYielding(this.#outdated, (key) => {
      const placement = this.#records.placements.get(...splitKey(key))
      const update = placement === undefined ? undefined : computeUpdate(placement)
      if (update === undefined) this.#outdated.delete(key)
      else updates.push(update)
    })
    return updates
  }

  /**
   * How long until the scheduler's input changes without a write to the store. Ignores the changes that
   * `Scheduler.needsRecheck` covers.
   */
  msUntilNextChange(wallMs: number): number {
    const { machines, placements, crashes } = this.#records
    // Poll the machines that cannot start containers, because an agent's report does not start a new plan.
    let unchangedMs = this.#machinesUnableToStartUnits.size > 0 ? stuckUnitCheckMs : Infinity
    for (const id of this.#draining) {
      const machine = machines.get(id)?.value
      for (const deadline of ['deadlineMs', 'jobsDeadlineMs'] as const) {
        const leftMs = machine === undefined ? 0 : this.#drains.leftMs(machine, deadline)
        if (leftMs > 0) unchangedMs = Math.min(unchangedMs, leftMs)
      }
    }
    for (const { value } of crashes.items.values()) {
      unchangedMs = Math.min(unchangedMs, backoffLeftMs(value, wallMs) || Infinity)
    }
    for (const key of this.#timeDependent) {
      const placement = placements.get(...splitKey(key))?.value
      unchangedMs = Math.min(
        unchangedMs,
        (placement && this.#fences.msUntilStopped(placement)) ?? Infinity,
      )
    }
    return unchangedMs
  }

  /** Whether a machine has been lost since the last plan. Moving its units takes priority over placing new units. */
  get hasNewlyLostMachine(): boolean {
    const { machines } = this.#records
    if (this.#noLossAtRevision === machines.revision) return false
    const hasLoss = machines.items.values().some(({ value: { id, status } }) => {
      return status === 'lost' && this.#input.machine(id)?.status === 'ready'
    })
    if (!hasLoss) this.#noLossAtRevision = machines.revision
    return hasLoss
  }

  /** Gives the scheduler some of the changes. Returns false when the scheduler already has all of them. */
  #updateSome(wallMs: number): boolean {
    const isCollected = this.#collectChanges()
    const changes = this.#input.takeChanges(batchMax, wallMs)
    if (changes === undefined) return !isCollected
    for (const { id } of changes.machines) this.#classifyMachine(id)
    for (const id of changes.machinesGone) this.#classifyMachine(id)
    for (const placement of [...changes.placements, ...changes.placementsGone])
      this.#classifyPlacement(placement)
    this.scheduler.update(changes)
    return true
  }

  /**
   * Tells `#input` which records have changed, at most `batchMax` of each kind. Returns true if no
   * changes remain. Placements come after machines and units, because the scheduler handles a placement faster if it
   * already knows the machine and the unit.
   */
  #collectChanges(): boolean {
    const { machines, units, placements, crashes, resources } = this.#records
    const input = this.#input
    let isComplete = true
    const takeKeys = (view: {
      takeChangedKeys(max: number): readonly string[]
    }): readonly string[] => {
      const keys = view.takeChangedKeys(batchMax)
      if (keys.length === batchMax) isComplete = false
      return keys
    }
    for (const key of takeKeys(machines)) input.machineChanged(...machines.kind.partsOf(key))
    for (const key of takeKeys(units)) input.unitChanged(...units.kind.partsOf(key))
    for (const key of takeKeys(crashes)) input.unitChanged(...crashes.kind.partsOf(key))
    if (!isComplete) return false
    for (const key of takeKeys(placements)) input.placementChanged(...placements.kind.partsOf(key))
    for (const key of takeKeys(resources.leaving)) {
      input.leavingChanged(...resources.leaving.kind.partsOf(key))
    }
    for (const key of takeKeys(resources.volumes))
      input.volumeChanged(...resources.volumes.kind.partsOf(key))
    return isComplete
  }

  #classifyMachine(id: string): void {
    const machine = this.#input.machine(id)
    addOrDelete(this.#draining, id, machine !== undefined && machine.drain !== 'none')
    addOrDelete(this.#machinesUnableToStartUnits, id, cannotStartContainers(machine))
  }

  #classifyPlacement({ machine, unit }: Pick<SchedulerPlacement, 'machine' | 'unit'>): void {
    const key = placementKeyOf({ machine, unit })
    const placement = this.#records.placements.get(machine, unit)?.value
    const willBeFenced =
      placement?.fence !== undefined && this.#input.machine(machine)?.status !== 'ready'
    addOrDelete(this.#timeDependent, key, placement?.moving !== undefined || willBeFenced)
    this.#outdated.add(key)
  }

  /** The part of the cluster that `decisions` touch, for the plan verifier. */
  snapshotAround(decisions: readonly Decision[], wallMs: number): Generator<undefined, Snapshot> {
    return this.#input.snapshotAround(decisions, wallMs)
  }
}

const lookupIn = ({
  machines,
  units,
  crashes,
  placements,
  resources,
}: SchedulerRecords): RecordLookup => ({
  machine: (id) => machines.get(id)?.value,
  unit: (name) => units.get(name)?.value,
  crash: (unit) => crashes.get(unit)?.value,
  placement: (machine, unit) => placements.get(machine, unit)?.value,
  leaving: (machine, unit) => resources.leaving.get(machine, unit)?.value,
  volume: (machine, name) => resources.volumes.get(machine, name)?.value,
})

/** True if the machine's engine does not answer, or cannot write to its disk. */
const cannotStartContainers = (machine: SchedulerMachine | undefined): boolean =>
  machine?.status === 'ready' && (machine.engineDown ?? machine.readonlyFilesystem ?? false)

function addOrDelete(set: Set<string>, key: string, shouldContain: boolean): void {
  if (shouldContain) set.add(key)
  else set.delete(key)
}
