/**
 * The leader's job controller: runs the current round of each job (its first run or a rerun), and removes jobs whose
 * retention time is over.
 */
import { JangadaError } from '../../../base/errors.ts'
import { jobNameOf } from '../../../base/units/jobs.ts'
import { sumOf } from '../../../base/collections/sum.ts'
import type { InstanceReport } from '../../../core/jobs/results.ts'
import type { HeldBackUnits } from '../../../core/placement/wake-plan.ts'
import type { JobRecord, JobStatusRecord } from '../../../core/records/schemas/job.ts'
import * as keyspace from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import { maxKeysDeletedTogether, type Operation } from '../../../core/store/types.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { follow, startFollowing } from '../../cluster-state/follow.ts'
import { readRecord, unchanged } from '../../cluster-state/record-access.ts'
import { ChangeTrackingView } from '../../cluster-state/record-view.ts'
import { AgentAnswers } from './agent-answers.ts'
import type { JobsContext } from './context.ts'
import { Runner } from '../runner.ts'
import { jobEvent } from '../../workloads/jobs/events.ts'
import { InstancePlacements } from './instances.ts'
import { PackCopies } from './pack-copies.ts'
import { JobRound, type JobRoundOptions } from './round/round.ts'

/**
 * The maximum total size of the results that are queued in the leader's memory, across all jobs. Further results wait
 * on their machines.
 */
const queuedBytesMax = 64 * 2 ** 20
const retryMs = 500
/**
 * The longest wait between two steps of a job. It is limited because deadlines depend on the wall clock, which may be
 * changed during a wait.
 */
const waitMsMax = 60_000
/** Within this time after its election, a leader finds out whether its own clock is wrong. */
const clockCheckMs = 30_000

export class JobController {
  readonly #context: JobsContext
  readonly #copies: PackCopies
  readonly #answers: AgentAnswers
  readonly #jobs = new ChangeTrackingView(keyspace.jobs, () => this.#jobsChanged())
  readonly #runners = new Map<string, JobRunner>()
  /** The runners of the jobs that are running. */
  readonly #active = new Set<JobRunner>()
  readonly #placements = new InstancePlacements(
    (name) => this.#runners.has(name),
    (job, unit) => this.#runners.get(job)?.placementsChanged(unit),
  )
  /**
   * Undefined until the first job runs, so that a cluster without jobs needs no second
   * watch on the placements.
   */
  #placementsListed: Promise<void> | undefined

  constructor(context: JobsContext) {
    this.#context = context
    this.#copies = new PackCopies(context)
    this.#answers = new AgentAnswers(context)
  }

  /** Runs until the leader's term ends. */
  start(): void {
    const { signal } = this.#context.leaderTerm
    void follow({ ...this.#context, range: keyspace.jobs.range, copy: this.#jobs, signal })
  }

  /** Throws JGD_OVERLOADED while the job is not loaded yet. */
  needsReport(machine: string, key: Pick<InstanceReport, 'unit' | 'hash'>): boolean {
    if (this.#isLoading(key.unit)) {
      throw new JangadaError('JGD_OVERLOADED', 'the leader has not loaded the job yet')
    }
    const round = this.#roundOf(key.unit)
    return round?.needsReport(key) === true && this.#hasCapacityForReport(round, machine, key)
  }

  /**
   * Queues the report of an ended instance in memory. Throws JGD_OVERLOADED when the queue is full, or the job is not
   * loaded yet.
   */
  receive(machine: string, report: InstanceReport): void {
    const round = this.#roundOf(report.unit)
    if (round === undefined || !this.#hasCapacityForReport(round, machine, report)) {
      throw new JangadaError('JGD_OVERLOADED', 'the leader cannot take the result now')
    }
    round.receive(machine, report)
  }

  /** See `MayMoveInstance`. The instances of a running job may not move until the controller has loaded the job. */
  mayMove(unit: string, readyMachines: readonly string[], answersSinceMs?: number): boolean {
    if (this.#isLoading(unit)) return false
    return this.#roundOf(unit)?.mayMove(unit, readyMachines, answersSinceMs) ?? true
  }

  /** See `JobRound.mayStart`. */
  mayStart(machine: string, key: Pick<InstanceReport, 'unit' | 'hash'>): boolean {
    if (this.#isLoading(key.unit)) return false
    return this.#roundOf(key.unit)?.mayStart(machine, key) ?? true
  }

  /** Whether the unit may belong to a running job whose round is not loaded yet. */
  #isLoading(unit: string): boolean {
    const runner = this.#runners.get(jobNameOf(unit) ?? '')
    if (runner === undefined) return this.#jobs.revision === undefined
    return runner.round === undefined && (runner.status?.state ?? 'running') === 'running'
  }

  /** See `JobRound.heldBack`. */
  heldBackUnits(): readonly HeldBackUnits[] {
    return [...this.#active].flatMap(({ round }) => round?.heldBack ?? [])
  }

  #roundOf(unit: string): JobRound | undefined {
    return this.#runners.get(jobNameOf(unit) ?? '')?.round
  }

  /** Whether the leader has capacity for another report. If not, notifies the round that the report was refused. */
  #hasCapacityForReport(
    round: JobRound,
    machine: string,
    key: Pick<InstanceReport, 'unit' | 'hash'>,
  ): boolean {
    const hasCapacity =
      round.hasCapacityForReports &&
      sumOf(this.#active, (each) => each.round?.queuedBytes ?? 0) < queuedBytesMax
    if (!hasCapacity) round.reportWasRefused(machine, key)
    return hasCapacity
  }

  #jobsChanged(): void {
    const changed: JobRunner[] = []
    for (const key of this.#jobs.takeChangedKeys()) {
      const [name] = keyspace.jobs.partsOf(key)
      const job = this.#jobs.get(name)
      let runner = this.#runners.get(name)
      if (runner !== undefined && runner.job.createRevision !== job?.createRevision) {
        runner.stop()
        this.#runners.delete(name)
        runner = undefined
      }
      if (job === undefined) continue
      runner ??= new JobRunner(this.#context, job, this.#runnerOptions)
      runner.job = job
      this.#runners.set(name, runner)
      changed.push(runner)
    }
    for (const runner of changed) runner.requestStep()
  }

  get #runnerOptions(): RunnerOptions {
    const { signal } = this.#context.leaderTerm
    const following = { range: keyspace.placements.range, copy: this.#placements, signal }
    return {
      placements: this.#placements,
      copies: this.#copies,
      answers: this.#answers,
      followPlacements: () =>
        (this.#placementsListed ??= startFollowing({ ...this.#context, ...following }).listed),
      storedBytes: () => sumOf(this.#runners.values(), ({ status }) => status?.resultBytes ?? 0),
      unitBytes: () => sumOf(this.#active, ({ round }) => round?.unitBytes ?? 0),
      active: this.#active,
    }
  }
}

interface RunnerOptions extends Omit<JobRoundOptions, 'onChange'> {
  /** Resolves when `placements` is complete. */
  readonly followPlacements: () => Promise<void>
  readonly active: Set<JobRunner>
}

/** Runs one job, from its creation to its removal. */
class JobRunner {
  job: Stored<JobRecord>
  /** Undefined before the status is first read, and after an error. */
  status: JobStatusRecord | undefined
  /** Defined from when the round is loaded until the job stops running. */
  round: JobRound | undefined
  readonly #context: JobsContext
  readonly #options: RunnerOptions
  readonly #runner: Runner

  constructor(context: JobsContext, job: Stored<JobRecord>, options: RunnerOptions) {
    this.#context = context
    this.job = job
    this.#options = options
    const log = context.log.child({ job: job.value.name })
    this.#runner = new Runner({ ...context, log }, context.leaderTerm, {
      pass: () => this.#run(),
      retry: { message: 'loading a job again', level: 'warn', afterMs: retryMs },
    })
  }

  requestStep(): void {
    this.#runner.wake()
  }

  placementsChanged(unit: string): void {
    if (this.round === undefined) return
    this.round.placementsChanged(unit)
    this.requestStep()
  }

  stop(): void {
    this.#runner.stop()
    this.#setRound(undefined)
  }

  #setRound(round: JobRound | undefined): void {
    this.round = round
    if (round === undefined) this.#options.active.delete(this)
    else this.#options.active.add(this)
  }

  async #run(): Promise<void> {
    try {
      const delayMs = (await this.#step()) - this.#context.clock.monotonicMs()
      this.#runner.wakeAfter(Math.max(0, Math.min(waitMsMax, delayMs)))
    } catch (error) {
      this.#setRound(undefined)
      this.status = undefined
      throw error
    }
  }

  /** Resolves with the monotonic time of the next step. */
  async #step(): Promise<number> {
    const { job } = this
    if (this.status?.round !== job.value.round) this.status = (await this.#readStatus())?.value
    if (this.status?.round !== job.value.round) return Infinity
    if (this.status.state === 'running') {
      const round = this.round ?? (await this.#load(job))
      const nextMs = await round.step(job.value)
      this.status = round.status
      if (round.status.state === 'running') return nextMs
      this.#setRound(undefined)
    }
    if (job.value.desired !== 'removed') return this.#expire(job, this.status)
    await this.#remove(job)
    return Infinity
  }

  #readStatus(): Promise<Stored<JobStatusRecord> | undefined> {
    return readRecord(this.#context.store, keyspace.jobStatuses, this.job.value.name)
  }

  async #load(job: Stored<JobRecord>): Promise<JobRound> {
    await this.#options.followPlacements()
    const status = await this.#readStatus()
    if (status?.value.round !== job.value.round || status.value.state !== 'running') {
      throw new Error('its status has changed')
    }
    const onChange = (): void => this.requestStep()
    const round = await JobRound.load(this.#context, job, status, { ...this.#options, onChange })
    this.#setRound(round)
    return round
  }

  /** Marks the job for removal once its retention time is over. A leader whose clock is wrong removes nothing. */
  async #expire(job: Stored<JobRecord>, { endedMs = Infinity }: JobStatusRecord): Promise<number> {
    const { store, clock, memberClocks, leaderTerm, machine, machineId } = this.#context
    const { name, spec } = job.value
    const wallMs = memberClocks.wallMs()
    if (wallMs === undefined) return clock.monotonicMs() + retryMs
    const dueMs = Math.max(
      clock.monotonicMs() + endedMs + spec.retentionMs - wallMs,
      leaderTerm.electedMs + clockCheckMs,
    )
    if (clock.monotonicMs() < dueMs) return dueMs
    // A machine record lists only problems, so this condition means `ClockInSync=false`.
    if (machine(machineId)?.conditions?.some(({ type }) => type === 'ClockInSync')) return Infinity
    const message = `the job ${name} and its results are removed, because its retention time is over`
    const event = jobEvent(name, { kind: 'job.expired', severity: 'info', message })
    await store.transact({
      compare: [unchanged(job.key, job)],
      then: [
        keyspace.jobs.put({ ...job.value, desired: 'removed' }, name),
        putEvent(this.#context, event),
      ],
      otherwise: [],
      term: leaderTerm.term,
    })
    return Infinity
  }

  /** Deletes the records of a job that has no instances. The members then remove its blobs as unused. */
  async #remove(job: Stored<JobRecord>): Promise<void> {
    const { store, leaderTerm } = this.#context
    const { name } = job.value
    const commit = (then: readonly Operation[]) =>
      store.transact({
        compare: [unchanged(job.key, job)],
        then,
        otherwise: [],
        term: leaderTerm.term,
      })
    for (const kind of [keyspace.jobPacks, keyspace.jobInterruptions, keyspace.jobAttempts]) {
      const range = { ...kind.under(name), keysOnly: true, limit: maxKeysDeletedTogether / 5 }
      for (;;) {
        const last = (await store.range(range, 'local')).items.at(-1)
        if (last === undefined) break
        const deletion = { kind: 'delete', key: range.key, rangeEnd: `${last.key}\0` } as const
        if (!(await commit([deletion])).succeeded) return
      }
    }
    const kinds = [keyspace.jobHistories, keyspace.jobStatuses, keyspace.jobs]
    await commit(kinds.map((kind) => ({ kind: 'delete', key: kind.key(name) })))
  }
}
