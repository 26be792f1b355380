/**
 * The alert rules about jobs and schedules. A job runs a container for each row of its table, in units called
 * instances. The rules about units ignore instances, because it is normal for single rows to fail or wait.
 */
import { templateOfJob } from '../../base/units/jobs.ts'
import { scheduledJobName } from '../../base/units/schedules.ts'
import type { JobFacts, Problem, AlertRule } from './rule.ts'
import { isCapacityBooting } from './unit-rules.ts'

const jobProblem = (job: string, state: string, details: string): Problem => ({
  subject: job,
  unit: templateOfJob(job),
  summary: `the job ${job} ${state}`,
  description: `The job ${job} ${details}`,
})

/** For a schedule, only its newest succeeded or failed job counts, so a later success resolves the alert. */
export const jobFailed: AlertRule = {
  name: 'JangadaJobFailed',
  severity: 'warning',
  forMs: 60_000,
  plural: 'jobs have failed',
  command: 'jangada job ls',
  *problems({ jobs }) {
    const newest = new Map<string, JobFacts>()
    for (const job of jobs) {
      if (job.state !== 'failed' && job.state !== 'succeeded') continue
      const subject = job.schedule === undefined ? job.name : `schedule:${job.schedule}`
      if (job.createRevision > (newest.get(subject)?.createRevision ?? 0)) newest.set(subject, job)
    }
    for (const [subject, { name, state, message, wasAttached }] of newest) {
      if (state !== 'failed' || wasAttached) continue
      const next = `see "jangada job show ${name}", then rerun or remove the job`
      yield {
        ...jobProblem(name, 'has failed', `has failed, because ${message}. Next: ${next}`),
        subject,
      }
    }
  },
}

export const jobBlocked: AlertRule = {
  name: 'JangadaJobBlocked',
  severity: 'warning',
  forMs: 60_000,
  plural: 'jobs are blocked',
  command: 'jangada job ls',
  *problems({ jobs }) {
    for (const { name, isBlocked, message, remedy } of jobs) {
      if (isBlocked === undefined) continue
      const next = remedy ?? `jangada job show ${name}`
      yield jobProblem(name, 'is blocked', `starts no more rows, because ${message}. Next: ${next}`)
    }
  },
}

/**
 * Fires only if no row of the job runs. It is normal for some instances to wait while others run. Blocked jobs are
 * skipped: they have their own alert, and their ended instances may still reserve the capacity that the unplaced
 * instances need.
 */
export const jobNotPlaced: AlertRule = {
  name: 'JangadaJobNotPlaced',
  severity: 'warning',
  forMs: 300_000,
  plural: 'jobs find no machine',
  command: 'jangada job ls',
  *problems({ jobs, machines, unplacedInstances }) {
    const isOutdated = isCapacityBooting({ machines })
    const idle = new Set(
      jobs.flatMap(({ name, running, isBlocked }) => (running === 0 && !isBlocked ? name : [])),
    )
    for (const { job, unit, reason, boundTo: causedBy } of unplacedInstances) {
      const details = `runs no row, because ${reason}. Next: jangada why ${unit}`
      yield idle.delete(job)
        ? { ...jobProblem(job, 'finds no machine', details), causedBy, isOutdated }
        : undefined
    }
  },
}

/** The alert fires after this many skipped runs. Fewer are tolerated, because a job may take longer than usual. */
const skipsBeforeAlert = 3

export const scheduleStalled: AlertRule = {
  name: 'JangadaScheduleStalled',
  severity: 'warning',
  forMs: 60_000,
  plural: 'schedules start no jobs',
  command: 'jangada job schedule ls --full',
  *problems({ schedules }) {
    for (const { name, jobs, lastRun, skips = 0 } of schedules) {
      if (lastRun === undefined || (lastRun.outcome !== 'failed' && skips < skipsBeforeAlert))
        continue
      yield {
        subject: name,
        // `unit` makes the alert visible to tokens that are limited to this schedule's jobs.
        unit: templateOfJob(jobs.at(-1) ?? scheduledJobName(name, lastRun.scheduledMs)),
        summary: `the schedule ${name} starts no jobs`,
        description: `The schedule ${name} starts no jobs, because ${lastRun.reason}. Next: jangada job ls`,
      }
    }
  },
}
