/** The writes that destroy a unit, for the API and for the leader. */
import { crashes, unitRevisions, units } from '../../core/records/keyspace.ts'
import type { UnitRecord } from '../../core/records/schemas/unit.ts'
import type { Operation } from '../../core/store/types.ts'
import { type EventWriter, putEvent } from './events.ts'

/** Deletes the unit's record, its revisions and its crash record, and writes an event with `message`. */
export const destroyOperations = (
  writer: EventWriter,
  { name, revision }: UnitRecord,
  message: string,
): Operation[] => [
  { kind: 'delete', key: units.key(name) },
  ...(revision === undefined ? [] : [{ kind: 'delete', ...unitRevisions.under(name) } as const]),
  { kind: 'delete', key: crashes.key(name) },
  putEvent(writer, { kind: 'unit.destroyed', severity: 'info', message, unit: name }),
]
