/**
 * Runs one round of a job (its first run or a rerun) on the leader. A job runs once for each *row* of its table of
 * parameters. This file creates the *instances* (the units that run one or more rows), and stores the outcomes that
 * agents report in *packs* (blobs of results).
 *
 * Each step changes the state in memory, and commits the same changes in one transaction. After an error the caller
 * drops this object and loads a new one, as a new leader does. Only reports are lost then, and agents repeat them.
 */
import { describeError, isJangadaError } from '../../base/errors.ts'
import { type Revision, unitName } from '../../base/ids.ts'
import {
  agentAnswerMsMax,
  instanceName,
  type JobInstance,
  jobLimits,
  type JobRow,
} from '../../base/units/jobs.ts'
import { sumOf } from '../../base/collections/sum.ts'
import { cutText } from '../../base/text/text.ts'
import { clockErrorMsMax } from '../../core/conditions/clock-in-sync.ts'
import {
  newInstancesAllowed,
  hasCapacityForUnit,
  mayResume,
  StartRate,
} from '../../core/jobs/pace.ts'
import { emptyHistory, type Ending, endingOf, withSample } from '../../core/jobs/progress.ts'
import {
  type InstanceReport,
  type Origin,
  type Outcome,
  outcomeOf,
  retryDelayMs,
} from '../../core/jobs/results.ts'
import { FinishedRows, toRanges } from '../../core/jobs/rows.ts'
import type { HeldBackUnits } from '../../core/placement/wake-plan.ts'
import {
  type JobAttemptsRecord,
  type JobHistoryRecord,
  type JobInterruptionRecord,
  type JobPackRecord,
  type JobRecord,
  type JobStatusRecord,
  samplesMax,
} from '../../core/records/schemas/job.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import { textMax } from '../../core/records/fields.ts'
import type { UnitRecord } from '../../core/records/schemas/unit.ts'
import type { Compare, Operation } from '../../core/store/types.ts'
import { readJobInstance, rowsJson } from '../../core/units/sections/job-instance.ts'
import { parseOptions } from '../../core/units/syntax/options.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import { putEvent } from '../cluster-state/events.ts'
import { listAll, listRecords } from '../cluster-state/follow.ts'
import { readLocalRecord, unchanged } from '../cluster-state/record-access.ts'
import type { AgentAnswers } from './agent-answers.ts'
import type { JobsContext } from './context.ts'
import { eventsBetween } from './events.ts'
import { ExcludedMachines } from './excluded-machines.ts'
import { FailedAttempts } from './failed-attempts.ts'
import { FailedStarts } from './failed-starts.ts'
import { EndedInstanceTracker } from './instance-ends.ts'
import { hasEndedAt, keepsResultAt, readRemovedPlacements } from './instance-records.ts'
import { findUnitProblem, firstAttempt, instanceRange, unitOf } from './instance-units.ts'
import { type Instance, type InstancePlacements, Instances, type Phase } from './instances.ts'
import type { PackCopies } from './pack-copies.ts'
import { PackWriter, type StoredBatch } from './pack-writer.ts'
import { TableReader } from './tables.ts'

/** A step adds no more work to a transaction that has this many operations or bytes. */
const stepLimits = { operations: 256, bytes: 512 * 1024 }
/** How long results are collected before they are stored. `whileUnplaced` applies while instances wait for capacity. */
const packDelayMs = { usual: 1000, whileUnplaced: 200 }
/** A status in which only `running` and `waiting` have changed is written at most this often. */
const countsEveryMs = 500
const sampleDelayMsMax = 500
/**
 * How often the instances in memory are compared with the store, because somebody may have deleted an instance's unit.
 */
const verifyEveryMs = 10_000
const tableRetryMs = 5000
/** The pause between steps while a new leader waits for the other members to report their time (`MemberClocks`). */
const clocksRetryMs = 50
/**
 * A new leader waits this long before it reruns rows with lost results, because lost machines may be about to return.
 */
const firstCheckUnreportedMs = 3000
/** After an agent answers that an instance has not ended, the instance may move for this long. */
const answerValidMs = 500
/** The pause between steps while a stopping job waits for agents to answer. */
const answersRetryMs = 50
/** The timeout for a missing report from a ready machine. It restarts whenever the leader has to refuse a report. */
const missingReportMs = 300_000
/**
 * While a result has not reached the leader, the job checks this often that the instance's machine is ready and still
 * has the result.
 */
const checkUnreportedEveryMs = 1000
/**
 * Paused instances (those that wait for their next attempt) are scanned at most this often, because there may be too
 * many to scan in every step.
 */
const resumeEveryMs = 100
/**
 * Once an instance has waited this long for a machine, the job's status reports that `--rate` is delaying further
 * starts.
 */
const heldBackMessageMs = 5000
/**
 * The maximum size of this job's results that are queued in the leader's memory. Further results wait on their
 * machines.
 */
const queuedBytesMax = 16 * 2 ** 20

export interface JobRoundOptions {
  readonly placements: Pick<InstancePlacements, 'of'>
  readonly copies: PackCopies
  readonly answers: AgentAnswers
  /** The total size of the stored results of all jobs. */
  readonly storedBytes: () => number
  /** The total size of the unit records of all jobs. */
  readonly unitBytes: () => number
  /** Asks for another step. */
  readonly onChange: () => void
}

const resumeMsOf = ({ sinceMs, attempt }: Pick<Instance, 'sinceMs' | 'attempt'>): number =>
  sinceMs + retryDelayMs(attempt)

class Transaction {
  readonly compare: Compare[] = []
  readonly operations: Operation[] = []
  #bytes = 0

  get isFull(): boolean {
    return this.operations.length >= stepLimits.operations || this.#bytes >= stepLimits.bytes
  }

  writes(key: string): boolean {
    return this.operations.some((each) => each.kind === 'put' && each.key === key)
  }

  add(operation: Operation): void {
    this.operations.push(operation)
    if (operation.kind === 'put') this.#bytes += operation.value.length
  }
}

export class JobRound {
  readonly #context: JobsContext
  readonly #options: JobRoundOptions
  readonly #job: JobRecord
  /** See `JobInstance.id`. */
  readonly #id: string
  readonly #instances = new Instances()
  readonly #ends = new EndedInstanceTracker()
  /** Units whose names begin with `JOB@`, but which do not belong to this round. */
  readonly #foreignUnits = new Set<string>()
  /** The unit names of the instances that changed since the last step: created, ended, or with changed placements. */
  readonly #changed = new Set<string>()
  /**
   * Instances that finished on a second machine before their first placement was removed. The value is the first
   * machine.
   */
  readonly #finishedElsewhere = new Map<Instance, string>()
  /** Instances that must run again. The next step pauses them if `--parallel` still has no free slot. */
  readonly #withoutSlot = new Set<Instance>()
  /** The machine that has not sent an instance's result in time. Its agent is not asked about the instance again. */
  readonly #overdueOn = new WeakMap<Instance, string | undefined>()
  readonly #failedAttempts: FailedAttempts
  readonly #failedStarts: FailedStarts
  readonly #excluded: ExcludedMachines
  readonly #finished: FinishedRows
  readonly #table: TableReader
  readonly #writer: PackWriter
  readonly #rate: StartRate
  #status: JobStatusRecord
  /**
   * The last committed status. Each transaction checks that the store still has it, because an earlier write with
   * an unknown outcome may still be committed.
   */
  #committed: Pick<Stored<JobStatusRecord>, 'value' | 'modRevision'>
  #history: JobHistoryRecord
  #tableProblem: { readonly reason: string; readonly retryAtMs: number } | undefined
  /** Whether the current step has refused a start because of `StartRate.allowsMore`. */
  #isHeldBack = false
  /** This field and the following ones are times on the monotonic clock. */
  #committedMs = -Infinity
  #sampledMs = -Infinity
  #verifiedMs: number
  #checkUnreportedAtMs: number
  /** When the leader last refused a report, or learned that a report is still to come. */
  #reportAwaitedMs: number
  #windDownSinceMs = Infinity
  #stopSinceMs = Infinity
  #lastBlockedMs = -Infinity
  #resumeAtMs = Infinity
  #nextStepMs = Infinity

  /** Rejects if a read from the store fails. */
  static async load(
    context: JobsContext,
    job: Stored<JobRecord>,
    status: Stored<JobStatusRecord>,
    options: JobRoundOptions,
  ): Promise<JobRound> {
    const { store, clock } = context
    const { name } = job.value
    const packs = await listRecords(store, keyspace.jobPacks, 'local', { under: [name] })
    const history = (await readLocalRecord(store, keyspace.jobHistories, name))?.value
    const attempts = await listRecords(store, keyspace.jobAttempts, 'local', { under: [name] })
    const records = {
      ...{ job, status, history, packs: packs.map(({ value }) => value) },
      attempts: attempts.map(({ value }) => value),
    }
    const round = new JobRound(context, records, options)
    const slices = new TimeSlices(clock)
    for (const item of (await listAll(store, instanceRange(name), 'local')).items) {
      round.#adopt(keyspace.units.partsOf(item.key)[0], keyspace.units.read(item)?.value)
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
    await round.#restoreEarlierPlacements(status.modRevision)
    return round
  }

  /**
   * Restores, in memory, the earlier placement of each instance that has moved since the job's last commit. The first
   * step then records these interruptions, which the previous leader has missed.
   */
  async #restoreEarlierPlacements(lastCommit: Revision): Promise<void> {
    const mayHaveMoved = [...this.#instances.inPhase('unplaced')].filter(
      (instance) => (this.#options.placements.of(instance)[0]?.generation ?? Infinity) > lastCommit,
    )
    const removed = await readRemovedPlacements(this.#context, mayHaveMoved, lastCommit)
    for (const [instance, placement] of removed) instance.placement = placement
  }

  private constructor(
    context: JobsContext,
    records: {
      readonly job: Stored<JobRecord>
      readonly status: Stored<JobStatusRecord>
      readonly history: JobHistoryRecord | undefined
      readonly packs: readonly JobPackRecord[]
      readonly attempts: readonly JobAttemptsRecord[]
    },
    options: JobRoundOptions,
  ) {
    const { job, status, history, packs, attempts } = records
    const { round, total, nextRow } = status.value
    const nowMs = context.clock.monotonicMs()
    this.#context = context
    this.#options = options
    this.#job = job.value
    this.#id = `${job.createRevision}.${round}`
    this.#status = status.value
    this.#committed = status
    this.#history = history?.round === round ? history : emptyHistory(round)
    this.#failedAttempts = new FailedAttempts(job.value.name, attempts)
    this.#failedStarts = new FailedStarts(context, this.#instances, options.placements)
    this.#excluded = new ExcludedMachines(context, {
      ...{ spec: job.value.spec, records: status.value.exclusions ?? [] },
      ...{ instances: this.#instances, failedStarts: this.#failedStarts },
      nameOf: (machine) => this.#nameOf(machine),
    })
    this.#finished = new FinishedRows(total, round, packs)
    this.#table = new TableReader(context.blobs, job.value.spec)
    this.#writer = new PackWriter(context, { ...options, round, packs })
    this.#rate = new StartRate(job.value.spec.ratePerSecond, nowMs)
    // The previous leader may have started an instance a moment ago.
    if (nextRow > 1) this.#rate.take(nowMs)
    this.#verifiedMs = nowMs
    this.#reportAwaitedMs = nowMs
    this.#checkUnreportedAtMs = nowMs + firstCheckUnreportedMs
  }

  #adopt(unit: string, record: UnitRecord | undefined): void {
    const instance = record && readJobInstance(parseOptions(record.file).options, () => undefined)
    if (record === undefined || instance?.id !== this.#id) this.#foreignUnits.add(unit)
    else this.#addInstance(instance, record)
  }

  /** The last committed status. */
  get status(): JobStatusRecord {
    return this.#committed.value
  }

  /** The size of the results that are only in memory. */
  get queuedBytes(): number {
    return this.#writer.queuedBytes
  }

  /** The size of the records of the job's units. */
  get unitBytes(): number {
    return this.#instances.bytes
  }

  get hasCapacityForReports(): boolean {
    return this.queuedBytes < queuedBytesMax
  }

  /**
   * The instances that are due but not created yet, because `--rate` allows no more starts while earlier instances wait
   * for a machine. Undefined if there are none.
   */
  get heldBack(): HeldBackUnits | undefined {
    const { counts, rows } = this.#instances
    const nextRow = this.#nextRow
    const newest = [...this.#instances.inPhase('unplaced')].at(-1)
    if (newest === undefined || nextRow === undefined) return undefined
    const { total, done, failed, isBlocked } = this.status
    if (isBlocked === true) return undefined
    const { name, spec } = this.#job
    const batch = spec.batch ?? 1
    const rowsLeft = total - done - failed - sumOf(Object.values(rows), (count) => count)
    const length = Math.min(
      this.#rate.countHeldBack(counts, this.#context.clock.monotonicMs() - newest.sinceMs),
      newInstancesAllowed(this.#parallel, counts),
      Math.ceil(rowsLeft / batch),
    )
    if (length <= 0) return undefined
    const names = Array.from({ length }, (_, at) => instanceName(name, nextRow + at * batch))
    return { job: name, like: unitName(newest.unit), names: names.map(unitName) }
  }

  /** Call this when a report must wait on its machine, because the leader has no capacity for it. */
  reportWasRefused(machine: string, key: Pick<InstanceReport, 'unit' | 'hash'>): void {
    this.#reportAwaitedMs = this.#context.clock.monotonicMs()
    const instance = this.#instances.get(key.unit)
    if (instance === undefined || !this.needsReport(key)) return
    if (!this.#isPlacedOn(instance, machine)) return
    this.#ends.add(instance, machine, { isReported: false })
    this.#markEndedSoon(instance)
  }

  /** Whether the scheduler is allowed to move the instance now; see `MayMoveInstance`. */
  mayMove(unit: string, readyMachines: readonly string[]): boolean {
    if (this.#ends.isCommitting(unit)) return false
    const instance = this.#instances.get(unit)
    if (instance === undefined) return true
    if (instance.phase === 'paused') return false
    if (this.#isOnlyOnLostMachines(instance) && this.#lacksSlot(instance)) {
      this.#withoutSlot.add(instance)
      this.#options.onChange()
      return false
    }
    const sinceMs = this.#context.clock.monotonicMs() - answerValidMs
    return this.#askAgents(instance, readyMachines, sinceMs) && !this.#markEndedSoon(instance)
  }

  /**
   * Finds out whether the instance has ended on one of these machines, and if so adds it to `#ends`. Returns true once
   * the outcome is known either way. Answers from before `sinceMs` do not count.
   */
  #askAgents(instance: Instance, machines: readonly string[], sinceMs: number): boolean {
    if (this.#ends.machineOf(instance) !== undefined) return true
    let isKnown = true
    for (const machine of machines) {
      if (!this.#isPlacedOn(instance, machine)) continue
      if (this.#failedStarts.hasFailedOn(instance, machine)) continue
      if (this.#overdueOn.get(instance) === machine) continue
      const hasEnded = this.#options.answers.hasEnded(machine, instance.hash, sinceMs)
      if (hasEnded === undefined) isKnown = false
      if (hasEnded !== true) continue
      this.#ends.add(instance, machine, { isReported: false })
      this.#reportAwaitedMs = this.#context.clock.monotonicMs()
      return true
    }
    return isKnown
  }

  /**
   * Requests a step that sets `ended` on the instance's unit record. Returns false if a transaction has set it already.
   */
  #markEndedSoon(instance: Instance): boolean {
    if (!this.#ends.isUnrecorded(instance)) return false
    this.#ends.recordSoon()
    this.#options.onChange()
    return true
  }

  #isPlacedOn(instance: Instance, machine: string): boolean {
    return this.#options.placements.of(instance).some((each) => each.machine === machine)
  }

  /** A machine without a record counts as ready, because a node that has just started may not have read the record. */
  #readyMachinesOf(instance: Instance): readonly string[] {
    const machines = this.#options.placements.of(instance).map(({ machine }) => machine)
    return machines.filter((id) => (this.#context.machine(id)?.status ?? 'ready') === 'ready')
  }

  #isOnlyOnLostMachines(instance: Instance): boolean {
    const isPlaced = this.#options.placements.of(instance).length > 0
    return isPlaced && this.#readyMachinesOf(instance).length === 0
  }

  /**
   * Whether the instance would exceed `--parallel` if it ran again. It may have ended under the previous leader, which
   * then gave its slot to another row.
   */
  #lacksSlot(instance: Instance): boolean {
    const { placed, unplaced } = this.#instances.counts
    const { parallel = Infinity } = this.#job.spec
    return placed + unplaced > parallel && this.#ends.machineOf(instance) === undefined
  }

  placementsChanged(unit: string): void {
    this.#changed.add(unit)
  }

  needsReport(key: Pick<InstanceReport, 'unit' | 'hash'>): boolean {
    const instance = this.#instances.get(key.unit)
    return instance?.hash === key.hash && instance.phase !== 'ended'
  }

  /** Accepts only the first report about an instance, and only from a machine on which the instance is placed. */
  receive(machine: string, report: InstanceReport): void {
    const instance = this.#instances.get(report.unit)
    if (instance === undefined || !this.needsReport(report)) return
    const placements = [instance.placement, ...this.#options.placements.of(instance)]
    const reporting = placements.findLast((each) => each?.machine === machine)
    if (reporting === undefined) return
    if (this.#excluded.receive(instance, reporting, report)) this.#options.onChange()
    const mayMove = this.#windDownSinceMs === Infinity && !this.#ends.machineOf(instance)
    if (mayMove && this.#failedStarts.postpone(instance, reporting, report)) return
    const origin = { machine, machineName: this.#nameOf(machine) }
    // This comes before all other changes: if it throws, the instance must still need its report.
    this.#writer.add(instance, this.#outcomeOf(instance, report, origin))
    const first = instance.placement?.machine ?? machine
    if (first !== machine) this.#finishedElsewhere.set(instance, first)
    instance.placement = reporting
    if (report.wasRestarted === true) instance.restartedOn = machine
    this.#instances.setPhase(instance, 'ended', this.#context.clock.monotonicMs())
    this.#ends.add(instance, machine, { isReported: true })
    this.#changed.add(instance.unit)
    this.#options.onChange()
  }

  /**
   * Failed rows are not retried if the variables of the next attempt, such as JANGADA_ATTEMPT, would make the unit
   * invalid or forbidden.
   */
  #outcomeOf(instance: Instance, report: InstanceReport, origin: Origin): Outcome {
    const { spec } = this.#job
    const outcome = outcomeOf(instance, report, origin, spec.attempts)
    if (outcome.retried.length === 0) return outcome
    const next = { ...instance, rows: outcome.retried, attempt: instance.attempt + 1 }
    const record = unitOf(spec, instance.unit, next, { desired: 'inactive', submittedMs: 0 })
    const problem = findUnitProblem(this.#context, this.#job, record)
    if (problem === undefined) return outcome
    const { results } = outcomeOf(instance, report, origin, instance.attempt)
    const explained = results.map((result) => {
      const message = cutText(`${result.message}; no further attempt: ${problem}`, textMax)
      return result.status === 'failed' ? { ...result, message } : result
    })
    return { results: explained, retried: [] }
  }

  /**
   * Does the work that is due. `job` is the current record. Resolves with the monotonic time of the next step, which
   * `onChange` may bring forward. Rejects if the store has refused a write, or has changed unexpectedly.
   */
  async step(job: JobRecord): Promise<number> {
    const { clock, memberClocks } = this.#context
    const [wallMs, stepMs] = [memberClocks.wallMs(), clock.monotonicMs()]
    if (wallMs === undefined) return stepMs + clocksRetryMs
    this.#correctStartTime(wallMs)
    const transaction = new Transaction()
    this.#nextStepMs = Infinity
    this.#isHeldBack = false
    await this.#verifyInstances()
    const batch = this.#writer.take()
    if (batch !== undefined) this.#recordBatch(batch, transaction)
    this.#followPlacements(transaction)
    await this.#excluded.update(wallMs)
    const ending = endingOf(job, this.#status, wallMs)
    if (ending === undefined) {
      this.#resumePaused(transaction)
      await this.#startRows(transaction)
    } else if (batch === undefined) await this.#windDown(ending, job, transaction, wallMs)
    else this.#stepAt(0)
    if (ending?.stopsInstances !== true) await this.#restartLostResults(transaction)
    this.#pauseWithoutSlot(transaction)
    this.#markEndedUnits(transaction)
    this.#updateExcludedMachines(transaction)
    if (transaction.isFull) this.#stepAt(0)
    await this.#commit(transaction, wallMs)
    this.#ends.committed()
    if (this.#status.state === 'running') this.#stepAt(this.#writer.writeIfDue(this.#packDelayMs))
    const { deadlineMs = Infinity } = job.spec
    const leftMs = this.#status.startedMs + deadlineMs - wallMs
    if (leftMs > 0) this.#stepAt(stepMs + leftMs)
    return this.#nextStepMs
  }

  /**
   * `startedMs` comes from the node that began the round, whose clock may be wrong. Only the round's first step
   * corrects `startedMs`. That step always commits a sample.
   */
  #correctStartTime(wallMs: number): void {
    if (this.#history.samples.length > 0) return
    if (Math.abs(this.#status.startedMs - wallMs) <= clockErrorMsMax) return
    this.#status = { ...this.#status, startedMs: wallMs }
  }

  #stepAt(monotonicMs: number): void {
    this.#nextStepMs = Math.min(this.#nextStepMs, monotonicMs)
  }

  get #packDelayMs(): number {
    const { placed, unplaced } = this.#instances.counts
    if (placed + unplaced === 0 && this.#nextRow === undefined) return 0
    const [longestWaiting] = this.#instances.inPhase('unplaced')
    if (longestWaiting === undefined) return packDelayMs.usual
    // An instance that has ended keeps its memory, ports and placement until its result is stored. The waiting instance
    // may need them, so store the results sooner.
    const hurryMs = longestWaiting.sinceMs + packDelayMs.whileUnplaced
    if (this.#context.clock.monotonicMs() >= hurryMs) return 0
    this.#stepAt(hurryMs)
    return packDelayMs.usual
  }

  get #parallel(): number {
    return this.#job.spec.parallel ?? Math.max(1, this.#context.schedulableCpuCount())
  }

  get #nextRow(): number | undefined {
    return this.#finished.nextUnfinished(this.#status.nextRow)
  }

  async #verifyInstances(): Promise<void> {
    const { store, clock } = this.#context
    if (clock.monotonicMs() >= this.#verifiedMs + verifyEveryMs) {
      const range = instanceRange(this.#job.name)
      const { items } = await listAll(store, range, 'local', { keysOnly: true })
      if (items.length !== this.#instances.size + this.#foreignUnits.size) {
        throw new Error(
          `the store has ${items.length} units ${this.#job.name}@…, which the job does not expect`,
        )
      }
      this.#verifiedMs = clock.monotonicMs()
    }
    this.#stepAt(this.#verifiedMs + verifyEveryMs)
  }

  /**
   * Marks the rows of a stored batch of results as done or failed. Deletes their units, or replaces them for another
   * attempt.
   */
  #recordBatch({ ended, pack, replaced }: StoredBatch, transaction: Transaction): void {
    const { name, spec } = this.#job
    if (pack !== undefined) {
      transaction.add(keyspace.jobPacks.put(pack, name, pack.digest))
      this.#finished.add([...pack.done, ...pack.failed])
    }
    for (const { digest } of replaced) {
      transaction.add({ kind: 'delete', key: keyspace.jobPacks.key(name, digest) })
    }
    for (const { instance, retried } of ended) {
      if (instance === undefined) continue
      // Record the restart only now. The agent may repeat its report until this transaction commits, so recording it
      // any earlier could count it twice.
      if (instance.restartedOn !== undefined) {
        this.#recordInterruption(instance, instance.restartedOn, transaction, 'restarted')
      }
      if (retried.length === 0) {
        this.#deleteInstance(instance, transaction)
        continue
      }
      const next = { ...instance, rows: retried, attempt: instance.attempt + 1 }
      const state = { desired: 'inactive', submittedMs: this.#context.clock.wallMs() } as const
      const failedOn = instance.placement?.machine
      const record = unitOf(spec, instance.unit, next, { ...state, failedOn })
      this.#instances.delete(instance)
      this.#ends.delete(instance)
      this.#addInstance(next, record)
      transaction.add(keyspace.units.put(record, record.name))
    }
    const attempts = ended.flatMap(({ failedAttempt }) => failedAttempt ?? [])
    for (const each of this.#failedAttempts.update(attempts, this.#finished)) transaction.add(each)
    const { done, failed, retries, resultBytes } = this.#status
    this.#status = {
      ...this.#status,
      done: done + sumOf(ended, (each) => each.done.length),
      failed: failed + sumOf(ended, (each) => each.failed.length),
      retries: retries + ended.filter(({ retried }) => retried.length > 0).length,
      resultBytes: resultBytes + (pack?.bytes ?? 0) - sumOf(replaced, ({ bytes }) => bytes),
    }
  }

  #addInstance(instance: JobInstance, record: UnitRecord): void {
    const { name: unit, hash, desired, excludedMachines = [], failedOn } = record
    const bytes = keyspace.units.encode(record).length
    const phase = desired === 'launched' ? 'unplaced' : 'paused'
    const sinceMs = this.#context.clock.monotonicMs()
    const facts = { unit, hash, bytes, phase, sinceMs, excludedMachines, failedOn } as const
    const added = { ...instance, ...facts, placement: undefined, restartedOn: undefined }
    this.#instances.add(added)
    if (record.ended !== undefined)
      this.#ends.add(added, record.ended.machine, { isRecorded: true })
    this.#changed.add(unit)
    if (phase === 'paused')
      this.#resumeAtMs = Math.min(this.#resumeAtMs, resumeMsOf({ ...instance, sinceMs }))
  }

  #deleteInstance(instance: Instance, transaction: Transaction): void {
    this.#instances.delete(instance)
    this.#ends.delete(instance)
    transaction.add({ kind: 'delete', key: keyspace.units.key(instance.unit) })
  }

  /** The scheduler moves a running instance like any other unit. This method records those moves as interruptions. */
  #followPlacements(transaction: Transaction): void {
    const nowMs = this.#context.clock.monotonicMs()
    for (const [instance, machine] of this.#finishedElsewhere) {
      if (transaction.isFull) return
      this.#finishedElsewhere.delete(instance)
      this.#recordInterruption(instance, machine, transaction)
    }
    for (const unit of this.#changed) {
      if (transaction.isFull) return
      this.#changed.delete(unit)
      const instance = this.#instances.get(unit)
      if (instance?.phase === 'ended' && this.#isPlacedElsewhere(instance)) this.#ends.recordSoon()
      if (instance?.phase !== 'placed' && instance?.phase !== 'unplaced') continue
      const [before, [oldest]] = [instance.placement, this.#options.placements.of(instance)]
      if (before !== undefined && before.generation !== oldest?.generation) {
        this.#recordInterruption(instance, before.machine, transaction)
      }
      if (instance.phase === 'unplaced' && oldest !== undefined)
        this.#rate.placed(instance.sinceMs, nowMs)
      instance.placement = oldest
      this.#instances.setPhase(instance, oldest === undefined ? 'unplaced' : 'placed', nowMs)
    }
  }

  /** Whether the scheduler moved the instance, or began to, before the leader learned that the instance had ended. */
  #isPlacedElsewhere(instance: Instance): boolean {
    const [first, ...others] = this.#options.placements.of(instance)
    return others.length > 0 || first?.generation !== instance.placement?.generation
  }

  /** Sets `ended` on the units of ended instances when needed, which pins each to the machine that has its result. */
  #markEndedUnits(transaction: Transaction): void {
    if (this.#writer.problem !== undefined) this.#ends.recordSoon()
    if (transaction.isFull) return
    const atMs = this.#context.clock.wallMs()
    for (const [instance, machine] of this.#ends.takeUnrecorded()) {
      const message = 'it has ended, and its result is not stored yet'
      const ended = { active: 'inactive', message, atMs, machine } as const
      transaction.add(keyspace.units.put({ ...this.#launchedUnit(instance), ended }, instance.unit))
      if (transaction.isFull) return
    }
  }

  #updateExcludedMachines(transaction: Transaction): void {
    for (const [instance, machines] of this.#excluded.takeOutdated()) {
      if (transaction.isFull) return
      // The unit of an ended instance must keep its field `ended`.
      if (this.#ends.machineOf(instance) !== undefined) continue
      if (transaction.writes(keyspace.units.key(instance.unit))) continue
      transaction.add(keyspace.units.put(this.#launchedUnit(instance, machines), instance.unit))
    }
    this.#stepAt(this.#excluded.nextScanMs)
  }

  /** Reruns the instances whose results are lost: neither the leader nor their machines have them. */
  async #restartLostResults(transaction: Transaction): Promise<void> {
    const nowMs = this.#context.clock.monotonicMs()
    if (this.#ends.unreported.size === 0) return
    if (nowMs >= this.#checkUnreportedAtMs) {
      for (const instance of await this.#findLostResults(nowMs)) {
        if (transaction.isFull) return
        // Its report may have arrived during the reads.
        if (!this.#ends.unreported.has(instance)) continue
        this.#ends.delete(instance)
        if (this.#lacksSlot(instance)) this.#pause(instance, transaction)
        else transaction.add(keyspace.units.put(this.#launchedUnit(instance), instance.unit))
      }
      this.#checkUnreportedAtMs = nowMs + checkUnreportedEveryMs
    }
    this.#stepAt(this.#checkUnreportedAtMs)
  }

  async #findLostResults(nowMs: number): Promise<readonly Instance[]> {
    const unreported = [...this.#ends.unreported]
    if (nowMs >= this.#reportAwaitedMs + missingReportMs) {
      for (const each of unreported) this.#overdueOn.set(each, this.#ends.machineOf(each))
      return unreported
    }
    const slices = new TimeSlices(this.#context.clock)
    const lost: Instance[] = []
    for (const instance of unreported) {
      if (!(await this.#isResultOnReadyMachine(instance))) lost.push(instance)
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
    return lost
  }

  async #isResultOnReadyMachine(instance: Instance): Promise<boolean> {
    const machine = this.#ends.machineOf(instance)
    const placement = this.#options.placements.of(instance).find((each) => each.machine === machine)
    return placement !== undefined && keepsResultAt(this.#context, instance, placement)
  }

  #pauseWithoutSlot(transaction: Transaction): void {
    for (const instance of this.#withoutSlot) {
      if (transaction.isFull) return
      this.#withoutSlot.delete(instance)
      const isCurrent =
        this.#instances.get(instance.unit) === instance && instance.phase === 'placed'
      if (isCurrent && this.#lacksSlot(instance)) this.#pause(instance, transaction)
    }
  }

  /** Takes the instance off its machine. It starts again with the same attempt when `--parallel` allows it. */
  #pause(instance: Instance, transaction: Transaction): void {
    const { unit, placement } = instance
    if (placement !== undefined) this.#recordInterruption(instance, placement.machine, transaction)
    instance.placement = undefined
    this.#instances.setPhase(instance, 'paused', this.#context.clock.monotonicMs())
    this.#resumeAtMs = Math.min(this.#resumeAtMs, resumeMsOf(instance))
    this.#stepAt(this.#resumeAtMs)
    transaction.add(
      keyspace.units.put({ ...this.#launchedUnit(instance), desired: 'inactive' }, unit),
    )
  }

  /** The caller must write the returned record. */
  #launchedUnit(instance: Instance, excludedMachines = this.#excluded.current): UnitRecord {
    const { unit, failedOn } = instance
    instance.excludedMachines = excludedMachines
    const state = { desired: 'launched', submittedMs: this.#context.clock.wallMs() } as const
    return unitOf(this.#job.spec, unit, instance, { ...state, excludedMachines, failedOn })
  }

  #recordInterruption(
    { unit, rows }: Instance,
    machine: string,
    transaction: Transaction,
    cause = this.#causeOfMoveFrom(machine),
  ): void {
    const interruptions = this.#status.interruptions + 1
    this.#status = { ...this.#status, interruptions }
    if (interruptions > jobLimits.interruptions) return
    const record = {
      ...{ unit, rows: toRanges(rows.map(({ row }) => row)) },
      ...{ machine, machineName: this.#nameOf(machine), atMs: this.#context.clock.wallMs() },
      cause,
    }
    const number = String(interruptions).padStart(6, '0')
    transaction.add(keyspace.jobInterruptions.put({ ...record, v: 1 }, this.#job.name, number))
  }

  #causeOfMoveFrom(machine: string): JobInterruptionRecord['cause'] {
    const { status, drain } = this.#context.machine(machine) ?? { status: 'lost' }
    if (status === 'lost') return 'lost'
    return drain !== undefined || status === 'left' ? 'drained' : 'moved'
  }

  #nameOf(machine: string): string {
    return this.#context.machine(machine)?.name ?? machine.slice(0, 8)
  }

  /**
   * False while results cannot be stored, and once too many rows have failed. Failures count here before they are stored,
   * because an ended instance frees its slot at once.
   */
  get #mayStart(): boolean {
    const { problem, queuedFailures } = this.#writer
    const { failuresAllowed = Infinity } = this.#job.spec
    return problem === undefined && this.#status.failed + queuedFailures <= failuresAllowed
  }

  /** Starts the paused instances whose retry delay is over. */
  #resumePaused(transaction: Transaction): void {
    const nowMs = this.#context.clock.monotonicMs()
    if (!this.#mayStart) return
    if (nowMs < this.#resumeAtMs) return this.#stepAt(this.#resumeAtMs)
    const parallel = this.#parallel
    let nextMs = Infinity
    for (const instance of this.#instances.inPhase('paused')) {
      if (transaction.isFull) return
      if (nowMs < resumeMsOf(instance)) {
        nextMs = Math.min(nextMs, resumeMsOf(instance))
        continue
      }
      // No timer is needed here: the next step runs when an instance ends or is placed.
      if (!mayResume(parallel, this.#instances.counts) || this.#mustWaitForUnplaced()) return
      if (!this.#rate.take(nowMs)) return this.#stepAt(this.#rate.nextMs)
      transaction.add(keyspace.units.put(this.#launchedUnit(instance), instance.unit))
      this.#instances.setPhase(instance, 'unplaced', nowMs)
      this.#changed.add(instance.unit)
    }
    this.#resumeAtMs = Math.max(nextMs, nowMs + resumeEveryMs)
    this.#stepAt(this.#resumeAtMs)
  }

  async #startRows(transaction: Transaction): Promise<void> {
    const { clock } = this.#context
    if (this.#nextRow === undefined && this.#instances.size + this.#writer.length === 0) {
      // No row is left to start, but some rows have no result. Their units were deleted, or they failed without a unit
      // just before the leader changed. Search for unfinished rows from the first row again.
      this.#status = { ...this.#status, nextRow: 1 }
      if (transaction.operations.length > 0) return this.#stepAt(0)
    }
    const retryAtMs = this.#tableProblem?.retryAtMs ?? 0
    if (clock.monotonicMs() < retryAtMs) return this.#stepAt(retryAtMs)
    const parallel = this.#parallel
    const slices = new TimeSlices(clock)
    const bytesOfOthers = this.#options.unitBytes() - this.unitBytes
    while (!transaction.isFull && this.#mayStart && this.hasCapacityForReports) {
      if (!hasCapacityForUnit({ job: this.unitBytes, all: bytesOfOthers + this.unitBytes })) return
      const counts = { ...this.#instances.counts, ended: this.#writer.length }
      if (newInstancesAllowed(parallel, counts) === 0 || this.#nextRow === undefined) return
      if (this.#mustWaitForUnplaced()) return
      if (!this.#rate.take(clock.monotonicMs())) return this.#stepAt(this.#rate.nextMs)
      const rows = await this.#readNextRows()
      if (rows === undefined) return this.#stepAt(this.#tableProblem?.retryAtMs ?? 0)
      this.#createInstance(rows, transaction)
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
  }

  /** Whether the next start must wait until unplaced instances are placed. Saves the result for the status message. */
  #mustWaitForUnplaced(): boolean {
    this.#isHeldBack = !this.#rate.allowsMore(this.#instances.counts)
    return this.#isHeldBack
  }

  /** The rows of the next instance. Undefined if the table cannot be read now. */
  async #readNextRows(): Promise<readonly JobRow[] | undefined> {
    const { leaderTerm, clock } = this.#context
    const rows: JobRow[] = []
    let [number, bytes] = [this.#nextRow, 0]
    try {
      while (number !== undefined && rows.length < (this.#job.spec.batch ?? 1)) {
        const row = await this.#table.read(number, leaderTerm.signal)
        bytes += rowsJson([row]).length
        if (bytes > jobLimits.batchBytes && rows.length > 0) break
        rows.push(row)
        number = this.#finished.nextUnfinished(number + 1)
      }
    } catch (error) {
      const cause = isJangadaError(error) ? error.message : describeError(error)
      const reason = `its table cannot be read: ${cause}`
      this.#tableProblem = { reason, retryAtMs: clock.monotonicMs() + tableRetryMs }
      return undefined
    }
    this.#tableProblem = undefined
    this.#status = { ...this.#status, nextRow: number ?? this.#status.total + 1 }
    return rows
  }

  /** If the unit is invalid, forbidden or has a name that is taken, its rows fail at once, without another attempt. */
  #createInstance(rows: readonly JobRow[], transaction: Transaction): void {
    const nowMs = this.#context.clock.wallMs()
    const name = instanceName(this.#job.name, rows[0]?.row ?? 0)
    const instance = firstAttempt(this.#job, this.#id, rows)
    const excludedMachines = this.#excluded.current
    const state = { desired: 'launched', submittedMs: nowMs, excludedMachines } as const
    const record = unitOf(this.#job.spec, name, instance, state)
    const problem = this.#foreignUnits.has(name)
      ? `the unit ${name} exists already, and does not belong to the job`
      : findUnitProblem(this.#context, this.#job, record)
    if (problem === undefined) {
      transaction.compare.push(unchanged(keyspace.units.key(name), undefined))
      transaction.add(keyspace.units.put(record, name))
      this.#addInstance(instance, record)
      return
    }
    const report = {
      ...{ unit: name, hash: record.hash, exitCode: null, failure: cutText(problem, textMax) },
      ...{ startedMs: nowMs, finishedMs: nowMs, output: '', files: [] },
    }
    this.#writer.add(undefined, outcomeOf(instance, report, { machine: '', machineName: '' }, 1))
  }

  /**
   * Deletes the instances that must not continue, and ends the job when none is left. An instance with a report stays
   * until its result is stored, however long that takes, unless the job is being removed.
   */
  async #windDown(
    ending: Ending,
    { desired }: JobRecord,
    transaction: Transaction,
    wallMs: number,
  ): Promise<void> {
    const { clock } = this.#context
    const keepsResults = desired !== 'removed'
    const slices = new TimeSlices(clock)
    const phases: Phase[] = ['paused', 'unplaced']
    this.#windDownSinceMs = Math.min(this.#windDownSinceMs, clock.monotonicMs())
    if (this.#writer.problem !== undefined) this.#lastBlockedMs = clock.monotonicMs()
    if (ending.stopsInstances) {
      this.#stopSinceMs = Math.min(this.#stopSinceMs, clock.monotonicMs())
      phases.push('placed')
    }
    if (!keepsResults) phases.push('ended')
    for (const phase of phases) {
      for (const instance of this.#instances.inPhase(phase)) {
        if (transaction.isFull) return
        if (slices.isSliceOver) await slices.yieldToEventLoop()
        if (keepsResults && this.#stopAwaitsAnswer(instance)) continue
        const awaitsEnded = keepsResults && clock.monotonicMs() < this.#reportsOverdueMs
        if (awaitsEnded && (await this.#hasEndedOnMachine(instance))) continue
        // Its report may have arrived during the read.
        if (instance.phase === phase) this.#deleteInstance(instance, transaction)
      }
    }
    if (this.#instances.size > 0 || (keepsResults && this.#writer.length > 0)) return
    const { state, message } = ending
    this.#status = { ...this.#status, state, message, endedMs: wallMs }
  }

  /** The instance may have ended without reporting yet. So the job asks the agent before it stops the instance. */
  #stopAwaitsAnswer(instance: Instance): boolean {
    const nowMs = this.#context.clock.monotonicMs()
    if (nowMs < this.#stopSinceMs || nowMs >= this.#stopSinceMs + agentAnswerMsMax) return false
    if (this.#askAgents(instance, this.#readyMachinesOf(instance), this.#stopSinceMs)) return false
    this.#stepAt(nowMs + answersRetryMs)
    return true
  }

  /**
   * From this time on, the job does not wait for reports. The timeout restarts whenever the leader refuses a report or
   * cannot store results.
   */
  get #reportsOverdueMs(): number {
    return (
      Math.max(this.#windDownSinceMs, this.#lastBlockedMs, this.#reportAwaitedMs) + missingReportMs
    )
  }

  /**
   * Whether the instance has ended, even if its report has not arrived yet. A result waits on its machine while the
   * leader has no capacity for it, or while the machine's node restarts.
   */
  async #hasEndedOnMachine(instance: Instance): Promise<boolean> {
    if (await this.#isResultOnReadyMachine(instance)) return true
    for (const placement of this.#options.placements.of(instance)) {
      if (await hasEndedAt(this.#context, instance, placement)) return true
    }
    return false
  }

  /** Adds the status, the history and the events, and commits. */
  async #commit(transaction: Transaction, wallMs: number): Promise<void> {
    const { store, clock, leaderTerm } = this.#context
    const [before, status, nowMs] = [this.status, this.#currentStatus(), clock.monotonicMs()]
    const { operations: then, compare } = transaction
    // A sample that is due waits a little for other changes, which saves a commit.
    const waitMs = then.length > 0 ? 0 : sampleDelayMsMax
    if (nowMs >= this.#sampledMs + this.#history.stepMs + waitMs || status.state !== 'running') {
      this.#sampledMs = nowMs
      this.#history = withSample(this.#history, status, { atMs: wallMs, samplesMax })
      then.push(keyspace.jobHistories.put(this.#history, status.name))
    }
    this.#stepAt(this.#sampledMs + this.#history.stepMs + sampleDelayMsMax)
    if (then.length === 0) {
      // Only these four fields need comparing. The others change only in a transaction that writes other records too,
      // except for `nextRow`, which can wait.
      const isMinor = status.message === before.message && status.exclusions === before.exclusions
      if (isMinor && status.running === before.running && status.waiting === before.waiting) return
      const dueMs = this.#committedMs + countsEveryMs
      if (isMinor && nowMs < dueMs) return this.#stepAt(dueMs)
    }
    then.push(keyspace.jobStatuses.put(status, status.name))
    for (const event of eventsBetween(before, status)) then.push(putEvent(this.#context, event))
    compare.push(unchanged(keyspace.jobStatuses.key(status.name), this.#committed))
    const result = await store.transact({ compare, then, otherwise: [], term: leaderTerm.term })
    if (!result.succeeded)
      throw new Error('its status has changed, or another unit has the name of an instance')
    this.#committed = { value: status, modRevision: result.revision }
    this.#committedMs = nowMs
  }

  #currentStatus(): JobStatusRecord {
    const { paused, unplaced, placed } = this.#instances.rows
    const { isBlocked: _isBlocked, exclusions: _exclusions, ...status } = this.#status
    const counts = { running: placed, waiting: paused + unplaced }
    if (status.state !== 'running') return { ...status, ...counts }
    const exclusions = this.#excluded.records
    const counted = { ...status, ...counts, ...(exclusions.length > 0 && { exclusions }) }
    const { problem: storeProblem } = this.#writer
    const problem = storeProblem
      ? `its results cannot be stored: ${storeProblem}`
      : this.#tableProblem?.reason
    if (problem === undefined) return { ...counted, message: this.#heldBackMessage() }
    return { ...counted, isBlocked: true, message: cutText(problem, textMax) }
  }

  /**
   * The status message of a job that `--rate` holds back until its unplaced instances are placed; empty otherwise. The
   * job does not count as `blocked`, because that raises an alarm, and waiting for machines is normal on a busy
   * cluster.
   */
  #heldBackMessage(): string {
    const [longestWaiting] = this.#instances.inPhase('unplaced')
    if (!this.#isHeldBack || longestWaiting === undefined) return ''
    const { unit, sinceMs } = longestWaiting
    if (this.#context.clock.monotonicMs() < sinceMs + heldBackMessageMs) {
      this.#stepAt(sinceMs + heldBackMessageMs)
      return ''
    }
    return `--rate allows no more starts while instances wait for a machine. For details: jangada why ${unit}`
  }
}
