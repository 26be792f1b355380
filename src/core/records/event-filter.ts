/** Selects the events about a unit or a machine. */
import { globMatcher } from '../../base/glob.ts'
import type { EventRecord } from './schemas.ts'

/** An event must match all fields that are present. */
export interface EventFilter {
  /** The full name of a unit, or a pattern such as `web@*`. */
  readonly unit?: string | undefined
  /** The full id of a machine. */
  readonly machine?: string | undefined
}

export type EventMatcher = (event: EventRecord) => boolean

export function eventMatcher({ unit, machine }: EventFilter): EventMatcher {
  const matchesPattern = globMatcher(unit ?? '*')
  // A name such as `a\x2db.service` does not match itself as a pattern.
  const isUnit = (name: string): boolean =>
    name !== '' && (name === unit || matchesPattern?.(name) === true)
  return (event) =>
    (unit === undefined || isUnit(event.unit) || event.units?.some(isUnit) === true) &&
    (machine === undefined || event.machine === machine || event.fromMachine === machine)
}
