/**
 * Builds the transaction for a scheduled run that is due. The same transaction creates the job and records the run's
 * time.
 */
import { isJangadaError } from '../../../base/errors.ts'
import { isJobOfSchedule, scheduledJobName, utcText } from '../../../base/units/schedules.ts'
import { cutText } from '../../../base/text/text.ts'
import { clockErrorMsMax } from '../../../core/conditions/clock-in-sync.ts'
import type { EventKindIn } from '../../../core/records/event-kinds.ts'
import { textMax } from '../../../core/records/fields.ts'
import {
  jobs as jobRecords,
  jobStatuses,
  schedules,
  scheduleStatuses,
} from '../../../core/records/keyspace.ts'
import { prefixEnd } from '../../../core/records/record.ts'
import type {
  ScheduledRun,
  ScheduleRecord,
  ScheduleStatusRecord,
} from '../../../core/records/schemas/schedule.ts'
import type { Due } from '../../../core/schedules/due.ts'
import { type EarlierJob, findOverlap, outdatedJobs } from '../../../core/schedules/earlier-jobs.ts'
import type { Operation } from '../../../core/store/types.ts'
import type { Clock } from '../../../ports/clock.ts'
import { listAll, listRecords } from '../../cluster-state/follow.ts'
import {
  type Decision,
  readLocalRecord,
  type RecordReader,
  timeSlicedReader,
} from '../../cluster-state/record-access.ts'
import { type DecisionContext, decideStart } from '../../workloads/jobs/decisions.ts'
import type { MemberStore } from '../../replica/store/member-store.ts'
import {
  type FoundSchedule,
  guardsOf,
  putScheduleEvent,
} from '../../workloads/schedules/decisions.ts'

interface RunContext extends DecisionContext {
  readonly store: DecisionContext['store'] & Pick<MemberStore, 'gate'>
  readonly clock: Clock
}

/** `earlier`: the schedule's existing jobs, oldest first. The decision's value is the new status. */
export async function decideDue(
  context: RunContext,
  found: FoundSchedule,
  due: Due,
  earlier: readonly EarlierJob[],
): Promise<Decision<ScheduleStatusRecord>> {
  const { name, settings } = found.schedule.value
  const before = found.status?.value
  const run = due.runMs === undefined ? undefined : await decideRun(context, found, due.runMs)
  const missed =
    due.missed &&
    ({ scheduledMs: due.missed.lastMs, outcome: 'missed', reason: missedReason } as const)
  const lastRun = run?.value ?? missed ?? before?.lastRun
  const outcome = run?.value.outcome
  const jobs = [...earlier]
  if (run?.value.outcome === 'started') {
    jobs.push({ name: scheduledJobName(name, run.value.scheduledMs), state: 'running' })
  }
  const outdated = run && outdatedBy(run.value, settings, jobs)
  const skips = outcome === 'started' ? 0 : (before?.skips ?? 0) + (outcome === 'skipped' ? 1 : 0)
  const status: ScheduleStatusRecord = {
    v: 1,
    ...due.progress,
    jobs: namesOf(jobs),
    ...(outdated && { outdated }),
    ...(skips > 0 && { skips }),
    ...(lastRun && { lastRun }),
  }
  return {
    value: status,
    compare: [...guardsOf(name, found), ...(run?.compare ?? [])],
    then: [
      scheduleStatuses.put(status, name),
      ...timeEvents(context, found, due),
      ...(run?.then ?? []),
    ],
  }
}

const namesOf = (jobs: readonly EarlierJob[]): string[] => jobs.map(({ name }) => name)

/**
 * A run that started no job does not stop earlier jobs. It still removes old jobs, because that may free capacity for
 * the next run.
 */
function outdatedBy(
  { outcome }: ScheduledRun,
  settings: ScheduleRecord['settings'],
  jobs: readonly EarlierJob[],
): ScheduleStatusRecord['outdated'] {
  const all = outdatedJobs(settings, jobs)
  const toStop = outcome === 'started' ? namesOf(all.toStop) : []
  const toRemove = namesOf(all.toRemove)
  return toStop.length + toRemove.length === 0 ? undefined : { toStop, toRemove }
}

const missedReason = 'the cluster had no leader, or the clock has jumped'

const refusalCodes = new Set(['JGD_CONFLICT', 'JGD_TOO_MANY', 'JGD_STORE_FULL'])

async function decideRun(
  context: RunContext,
  found: FoundSchedule,
  scheduledMs: number,
): Promise<Decision<ScheduledRun>> {
  const { name, settings, spec, permissions, project } = found.schedule.value
  const withoutJob = (outcome: 'skipped' | 'failed', reason: string): Decision<ScheduledRun> => {
    const verb = outcome === 'skipped' ? 'has skipped' : 'could not start'
    const message = `${verb} the run of ${utcText(scheduledMs)}, because ${reason}`
    const event = { kind: outcome, severity: 'warning', message } as const
    return {
      value: { scheduledMs, outcome, reason: cutText(reason, textMax) },
      compare: [],
      then: [putScheduleEvent(context, { name, atMs: scheduledMs }, event)],
    }
  }
  const overlap = findOverlap(settings, [
    ...(await readJobStates(context.store, name)),
    ...(await readPredecessorJobs(context, found)),
  ])
  if (overlap !== undefined) return withoutJob('skipped', overlap)
  try {
    const job = { name: scheduledJobName(name, scheduledMs), spec, permissions, schedule: name }
    const start = await decideStart(context, { ...job, ...(project && { project }) })
    // The leader's own writes bypass the store's quota. Check the quota here, as if a user had started the job.
    const transaction = { compare: start.compare, then: start.then, otherwise: [] }
    context.store.gate.check({ kind: 'transaction', transaction })
    return { ...start, value: { scheduledMs, outcome: 'started', reason: '' } }
  } catch (error) {
    if (isJangadaError(error) && refusalCodes.has(error.code))
      return withoutJob('failed', error.message)
    throw error
  }
}

/**
 * Returns the schedule's jobs, oldest first. This includes jobs left over from a removed schedule with the same name.
 * The schedule's status does not list those.
 */
async function readJobStates(store: RecordReader, schedule: string): Promise<EarlierJob[]> {
  const key = jobStatuses.key(`${schedule}-`)
  const { items } = await listAll(store, { key, rangeEnd: prefixEnd(key) }, 'local')
  return items
    .filter((item) => isJobOfSchedule(jobStatuses.partsOf(item.key)[0], schedule))
    .flatMap((item) => jobStatuses.read(item)?.value ?? [])
}

/**
 * A new schedule of a project may be a renamed one. So until its first job, the jobs of the project's removed schedules
 * count as its own.
 */
async function readPredecessorJobs(
  context: RunContext,
  { schedule, status }: FoundSchedule,
): Promise<EarlierJob[]> {
  const { project } = schedule.value
  if (project === undefined || (status?.value.jobs ?? []).length > 0) return []
  const found: EarlierJob[] = []
  for (const { value: job } of await listRecords(timeSlicedReader(context), jobRecords, 'local')) {
    if (job.project !== project || job.schedule === undefined) continue
    if ((await readLocalRecord(context.store, schedules, job.schedule)) !== undefined) continue
    const stored = await readLocalRecord(context.store, jobStatuses, job.name)
    if (stored !== undefined) found.push(stored.value)
  }
  return found
}

/** The events about missed runs, and about a clock that has gone back. */
function timeEvents(
  context: DecisionContext,
  { schedule, status }: FoundSchedule,
  { missed, progress }: Due,
): Operation[] {
  const warn = (kind: EventKindIn<'schedule'>, message: string): Operation[] => [
    putScheduleEvent(context, schedule.value, { kind, severity: 'warning', message }),
  ]
  if (missed !== undefined) {
    const first = utcText(missed.firstMs)
    const last = utcText(missed.lastMs)
    const runs = first === last ? `the run of ${first}` : `the runs from ${first} to ${last}`
    return warn('missed', `has missed ${runs}, because ${missedReason}`)
  }
  const beforeMs = status?.value.checkedMs ?? 0
  const nowMs = progress.checkedMs ?? 0
  if (beforeMs - nowMs <= clockErrorMsMax) return []
  const step = `from ${utcText(beforeMs)} or later to ${utcText(nowMs)}`
  return warn(
    'clock-set-back',
    `continues with its next run, after the clock has gone back ${step}`,
  )
}
