/** Keeps a project's schedules in step with its scheduled services, in the transaction that changes these. */
import { sameJson } from '../../../base/encoding/same-json.ts'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { jobDefaults } from '../../../base/units/jobs.ts'
import { scheduleOfService } from '../../../base/units/projects.ts'
import {
  scheduledJobName,
  scheduleNamePattern,
  type ServiceSchedule,
} from '../../../base/units/schedules.ts'
import { jobs } from '../../../core/records/keyspace.ts'
import type { JobPermissions } from '../../../core/records/schemas/job.ts'
import type { DeployedService } from '../../../core/records/schemas/project.ts'
import { withScheduleDefaults } from '../../../core/records/schemas/schedule.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import {
  commitAndAwaitApplied,
  type Decision,
  type StoreContext,
  timeSlicedReader,
} from '../../cluster-state/record-access.ts'
import { decideRemove, findJob, sampleInstance } from '../jobs/decisions.ts'
import { requireInstanceAllowed } from '../jobs/instance-units.ts'
import { parseSample } from '../jobs/sample.ts'
import { requireNextRun } from '../schedules/calendar.ts'
import {
  decidePause,
  decidePut,
  decideRemoveSchedule,
  type FoundSchedule,
  readSchedule,
  requireCapacity,
} from '../schedules/decisions.ts'
import type { Permissions } from '../permissions.ts'
import { requireSecretAccess } from '../units/decisions.ts'

export type Writes = Omit<Decision<unknown>, 'value'>

interface ScheduledService extends Pick<DeployedService, 'name' | 'target'> {
  readonly schedule: ServiceSchedule
  readonly file: string
  /** Undefined keeps the schedule as it is, so that a deployment does not end an operator's pause. */
  readonly isPaused: boolean | undefined
}

type Context = StoreContext & { readonly permissions: Permissions }

/** Creates and replaces schedules. Rejects with JGD_BAD_REQUEST, JGD_CONFLICT, JGD_TOO_MANY and the errors of unit files. */
export async function decideSchedules(
  context: Context,
  project: string,
  services: readonly ScheduledService[],
): Promise<Writes[]> {
  const decisions = []
  for (const service of services) {
    const found = await readSchedule(context.store, scheduleOfService(project, service.name))
    const fields = await scheduleOf(context, project, service, found).catch((error: unknown) => {
      if (!isJangadaError(error) || error.details !== undefined) throw error
      const reason = `services.${service.name}.x-schedule: ${error.message}`
      const details = { service: service.name, reason }
      throw new JangadaError(error.code, reason, { hint: error.hint, details })
    })
    const decision = decidePut(context, fields, found, service.isPaused)
    if (!sameJson(decision.value, found?.schedule.value)) decisions.push(decision)
  }
  const changed = decisions.map(({ value }) => value)
  if (changed.length > 0) await requireCapacity(timeSlicedReader(context), changed)
  return decisions
}

async function scheduleOf(
  context: Context,
  project: string,
  { name: service, schedule, file, target }: ScheduledService,
  found: FoundSchedule | undefined,
) {
  const name = scheduleOfService(project, service)
  const before = found?.schedule.value
  if (!new RegExp(scheduleNamePattern).test(name))
    throw new JangadaError('JGD_BAD_REQUEST', `${name} is too long for a schedule`, {
      hint: 'shorten the name of the service',
    })
  if (before !== undefined && before.project !== project)
    throw new JangadaError('JGD_CONFLICT', `the schedule ${name} does not belong to the project`, {
      hint: `rename the service, or run "jangada job schedule rm ${name}"`,
    })
  if (before === undefined && context.permissions.limits !== undefined)
    await requireNoRunsOfOthers(context, project, name)
  const settings = withScheduleDefaults(schedule)
  const job = scheduledJobName(name, await requireNextRun(settings, context.clock.wallMs()))
  const { attempts = jobDefaults.attempts, timeoutMs } = schedule
  const given = { ...jobDefaults, file, attempts, ...(timeoutMs !== undefined && { timeoutMs }) }
  const parsed = parseSample(sampleInstance(job, given, { row: 1, values: {} }), file, name)
  const { blobs, secrets } = parsed.spec
  const spec = { ...given, ...(blobs.length > 0 && { blobs: [...blobs] }) }
  // Clients send stored files back, so the caller may not be the one who has submitted this file.
  if (before?.spec.file === file)
    return { name, project, settings, spec, permissions: before.permissions }
  const { limits } = context.permissions
  const permissions: JobPermissions = {
    isPrivileged: target.isUnprivileged !== true,
    // The service's own units have passed the same check without the added pattern.
    ...(limits && { limits: { project, units: [...(limits.units ?? []), `${name}-*`] } }),
    ...(secrets.length > 0 && { secrets: [...secrets] }),
  }
  requireInstanceAllowed(permissions, parsed)
  await requireSecretAccess(context, context.permissions, { ...parsed.spec, project })
  return { name, project, settings, spec, permissions }
}

/** A schedule shows, replaces and deletes the jobs that an earlier schedule of its name has left. */
async function requireNoRunsOfOthers(context: Context, project: string, name: string) {
  const all = await listRecords(timeSlicedReader(context), jobs, 'local')
  if (!all.some(({ value }) => value.schedule === name && value.project !== project)) return
  throw new JangadaError('JGD_CONFLICT', `the jobs of ${name} do not belong to the project`, {
    hint: 'rename the service, or have these jobs removed',
  })
}

/** Pauses, resumes or removes the schedules of these services. Their running jobs continue. */
export async function decideScheduleRequest(
  context: StoreContext,
  project: string,
  services: readonly DeployedService[],
  request: 'paused' | 'resumed' | 'removed',
): Promise<Writes[]> {
  const writes: Writes[] = []
  for (const { name } of services.filter(({ schedule }) => schedule !== undefined)) {
    const found = await readSchedule(context.store, scheduleOfService(project, name))
    if (found?.schedule.value.project !== project) continue
    writes.push(
      request === 'removed'
        ? decideRemoveSchedule(context, found)
        : decidePause(context, found, request === 'paused'),
    )
  }
  return writes
}

/** Stops and removes the jobs of the project's schedules, also of removed ones. They would otherwise keep the project's secrets and alerts. */
export async function removeScheduledJobs(context: StoreContext, project: string): Promise<void> {
  for (const { value } of await listRecords(timeSlicedReader(context), jobs, 'local')) {
    if (value.project !== project) continue
    await commitAndAwaitApplied(context.store, async () =>
      decideRemove(context, await findJob(context.store, value.name)),
    ).catch((error: unknown) => {
      if (!isJangadaError(error, 'JGD_NOT_FOUND')) throw error
    })
  }
}
