/** Writes this machine's record: when the agent starts, and whenever the leader asks for it. */
import type { Author } from '../../../base/author.ts'
import type { MachineId } from '../../../base/ids.ts'
import { sameJson } from '../../../base/encoding/same-json.ts'
import { admissions, labels, machines } from '../../../core/records/keyspace.ts'
import { powerAfterRegistration } from '../../../core/records/schemas/power.ts'
import {
  conditionsAfterRegistration,
  type MachineRecord,
  withOverrides,
} from '../../../core/records/schemas/machine.ts'
import type { AdmissionRecord } from '../../../core/records/schemas/trust.ts'
import type { Operation } from '../../../core/store/types.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { Entropy } from '../../../ports/entropy.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { readRecord, unchanged } from '../../cluster-state/record-access.ts'
import type { StoreAccess } from '../../replica/store-access.ts'

/**
 * The part of a machine's record that the machine writes about itself. `roleCeiling` (whether the machine is allowed to
 * vote) is not included: it comes from the machine's admission record.
 */
export type MachineFacts = Omit<
  MachineRecord,
  | 'v'
  | 'id'
  | 'status'
  | 'statusSinceMs'
  | 'roleCeiling'
  | 'overrides'
  | 'drain'
  | 'power'
  | 'hasShutDown'
  | 'wakeFailed'
  | 'seenOff'
  | 'losses'
  | 'conditions'
>

export interface RegisterContext {
  readonly machineId: MachineId
  readonly store: Pick<StoreAccess, 'range' | 'transact'>
  readonly clock: Clock
  readonly entropy: Entropy
}

type ReadFacts = (
  admission: AdmissionRecord | undefined,
  previous: MachineRecord | undefined,
) => MachineFacts

/** `left`: an operator has removed the machine, and only a new admission with a new key brings it back. */
export type Registration = 'written' | 'unchanged' | 'conflict' | 'left'

/**
 * Makes one attempt: reads the record and the admission, and writes the record with the status `ready`. The write is
 * skipped if it would change nothing. Calls `readFacts` after the records were read: by then this machine has reached
 * its cluster and knows its own address. Resolves with `conflict` if the record changed between the read and the write;
 * the caller must then try again. Rejects with the errors of the store.
 */
export async function register(
  context: RegisterContext,
  readFacts: ReadFacts,
): Promise<Registration> {
  const { machineId, store, clock } = context
  const [machineResult, admission, labelsResult] = await Promise.all([
    store.range({ key: machines.key(machineId) }, 'linearizable'),
    readRecord(store, admissions, machineId),
    store.range({ key: labels.key(machineId) }, 'linearizable'),
  ])
  const [machineItem] = machineResult.items
  const [labelsItem] = labelsResult.items
  const previousRecord = machineItem === undefined ? undefined : machines.read(machineItem)?.value
  const ownFacts = readFacts(admission?.value, previousRecord)
  // The machine's own labels come from its node's options. They override the labels of the boot profile, because a
  // profile applies to a whole group of machines.
  const metadata = { ...admission?.value.profileLabels, ...ownFacts.metadata }
  const facts = { ...ownFacts, metadata }
  const hasNewKey = admission !== undefined && admission.value.keyHash !== previousRecord?.keyHash
  if (previousRecord?.status === 'left' && !hasNewKey) return 'left'
  const isNewlyReady = previousRecord?.status !== 'ready' || previousRecord.bootId !== facts.bootId
  const labelsBeforeRegistration = labelsItem && labels.read(labelsItem)
  const overrides =
    previousRecord === undefined
      ? labelsBeforeRegistration?.value.overrides
      : previousRecord.overrides
  const record: MachineRecord = {
    ...withEarlierFacts(facts, previousRecord),
    ...(overrides === undefined
      ? {}
      : { overrides, metadata: withOverrides(facts.metadata, overrides) }),
    ...preservedFields(previousRecord, facts.bootId),
    v: 1,
    id: machineId,
    status: 'ready',
    statusSinceMs: isNewlyReady ? clock.wallMs() : previousRecord.statusSinceMs,
    roleCeiling: admission?.value.roleCeiling ?? 'worker',
  }
  if (previousRecord !== undefined && sameJson(previousRecord, record)) return 'unchanged'
  const then: Operation[] = [machines.put(record, machineId)]
  // Labels that were set before the machine registered have a separate record. Delete that record, because the
  // machine's record now contains these labels.
  if (labelsBeforeRegistration !== undefined)
    then.push({ kind: 'delete', key: labelsBeforeRegistration.key })
  if (isNewlyReady) {
    const message = `${facts.name} (${machineId}) is ready at ${facts.address}`
    const event = { kind: 'machine.ready', severity: 'info', message, machine: machineId } as const
    then.push(putEvent(context, { ...event, author: authorOf(facts, admission?.value) }))
  }
  const result = await store.transact({
    compare: [
      unchanged(machines.key(machineId), machineItem),
      unchanged(labels.key(machineId), labelsItem),
    ],
    then,
    otherwise: [],
  })
  return result.succeeded ? 'written' : 'conflict'
}

/**
 * The fields that only operators and the leader change. Conditions stay valid until this agent has measured them again.
 */
function preservedFields(
  previous: MachineRecord | undefined,
  bootId: string,
): Pick<MachineRecord, 'drain' | 'power' | 'losses' | 'conditions'> {
  const { drain, losses } = previous ?? {}
  const conditions = conditionsAfterRegistration(previous, bootId)
  const power = powerAfterRegistration(previous?.power, bootId)
  return {
    ...(drain && { drain }),
    ...(power && { power }),
    ...(losses && { losses }),
    ...(conditions && { conditions }),
  }
}

/**
 * A restricted worker uses the name in its admission record as the event's author. The worker may have a new name, but
 * the store accepts that name as an author only after this registration is committed (`core/records/worker-access.ts`).
 */
const authorOf = (facts: MachineFacts, admission: AdmissionRecord | undefined): Author => ({
  kind: 'node',
  name: admission?.roleCeiling === 'worker' ? admission.name : facts.name,
})

function withEarlierFacts(facts: MachineFacts, previous: MachineRecord | undefined): MachineFacts {
  // The machine's key is on the same disk as its boot slots. So a machine with an unchanged key still has its slots.
  const keepsBootSlot = previous?.hasBootSlot === true && previous.keyHash === facts.keyHash
  // A new agent registers before it has read the key of its WireGuard device. Keep the previous value until then.
  const encryption = facts.encryption ?? previous?.encryption
  return {
    ...facts,
    ...(keepsBootSlot && { hasBootSlot: true }),
    ...(encryption && { encryption }),
  }
}
