/**
 * Decides which run of a schedule is due. The clock may jump in both directions: no scheduled time gets a second turn,
 * and no jump silences the schedule for more than `stepBackMsMax`.
 */
import type { ScheduleSettings, ScheduleStatusRecord } from '../records/schedule-schemas.ts'

/** The times of a cron expression in a time zone, in Unix milliseconds. */
export interface Calendar {
  /** The first time after `afterMs`. Undefined if there is none. */
  next(afterMs: number): number | undefined
  /** The last time that is not after `untilMs`. Undefined if there is none. */
  latest(untilMs: number): number | undefined
}

/**
 * Runs that are further ahead than this were recorded by a wrong clock, and are forgotten. The bound covers a clock that
 * was set to the local time of any zone, or to the wrong day.
 */
export const stepBackMsMax = 25 * 3_600_000
const seriesMax = 16

export type Progress = Pick<ScheduleStatusRecord, 'checkedMs' | 'series'>

export interface Due {
  /** The caller records this together with the run. */
  readonly progress: Progress
  /** The scheduled time of the run that has its turn now. */
  readonly runMs?: number
  /** The first and the last of the runs that will never start. */
  readonly missed?: { readonly firstMs: number; readonly lastMs: number }
}

/** Undefined if there is nothing to do or record before the calendar's next time. */
export function findDue(
  { missed: policy, graceMs }: Pick<ScheduleSettings, 'missed' | 'graceMs'>,
  { checkedMs, series: allSeries }: Progress,
  calendar: Calendar,
  nowMs: number,
): Due | undefined {
  if (checkedMs === undefined || nowMs < checkedMs) {
    return { progress: { checkedMs: nowMs, series: allSeries } }
  }
  const dueMs = calendar.latest(nowMs)
  if (dueMs === undefined || dueMs <= checkedMs) return undefined
  const series = allSeries.filter(([, lastMs]) => lastMs <= nowMs + stepBackMsMax)
  if (series.some(([firstMs, lastMs]) => firstMs <= dueMs && dueMs <= lastMs)) return undefined

  // After the clock was behind, `checkedMs` may lie before runs that have had their turn.
  const earlierEnds = series.map(([, lastMs]) => lastMs).filter((lastMs) => lastMs < dueMs)
  const firstMs = calendar.next(Math.max(checkedMs, ...earlierEnds)) ?? dueMs
  if (policy === 'skip' && nowMs - dueMs > graceMs) {
    return { progress: { checkedMs: nowMs, series: allSeries }, missed: { firstMs, lastMs: dueMs } }
  }
  const progress = { checkedMs: nowMs, series: withRun(series, dueMs, calendar) }
  if (firstMs >= dueMs) return { progress, runMs: dueMs }
  const lastMs = calendar.latest(dueMs - 1) ?? firstMs
  return { progress, runMs: dueMs, missed: { firstMs, lastMs } }
}

function withRun(
  series: Progress['series'],
  runMs: number,
  calendar: Calendar,
): Progress['series'] {
  const latest = series.at(-1)
  return latest !== undefined && calendar.next(latest[1]) === runMs
    ? [...series.slice(0, -1), [latest[0], runMs]]
    : [...series.slice(1 - seriesMax), [runMs, runMs]]
}
