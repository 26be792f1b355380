/** Selects the events about a unit or a machine, or since a given time. */
import { globMatcher } from '../../base/text/glob.ts'
import type { EventRecord } from './schemas/event.ts'

/** An event must match all fields that are present. */
export interface EventFilter {
  /** The full name of a unit, or a pattern such as `web@*`. */
  readonly unit?: string | undefined
  /** The full id of a machine. */
  readonly machine?: string | undefined
  /** In ms since 1970, inclusive. The time of an event comes from the clock of the machine that wrote it. */
  readonly sinceMs?: number | undefined
}

export type EventMatcher = (event: EventRecord) => boolean

export function eventMatcher({ unit, machine, sinceMs = 0 }: EventFilter): EventMatcher {
  const matchesPattern = globMatcher(unit ?? '*')
  // Also compare literally, because a name such as `a\x2db.service` does not match itself when read as a pattern.
  const isUnit = (name: string): boolean =>
    name !== '' && (name === unit || matchesPattern?.(name) === true)
  return (event) =>
    event.atMs >= sinceMs &&
    (unit === undefined || isUnit(event.unit) || event.units?.some(isUnit) === true) &&
    (machine === undefined || event.machine === machine || event.fromMachine === machine)
}
