/**
 * Decides which run of a cron schedule must start now. The clock may jump in both directions. Even then, no scheduled
 * time is handled twice, and no jump stops the schedule from running for more than `stepBackMsMax`.
 */
import type {
  ScheduleRecord,
  ScheduleSettings,
  ScheduleStatusRecord,
} from '../records/schemas/schedule.ts'

/** The times of a cron expression in a time zone, in Unix milliseconds. */
export interface Calendar {
  /** The first time after `afterMs`. Undefined if there is none. */
  next(afterMs: number): number | undefined
  /** The last time that is not after `untilMs`. Undefined if there is none. */
  latest(untilMs: number): number | undefined
}

/**
 * If a handled run is further in the future than this, it was recorded with a wrong clock and is forgotten. The bound
 * is large enough for a clock that was set to the local time of any zone, or to the wrong day.
 */
export const stepBackMsMax = 25 * 3_600_000
const rangesMax = 16

export type Progress = Pick<ScheduleStatusRecord, 'checkedMs' | 'handledRanges'>

type Timing = Pick<ScheduleSettings, 'missed' | 'graceMs'> & Pick<ScheduleRecord, 'activeSinceMs'>

export interface Due {
  /** The caller records this together with the run. */
  readonly progress: Progress
  /** The scheduled time of the run that is handled now. */
  readonly runMs?: number
  /** The scheduled times of the first and the last missed run. Missed runs never start. */
  readonly missed?: { readonly firstMs: number; readonly lastMs: number }
}

/** Undefined if there is nothing to do or record before the calendar's next time. */
export function findDue(
  timing: Timing,
  { checkedMs, handledRanges }: Progress,
  calendar: Calendar,
  nowMs: number,
): Due | undefined {
  const { missed: policy, graceMs, activeSinceMs } = timing
  const withoutRun = { progress: { checkedMs: nowMs, handledRanges } }
  if (checkedMs === undefined) {
    // A new or resumed schedule begins at `activeSinceMs`, because the leader may see the request late. If that time is
    // older than the grace time, it may come from a wrong clock, so the schedule begins now.
    if (nowMs - activeSinceMs > graceMs) return withoutRun
    return (
      findDue(timing, { checkedMs: activeSinceMs, handledRanges }, calendar, nowMs) ?? withoutRun
    )
  }
  if (nowMs < checkedMs) return withoutRun
  const dueMs = calendar.latest(nowMs)
  if (dueMs === undefined || dueMs <= checkedMs) return undefined
  const ranges = handledRanges.filter(([, lastMs]) => lastMs <= nowMs + stepBackMsMax)
  if (ranges.some(([firstMs, lastMs]) => firstMs <= dueMs && dueMs <= lastMs)) return undefined

  // If the clock was set back earlier, some handled runs may be later than `checkedMs`.
  const earlierEnds = ranges.map(([, lastMs]) => lastMs).filter((lastMs) => lastMs < dueMs)
  const firstMs = calendar.next(Math.max(checkedMs, ...earlierEnds)) ?? dueMs
  if (policy === 'skip' && nowMs - dueMs > graceMs) {
    return { ...withoutRun, missed: { firstMs, lastMs: dueMs } }
  }
  const progress = { checkedMs: nowMs, handledRanges: withRun(ranges, dueMs, calendar) }
  if (firstMs >= dueMs) return { progress, runMs: dueMs }
  const lastMs = calendar.latest(dueMs - 1) ?? firstMs
  return { progress, runMs: dueMs, missed: { firstMs, lastMs } }
}

function withRun(
  ranges: Progress['handledRanges'],
  runMs: number,
  calendar: Calendar,
): Progress['handledRanges'] {
  const latest = ranges.at(-1)
  return latest !== undefined && calendar.next(latest[1]) === runMs
    ? [...ranges.slice(0, -1), [latest[0], runMs]]
    : [...ranges.slice(1 - rangesMax), [runMs, runMs]]
}
