/** Selects the events about a unit or a machine, or since a given time. */
import { globMatcher } from '../../base/text/glob.ts'
import type { EventRecord } from './schemas/event.ts'

/** An event must match all fields that are present. */
export interface EventFilter {
  /** Full names of units, or patterns such as `web@*`. One of them must match. */
  readonly units?: readonly string[] | undefined
  /** The full id of a machine. */
  readonly machine?: string | undefined
  /** In ms since 1970, inclusive. The time of an event comes from the clock of the machine that wrote it. */
  readonly sinceMs?: number | undefined
}

export interface EventSubjects {
  readonly unit: string
  readonly units?: readonly string[] | undefined
}

/** Empty for an event about a machine, or about a whole project. */
export const unitsOfEvent = ({ unit, units = [] }: EventSubjects): readonly string[] =>
  unit === '' ? [] : [unit, ...units]

export type EventMatcher = (event: EventRecord) => boolean

export function eventMatcher({ units, machine, sinceMs = 0 }: EventFilter): EventMatcher {
  const names = new Set(units)
  const patterns = [...names].flatMap((unit) => globMatcher(unit) ?? [])
  // Also compare literally, because a name such as `a\x2db.service` does not match itself when read as a pattern.
  const isUnit = (name: string): boolean =>
    name !== '' && (names.has(name) || patterns.some((matches) => matches(name)))
  return (event) =>
    event.atMs >= sinceMs &&
    (units === undefined || isUnit(event.unit) || event.units?.some(isUnit) === true) &&
    (machine === undefined || event.machine === machine || event.fromMachine === machine)
}
