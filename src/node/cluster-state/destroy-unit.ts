/** The writes that destroy a unit, for the API and for the leader. */
import { serviceOf } from '../../base/units/services.ts'
import { crashes, services, units } from '../../core/records/keyspace.ts'
import type { UnitRecord } from '../../core/records/schemas/unit.ts'
import type { Operation } from '../../core/store/types.ts'
import { type EventWriter, putEvent } from './events.ts'
import { unitFileOf } from './unit-files.ts'

/**
 * Deletes the unit's record, its history and its crash record, and writes an event with `message`. The rollout controller
 * then deletes the revisions that nothing points to any more.
 */
export function destroyOperations(
  writer: EventWriter,
  unit: UnitRecord,
  message: string,
): Operation[] {
  const { name } = unit
  const { project, isOneOff } = unitFileOf(unit)
  // Afterwards, only the event tells that the container of `compose run` belonged to a project.
  const owner = isOneOff && project !== undefined ? { project } : {}
  return [
    { kind: 'delete', key: units.key(name) },
    ...(serviceOf(name) === name ? [{ kind: 'delete', key: services.key(name) } as const] : []),
    { kind: 'delete', key: crashes.key(name) },
    putEvent(writer, { kind: 'unit.destroyed', severity: 'info', message, unit: name, ...owner }),
  ]
}
