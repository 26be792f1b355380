/** The runs of schedules, for the list of jobs and for scheduled services. */
import type { ScheduleRow } from '../../jobs/schedule-response-schemas.ts'
import type { ServicesResponse } from '../../services/response-schemas.ts'
import type { Health, JobItem, ScheduleItem, ServiceItem } from '../views.ts'
import type { PageSource } from './source.ts'

export const healthOfState: Readonly<Record<JobItem['state'], Health>> = {
  running: 'good',
  waiting: 'waiting',
  blocked: 'bad',
  stopping: 'off',
  succeeded: 'good',
  failed: 'bad',
  stopped: 'off',
}

const healthOfOutcome = {
  started: 'off',
  skipped: 'off',
  missed: 'waiting',
  failed: 'bad',
} as const

export function scheduleItem({
  name,
  cron,
  timeZone,
  nextMs,
  lastRun,
  lastJob,
}: ScheduleRow): ScheduleItem {
  if (lastRun === null) return { name, cron, timeZone, nextMs, lastRun }
  const job = lastRun.outcome === 'started' ? lastJob : null
  const health = job === null ? healthOfOutcome[lastRun.outcome] : healthOfState[job.state]
  const run = { atMs: lastRun.scheduledMs, health, state: job?.state ?? lastRun.outcome }
  return { name, cron, timeZone, nextMs, lastRun: { ...run, job: job?.name ?? null } }
}

/** Adds the last and the next run to a scheduled service. All services of a project share one request. */
export function withRuns(source: PageSource, service: ServiceItem): ServiceItem {
  const { name, project, hasSchedule } = service
  if (!hasSchedule || project === null || source.scope === 'public') return service
  const { value } = source.getCached<ServicesResponse>({
    url: '/v1/services',
    query: { project, prefix: `${project}-` },
    maxAgeMs: 2000,
    dependsOn: source.live.schedules.revision,
  })
  const row = value?.services.find((each) => each.name === name)?.schedule
  return row === undefined ? service : { ...service, schedule: scheduleItem(row) }
}
