/** `Txn`, `Put` and `DeleteRange`. Each write is one transaction of the store. */
import { isJangadaError } from '../../../../base/errors.ts'
import type { Revision } from '../../../../base/ids.ts'
import { faultOfTransaction } from '../../../../core/store/check.ts'
import {
  type Compare,
  type KeyValue,
  maxKeysDeletedTogether,
  type Operation,
} from '../../../../core/store/types.ts'
import type { Consistency, TransactionResult } from '../../../replica/store-access.ts'
import type { Selection } from '../../kv/shapes.ts'
import type { Call } from './call.ts'
import { type Condition, conditionOf } from './compares.ts'
import { committedError, etcdError } from './errors.ts'
import { covers, selectionOf, userRanges } from './keys.ts'
import type * as messages from './messages.ts'
import { scan } from './range.ts'
import type { Decoded, Init } from './schema.ts'
import {
  deleteStep,
  operationsOf,
  type PutRequest,
  putStep,
  responsesOf,
  type Step,
  stepOf,
  type StepResponse,
} from './steps.ts'

type TxnRequest = Decoded<typeof messages.TxnRequest>
type DeleteResponse = Init<Decoded<typeof messages.DeleteRangeResponse>>

/** etcd's default for `--max-txn-ops`: the compares of a transaction, and the operations of each branch. */
const operationsMax = 128
/** How often a transaction is evaluated again because another client has changed one of its keys. */
const attemptsMax = 32
/** Leaves room for keys that are created between listing a part and deleting it. */
const keysPerDeletion = maxKeysDeletedTogether - 1000

interface Outcome {
  readonly succeeded: boolean
  readonly revision: Revision
  readonly responses: readonly StepResponse[]
}

export const isReadOnly = ({ success, failure }: TxnRequest): boolean =>
  [...success, ...failure].every(({ requestRange }) => requestRange !== undefined)

export async function txn(
  call: Call,
  request: TxnRequest,
): Promise<Init<Decoded<typeof messages.TxnResponse>>> {
  const { compare, success, failure } = request
  if ([compare, success, failure].some(({ length }) => length > operationsMax)) {
    throw etcdError('tooManyOperations')
  }
  const conditions = compare.map(conditionOf)
  const [then, otherwise] = [stepsOf(call, success), stepsOf(call, failure)]
  const reads = [...success, ...failure]
  const isSerializable = reads.length > 0 && reads.every((each) => each.requestRange?.serializable)
  const { revision, ...outcome } = await (isReadOnly(request)
    ? read(call, conditions, then, otherwise, isSerializable ? 'local' : 'linearizable')
    : write(call, conditions, then, otherwise))
  return { header: call.node.header(call.client, revision), ...outcome }
}

function stepsOf(call: Call, operations: TxnRequest['success']): readonly Step[] {
  const steps = operations.map((operation) => stepOf(call, operation))
  for (const [position, own] of steps.entries()) {
    const key = operations[position]?.requestPut && own.writes[0]?.key
    if (key === undefined) continue
    const writesKey = (step: Step): boolean => step.writes.some((range) => covers(range, key))
    if (steps.some((step) => step !== own && writesKey(step))) throw etcdError('duplicateKey')
  }
  return steps
}

export async function put(
  call: Call,
  request: PutRequest,
): Promise<Init<Decoded<typeof messages.PutResponse>>> {
  const step = putStep(call, request)
  // Most puts have nothing to read or to return.
  if (step.reads.length === 0 && step.needs === undefined) {
    const { revision } = await transact(call, [], step.operations(), [])
    return { header: call.node.header(call.client, revision) }
  }
  const { revision, responses } = await write(call, [], [step], [])
  return { ...responses[0]?.responsePut, header: call.node.header(call.client, revision) }
}

/** A range with more keys than the store deletes at once is deleted in parts, each at a revision of its own. */
export async function deleteRange(
  call: Call,
  request: Decoded<typeof messages.DeleteRangeRequest>,
): Promise<DeleteResponse> {
  const parts: DeleteResponse[] = []
  const deletePart = async (part: Selection): Promise<void> => {
    const step = deleteStep(call, part, request.prevKv)
    const { revision, responses } = await write(call, [], [step], [])
    const header = call.node.header(call.client, revision)
    parts.push({ ...responses[0]?.responseDeleteRange, header })
  }
  const selection = selectionOf(request)
  try {
    await deletePart(selection)
  } catch (error) {
    if (!isJangadaError(error, 'JGD_TOO_LARGE')) throw error
    for (const part of await splitForDeletion(call, selection)) await deletePart(part)
  }
  return {
    header: parts.at(-1)?.header,
    deleted: parts.reduce((sum, { deleted = 0n }) => sum + deleted, 0n),
    prevKvs: parts.flatMap(({ prevKvs = [] }) => prevKvs),
  }
}

async function splitForDeletion({ node }: Call, selection: Selection): Promise<Selection[]> {
  const parts: Selection[] = []
  let { key: start } = selection
  let count = 0
  const add = ({ key }: KeyValue): void => {
    count += 1
    if (count % keysPerDeletion !== 0) return
    parts.push({ key: start, rangeEnd: key })
    start = key
  }
  const options = { revision: undefined, consistency: 'linearizable' } as const
  await scan(node, userRanges(selection), options, { needsValues: false, add })
  return [...parts, { ...selection, key: start }]
}

/** Runs a transaction without writes at one revision. It does not enter the log. */
async function read(
  call: Call,
  conditions: readonly Condition[],
  then: readonly Step[],
  otherwise: readonly Step[],
  consistency: Consistency,
): Promise<Outcome> {
  const { node } = call
  if (consistency === 'local') await node.localRevision()
  const { items, revision } = await readKeys(call, conditions, consistency)
  const succeeded = conditions.every((each) => each.holds(items.get(each.key)))
  const responses: StepResponse[] = []
  for (const step of succeeded ? then : otherwise) {
    const at = step.readRevision ?? revision
    await scan(node, step.reads, { revision: at, consistency: 'local' }, step.sink)
    responses.push(await step.toResponse({ revision: BigInt(revision) }, 0))
  }
  return { succeeded, revision, responses }
}

async function write(
  call: Call,
  conditions: readonly Condition[],
  then: readonly Step[],
  otherwise: readonly Step[],
): Promise<Outcome> {
  const isForStore =
    conditions.every(({ compares }) => compares !== undefined) &&
    [...then, ...otherwise].every(({ needs }) => needs === undefined)
  if (isForStore) {
    const compare = conditions.flatMap(({ compares = [] }) => compares)
    return commit(call, compare, then, otherwise)
  }
  // The compares are evaluated here. The store only checks that none of their keys has changed since.
  const needed = [...then, ...otherwise].flatMap(({ needs }) => (needs ? [{ key: needs }] : []))
  const keys = [...conditions, ...needed]
  for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
    const { items } = await readKeys(call, keys, 'linearizable')
    const succeeded = conditions.every((each) => each.holds(items.get(each.key)))
    const unchanged = keys.map(({ key }): Compare => ({
      target: 'modRevision',
      key,
      is: '=',
      to: items.get(key)?.modRevision ?? 0,
    }))
    const outcome = await commit(call, unchanged, succeeded ? then : otherwise, [], items)
    if (outcome.succeeded) return { ...outcome, succeeded }
    for (const item of items.values()) call.budget.remove(item)
  }
  throw etcdError('tooManyRequests')
}

async function readKeys(
  { node, budget }: Call,
  keys: readonly { readonly key: string }[],
  consistency: Consistency,
): Promise<{ readonly items: ReadonlyMap<string, KeyValue>; readonly revision: Revision }> {
  const items = new Map<string, KeyValue>()
  const add = (item: KeyValue): void => {
    budget.add(item)
    items.set(item.key, item)
  }
  const ranges = [...new Set(keys.map(({ key }) => key))].map((key) => ({ key }))
  const options = { revision: undefined, consistency }
  return { items, revision: await scan(node, ranges, options, { needsValues: true, add }) }
}

async function commit(
  call: Call,
  compare: readonly Compare[],
  then: readonly Step[],
  otherwise: readonly Step[],
  items?: ReadonlyMap<string, KeyValue>,
): Promise<Outcome> {
  const [ifHolds, ifFails] = [operationsOf(then, items), operationsOf(otherwise, items)]
  const { succeeded, revision, results } = await transact(
    call,
    compare,
    ifHolds.flat(),
    ifFails.flat(),
  )
  const unread = [...results]
  const resultsByStep = (succeeded ? ifHolds : ifFails).map(({ length }) =>
    unread.splice(0, length),
  )
  const steps = succeeded ? then : otherwise
  try {
    return {
      succeeded,
      revision,
      responses: await responsesOf(call, steps, resultsByStep, revision),
    }
  } catch (error) {
    if (steps.every(({ writes }) => writes.length === 0)) throw error
    throw committedError(revision, error, call.node.context.log)
  }
}

async function transact(
  { node }: Call,
  compare: readonly Compare[],
  then: readonly Operation[],
  otherwise: readonly Operation[],
): Promise<TransactionResult> {
  const transaction = { compare, then, otherwise }
  const fault = faultOfTransaction(transaction)
  // Everything else about the keys is checked already.
  if (fault !== undefined)
    throw etcdError(fault.endsWith('bytes') ? 'tooLarge' : 'tooManyOperations')
  const result = await node.context.store.transact(transaction)
  node.noteWrite(result.revision)
  return result
}
