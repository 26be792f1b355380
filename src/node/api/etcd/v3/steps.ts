/**
 * Translates the operations of etcd's transactions into those of the store, and their results back. A step is one etcd
 * operation, and may need several operations of the store: a range that spans the system keys has two parts, and
 * `prev_kv` is a read before the write.
 */
import { type Revision, revision } from '../../../../base/ids.ts'
import type { KeyValue, Operation, OperationResult } from '../../../../core/store/types.ts'
import { rejectSystemKeys, type Selection } from '../../kv/shapes.ts'
import type { Call } from './call.ts'
import { etcdError, unsupportedError } from './errors.ts'
import { covers, keyOf, selectionOf, toKeyValue, userRanges } from './keys.ts'
import type * as messages from './messages.ts'
import { type RangeRequest, RangeRows, type RowSink, scan } from './range.ts'
import type { Decoded, Init } from './schema.ts'

export type PutRequest = Decoded<typeof messages.PutRequest>
export type StepResponse = Init<Decoded<typeof messages.ResponseOp>>
type Header = Init<Decoded<typeof messages.ResponseHeader>>

export interface Step {
  /** The keys that the step reads before it writes. */
  readonly reads: readonly Selection[]
  /** The revision of these reads; undefined if they read the current state, inside the transaction. */
  readonly readRevision: Revision | undefined
  readonly sink: RowSink
  /** The keys that the step puts or deletes. */
  readonly writes: readonly Selection[]
  /** `operations` needs the current item of this key, so the node must read it before the transaction. */
  readonly keyToPrefetch?: string
  operations(current?: KeyValue): readonly Operation[]
  /** Call this after `sink` has received the rows of `reads`. */
  toResponse(header: Header, deleted: number): StepResponse | Promise<StepResponse>
}

export function stepOf(call: Call, operation: Decoded<typeof messages.RequestOp>): Step {
  const { requestRange, requestPut, requestDeleteRange: deletion, requestTxn } = operation
  if (requestRange !== undefined) return rangeStep(call, requestRange)
  if (requestPut !== undefined) return putStep(call, requestPut)
  if (deletion !== undefined) return deleteStep(call, selectionOf(deletion), deletion.prevKv)
  if (requestTxn === undefined) throw etcdError('keyNotFound')
  throw unsupportedError('a transaction inside a transaction is not supported; send them in turn')
}

function rangeStep({ node, responseBudget }: Call, request: RangeRequest): Step {
  const rows = new RangeRows(request, responseBudget)
  return {
    reads: rows.ranges,
    readRevision: rows.revision,
    sink: rows,
    writes: [],
    operations: () => [],
    toResponse: async (header) => ({
      responseRange: { header, ...(await rows.toResponse(node.context.clock)) },
    }),
  }
}

export function putStep(call: Call, request: PutRequest): Step {
  const { ignoreValue, ignoreLease } = request
  const key = keyOf(request.key)
  if (ignoreValue && request.value.length > 0) throw etcdError('valueProvided')
  if (ignoreLease && request.lease !== 0n) throw etcdError('leaseProvided')
  rejectSystemKeys({ key })
  const previous = collectRows(call)
  const needsItem = ignoreValue || ignoreLease
  const requestedLease = request.lease === 0n ? undefined : String(request.lease)
  return {
    reads: request.prevKv ? [{ key }] : [],
    readRevision: undefined,
    sink: previous,
    writes: [{ key }],
    ...(needsItem && { keyToPrefetch: key }),
    operations: (current) => {
      if (needsItem && current === undefined) throw etcdError('keyNotFound')
      const value = ignoreValue && current !== undefined ? current.value : request.value
      const lease = ignoreLease ? current?.lease : requestedLease
      return [
        lease === undefined ? { kind: 'put', key, value } : { kind: 'put', key, value, lease },
      ]
    },
    toResponse: (header) => ({ responsePut: { header, prevKv: previous.rows.map(toKeyValue)[0] } }),
  }
}

export function deleteStep(call: Call, selection: Selection, withPrevious: boolean): Step {
  const ranges = userRanges(selection)
  const previous = collectRows(call)
  return {
    reads: withPrevious ? ranges : [],
    readRevision: undefined,
    sink: previous,
    writes: ranges,
    operations: () => ranges.map((range) => ({ kind: 'delete', ...range })),
    toResponse: (header, deleted) => ({
      responseDeleteRange: {
        header,
        deleted: BigInt(deleted),
        prevKvs: previous.rows.map(toKeyValue),
      },
    }),
  }
}

function collectRows({ responseBudget }: Call): RowSink & { readonly rows: readonly KeyValue[] } {
  const rows: KeyValue[] = []
  const add = (item: KeyValue): void => {
    responseBudget.reserve(item)
    rows.push(item)
  }
  return { rows, needsValues: true, add }
}

/** Returns the store operations for each step: first the step's reads, then its writes. */
export const operationsOf = (
  steps: readonly Step[],
  items?: ReadonlyMap<string, KeyValue>,
): readonly (readonly Operation[])[] =>
  steps.map((step) => {
    const at = step.readRevision === undefined ? {} : { revision: step.readRevision }
    const reads = step.reads.map((range): Operation => ({
      kind: 'range',
      range: { ...range, ...at, keysOnly: !step.sink.needsValues },
    }))
    return [...reads, ...step.operations(items?.get(step.keyToPrefetch ?? ''))]
  })

/**
 * Builds the responses to the steps of a committed transaction. `results` has the results of each step's operations.
 * `at` is the store's revision after the transaction.
 */
export async function responsesOf(
  call: Call,
  steps: readonly Step[],
  results: readonly (readonly OperationResult[])[],
  at: Revision,
): Promise<StepResponse[]> {
  const before = revision(results.flat().some(isChange) ? at - 1 : at)
  const responses: StepResponse[] = []
  let hasChanged = false
  for (const [position, step] of steps.entries()) {
    const own = results[position] ?? []
    const pages = own.flatMap((result) => (result.kind === 'range' ? [result.result] : []))
    if (pages.some(({ more }) => more)) await readAgain(call, steps, position, { before, at })
    else for (const { items } of pages) for (const item of items) step.sink.add(item)
    hasChanged ||= own.some(isChange)
    const deleted = own.reduce((sum, each) => sum + (each.kind === 'delete' ? each.deleted : 0), 0)
    responses.push(await step.toResponse({ revision: BigInt(hasChanged ? at : before) }, deleted))
  }
  return responses
}

const isChange = (result: OperationResult): boolean =>
  result.kind === 'put' || (result.kind === 'delete' && result.deleted > 0)

/**
 * Reads a step's ranges from the history when they have more rows than a store transaction can return. A transaction
 * changes a key at most once. So if an earlier step has written a key, this step sees the key as it is after the
 * transaction. The step sees any other key as it was before the transaction.
 */
async function readAgain(
  call: Call,
  steps: readonly Step[],
  position: number,
  { before, at }: { readonly before: Revision; readonly at: Revision },
): Promise<void> {
  const { reads, readRevision, sink } = steps[position] as Step
  const read = (readAt: Revision, ranges: readonly Selection[], into: RowSink): Promise<unknown> =>
    scan(call.node, ranges, { revision: readAt, consistency: 'linearizable' }, into)
  if (readRevision !== undefined) {
    await read(readRevision, reads, sink)
    return
  }
  const written = steps.slice(0, position).flatMap(({ writes }) => writes)
  // A key that an earlier step wrote still exists only if that write was a put. A put always writes a single key, so
  // ranges can be skipped.
  const singleKeys = written.filter(
    ({ key, rangeEnd }) => rangeEnd === undefined && reads.some((range) => covers(range, key)),
  )
  const puts = collectRows(call)
  await read(at, singleKeys, puts)
  const pending = puts.rows.toSorted((a, b) => (a.key < b.key ? -1 : 1))
  await read(before, reads, {
    needsValues: sink.needsValues,
    add: (item) => {
      const earlier = pending.filter(({ key }) => key < item.key).length
      for (const put of pending.splice(0, earlier)) sink.add(put)
      if (!written.some((range) => covers(range, item.key))) sink.add(item)
    },
  })
  for (const put of pending) sink.add(put)
}
