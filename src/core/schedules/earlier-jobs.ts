/** Decides how the earlier jobs of a schedule affect a new run, and how a new run affects them. */
import { scheduleLimits } from '../../base/units/schedules.ts'
import type { JobState } from '../records/schemas/job.ts'
import type { ScheduleSettings } from '../records/schemas/schedule.ts'

export interface EarlierJob {
  readonly name: string
  readonly state: JobState
}

const isRunning = ({ state }: EarlierJob): boolean => state === 'running'

/** The reason to skip the new run because of jobs that are still running. Undefined if it may start. */
export function findOverlap(
  { overlap }: Pick<ScheduleSettings, 'overlap'>,
  jobs: readonly EarlierJob[],
): string | undefined {
  const running = jobs.filter(isRunning)
  if (overlap === 'forbid' && running[0]) return `the job ${running[0].name} is still running`
  if (running.length < scheduleLimits.running) return undefined
  return `${running.length} of its jobs are still running`
}

/** How many jobs a schedule can have if its runs do not overlap: `keep`, its last success, and its latest job. */
export const retainedJobsMax = ({ keep }: Pick<ScheduleSettings, 'keep'>): number => keep + 2

/**
 * `jobs`: all jobs of the schedule, oldest first. Running jobs and the newest successful job are never in `toRemove`.
 */
export function outdatedJobs<Job extends EarlierJob>(
  { overlap, keep }: Pick<ScheduleSettings, 'overlap' | 'keep'>,
  jobs: readonly Job[],
): { readonly toStop: readonly Job[]; readonly toRemove: readonly Job[] } {
  const ended = jobs.filter((job) => !isRunning(job))
  const lastSuccess = ended.findLast(({ state }) => state === 'succeeded')
  return {
    toStop: overlap === 'replace' ? jobs.slice(0, -1).filter(isRunning) : [],
    toRemove: ended.slice(0, -keep).filter((job) => job !== lastSuccess),
  }
}
