/** Decides how the earlier jobs of a schedule affect a new run, and how a new run affects them. */
import { scheduleLimits } from '../../base/schedules.ts'
import type { ScheduleSettings } from '../records/schedule-schemas.ts'

export interface EarlierJob {
  readonly name: string
  readonly isRunning: boolean
}

/** Why the run that is due is skipped. Undefined if it may start. */
export function findOverlap(
  { overlap }: Pick<ScheduleSettings, 'overlap'>,
  jobs: readonly EarlierJob[],
): string | undefined {
  const running = jobs.filter(({ isRunning }) => isRunning)
  if (overlap === 'forbid' && running[0]) return `the job ${running[0].name} is still running`
  if (running.length < scheduleLimits.running) return undefined
  return `${running.length} of its jobs are still running`
}

/** `jobs`: all jobs of the schedule, oldest first. A job that runs is never removed. */
export function outdatedJobs<Job extends EarlierJob>(
  { overlap, keep }: Pick<ScheduleSettings, 'overlap' | 'keep'>,
  jobs: readonly Job[],
): { readonly toStop: readonly Job[]; readonly toRemove: readonly Job[] } {
  return {
    toStop: overlap === 'replace' ? jobs.slice(0, -1).filter(({ isRunning }) => isRunning) : [],
    toRemove: jobs.slice(0, -keep).filter(({ isRunning }) => !isRunning),
  }
}
