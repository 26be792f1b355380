/**
 * Labels that users give to machines, including machines that the cluster does not know yet. As in fleet, the
 * API calls them `metadata`.
 */
import { hasControlCharacters } from '../../../base/text/control-characters.ts'
import type { MachineId } from '../../../base/ids.ts'
import { labels, machines } from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import {
  type LabelsRecord,
  type MachineRecord,
  withOverrides,
} from '../../../core/records/schemas/machine.ts'
import type { Compare, Operation } from '../../../core/store/types.ts'
import { findCapacityLabelProblem } from '../../../core/units/capacity.ts'
import { putEvent } from '../../cluster-state/events.ts'
import {
  type Decision,
  readLocalRecord,
  readRecord,
  unchanged,
} from '../../cluster-state/record-access.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'

export const labelNameMax = 256
export const labelValueMax = 1024
/**
 * The maximum number of labels per machine. The limit is low, because placement reads every label of every
 * machine.
 */
const labelsMax = 64
/** The largest number of machines in one request; each takes three operations of the transaction. */
const machinesMax = 100
/** The largest number of machines that have labels but have never registered. */
const unknownMachinesMax = 1000

/** Keyed by label name; null removes the label. */
export type LabelChanges = Readonly<Record<string, string | null>>

export interface LabelledMachine {
  readonly name: string
  readonly metadata: Readonly<Record<string, string>>
}

/**
 * Builds the one transaction that changes the labels of these machines. Throws JGD_BAD_REQUEST when a label
 * is invalid, or when there are too many labels or machines.
 */
export async function decideLabels(
  context: ApiContext,
  changes: ReadonlyMap<MachineId, LabelChanges>,
): Promise<Decision<readonly LabelledMachine[]>> {
  for (const labelChanges of changes.values()) {
    for (const [label, text] of Object.entries(labelChanges)) {
      const problem = text === null ? undefined : findCapacityLabelProblem(label, text)
      if (problem !== undefined) throw badRequest(problem)
      if (hasControlCharacters(label + (text ?? ''))) {
        throw badRequest('a label must not contain control characters or line breaks')
      }
    }
  }
  if (changes.size > machinesMax) {
    throw badRequest(`one request can change at most ${machinesMax} machines`)
  }
  const value: LabelledMachine[] = []
  const compare: Compare[] = []
  const then: Operation[] = []
  for (const [id, labelChanges] of changes) {
    const decision = await decideOne(context, id, labelChanges)
    value.push(decision.value)
    compare.push(...decision.compare)
    then.push(...decision.then)
  }
  return { value, compare, then }
}

async function decideOne(
  context: ApiContext,
  id: MachineId,
  changes: LabelChanges,
): Promise<Decision<LabelledMachine>> {
  const found = await readRecord(context.store, machines, id)
  if (found === undefined) return decideLabelsOfUnknownMachine(context, id, changes)
  const overrides = dropOldestRemovals({ ...found.value.overrides, ...changes })
  const metadata = withOverrides(found.value.metadata, changes)
  checkLabelCount(metadata, overrides)
  const record: MachineRecord = { ...found.value, metadata, overrides }
  const message = `labels of ${record.name} were changed: ${Object.keys(changes).join(', ')}`
  return {
    value: { name: record.name, metadata },
    compare: [unchanged(found.key, found)],
    then: [
      machines.put(record, id),
      putEvent(context, {
        kind: 'machine.metadata-changed',
        severity: 'info',
        message,
        machine: id,
      }),
    ],
  }
}

/** Stores labels for an unknown machine until it registers (`node/agent/status/register.ts`). */
async function decideLabelsOfUnknownMachine(
  context: ApiContext,
  id: MachineId,
  changes: LabelChanges,
): Promise<Decision<LabelledMachine>> {
  const { store } = context
  const found: Stored<LabelsRecord> | undefined = await readLocalRecord(store, labels, id)
  if (found === undefined) {
    const all = { ...labels.range, limit: unknownMachinesMax, keysOnly: true }
    const { items } = await store.range(all, 'local')
    if (items.length === unknownMachinesMax) {
      throw badRequest(`${unknownMachinesMax} machines that have never joined already have labels`)
    }
  }
  const overrides = dropOldestRemovals({ ...found?.value.overrides, ...changes })
  const metadata = withOverrides({}, overrides)
  checkLabelCount(metadata, overrides)
  const record: LabelsRecord = { v: 1, machineId: id, overrides, setMs: context.clock.wallMs() }
  return {
    value: { name: id, metadata },
    compare: [
      unchanged(labels.key(id), found),
      // Fail if the machine has registered in the meantime, because it would then never read these labels.
      unchanged(machines.key(id), undefined),
    ],
    then: [labels.put(record, id)],
  }
}

/**
 * A removed label is stored as null, so that it stays removed even if the machine reports it. When there are too
 * many labels, the oldest of these null entries are dropped first.
 */
function dropOldestRemovals(overrides: LabelChanges): LabelChanges {
  const all = Object.entries(overrides)
  const removed = all.filter(([, text]) => text === null).map(([label]) => label)
  const forgotten = new Set(removed.slice(0, Math.max(0, all.length - labelsMax)))
  return Object.fromEntries(all.filter(([label]) => !forgotten.has(label)))
}

function checkLabelCount(metadata: object, overrides: object): void {
  if (Math.max(Object.keys(metadata).length, Object.keys(overrides).length) > labelsMax) {
    throw badRequest(`a machine can have at most ${labelsMax} labels`)
  }
}
