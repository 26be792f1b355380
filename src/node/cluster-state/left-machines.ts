/**
 * The last step of removing a machine: revoking its key and deleting its records. Normally the API does this
 * while the client polls for the removal. If the client has stopped polling, the leader does it.
 */
import {
  admissions,
  bootFiles,
  labels,
  leavingUnits,
  machines,
  members,
  placements,
  sealedKeys,
  states,
  volumeStores,
  votingPreferences,
} from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import type { AdmissionRecord } from '../../core/records/schemas/trust.ts'
import type { PlacementRecord, UnitStateRecord } from '../../core/records/schemas/unit.ts'
import { confirmOffCommand } from '../../base/machines/argument.ts'
import type { Operation } from '../../core/store/types.ts'
import { type EventWriter, putEvent } from './events.ts'
import { listRecords } from './follow.ts'
import { readLocalRecord, type RecordReader } from './record-access.ts'

/** The units that may still run on a machine that has left. */
export type RemainingUnits =
  | 'none'
  | 'unfenced'
  /** At least one unit with `Fencing=stop` cannot start elsewhere, because the agent has not reported it stopped. */
  | 'fenced'

/**
 * Whether the unit must stay on its machine until the agent reports back, however long that takes. This happens when
 * fencing was added or made stricter after the unit was placed, and the agent may not know the new setting. That is
 * the case if the agent was told to stop the unit, or has not reported that the new file has replaced the old one.
 */
export const needsAgentReport = ({ fence }: PlacementRecord, isOldFileGone: boolean): boolean =>
  fence?.changed === true && (fence.leaving === true || !isOldFileGone)

/** Deletes the records of the units on a machine that is certainly off. Units with `Fencing=stop` then start elsewhere. */
export const forgetUnitsOn = (machine: string): Operation[] =>
  [placements, states, leavingUnits].map((kind) => ({ kind: 'delete', ...kind.under(machine) }))

/**
 * Revokes the key of a machine with the status `left`, and deletes its auxiliary records. The placements stay, and so
 * does the machine's record (`findForgettable`).
 */
export function revocationOf(
  writer: EventWriter,
  { id, name }: Pick<MachineRecord, 'id' | 'name'>,
  remaining: RemainingUnits,
): Operation[] {
  const warning = ', but its containers may still be running. Next: switch it off'
  const ending = {
    none: '',
    unfenced: `${warning}, or stop them there`,
    fenced: `${warning}. Its units with Fencing=stop wait until you then run "${confirmOffCommand(id)}"`,
  }[remaining]
  const message = `${name} has left the cluster, and its key is revoked${ending}`
  const severity = remaining === 'none' ? 'info' : 'warning'
  return [
    { kind: 'delete', key: admissions.key(id) },
    // It is no member any more, and each voter has its own copies.
    { kind: 'delete', key: sealedKeys.key('ca-key', id) },
    { kind: 'delete', key: sealedKeys.key('boot-key', id) },
    { kind: 'delete', key: votingPreferences.key(id) },
    { kind: 'delete', key: labels.key(id) },
    { kind: 'delete', key: bootFiles.key(id) },
    { kind: 'delete', key: volumeStores.key(id) },
    { kind: 'delete', ...states.under(id) },
    { kind: 'delete', ...leavingUnits.under(id) },
    putEvent(writer, { kind: 'machine.left', severity, message, machine: id }),
  ]
}

export interface UnrevokedMachine {
  readonly machine: Stored<MachineRecord>
  readonly admission: Stored<AdmissionRecord>
  readonly remaining: RemainingUnits
}

/** Finds the machines that have the status `left` and no member, but still have a valid key. */
export async function findUnrevoked(store: RecordReader): Promise<readonly UnrevokedMachine[]> {
  const found: UnrevokedMachine[] = []
  const memberRecords = await listRecords(store, members, 'local')
  // Scan the voting preferences instead of all machines: every leaving machine has one until its key is revoked, and
  // few other machines do.
  for (const { value } of await listRecords(store, votingPreferences, 'local')) {
    const id = value.machineId
    const machine = await readLocalRecord(store, machines, id)
    if (machine?.value.status !== 'left') continue
    const admission = await readLocalRecord(store, admissions, id)
    // If the admission has a different key, the machine has joined again and is about to register.
    if (admission?.value.keyHash !== machine.value.keyHash) continue
    if (memberRecords.some((each) => each.value.machineId === id)) continue
    found.push({ machine, admission, remaining: await remainingUnitsOn(store, id) })
  }
  return found
}

async function remainingUnitsOn(store: RecordReader, id: string): Promise<RemainingUnits> {
  const placed = await listRecords(store, placements, 'local', { under: [id] })
  // Pass `false`, because the revocation deletes the unit states, which contain the reported file hashes.
  if (placed.some(({ value }) => needsAgentReport(value, false))) return 'fenced'
  // The scheduler deletes a placement together with its state. The leaving record stays until the agent reports that
  // the container is gone. Check both, so that a partitioned machine keeps its key, and can still learn that it must
  // stop its units.
  for (const kind of [states, leavingUnits]) {
    const { items } = await store.range({ ...kind.under(id), limit: 1 }, 'local')
    if (items.length > 0) return 'unfenced'
  }
  return placed.length > 0 ? 'unfenced' : 'none'
}

/** The number of removed machines whose records stay, so that their names still appear. Clocks play no part in this. */
export const leftMachinesMax = 100

/** The removed machines beyond `leftMachinesMax` that have neither a key nor units, oldest first. */
export async function findForgettable(store: RecordReader): Promise<Stored<MachineRecord>[]> {
  const oldest = (await listRecords(store, machines, 'local'))
    .filter(({ value }) => value.status === 'left')
    .toSorted((a, b) => a.modRevision - b.modRevision)
    .slice(0, -leftMachinesMax)
  const found: Stored<MachineRecord>[] = []
  for (const machine of oldest) {
    const { id, silent } = machine.value
    if (silent !== true || (await readLocalRecord(store, admissions, id)) !== undefined) continue
    if ((await remainingUnitsOn(store, id)) === 'none') found.push(machine)
  }
  return found
}

/** Whether the state shows that no container of an earlier file is left. Such a container has that file's fencing times. */
export function hasReplacedOldFile(state: UnitStateRecord | undefined, hash: string): boolean {
  if (state?.hash !== hash || state.oldRun !== undefined) return false
  return !['waiting', 'pulling', 'stopping'].includes(state.run.state)
}
