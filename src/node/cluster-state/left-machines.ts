/** The last step of the removal of a machine. The API takes it, or the leader if the client has stopped asking. */
import {
  admissions,
  bootFiles,
  labels,
  leavingUnits,
  machines,
  members,
  placements,
  states,
  votingPreferences,
} from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import type { AdmissionRecord, MachineRecord } from '../../core/records/schemas.ts'
import type { Operation } from '../../core/store/types.ts'
import { type EventWriter, putEvent } from './events.ts'
import { listRecords } from './follow.ts'
import { readLocalRecord, type RecordReader } from './record-access.ts'

/** Revokes the key of a machine with the status `left`, and deletes its other records. The machine's record stays. */
export function revocationOf(
  writer: EventWriter,
  { id, name }: MachineRecord,
  { hasUnits = false } = {},
): Operation[] {
  const revoked = `${name} has left the cluster, and its key is revoked`
  const warning = `${revoked}, but its containers may still be running. Next: switch it off, or stop them there`
  const [severity, message] = hasUnits
    ? (['warning', warning] as const)
    : (['info', revoked] as const)
  return [
    { kind: 'delete', key: admissions.key(id) },
    { kind: 'delete', key: votingPreferences.key(id) },
    { kind: 'delete', key: labels.key(id) },
    { kind: 'delete', key: bootFiles.key(id) },
    { kind: 'delete', ...states.under(id) },
    { kind: 'delete', ...leavingUnits.under(id) },
    putEvent(writer, { kind: 'machine.left', severity, message, machine: id }),
  ]
}

export interface UnrevokedMachine {
  readonly machine: Stored<MachineRecord>
  readonly admission: Stored<AdmissionRecord>
  readonly hasUnits: boolean
  /** A unit with `Fencing=stop` may start elsewhere only after this machine's agent has reported its stop. */
  readonly holdsFencedUnit: boolean
}

/** The machines with the status `left` whose keys are still valid, and that have no member. */
export async function findUnrevoked(store: RecordReader): Promise<readonly UnrevokedMachine[]> {
  const found: UnrevokedMachine[] = []
  const memberRecords = await listRecords(store, members, 'local')
  // Every leaving machine has a voting preference until its key is revoked, and few other machines have one.
  for (const { value } of await listRecords(store, votingPreferences, 'local')) {
    const id = value.machineId
    const machine = await readLocalRecord(store, machines, id)
    if (machine?.value.status !== 'left') continue
    const admission = await readLocalRecord(store, admissions, id)
    // With another key, the machine has joined again, and is about to register.
    if (admission?.value.keyHash !== machine.value.keyHash) continue
    if (memberRecords.some((each) => each.value.machineId === id)) continue
    const placed = await listRecords(store, placements, 'local', { under: [id] })
    const reported = await store.range({ ...states.under(id), limit: 1 }, 'local')
    // A silent machine may only be cut off. It needs its key to learn that it must stop its units.
    const hasUnits = placed.length > 0 || reported.items.length > 0
    const holdsFencedUnit = placed.some((each) => each.value.fence?.changed === true)
    found.push({ machine, admission, hasUnits, holdsFencedUnit })
  }
  return found
}
