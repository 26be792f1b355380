/** The routes of schedules. docs/how-to/schedules.md explains them for users. */
import { JangadaError } from '../../../base/errors.ts'
import {
  cronWarnings,
  scheduledJobName,
  scheduleNamePattern,
} from '../../../base/units/schedules.ts'
import { jobStatuses, schedules, scheduleStatuses } from '../../../core/records/keyspace.ts'
import {
  type ScheduleRecord,
  withScheduleDefaults,
} from '../../../core/records/schemas/schedule.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import {
  commitAndAwaitApplied,
  type Decision,
  readLocalRecord,
  type RecordReader,
} from '../../cluster-state/record-access.ts'
import { parseCalendar, requireNextRun } from '../../workloads/schedules/calendar.ts'
import {
  decidePause,
  decidePut,
  decideRemoveSchedule,
  type FoundSchedule,
  readSchedule,
  requireCapacity,
} from '../../workloads/schedules/decisions.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { hasJobAccess, type Permissions } from '../../workloads/permissions.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { requireJobAccess, requireMayRerun } from './access.ts'
import { checkNewJob } from './new-job.ts'
import { readRevisionAndStaleness } from './reads.ts'
import {
  newScheduleSchema,
  scheduleChangeSchema,
  type ScheduleRow,
  schedulesResponseSchema,
  storedScheduleSchema,
} from './schedule-response-schemas.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'

/** Matches the name of every job that the schedule can start. A token needs access to all of these jobs. */
export const allJobsOf = (schedule: string): string => `${schedule}-*`

export const scheduleRoutes = (context: ApiContext): Route[] => [
  listRoute(context),
  putRoute(context),
  changeRoute(context, {
    method: 'POST',
    url: '/v1/schedules/:name/pause',
    operationId: 'pauseSchedule',
    summary: 'Pauses a schedule. Its running jobs continue',
    decide: (found) => decidePause(context, found, true),
  }),
  changeRoute(context, {
    method: 'POST',
    url: '/v1/schedules/:name/resume',
    operationId: 'resumeSchedule',
    summary: 'Resumes a schedule from its next scheduled time',
    decide: (found, callerPermissions) => {
      requireMayRerun(callerPermissions, 'schedule', found.schedule.value)
      return decidePause(context, found, false)
    },
  }),
  changeRoute(context, {
    method: 'DELETE',
    url: '/v1/schedules/:name',
    operationId: 'removeSchedule',
    summary: 'Removes a schedule, and keeps its jobs',
    decide: (found) => {
      requireNoProject(found)
      return decideRemoveSchedule(context, found)
    },
  }),
]

/** A token for a project has no access to jobs, but it deploys the project's schedules. */
const maySee = (permissions: Permissions, schedule: ScheduleRecord): boolean =>
  hasJobAccess(permissions, allJobsOf(schedule.name), schedule) ||
  (schedule.project !== undefined && schedule.project === permissions.limits?.project)

const listRoute = (context: ApiContext): Route =>
  route({
    method: 'GET',
    url: '/v1/schedules',
    access: 'monitor',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'listSchedules',
      summary: 'Lists the schedules with their next and last runs',
      responses: { 200: schedulesResponseSchema },
    },
    handler: async ({ caller }) => {
      const listing = await readRevisionAndStaleness(context)
      const store = timeSlicedReader(context)
      const rows: ScheduleRow[] = []
      for (const { value } of await listRecords(store, schedules, 'local')) {
        if (!maySee(permissionsOf(caller), value)) continue
        rows.push(await readScheduleRow(store, value, context.clock.wallMs()))
      }
      return { ...listing, schedules: rows }
    },
  })

const putRoute = (context: ApiContext): Route =>
  route({
    method: 'PUT',
    url: '/v1/schedules/:name',
    access: 'deploy',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'putSchedule',
      summary: 'Creates or replaces a schedule',
      body: newScheduleSchema,
      responses: { 200: storedScheduleSchema },
    },
    handler: async ({ params: { name }, body, caller, client }) => {
      const { store, clock } = context
      const callerPermissions = permissionsOf(caller)
      requireNameAndAccess(callerPermissions, name)
      const settings = withScheduleDefaults(body)
      const nextMs = await requireNextRun(settings, clock.wallMs())
      const given = { fileName: `${name}.service`, ...body.job }
      const firstJob = scheduledJobName(name, nextMs)
      const { warnings, ...job } = await checkNewJob(
        context,
        callerPermissions,
        firstJob,
        given,
        client.disconnectSignal,
      )
      const schedule = await commitAndAwaitApplied(store, async () => {
        const found = await readAccessibleSchedule(store, callerPermissions, name)
        if (found !== undefined) requireNoProject(found)
        if (found !== undefined && body.replace !== true) throw nameTakenError(name)
        await requireCapacity(timeSlicedReader(context), [{ name, settings }])
        return decidePut(context, { name, settings, ...job }, found)
      })
      const row = await readScheduleRow(store, schedule, clock.wallMs())
      const aboutCron = cronWarnings(body.cron).map((reason) => ({ file: name, line: 0, reason }))
      return { schedule: row, warnings: [...warnings, ...aboutCron] }
    },
  })

interface Change extends Pick<Route, 'method'> {
  readonly url: `/v1/schedules/:name${'' | '/pause' | '/resume'}`
  readonly operationId: string
  readonly summary: string
  readonly decide: (
    found: FoundSchedule,
    callerPermissions: Permissions,
  ) => Decision<ScheduleRecord>
}

const changeRoute = (
  { store, clock }: ApiContext,
  { method, url, decide, ...schema }: Change,
): Route =>
  route({
    method,
    url,
    access: 'deploy',
    allowsLimitedTokens: true,
    schema: { ...schema, responses: { 200: scheduleChangeSchema } },
    handler: async ({ params: { name }, caller }) => {
      const callerPermissions = permissionsOf(caller)
      requireNameAndAccess(callerPermissions, name)
      const schedule = await commitAndAwaitApplied(store, async () => {
        const found = await readAccessibleSchedule(store, callerPermissions, name)
        if (found !== undefined) return decide(found, callerPermissions)
        throw new JangadaError('JGD_NOT_FOUND', `the cluster has no schedule ${name}`, {
          hint: 'see "jangada job schedule ls"',
        })
      })
      return { schedule: await readScheduleRow(store, schedule, clock.wallMs()) }
    },
  })

function requireNameAndAccess(callerPermissions: Permissions, name: string): void {
  if (!new RegExp(scheduleNamePattern).test(name)) {
    throw badRequest(
      `${JSON.stringify(name.slice(0, 256))} is not a name for a schedule`,
      'use up to 100 letters, digits, "_", "." and "-", and begin with a letter or a digit',
    )
  }
  requireJobAccess(callerPermissions, allJobsOf(name))
}

/** Rejects with JGD_FORBIDDEN if the schedule's jobs can run on machines that the caller's token does not cover. */
async function readAccessibleSchedule(
  store: RecordReader,
  callerPermissions: Permissions,
  name: string,
): Promise<FoundSchedule | undefined> {
  const found = await readSchedule(store, name)
  if (found !== undefined)
    requireJobAccess(callerPermissions, allJobsOf(name), found.schedule.value)
  return found
}

const nameTakenError = (name: string): JangadaError =>
  new JangadaError('JGD_CONFLICT', `the schedule ${name} exists already`, {
    hint: 'add --replace, or choose another name with --name',
  })

function requireNoProject({ schedule: { value } }: FoundSchedule): void {
  if (value.project === undefined) return
  const message = `the schedule ${value.name} belongs to the project ${value.project}`
  throw new JangadaError('JGD_CONFLICT', message, {
    hint: 'change or remove x-schedule in its Compose file, and run "jangada compose up"',
  })
}

export async function readScheduleRow(
  store: RecordReader,
  { name, settings, isPaused }: ScheduleRecord,
  nowMs: number,
): Promise<ScheduleRow> {
  const status = (await readLocalRecord(store, scheduleStatuses, name))?.value
  const lastName = status?.jobs.at(-1)
  const job =
    lastName === undefined ? undefined : await readLocalRecord(store, jobStatuses, lastName)
  return {
    name,
    ...settings,
    isPaused,
    nextMs: isPaused ? null : ((await parseCalendar(settings)).next(nowMs) ?? null),
    lastRun: status?.lastRun ?? null,
    lastJob: job === undefined ? null : { name: job.value.name, state: job.value.state },
  }
}
