/** The leader's schedule controller: starts the jobs of schedules when they are due, and removes their old jobs. */
import { describeError } from '../../../base/errors.ts'
import type { Revision } from '../../../base/ids.ts'
import { jobs, jobStatuses, schedules, scheduleStatuses } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type {
  ScheduleRecord,
  ScheduleStatusRecord,
} from '../../../core/records/schemas/schedule.ts'
import { findDue } from '../../../core/schedules/due.ts'
import type { EarlierJob } from '../../../core/schedules/earlier-jobs.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { type Decision, readLocalRecord } from '../../cluster-state/record-access.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import { decideRemove, decideStop, type FoundJob } from '../../workloads/jobs/decisions.ts'
import { type ControllerContext, type LeaderTerm, followViews } from '../context.ts'
import { Runner } from '../runner.ts'
import type { MemberClocks } from '../member-clocks.ts'
import { parseCalendar } from '../../workloads/schedules/calendar.ts'
import { type FoundSchedule, guardsOf, readSchedule } from '../../workloads/schedules/decisions.ts'
import { decideDue } from './runs.ts'

/**
 * The longest sleep, and also the pause after an error. Sleeps are limited because the wall clock may be changed while
 * the controller sleeps.
 */
const waitMsMax = 5000
/**
 * The pause after a conflicting write, and while a new leader waits to compare its clock with those of the other
 * members.
 */
const retryMs = 50

/** `#step` is skipped for a schedule while its record is unchanged and the wall clock is in this span. */
interface Idle {
  readonly modRevision: Revision
  readonly fromMs: number
  readonly untilMs: number
}

export class ScheduleController {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #clocks: Pick<MemberClocks, 'wallMs'>
  readonly #schedules: RecordView<ScheduleRecord, [string]>
  /** Its timer runs only while at least one schedule is not paused. */
  readonly #runner: Runner
  /** Keyed by the schedule's key in the store. */
  #idle = new Map<string, Idle>()

  constructor(
    context: ControllerContext,
    leaderTerm: LeaderTerm,
    clocks: Pick<MemberClocks, 'wallMs'>,
  ) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#clocks = clocks
    this.#runner = new Runner(context, leaderTerm, { pass: () => this.#run() })
    this.#schedules = new RecordView(schedules, this.#runner.wake)
  }

  /** Runs until the leader's term ends. */
  start(): void {
    followViews(this.#context, this.#leaderTerm, [this.#schedules])
  }

  async #run(): Promise<void> {
    const { clock } = this.#context
    const { signal } = this.#leaderTerm
    const active = [...this.#schedules.items.values()].filter(({ value }) => !value.isPaused)
    const idle = new Map<string, Idle>()
    const slices = new TimeSlices(clock)
    for (const schedule of active) {
      const nowMs = this.#clocks.wallMs()
      if (nowMs === undefined || signal.aborted) break
      idle.set(schedule.key, await this.#stepUnlessIdle(schedule, nowMs))
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
    this.#idle = idle
    if (active.length === 0) return this.#runner.wakeAfter(Infinity)
    const nextMs = Math.min(...idle.values().map(({ untilMs }) => untilMs))
    const nowMs = this.#clocks.wallMs()
    const delayMs = nowMs === undefined || idle.size < active.length ? retryMs : nextMs - nowMs
    this.#runner.wakeAfter(Math.max(1, Math.min(waitMsMax, delayMs)))
  }

  /** Never rejects. */
  async #stepUnlessIdle(
    { key, modRevision, value: { name } }: Stored<ScheduleRecord>,
    nowMs: number,
  ): Promise<Idle> {
    const idle = this.#idle.get(key)
    if (idle?.modRevision === modRevision && idle.fromMs <= nowMs && nowMs < idle.untilMs)
      return idle
    try {
      return { modRevision, fromMs: nowMs, untilMs: await this.#step(name, nowMs) }
    } catch (error) {
      if (!this.#leaderTerm.signal.aborted) {
        this.#context.log.warn('cannot run a schedule', {
          schedule: name,
          cause: describeError(error),
        })
      }
      return { modRevision, fromMs: nowMs, untilMs: nowMs + waitMsMax }
    }
  }

  /**
   * Does the next piece of work for a schedule: starts a due run, or clears outdated jobs. Resolves with the time of
   * the next step. It is safe to repeat a step, or to interrupt it at any point.
   */
  async #step(name: string, nowMs: number): Promise<number> {
    const found = await readSchedule(this.#context.store, name)
    if (found === undefined || found.schedule.value.isPaused) return Infinity
    const status = found.status?.value
    if (status?.outdated !== undefined) {
      return (await this.#clearOutdated(found, status)) ? nowMs : nowMs + retryMs
    }
    const { settings, activeSinceMs } = found.schedule.value
    const calendar = await parseCalendar(settings)
    const due = findDue(
      { ...settings, activeSinceMs },
      status ?? { handledRanges: [] },
      calendar,
      nowMs,
    )
    if (due !== undefined) {
      const decision = await decideDue(
        this.#context,
        found,
        due,
        await this.#readJobs(name, status?.jobs),
      )
      if (!(await this.#commit(decision))) return nowMs + retryMs
      if (decision.value.outdated !== undefined) return nowMs
    }
    return calendar.next(nowMs) ?? Infinity
  }

  /** Stops and removes the jobs that the last run has made outdated. False if a record has changed meanwhile. */
  async #clearOutdated(
    found: FoundSchedule,
    { outdated, ...status }: ScheduleStatusRecord,
  ): Promise<boolean> {
    const { name } = found.schedule.value
    const toStop = await this.#readJobs(name, outdated?.toStop)
    const toRemove = await this.#readJobs(name, outdated?.toRemove)
    // Keep running jobs: a user may have rerun a job after it became outdated.
    const ended = toRemove.filter(({ state }) => state !== 'running')
    // The record of a job can be large, so each job gets its own transaction.
    for (const { compare, then } of [
      ...toStop.map(decideStop),
      ...ended.map((job) => decideRemove(this.#context, job)),
      { compare: [], then: [scheduleStatuses.put(status, name)] },
    ]) {
      if (!(await this.#commit({ compare: [...compare, ...guardsOf(name, found)], then })))
        return false
    }
    return true
  }

  /** Reads the schedule's jobs. Skips removed jobs, and names that a user has since reused for another job. */
  async #readJobs(
    schedule: string,
    names: readonly string[] = [],
  ): Promise<(FoundJob & EarlierJob)[]> {
    const { store, clock } = this.#context
    const slices = new TimeSlices(clock)
    const found: (FoundJob & EarlierJob)[] = []
    for (const name of names) {
      const job = await readLocalRecord(store, jobs, name)
      const status = await readLocalRecord(store, jobStatuses, name)
      if (status && job?.value.schedule === schedule && job.value.desired !== 'removed') {
        found.push({ job, status, name, state: status.value.state })
      }
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
    return found
  }

  /** False if a record has changed since it was read. */
  async #commit({ compare, then }: Omit<Decision<unknown>, 'value'>): Promise<boolean> {
    if (then.length === 0) return true
    const { term } = this.#leaderTerm
    return (await this.#context.store.transact({ compare, then, otherwise: [], term })).succeeded
  }
}
