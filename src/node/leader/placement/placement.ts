/**
 * The placement controller. When machines, units or placements change, the scheduler makes a plan from the
 * store's records, and this controller checks the plan and commits it in one or more transactions. Each transaction has
 * *guards*: compares that fail if one of the plan's input records has changed.
 */
import { describeError, type ErrorCode, isJangadaError } from '../../../base/errors.ts'
import { forEachYielding } from '../../../base/concurrency/parts.ts'
import { crashes, machines, placements } from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { Stored } from '../../../core/records/record.ts'
import type {
  CrashRecord,
  PlacementRecord,
  UnitRecord,
} from '../../../core/records/schemas/unit.ts'
import { type Violation, violationsYielding } from '../../../core/placement/verify.ts'
import type { Decision, Plan } from '../../../core/placement/decisions.ts'
import { type Compare, maxOperationsPerTransaction } from '../../../core/store/types.ts'
import { sleep } from '../../../ports/clock.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { listAll } from '../../cluster-state/follow.ts'
import { follow, type FollowOptions } from '../../cluster-state/follow.ts'
import { followedUnits } from '../../cluster-state/units.ts'
import { ChangeTrackingView } from '../../cluster-state/record-view.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { followViews, type ControllerContext, type LeaderTerm } from '../context.ts'
import { DrainDeadlines } from './drain-deadlines.ts'
import { type MsUntilFenced, Fences } from './fence.ts'
import { InstanceMoves, type MayMoveInstance } from './instance-moves.ts'
import { decisionChunks, writeChunks } from './plan-chunks.ts'
import { PlacementEvents } from './events.ts'
import type { Explanation } from './explanation.ts'
import { PlanWrites } from './plan-writes.ts'
import { ResourceRecords, type GuardedWrites } from './resource-records.ts'
import { placementKeyOf } from '../../cluster-state/placement-keys.ts'
import { type SchedulerRecords, SchedulerUpdater } from './scheduler-updater.ts'
import { type PlacementState, readUnitStates } from './read-unit-states.ts'
import { ReplacementRateLimiter } from './replacement-rate-limiter.ts'
import { Runner } from '../runner.ts'

/** The pause after a plan that failed with one of `transientErrors`. */
const retryMs = 100
/** The pause after a plan that failed with any other error. A changed record ends the pause early. */
const stuckRetryMs = 10_000
/**
 * The usual errors when leadership changes or the cluster is busy. Any other error means a bug, or a full
 * store.
 */
const transientErrors: readonly ErrorCode[] = [
  'JGD_STALE_TERM',
  'JGD_NOT_LEADER',
  'JGD_NO_QUORUM',
  'JGD_OUTCOME_UNKNOWN',
  'JGD_OVERLOADED',
  'JGD_SHUTTING_DOWN',
]
/** The pause after a transaction that failed because a record had changed. */
const pauseAfterConflictMs = 10
/** How often to plan again while a unit moves: its old placement is removed once its replacement runs. */
const replacementCheckMs = 250
/**
 * How often to plan again while a unit waits for other units to free capacity, but `MinAvailable=` does not yet
 * allow those units to leave.
 */
const capacityCheckMs = 2_000
/** Caps the wait for the next plan, because timers have a maximum delay and the wall clock may be changed. */
const nextPlanMsMax = 60_000
/** How often to plan again while the move of a job instance is postponed. */
const postponedCheckMs = 100
/** The pauses before the attempts of `explain`. Plans never wait for it. */
const explainPausesMs = [0, 5, 10, 20, 40, 80, 160]
const eventTextMax = 1024
/**
 * A plan ends after about this many decisions, and the next plan takes into account all changes that have arrived
 * meanwhile. So the units of a lost machine do not wait until a very large number of new units is placed. Smaller plans
 * take more time in total, because each plan checks all units on the machines that it touches. While records
 * change often, plans are smaller, because the rest of an outdated plan is dropped.
 */
const decisionLimitMax = 32_768
/** The limit never falls below this, however often records change. */
const decisionLimitMin = 1024

type Machines = ChangeTrackingView<MachineRecord, [string]>
type Units = ChangeTrackingView<UnitRecord, [string]>
type Placements = ChangeTrackingView<PlacementRecord, [string, string]>
type Crashes = ChangeTrackingView<CrashRecord, [string]>

/** A checked plan, with the data needed for its transactions. */
interface GuardedPlan {
  readonly decisions: readonly Decision[]
  /** The records that must be unchanged when a decision is committed. */
  readonly guards: ReadonlyMap<Decision, readonly Compare[]>
  /** The writes to commit before the decisions: see `PlanWrites.writesToMoveStuckUnits`. */
  readonly firstWrites: readonly GuardedWrites[]
  /** False if the plan ended early because it reached the decision limit. */
  readonly isComplete: boolean
  /** The revision of the unit records that the plan was made from. */
  readonly unitsRevision: number
}

/** The plan verifier has found a violation in a plan. No part of that plan is committed. */
class RuleViolationError extends Error {
  readonly violation: Violation

  constructor(violation: Violation) {
    super(`a placement plan violates a rule: ${JSON.stringify(violation)}`)
    this.violation = violation
  }
}

interface PlacementOptions {
  /** Called after each plan, and so after each change of the records. */
  readonly afterPlan?: () => void
  readonly mayMoveInstance?: MayMoveInstance | undefined
  readonly violations?: typeof violationsYielding
}

export class PlacementController {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #machines: Machines
  readonly #units: Units
  /** Fills `#units`. */
  readonly #unitsWithFiles: Pick<FollowOptions, 'range' | 'copy'>
  readonly #placements: Placements
  readonly #crashes: Crashes
  readonly #resources: ResourceRecords
  readonly #runner: Runner
  /** Whether the failure of the last plan has been reported in an event. */
  #isStuckReported = false
  /** The decision limit for the next plan: from `decisionLimitMin` to `decisionLimitMax`. */
  #decisionLimit = decisionLimitMax
  /** Undefined before the first plan. */
  #unplaced: Plan['unplaced'] | undefined
  /** The `#revisions` that the scheduler reflects. Undefined while it plans, or assumes the results of a plan. */
  #settledAt: string | undefined
  readonly #afterPlan: PlacementOptions['afterPlan']
  readonly #rateLimiter: ReplacementRateLimiter
  readonly #fences: Fences
  readonly #drains: DrainDeadlines
  readonly #planWrites: PlanWrites
  readonly #instanceMoves: InstanceMoves
  readonly #events: PlacementEvents
  readonly #violations: typeof violationsYielding
  /**
   * Contains the scheduler. Replaced after a plan that failed, because the scheduler already assumes the
   * results of that plan.
   */
  #updater: SchedulerUpdater
  /**
   * Units whose placement would violate a rule, with the revision of their record at that time. They stay
   * where they are.
   */
  readonly #excludedUnits = new Map<string, number>()

  constructor(
    context: ControllerContext,
    leaderTerm: LeaderTerm,
    msUntilFenced: MsUntilFenced,
    {
      afterPlan,
      mayMoveInstance = () => true,
      violations = violationsYielding,
    }: PlacementOptions = {},
  ) {
    this.#afterPlan = afterPlan
    this.#violations = violations
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#rateLimiter = new ReplacementRateLimiter(context, leaderTerm)
    this.#runner = new Runner(context, leaderTerm, {
      pass: () => this.#run(),
      retry: { message: 'cannot commit a placement plan', level: 'warn', afterMs: retryMs },
    })
    const requestPlan = this.#runner.wake
    this.#machines = new ChangeTrackingView(machines, requestPlan)
    const { units, ...unitsWithFiles } = followedUnits(
      (kind) => new ChangeTrackingView(kind, requestPlan),
    )
    this.#units = units
    this.#unitsWithFiles = unitsWithFiles
    this.#placements = new ChangeTrackingView(placements, requestPlan)
    this.#crashes = new ChangeTrackingView(crashes, requestPlan)
    this.#resources = new ResourceRecords(context, requestPlan)
    this.#drains = new DrainDeadlines(context.clock)
    this.#fences = new Fences(this.#machines, this.#placements, msUntilFenced)
    this.#planWrites = new PlanWrites(context, this.records, this.#fences, () => this.#updater)
    this.#instanceMoves = new InstanceMoves({
      clock: context.clock,
      records: this.records,
      updater: () => this.#updater,
      mayMove: mayMoveInstance,
    })
    this.#events = new PlacementEvents(context, leaderTerm, this.records, () => this.#updater)
    this.#updater = this.#newUpdater()
  }

  /**
   * The number of units that need a machine, but that the last plan could not place. Job instances do not count,
   * because they often wait for each other. Undefined before the first plan.
   */
  get unplacedUnitCount(): number | undefined {
    return this.#unplaced?.keys().reduce((count, name) => {
      const record = this.records.units.get(name)?.value
      return record === undefined || unitFileOf(record).job !== undefined ? count : count + 1
    }, 0)
  }

  start(): void {
    const context = this.#context
    const leaderTerm = this.#leaderTerm
    const { leaving, volumes, settings } = this.#resources
    this.#rateLimiter.start()
    followViews(context, leaderTerm, [this.#machines])
    void follow({ ...context, ...this.#unitsWithFiles, signal: leaderTerm.signal })
    followViews(context, leaderTerm, [this.#placements, this.#crashes, leaving, volumes, settings])
    // Create the counter at 0. Prometheus sees the first failure as an increase only if the counter existed before.
    context.metrics.count('jangada_placement_failures_total', {}, 0)
    this.#runner.wake()
  }

  /** False until every view in `records` has loaded. */
  get hasRecords(): boolean {
    return this.#views.every(({ revision }) => revision !== undefined)
  }

  /** The units for which the plans so far have found no machine. The next plan modifies the returned map. */
  get unplaced(): Plan['unplaced'] {
    return this.#unplaced ?? new Map()
  }

  /** The placements of a unit on machines other than `machine`, as of the last plan. */
  placementsOnOtherMachines(unit: string, machine: string): readonly Stored<PlacementRecord>[] {
    return this.#updater.placementsOnOtherMachines(unit, machine)
  }

  /**
   * The scheduler's reasons, after all earlier writes to the unit and to machines. Null if the scheduler stays busy, or
   * does not know the unit.
   */
  async explain(unit: string): Promise<Explanation | null> {
    const { store, clock } = this.#context
    const own = await store.range({ key: this.#units.kind.prefix + unit }, 'local')
    const listed = await listAll(store, machines.range, 'local', { keysOnly: true })
    for (const pauseMs of explainPausesMs) {
      await sleep(clock, pauseMs, this.#leaderTerm.signal)
      const isCurrent =
        this.#settledAt === this.#revisions &&
        own.items.every(({ modRevision }) => modRevision <= (this.#units.revision ?? 0)) &&
        listed.items.every(({ modRevision }) => modRevision <= (this.#machines.revision ?? 0))
      if (isCurrent)
        return (
          this.#updater.scheduler.why(unit, (id) => this.#machines.get(id)?.value.name ?? id) ??
          null
        )
    }
    return null
  }

  get #revisions(): string {
    return this.#views.map(({ revision }) => revision).join()
  }

  async #run(): Promise<void> {
    if (!this.hasRecords) return
    this.#settledAt = undefined
    try {
      await this.#planOnce()
      this.#isStuckReported = false
      this.#afterPlan?.()
    } catch (error) {
      if (this.#leaderTerm.signal.aborted) return
      if (error instanceof RuleViolationError && this.#excludeFromPlanning(error)) {
        const { unit } = error.violation
        this.#context.metrics.count('jangada_placement_failures_total')
        this.#context.log.error(
          'ignoring a unit until it changes: its placement would violate a rule',
          {
            unit,
            cause: describeError(error),
          },
        )
        await this.#reportStuck(error)
        this.#runner.wake()
        return
      }
      if (isJangadaError(error) && transientErrors.includes(error.code)) throw error
      await this.#handleFailedPlan(error)
    }
  }

  /**
   * Excludes a unit from planning, so that it does not hold up the other units. Returns false if the unit is
   * excluded already or no longer exists.
   */
  #excludeFromPlanning({ violation: { unit } }: RuleViolationError): boolean {
    const revision = this.#units.get(unit)?.modRevision
    if (revision === undefined || this.#excludedUnits.get(unit) === revision) return false
    this.#excludedUnits.set(unit, revision)
    this.#updater = this.#newUpdater()
    return true
  }

  /**
   * Stops placing and moving units until a later plan succeeds, and writes an event about it. Running units
   * continue. In other code, a broken invariant crashes the process. A failed plan does not, because every new
   * leader would make the same plan and crash too.
   */
  async #handleFailedPlan(error: unknown): Promise<void> {
    const { log, metrics } = this.#context
    metrics.count('jangada_placement_failures_total')
    log.error('placement has stopped: cannot carry out a plan', {
      cause: describeError(error),
    })
    this.#updater = this.#newUpdater()
    this.#runner.wakeAfter(stuckRetryMs)
    if (!this.#isStuckReported) this.#isStuckReported = await this.#reportStuck(error)
  }

  /** Returns true when the event has been written. */
  async #reportStuck(error: unknown): Promise<boolean> {
    const { log, store } = this.#context
    const cause = describeError(error)
    const excludedUnit = error instanceof RuleViolationError ? error.violation.unit : undefined
    const message =
      excludedUnit === undefined
        ? `placement has stopped: units are neither placed nor moved. Running units continue. Cause: ${cause}`
        : `${excludedUnit} is neither placed nor moved until its file or desired state changes. Cause: ${cause}`
    const event = putEvent(this.#context, {
      kind: 'placement.stuck',
      severity: 'alarm',
      code: isJangadaError(error) ? error.code : 'JGD_INTERNAL',
      message: message.slice(0, eventTextMax),
      ...(excludedUnit !== undefined && { unit: excludedUnit }),
    })
    try {
      await store.transact({
        compare: [],
        then: [event],
        otherwise: [],
        term: this.#leaderTerm.term,
      })
      return true
    } catch (failure) {
      log.warn('cannot write the event about stopped placement', { cause: describeError(failure) })
      return false
    }
  }

  async #planOnce(): Promise<void> {
    const { clock } = this.#context
    const { signal } = this.#leaderTerm
    const updater = this.#updater
    await updater.catchUp(clock, signal)
    if (signal.aborted) return
    const unitStates = await this.#readUnitStates()
    if (signal.aborted) return
    const plan = await this.#makePlan(unitStates)
    const { decisions, guards, firstWrites, isComplete } = plan
    this.#resources.startPlan()
    for (const writes of writeChunks(firstWrites)) {
      if (!(await this.#commit(writes))) return
    }
    const slices = new TimeSlices(clock, signal)
    for (const chunk of decisionChunks(decisions, (unit) => this.#planWrites.needsOf(unit))) {
      const writes = await slices.runToEnd(this.#writesOf(chunk, guards))
      if (writes === undefined) {
        this.#dropRestOfPlan()
        return
      }
      const operations = writes.reduce((sum, { then }) => sum + then.length, 0)
      const events = this.#events.eventsOf(chunk, maxOperationsPerTransaction - operations)
      if (!(await this.#commit([...writes, { compare: [], then: events.writes }]))) return
      events.onCommitted()
      this.#countCommitted(chunk)
      if (updater.hasNewlyLostMachine) {
        this.#dropRestOfPlan()
        return
      }
    }
    const updates = await slices.runToEnd(this.#placementUpdates(plan))
    for (const writes of writeChunks(updates)) {
      if (!(await this.#commit(writes))) return
      if (updater.hasNewlyLostMachine) {
        this.#runner.wake()
        return
      }
    }
    this.#decisionLimit = Math.min(decisionLimitMax, 2 * this.#decisionLimit)
    if (!isComplete) this.#runner.wake()
  }

  #countCommitted(decisions: readonly Decision[]): void {
    const byKind = Map.groupBy(decisions, ({ kind }) => kind)
    this.#rateLimiter.countStarted(byKind.get('move')?.length ?? 0)
    for (const [kind, { length }] of byKind) {
      this.#context.metrics.count('jangada_placement_decisions_total', { kind }, length)
    }
  }

  /**
   * The writes for `decisions`. Undefined if one of their input records has changed (during planning or during the
   * preceding commits), or if a job instance has ended meanwhile.
   */
  *#writesOf(
    decisions: readonly Decision[],
    guards: GuardedPlan['guards'],
  ): Generator<undefined, readonly GuardedWrites[] | undefined> {
    const writes: GuardedWrites[] = []
    yield* forEachYielding(decisions, (decision) => {
      const ownGuards = guards.get(decision) ?? []
      if (this.#planWrites.isOutdated(ownGuards) || this.#instanceMoves.mustWait(decision)) return
      writes.push(this.#planWrites.writesOf(decision, ownGuards))
    })
    return writes.length === decisions.length ? writes : undefined
  }

  /**
   * Records have changed since the plan was made. The remaining decisions are made again, in a smaller plan.
   */
  #dropRestOfPlan(): void {
    this.#decisionLimit = Math.max(decisionLimitMin, this.#decisionLimit / 2)
    this.#runner.wake()
  }

  /**
   * The writes that bring placement records up to date with their units. Skips the placements that the plan's decisions
   * change.
   */
  *#placementUpdates({
    decisions,
    unitsRevision,
  }: GuardedPlan): Generator<undefined, readonly GuardedWrites[]> {
    const changedKeys = new Set<string>()
    yield* forEachYielding(decisions, (decision) => changedKeys.add(placementKeyOf(decision)))
    return yield* this.#updater.placementUpdates((placement) =>
      this.#planWrites.computeUpdate(placement, changedKeys, unitsRevision),
    )
  }

  /**
   * Makes and checks a plan. The views of the records are paused meanwhile, so that the plan, its check and
   * its guards use the same records. Rejects when the term ends.
   */
  async #makePlan(unitStates: readonly PlacementState[]): Promise<GuardedPlan> {
    const views = this.#views
    const slices = new TimeSlices(this.#context.clock, this.#leaderTerm.signal)
    for (const view of views) view.pause()
    try {
      return await slices.runToEnd(this.#makePlanYielding(unitStates))
    } finally {
      for (const view of views) await slices.runToEnd(view.resume())
    }
  }

  *#makePlanYielding(unitStates: readonly PlacementState[]): Generator<undefined, GuardedPlan> {
    const { clock, metrics } = this.#context
    const updater = this.#updater
    const wallMs = clock.wallMs()
    const current = unitStates.filter(({ placement: { value, modRevision } }) => {
      return this.#placements.get(value.machine, value.unit)?.modRevision === modRevision
    })
    yield* updater.updateAll(wallMs, current)
    const movesMax = this.#rateLimiter.allowance(this.#machines.values)
    const runStates = new Map(
      current.map((each) => [placementKeyOf(each.placement.value), each.isInDesiredState]),
    )
    const startedMs = clock.monotonicMs()
    const keysWhere = (isMatch: (state: PlacementState) => boolean | undefined): Set<string> =>
      new Set(current.filter(isMatch).map(({ placement }) => placementKeyOf(placement.value)))
    const limits = { movesMax, decisionsMax: this.#decisionLimit }
    const plan = yield* updater.scheduler.planYielding({
      runStates,
      downPlacements: keysWhere(({ isDown }) => isDown),
      startedPlacements: keysWhere(({ hasStarted }) => hasStarted),
      portablePlacements: keysWhere(
        (each) => each.runsWithoutVolume && updater.canBeDisplaced(each.placement.value),
      ),
      ...limits,
    })
    const { unplaced, waitsForCapacity } = plan
    this.#unplaced = unplaced
    if (plan.decisions.length === 0) this.#settledAt = this.#revisions
    metrics.observe('jangada_placement_plan_duration_seconds', clock.monotonicMs() - startedMs)
    yield* updater.recordDecisions(plan.decisions)
    yield* this.#verify(plan.decisions, wallMs)
    const decisions = yield* this.#instanceMoves.withoutPostponed(plan.decisions)
    const postponedMs = decisions.length < plan.decisions.length ? postponedCheckMs : Infinity
    const isRateLimited = [...unplaced.values()].some(
      ({ rateLimited }) => rateLimited !== undefined,
    )
    this.#rateLimiter.afterPlan({ isLimiting: isRateLimited })
    const rateLimitMs = isRateLimited ? this.#rateLimiter.waitMs : Infinity
    this.#scheduleNextPlan(
      decisions,
      Math.min(rateLimitMs, postponedMs, waitsForCapacity ? capacityCheckMs : Infinity),
    )
    const guards = new Map<Decision, readonly Compare[]>()
    yield* forEachYielding(decisions, (each) => guards.set(each, this.#planWrites.guardsOf(each)))
    const firstWrites = yield* this.#planWrites.writesToMoveStuckUnits(decisions)
    // If all decisions are postponed, treat the plan as complete: planning again at once would give the same plan.
    const isAllPostponed = postponedMs < Infinity && decisions.length === 0
    const isComplete = plan.isComplete || isAllPostponed
    return { decisions, guards, firstWrites, isComplete, unitsRevision: this.#units.revision ?? 0 }
  }

  *#verify(decisions: readonly Decision[], wallMs: number): Generator<undefined> {
    if (decisions.length === 0) return
    const { replacesRelation } = this.#updater.scheduler
    const snapshot = yield* this.#updater.snapshotAround(decisions, wallMs)
    const [violation] = yield* this.#violations(snapshot, decisions, replacesRelation)
    if (violation !== undefined) throw new RuleViolationError(violation)
  }

  /**
   * Sets a timer for the next plan. The controller is not notified when a replacement runs or a deadline
   * passes.
   */
  #scheduleNextPlan(decisions: readonly Decision[], limitMs: number): void {
    const { clock } = this.#context
    const isWaiting =
      this.#updater.scheduler.needsRecheck || decisions.some(({ kind }) => kind === 'stopFirst')
    const unchangedMs = this.#updater.msUntilNextChange(clock.wallMs())
    const delayMs = Math.min(limitMs, unchangedMs, isWaiting ? replacementCheckMs : Infinity)
    this.#runner.wakeAfter(delayMs === Infinity ? delayMs : Math.min(delayMs, nextPlanMsMax))
  }

  /**
   * Returns false if a record that the transaction depends on has changed. The controller then plans again.
   */
  async #commit(writes: readonly GuardedWrites[]): Promise<boolean> {
    const compare = new Map<string, Compare>()
    for (const guard of writes.flatMap((each) => each.compare)) compare.set(guard.key, guard)
    const then = writes.flatMap((each) => each.then)
    const result = await this.#context.store.transact({
      compare: [...compare.values()],
      then,
      otherwise: [],
      term: this.#leaderTerm.term,
    })
    if (!result.succeeded) {
      // The views are a few milliseconds behind the store, so let them catch up before planning again.
      await sleep(this.#context.clock, pauseAfterConflictMs, this.#leaderTerm.signal)
      this.#dropRestOfPlan()
      return false
    }
    // Wait until the views contain this plan. Otherwise the next plan would place the same units again.
    const isBehind = (): boolean =>
      (this.#placements.revision ?? 0) < result.revision ||
      !this.#resources.hasVolumesOf(then, result.revision)
    while (isBehind() && !this.#leaderTerm.signal.aborted) {
      await sleep(this.#context.clock, 1, this.#leaderTerm.signal)
    }
    return true
  }

  /**
   * Reads the unit states that the plan needs: whether replacements run, and whether old copies have stopped.
   */
  async #readUnitStates(): Promise<readonly PlacementState[]> {
    const { store, clock } = this.#context
    return readUnitStates(
      this.#updater.placementsToRead(),
      store,
      new TimeSlices(clock, this.#leaderTerm.signal),
    )
  }

  /** All records that plans depend on. */
  get #views(): readonly Pick<Machines, 'revision' | 'pause' | 'resume'>[] {
    const { leaving, volumes, settings } = this.#resources
    const views = [this.#machines, this.#units, this.#placements, this.#crashes]
    return [...views, leaving, volumes, settings]
  }

  get records(): SchedulerRecords {
    return {
      machines: this.#machines,
      units: this.#units,
      placements: this.#placements,
      crashes: this.#crashes,
      resources: this.#resources,
    }
  }

  #newUpdater(): SchedulerUpdater {
    return new SchedulerUpdater(this.records, this.#fences, this.#drains, this.#excludedUnits)
  }
}
