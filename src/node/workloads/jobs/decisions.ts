/**
 * Decides how the records of a job change on a request from a user or a schedule. A job runs its container once for
 * each row of a table of parameters. The caller checks the sender's permissions.
 */
import { JangadaError } from '../../../base/errors.ts'
import {
  instanceName,
  jobExistsError,
  jobLimits,
  type JobRow,
  templateOfJob,
} from '../../../base/units/jobs.ts'
import { startingStatus } from '../../../core/jobs/progress.ts'
import { findColumnsProblem, rowCount } from '../../../core/jobs/table.ts'
import type { EventKindIn } from '../../../core/records/event-kinds.ts'
import type { JobRecord, JobSpec, JobStatusRecord } from '../../../core/records/schemas/job.ts'
import { jobAttempts, jobs, jobStatuses, services, units } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type { Compare } from '../../../core/store/types.ts'
import { instanceFile } from '../../../core/units/sections/job-instance.ts'
import { type EventWriter, putEvent } from '../../cluster-state/events.ts'
import { listAll } from '../../cluster-state/follow.ts'
import {
  type Decision,
  readLocalRecord,
  readRecord,
  type RecordReader,
  unchanged,
} from '../../cluster-state/record-access.ts'
import { jobEvent } from './events.ts'
import { firstAttempt, instanceRange } from './instance-units.ts'

export interface DecisionContext extends EventWriter {
  readonly store: RecordReader
}

export interface FoundJob {
  readonly job: Stored<JobRecord>
  readonly status: Stored<JobStatusRecord>
}

export interface JobAndStatus {
  readonly job: JobRecord
  readonly status: JobStatusRecord
}

/** Reads linearizably. Throws JGD_NOT_FOUND, also for a job that is being removed. */
export async function findJob(store: RecordReader, name: string): Promise<FoundJob> {
  const job = await readRecord(store, jobs, name)
  const status = await readLocalRecord(store, jobStatuses, name)
  if (job && status && job.value.desired !== 'removed') return { job, status }
  throw unknownJobError(name)
}

const unknownJobError = (name: string): JangadaError =>
  new JangadaError('JGD_NOT_FOUND', `the cluster has no job ${name}`, {
    hint: 'see "jangada job ls"',
  })

/** The name and the file of the instance that would run `row`, for checking a job before it exists. */
export const sampleInstance = (name: string, spec: JobSpec, row: JobRow) => ({
  name: instanceName(name, row.row),
  file: instanceFile(spec.file, firstAttempt({ name, spec }, '0.0', [row])),
})

/**
 * Throws JGD_BAD_REQUEST or JGD_TOO_LARGE if the table of `spec` is not valid. Does not read the blobs that hold the
 * table's rows.
 */
export function requireValidTable(spec: JobSpec): void {
  const problem = spec.table?.kind === 'blocks' && findColumnsProblem(spec.table.columns)
  if (typeof problem === 'string') throw new JangadaError('JGD_BAD_REQUEST', problem)
  const total = rowCount(spec)
  if (total < 1) throw new JangadaError('JGD_BAD_REQUEST', 'the range ends before it begins')
  if (total <= jobLimits.rows) return
  throw new JangadaError('JGD_TOO_LARGE', `a job can have at most ${jobLimits.rows} rows`, {
    hint: 'split the table, and start a job for each part',
  })
}

/**
 * Creates a job. The caller has checked its file and its table. Throws JGD_CONFLICT if the name is taken, and
 * JGD_TOO_MANY if the cluster has reached its limit on jobs.
 */
export async function decideStart(
  context: DecisionContext,
  fields: Pick<JobRecord, 'name' | 'spec' | 'permissions' | 'schedule' | 'project'>,
): Promise<Decision<JobAndStatus>> {
  const { name } = fields
  await requireFreeName(context.store, name)
  const noService = await requireNoService(context.store, name)
  const nowMs = context.clock.wallMs()
  const job: JobRecord = { v: 1, ...fields, createdMs: nowMs, desired: 'running', round: 1 }
  const status = startingStatus(job, nowMs)
  const rows = status.total === 1 ? '' : ` with ${status.total} rows`
  const by = job.schedule === undefined ? '' : ` by the schedule ${job.schedule}`
  return {
    value: { job, status },
    compare: [unchanged(jobs.key(name), undefined), noService],
    then: [
      jobs.put(job, name),
      jobStatuses.put(status, name),
      eventAbout(context, name, 'started', `was started${by}${rows}`),
    ],
  }
}

/** A service of a project would take the job's instances for its replicas, even while it has none. Returns the guard. */
async function requireNoService(store: RecordReader, name: string): Promise<Compare> {
  const service = await readLocalRecord(store, services, templateOfJob(name))
  if (service?.value.kind !== 'counted')
    return unchanged(services.key(templateOfJob(name)), service)
  const message = `a service of a project has the name ${name}, which the job needs for its instances`
  throw new JangadaError('JGD_CONFLICT', message, { hint: 'choose another name with --name' })
}

async function requireFreeName(store: RecordReader, name: string): Promise<void> {
  const existing = await readRecord(store, jobs, name)
  if (existing?.value.desired === 'removed') {
    throw new JangadaError('JGD_CONFLICT', `the job ${name} is still being removed`, {
      hint: 'try again in a moment',
      details: { isBeingRemoved: true },
    })
  }
  if (existing !== undefined) throw jobExistsError(name)
  const keysOnly = true
  const { items } = await store.range({ ...instanceRange(name), keysOnly, limit: 2 }, 'local')
  const [unit] = items.map(({ key }) => units.partsOf(key)[0]).filter((each) => !/@\./.test(each))
  if (unit !== undefined) {
    const message = `the unit ${unit} exists, and the job ${name} needs such names for its instances`
    throw new JangadaError('JGD_CONFLICT', message, { hint: 'choose another name with --name' })
  }
  if ((await listAll(store, jobs.range, 'local', { keysOnly })).items.length >= jobLimits.jobs) {
    throw new JangadaError('JGD_TOO_MANY', `a cluster keeps at most ${jobLimits.jobs} jobs`, {
      hint: 'remove jobs that have ended: see "jangada job ls"',
    })
  }
}

/** Stops the instances of a job. Its results stay. A job that has ended does not change. */
export function decideStop({ job, status }: FoundJob): Decision<JobAndStatus> {
  const isRunning = status.value.state === 'running' && job.value.desired === 'running'
  const stopped: JobRecord = isRunning ? { ...job.value, desired: 'stopped' } : job.value
  return {
    value: { job: stopped, status: status.value },
    compare: [unchanged(job.key, job)],
    then: isRunning ? [jobs.put(stopped, stopped.name)] : [],
  }
}

/**
 * Reruns the rows that have failed or have not run. Throws JGD_CONFLICT if the job is still running, or all rows are
 * done.
 */
export function decideRerun(context: EventWriter, found: FoundJob): Decision<JobAndStatus> {
  const before = found.status.value
  const { name, total, done } = before
  if (before.state === 'running') {
    throw new JangadaError('JGD_CONFLICT', `the job ${name} is still running`, {
      hint: `wait for it with "jangada job wait ${name}", or stop it with "jangada job stop ${name}"`,
    })
  }
  if (done >= total) {
    throw new JangadaError('JGD_CONFLICT', `all rows of the job ${name} are done`, {
      hint: 'to run them again, start a new job',
    })
  }
  const job: JobRecord = { ...found.job.value, desired: 'running', round: before.round + 1 }
  const status = startingStatus(job, context.clock.wallMs(), before)
  const rows = `${total - done} of its ${total} rows`
  return {
    value: { job, status },
    compare: [unchanged(found.job.key, found.job), unchanged(found.status.key, found.status)],
    then: [
      jobs.put(job, name),
      jobStatuses.put(status, name),
      { kind: 'delete', ...jobAttempts.under(name) },
      eventAbout(context, name, 'rerun', total === 1 ? 'runs again' : `runs ${rows} again`),
    ],
  }
}

/** Stops a job, and removes it with its results. The leader deletes the records soon after. */
export function decideRemove(
  context: EventWriter,
  { job, status }: FoundJob,
): Decision<JobAndStatus> {
  const removed: JobRecord = { ...job.value, desired: 'removed' }
  return {
    value: { job: removed, status: status.value },
    compare: [unchanged(job.key, job)],
    then: [
      jobs.put(removed, removed.name),
      eventAbout(context, removed.name, 'removed', 'was removed with its results'),
    ],
  }
}

const eventAbout = (context: EventWriter, name: string, kind: EventKindIn<'job'>, text: string) =>
  putEvent(
    context,
    jobEvent(name, { kind: `job.${kind}`, severity: 'info', message: `the job ${name} ${text}` }),
  )
