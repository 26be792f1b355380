/** The writes that destroy a unit, for the API and for the leader. */
import { serviceOf } from '../../base/units/services.ts'
import { crashes, services, units } from '../../core/records/keyspace.ts'
import type { Operation } from '../../core/store/types.ts'
import { type EventWriter, putEvent } from './events.ts'

/**
 * Deletes the unit's record, its history and its crash record, and writes an event with `message`. The rollout controller
 * then deletes the revisions that nothing points to any more.
 */
export const destroyOperations = (
  writer: EventWriter,
  name: string,
  message: string,
): Operation[] => [
  { kind: 'delete', key: units.key(name) },
  ...(serviceOf(name) === name ? [{ kind: 'delete', key: services.key(name) } as const] : []),
  { kind: 'delete', key: crashes.key(name) },
  putEvent(writer, { kind: 'unit.destroyed', severity: 'info', message, unit: name }),
]
