/**
 * Converts the timers of a rule to and from their record, so that a new leader continues them. The timers pause
 * from the last evaluation of the old leader until the first one of the new leader.
 */
import type { AlertRecord, AlertTimersRecord } from '../records/schemas/alert.ts'
import { overflowSubject, type RuleTimers } from './evaluate.ts'

type SavedTimers = AlertTimersRecord['present']

/**
 * Saves only the timers that can still cause a notification, so an alert that keeps firing causes no writes. Returns
 * undefined if there are no such timers. Each list keeps only the `timersMax` oldest timers. That is enough for the
 * next leader to fire the overflow alert, which covers all further problems. A problem that has only just begun is left
 * out. One that has only just ended is not, because the API tells from the record which alerts are over. `nowMs` is
 * monotonic.
 */
export function saveTimers(
  { presentSinceMs, absentSinceMs }: RuleTimers,
  firing: ReadonlyMap<string, AlertRecord>,
  timersMax: number,
  nowMs: number,
): AlertTimersRecord | undefined {
  const save = (timers: Iterable<[string, number]>): SavedTimers =>
    [...timers]
      .toSorted(([, a], [, b]) => a - b)
      .slice(0, timersMax)
      .map(([subject, sinceMs]) => ({ subject, elapsedMs: Math.floor(nowMs - sinceMs) }))
  const isOverflowing = firing.has(overflowSubject) && !absentSinceMs.has(overflowSubject)
  const present = isOverflowing
    ? []
    : save(
        presentSinceMs
          .entries()
          .filter(([subject, sinceMs]) => sinceMs < nowMs && !firing.has(subject)),
      )
  const absent = save(absentSinceMs)
  return present.length + absent.length === 0 ? undefined : { v: 1, present, absent }
}

/** `nowMs` is on the monotonic clock of the new leader. */
export function restoreTimers(record: AlertTimersRecord | undefined, nowMs: number): RuleTimers {
  const restore = (timers: SavedTimers = []): Map<string, number> =>
    new Map(timers.map(({ subject, elapsedMs }) => [subject, nowMs - elapsedMs]))
  return { presentSinceMs: restore(record?.present), absentSinceMs: restore(record?.absent) }
}
