/**
 * Runs one round of a job (its first run or a rerun) on the leader. A job runs once for each *row* of its table of
 * parameters. The round creates the *instances* (the units that run one or more rows), and stores the outcomes that
 * agents report in *packs* (blobs of results). This file receives the reports and runs the steps. The other files of
 * this folder are its parts.
 *
 * Each step changes the state in memory, and commits the same changes in one transaction. After an error the caller
 * drops this object and loads a new one, as a new leader does. Only reports are lost then, and agents repeat them.
 */
import type { Revision } from '../../../../base/ids.ts'
import { sumOf } from '../../../../base/collections/sum.ts'
import { cutText } from '../../../../base/text/text.ts'
import { type Ending, endingOf } from '../../../../core/jobs/progress.ts'
import {
  type InstanceReport,
  type Origin,
  type Outcome,
  outcomeOf,
} from '../../../../core/jobs/results.ts'
import { FinishedRows } from '../../../../core/jobs/rows.ts'
import type { HeldBackUnits } from '../../../../core/placement/wake-plan.ts'
import type {
  JobAttemptsRecord,
  JobHistoryRecord,
  JobPackRecord,
  JobRecord,
  JobStatusRecord,
} from '../../../../core/records/schemas/job.ts'
import * as keyspace from '../../../../core/records/keyspace.ts'
import type { Stored } from '../../../../core/records/record.ts'
import { textMax } from '../../../../core/records/fields.ts'
import { TimeSlices } from '../../../../ports/time-slices.ts'
import { listAll, listRecords } from '../../../cluster-state/follow.ts'
import { readLocalRecord } from '../../../cluster-state/record-access.ts'
import type { AgentAnswers } from '../agent-answers.ts'
import type { JobsContext } from '../context.ts'
import { findUnitProblem, instanceRange, unitOf } from '../../../workloads/jobs/instance-units.ts'
import { type Instance, type InstancePlacements, Instances, type Phase } from '../instances.ts'
import type { PackCopies } from '../pack-copies.ts'
import { PackWriter, type StoredBatch } from '../pack-writer.ts'
import { AwaitedResults } from './awaited-results.ts'
import { ExcludedMachines } from './excluded-machines.ts'
import { FailedAttempts } from './failed-attempts.ts'
import { FailedStarts } from './failed-starts.ts'
import { EndedInstanceTracker } from './instance-ends.ts'
import { readRemovedPlacements } from './instance-records.ts'
import { RowStarter } from './row-starter.ts'
import { RoundStatus } from './status.ts'
import { Step } from './step.ts'
import { RoundUnits } from './units.ts'
import type { MessageAndRemedy } from '../../../../base/text/reasons.ts'

/** How long results are collected before they are stored. `whileUnplaced` applies while instances wait for capacity. */
const packDelayMs = { usual: 1000, whileUnplaced: 200 }
/** The pause between steps while a new leader waits for the other members to report their time (`MemberClocks`). */
const clocksRetryMs = 50
/** After an agent answers that an instance has not ended, the instance may move for this long, unless plans are slow. */
const answerValidMs = 500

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

export class JobRound {
  readonly #context: JobsContext
  readonly #options: JobRoundOptions
  readonly #job: JobRecord
  readonly #instances = new Instances()
  readonly #ends = new EndedInstanceTracker()
  /**
   * Instances that finished on a second machine before their first placement was removed. The value is the first
   * machine.
   */
  readonly #finishedElsewhere = new Map<Instance, string>()
  /** Instances that must run again. The next step pauses them if `--parallel` still has no free slot. */
  readonly #withoutSlot = new Set<Instance>()
  readonly #status: RoundStatus
  readonly #units: RoundUnits
  readonly #starter: RowStarter
  readonly #awaited: AwaitedResults
  readonly #failedAttempts: FailedAttempts
  readonly #failedStarts: FailedStarts
  readonly #excluded: ExcludedMachines
  readonly #finished: FinishedRows
  readonly #writer: PackWriter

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
      job,
      status,
      history,
      packs: packs.map(({ value }) => value),
      attempts: attempts.map(({ value }) => value),
    }
    const round = new JobRound(context, records, options)
    const slices = new TimeSlices(clock)
    for (const item of (await listAll(store, instanceRange(name), 'local')).items) {
      round.#units.adopt(keyspace.units.partsOf(item.key)[0], keyspace.units.read(item)?.value)
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
    for (const each of round.#instances.inPhase('paused')) round.#starter.resumeLater(each)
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
    const { round, total, exclusions = [] } = status.value
    const { name, spec } = job.value
    const instances = this.#instances
    const ends = this.#ends
    const failedStarts = new FailedStarts(context, instances, options.placements)
    this.#context = context
    this.#options = options
    this.#job = job.value
    this.#status = new RoundStatus(context, status, history)
    this.#failedAttempts = new FailedAttempts(name, attempts)
    this.#failedStarts = failedStarts
    this.#excluded = new ExcludedMachines(context, {
      spec,
      records: exclusions,
      instances,
      failedStarts,
      nameOf: (machine) => this.#status.nameOf(machine),
    })
    this.#finished = new FinishedRows(total, round, packs)
    this.#writer = new PackWriter(context, { ...options, round, packs })
    this.#awaited = new AwaitedResults(context, { ...options, ends, failedStarts })
    this.#units = new RoundUnits(context, {
      job: job.value,
      id: `${job.createRevision}.${round}`,
      instances,
      ends,
      excluded: this.#excluded,
    })
    this.#starter = new RowStarter(context, {
      job: job.value,
      status: this.#status,
      instances,
      units: this.#units,
      finished: this.#finished,
      writer: this.#writer,
      unitBytesOfAllJobs: options.unitBytes,
    })
  }

  /** The last committed status. */
  get status(): JobStatusRecord {
    return this.#status.committed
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
    return this.#starter.hasCapacityForReports
  }

  /** See `RowStarter.heldBack`. */
  get heldBack(): HeldBackUnits | undefined {
    return this.#starter.heldBack
  }

  /** Call this when a report must wait on its machine, because the leader has no capacity for it. */
  reportWasRefused(machine: string, key: Pick<InstanceReport, 'unit' | 'hash'>): void {
    this.#awaited.reportWasRefused()
    const instance = this.#instances.get(key.unit)
    if (instance === undefined || !this.needsReport(key)) return
    if (!this.#awaited.isPlacedOn(instance, machine)) return
    this.#ends.add(instance, machine, { isReported: false })
    this.#markEndedSoon(instance)
  }

  /** Whether the scheduler is allowed to move the instance now; see `MayMoveInstance`. */
  mayMove(unit: string, readyMachines: readonly string[], answersSinceMs = Infinity): boolean {
    if (this.#ends.isCommitting(unit)) return false
    const instance = this.#instances.get(unit)
    if (instance === undefined) return true
    if (instance.phase === 'paused') return false
    if (this.#isOnlyOnLostMachines(instance) && this.#lacksSlot(instance)) {
      this.#withoutSlot.add(instance)
      this.#options.onChange()
      return false
    }
    const listsExclusions = this.#excluded.mayMove(instance)
    if (!listsExclusions) this.#options.onChange()
    const sinceMs = Math.min(answersSinceMs, this.#context.clock.monotonicMs() - answerValidMs)
    const isKnown = this.#awaited.askAgents(instance, readyMachines, sinceMs)
    return isKnown && !this.#markEndedSoon(instance) && listsExclusions
  }

  /** Answers an agent that has found the instance without a run when it started, as after a reboot. */
  mayStart(machine: string, { unit, hash }: Pick<InstanceReport, 'unit' | 'hash'>): boolean {
    const instance = this.#instances.get(unit)
    if (instance?.hash !== hash || instance.phase !== 'placed') return false
    if (!this.#awaited.isPlacedOn(instance, machine)) return false
    if (this.#ends.machineOf(instance) !== undefined) {
      this.#markEndedSoon(instance)
      return false
    }
    if (!this.#lacksSlot(instance)) return true
    this.#withoutSlot.add(instance)
    this.#options.onChange()
    return false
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

  #isOnlyOnLostMachines(instance: Instance): boolean {
    const isPlaced = this.#options.placements.of(instance).length > 0
    return isPlaced && this.#awaited.readyMachinesOf(instance).length === 0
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
    this.#units.changed.add(unit)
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
    const mayMove = !this.#awaited.isWindingDown && !this.#ends.machineOf(instance)
    if (mayMove && this.#failedStarts.postpone(instance, reporting, report)) return
    const origin = { machine, machineName: this.#status.nameOf(machine) }
    // This comes before all other changes: if it throws, the instance must still need its report.
    this.#writer.add(instance, this.#outcomeOf(instance, report, origin))
    const first = instance.placement?.machine ?? machine
    if (first !== machine) this.#finishedElsewhere.set(instance, first)
    instance.placement = reporting
    if (report.wasRestarted === true) instance.restartedOn = machine
    this.#instances.setPhase(instance, 'ended', this.#context.clock.monotonicMs())
    this.#ends.add(instance, machine, { isReported: true })
    this.#units.changed.add(instance.unit)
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
    const record = unitOf(this.#job, instance.unit, next, { desired: 'inactive', submittedMs: 0 })
    const problem = findUnitProblem(this.#job, record)
    if (problem === undefined) return outcome
    const { results } = outcomeOf(instance, report, origin, instance.attempt)
    const explained = results.map((result) => {
      const message = cutText(`${result.message}; no further attempt: ${problem}`, textMax)
      const failureKind = result.failureKind === 'exit-code' ? 'other' : result.failureKind
      return result.status === 'failed'
        ? { ...result, message, ...(failureKind && { failureKind }) }
        : result
    })
    return { results: explained, retried: [] }
  }

  /**
   * Does the work that is due. `job` is the current record. Resolves with the monotonic time of the next step, which
   * `onChange` may bring forward. Rejects if the store has refused a write, or has changed unexpectedly.
   */
  async step(job: JobRecord): Promise<number> {
    const { clock, memberClocks } = this.#context
    const wallMs = memberClocks.wallMs()
    const stepMs = clock.monotonicMs()
    if (wallMs === undefined) return stepMs + clocksRetryMs
    this.#status.correctStartTime(wallMs)
    const step = new Step()
    await this.#units.verify(step)
    const batch = this.#writer.take()
    if (batch !== undefined) this.#recordBatch(batch, step)
    this.#followPlacements(step)
    await this.#excluded.update(wallMs)
    const ending = endingOf(job, this.#status.value, wallMs)
    if (ending === undefined) {
      this.#starter.resumePaused(step)
      await this.#starter.startRows(step)
    } else if (batch === undefined) await this.#windDown(ending, job, step, wallMs)
    else step.repeatAt(0)
    if (ending?.stopsInstances !== true) await this.#rerunLostResults(step)
    this.#pauseWithoutSlot(step)
    if (this.#writer.problem !== undefined) this.#ends.recordSoon()
    this.#units.markEnded(step)
    await this.#units.updateExcludedMachines(step)
    await this.#units.checkImages(step)
    if (step.isFull) step.repeatAt(0)
    await this.#status.commit(step, this.#currentStatus(step), wallMs)
    this.#ends.committed()
    if (this.#status.value.state === 'running')
      step.repeatAt(this.#writer.writeIfDue(this.#packDelayMs(step)))
    const { deadlineMs = Infinity } = job.spec
    const leftMs = this.#status.value.startedMs + deadlineMs - wallMs
    if (leftMs > 0) step.repeatAt(stepMs + leftMs)
    return step.nextMs
  }

  #packDelayMs(step: Step): number {
    const { placed, unplaced } = this.#instances.counts
    if (placed + unplaced === 0 && this.#starter.nextRow === undefined) return 0
    const [longestWaiting] = this.#instances.inPhase('unplaced')
    if (longestWaiting === undefined) return packDelayMs.usual
    // An instance that has ended keeps its memory, ports and placement until its result is stored. The waiting instance
    // may need them, so store the results sooner.
    const hurryMs = longestWaiting.sinceMs + packDelayMs.whileUnplaced
    if (this.#context.clock.monotonicMs() >= hurryMs) return 0
    step.repeatAt(hurryMs)
    return packDelayMs.usual
  }

  /**
   * Marks the rows of a stored batch of results as done or failed. Deletes their units, or replaces them for another
   * attempt.
   */
  #recordBatch({ ended, pack, replaced }: StoredBatch, step: Step): void {
    const { name } = this.#job
    if (pack !== undefined) {
      step.add(keyspace.jobPacks.put(pack, name, pack.digest))
      this.#finished.add([...pack.done, ...pack.failed])
    }
    for (const { digest } of replaced) {
      step.add({ kind: 'delete', key: keyspace.jobPacks.key(name, digest) })
    }
    for (const { instance, retried } of ended) {
      if (instance === undefined) continue
      // Record the restart only now. The agent may repeat its report until this transaction commits, so recording it
      // any earlier could count it twice.
      if (instance.restartedOn !== undefined) {
        this.#status.recordInterruption(instance, instance.restartedOn, step, 'restarted')
      }
      if (retried.length === 0) this.#units.delete(instance, step)
      else this.#starter.resumeLater(this.#units.retry(instance, retried, step))
    }
    const attempts = ended.flatMap(({ failedAttempt }) => failedAttempt ?? [])
    for (const each of this.#failedAttempts.update(attempts, this.#finished)) step.add(each)
    const { done, failed, retries, resultBytes } = this.#status.value
    this.#status.update({
      done: done + sumOf(ended, (each) => each.done.length),
      failed: failed + sumOf(ended, (each) => each.failed.length),
      retries: retries + ended.filter(({ retried }) => retried.length > 0).length,
      resultBytes: resultBytes + (pack?.bytes ?? 0) - sumOf(replaced, ({ bytes }) => bytes),
    })
  }

  /** The scheduler moves a running instance like any other unit. This method records those moves as interruptions. */
  #followPlacements(step: Step): void {
    const nowMs = this.#context.clock.monotonicMs()
    for (const [instance, machine] of this.#finishedElsewhere) {
      if (step.isFull) return
      this.#finishedElsewhere.delete(instance)
      this.#status.recordInterruption(instance, machine, step)
    }
    for (const unit of this.#units.changed) {
      if (step.isFull) return
      this.#units.changed.delete(unit)
      const instance = this.#instances.get(unit)
      if (instance?.phase === 'ended' && this.#isPlacedElsewhere(instance)) this.#ends.recordSoon()
      if (instance?.phase !== 'placed' && instance?.phase !== 'unplaced') continue
      const before = instance.placement
      const [oldest] = this.#options.placements.of(instance)
      if (before !== undefined && before.generation !== oldest?.generation) {
        this.#status.recordInterruption(instance, before.machine, step)
      }
      if (instance.phase === 'unplaced' && oldest !== undefined)
        this.#starter.placed(instance, nowMs)
      instance.placement = oldest
      this.#instances.setPhase(instance, oldest === undefined ? 'unplaced' : 'placed', nowMs)
    }
  }

  /** Whether the scheduler moved the instance, or began to, before the leader learned that the instance had ended. */
  #isPlacedElsewhere(instance: Instance): boolean {
    const [first, ...others] = this.#options.placements.of(instance)
    return others.length > 0 || first?.generation !== instance.placement?.generation
  }

  #rerunLostResults(step: Step): Promise<void> {
    return this.#awaited.forEachLostResult(step, (instance) => {
      if (this.#lacksSlot(instance)) this.#pause(instance, step)
      else this.#units.launch(instance, step)
    })
  }

  #pauseWithoutSlot(step: Step): void {
    for (const instance of this.#withoutSlot) {
      if (step.isFull) return
      this.#withoutSlot.delete(instance)
      const isCurrent =
        this.#instances.get(instance.unit) === instance && instance.phase === 'placed'
      if (isCurrent && this.#lacksSlot(instance)) this.#pause(instance, step)
    }
  }

  /** Takes the instance off its machine. It starts again with the same attempt when `--parallel` allows it. */
  #pause(instance: Instance, step: Step): void {
    const { placement } = instance
    if (placement !== undefined) this.#status.recordInterruption(instance, placement.machine, step)
    this.#units.pause(instance, step)
    step.repeatAt(this.#starter.resumeLater(instance))
  }

  /**
   * Deletes the instances that must not continue, and ends the job when none is left. An instance with a report stays
   * until its result is stored, however long that takes, unless the job is being removed.
   */
  async #windDown(
    ending: Ending,
    { desired }: JobRecord,
    step: Step,
    wallMs: number,
  ): Promise<void> {
    const { clock } = this.#context
    const keepsResults = desired !== 'removed'
    const slices = new TimeSlices(clock)
    const phases: Phase[] = ['paused', 'unplaced']
    this.#awaited.windDown(ending, this.#writer.problem !== undefined)
    if (ending.stopsInstances) phases.push('placed')
    if (!keepsResults) phases.push('ended')
    for (const phase of phases) {
      for (const instance of this.#instances.inPhase(phase)) {
        if (step.isFull) return
        if (slices.isSliceOver) await slices.yieldToEventLoop()
        if (keepsResults && this.#awaited.stopAwaitsAnswer(instance, step)) continue
        const awaitsEnded = keepsResults && clock.monotonicMs() < this.#awaited.reportsOverdueMs
        if (awaitsEnded && (await this.#awaited.hasEndedOnMachine(instance))) continue
        // Its report may have arrived during the read.
        if (instance.phase === phase) this.#units.delete(instance, step)
      }
    }
    if (this.#instances.size > 0 || (keepsResults && this.#writer.length > 0)) return
    const { state, message } = ending
    this.#status.update({ state, message, publicMessage: message, endedMs: wallMs })
  }

  #currentStatus(step: Step): JobStatusRecord {
    const { paused, unplaced, placed } = this.#instances.rows
    const {
      isBlocked: _isBlocked,
      exclusions: _exclusions,
      remedy: _remedy,
      publicMessage = '',
      ...status
    } = this.#status.value
    const counts = { running: placed, waiting: paused + unplaced }
    if (status.state !== 'running') return { ...status, ...counts, publicMessage }
    const exclusions = this.#excluded.records
    const counted = { ...status, ...counts, ...(exclusions.length > 0 && { exclusions }) }
    const { problem } = this.#writer
    if (problem !== undefined) return blocked(counted, 'its results cannot be stored', problem)
    const { tableProblem } = this.#starter
    if (tableProblem !== undefined)
      return blocked(counted, 'its table cannot be read', { message: tableProblem })
    return { ...counted, ...this.#starter.heldBackMessage(step) }
  }
}

const blocked = (
  status: JobStatusRecord,
  publicMessage: string,
  { message, remedy }: MessageAndRemedy,
): JobStatusRecord => ({
  ...status,
  isBlocked: true,
  publicMessage,
  message: cutText(`${publicMessage}: ${message}`, textMax),
  ...(remedy !== undefined && { remedy: cutText(remedy, textMax) }),
})
