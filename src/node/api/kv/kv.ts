/**
 * The keys of the store, for users and their programs: `/v1/kv`. The key is a query parameter, because keys may hold
 * any byte, slashes included. Keys under `/jangada/` belong to the system: this API never writes them,
 * and reading them needs the scope `admin`.
 */
import * as Type from 'typebox'
import { fromHex, readAtMost, toLatin1 } from '../../../base/encoding/bytes.ts'
import { revision } from '../../../base/ids.ts'
import { faultOfRange, faultOfTransaction } from '../../../core/store/check.ts'
import {
  maxKeyLength,
  type Compare,
  type KeyValue,
  maxRowsPerRange,
  maxValueBytes,
  type RangeRequest,
  type RangeResult,
  type Transaction,
} from '../../../core/store/types.ts'
import type { Consistency, TransactionResult } from '../../replica/store-access.ts'
import { authorize } from '../auth.ts'
import type { ApiContext } from '../context.ts'
import {
  type KvCasResponse,
  kvCasResponseSchema,
  type KvCompactResponse,
  kvCompactResponseSchema,
  type KvDeleteResponse,
  kvDeleteResponseSchema,
  type KvEncoding,
  kvEncodingSchema,
  type KvGetResponse,
  kvGetResponseSchema,
  type KvListResponse,
  kvListResponseSchema,
  type KvPutResponse,
  kvPutResponseSchema,
  type KvRead,
} from './response-schemas.ts'
import {
  isInSystemRange,
  itemOf,
  itemWithoutValue,
  rejectSystemKeys,
  type Selection,
  selectionOf,
  valueOf,
  valueTooLargeError,
  excludeSystemKeys,
} from './shapes.ts'
import { keyOfText } from '../../../base/encoding/key-text.ts'
import { badRequest } from '../errors.ts'
import { type ApiReply, type ApiRequest, type Route, route, asByteStream } from '../route.ts'
import { oneOf, string } from '../fields.ts'
import { content, withDescription } from '../responses.ts'

/** The largest number of keys in one response. The store also limits the size of a response in bytes. */
export const keysPerPageMax = maxRowsPerRange

/** A list is streamed if its keys and values add up to at least this many bytes. Each chunk has about this size too. */
const streamedBytesMin = 65_536
const jsonType = 'application/json; charset=utf-8'

const noOtherProperties = { additionalProperties: false }
const leaseField = Type.Optional(
  string('The id of a lease. The key is deleted when the lease ends.'),
)

/** JSON numbers above this bound are not exact. */
export const revisionSchema = Type.Integer({ minimum: 1, maximum: Number.MAX_SAFE_INTEGER })
export const encodingSchema = Type.Optional(
  withDescription(kvEncodingSchema, 'How values are encoded. The default is text where possible.'),
)
/** The fields by which a request selects keys: see `selectionOf`. */
export const selectionQuery = {
  key: Type.Optional(
    string('Selects one key. Give either `key`, or `prefix`, or `from` and `end`.'),
  ),
  prefix: Type.Optional(string('Selects all keys that begin with this text.')),
  from: Type.Optional(string('Selects the keys from this key on.')),
  end: Type.Optional(string('Selects the keys before this key.')),
}

const readQuery = Type.Object({
  ...selectionQuery,
  encoding: encodingSchema,
  consistency: Type.Enum(['linearizable', 'local'], {
    default: 'linearizable',
    description: 'A `local` read needs no quorum, and may be stale.',
  }),
  keysOnly: Type.Boolean({ default: false, description: 'Leave out the values.' }),
  limit: Type.Integer({
    minimum: 1,
    maximum: keysPerPageMax,
    default: keysPerPageMax,
    description: 'The maximum number of keys in the response.',
  }),
  revision: Type.Optional(
    Type.With(revisionSchema, { description: 'Reads the keys as they were at this revision.' }),
  ),
  after: Type.Optional(string('The last key of the previous page.')),
  afterEncoding: Type.Optional(oneOf(['hex'], 'With `after` in hex, any key fits into a URL.')),
})
const putQuery = Type.Object({ ...selectionQuery, lease: leaseField })
const putSchema = Type.Object(
  { value: Type.String(), encoding: encodingSchema, lease: leaseField },
  noOtherProperties,
)
const casSchema = Type.Object(
  {
    key: Type.String(),
    expected: Type.Optional(
      Type.Union([Type.String(), Type.Null()], {
        description: 'The value that the key must have; null if it must not exist.',
      }),
    ),
    expectedEncoding: encodingSchema,
    modRevision: Type.Optional(
      Type.Union([Type.Literal(0), revisionSchema], {
        description:
          "An alternative to `expected`: the revision of the key's last write, or 0 if the key must not exist.",
      }),
    ),
    value: Type.Union([Type.String(), Type.Null()]),
    encoding: encodingSchema,
    lease: leaseField,
  },
  noOtherProperties,
)

const readResponse = content(
  'application/json',
  Type.Union([kvGetResponseSchema, kvListResponseSchema]),
  'One key, or a page of keys.',
)

const url = '/v1/kv'

const keyRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url,
    access: 'read',
    schema: {
      operationId: 'readKeys',
      summary: 'Reads one key, or a list',
      querystring: readQuery,
      responses: { 200: readResponse },
    },
    handler: (request, reply) => read(context, request, reply),
  }),
  route({
    method: 'PUT',
    url,
    access: 'deploy',
    bodyFormat: 'bytes',
    schema: {
      operationId: 'putKey',
      summary: 'Writes a value',
      querystring: putQuery,
      body: { content: { 'application/json': { schema: putSchema } } },
      responses: { 200: kvPutResponseSchema },
    },
    handler: (request) => put(context, request),
  }),
  route({
    method: 'DELETE',
    url,
    access: 'deploy',
    schema: {
      operationId: 'deleteKeys',
      summary: 'Deletes a key, a prefix or a range',
      querystring: Type.Object(selectionQuery),
      responses: { 200: kvDeleteResponseSchema },
    },
    handler: async ({ query }): Promise<KvDeleteResponse> => {
      const operation = { kind: 'delete', ...selectionOf(query) } as const
      const result = await commit(context, { compare: [], then: [operation], otherwise: [] })
      const [deletion] = result.results
      return {
        revision: result.revision,
        deleted: deletion?.kind === 'delete' ? deletion.deleted : 0,
      }
    },
  }),
]

export const kvRoutes = (context: ApiContext): Route[] => [
  ...keyRoutes(context),
  route({
    method: 'POST',
    url: `${url}/cas`,
    access: 'deploy',
    schema: {
      operationId: 'compareAndSwapKey',
      summary: 'Writes a value if the key has the expected value or revision (compare-and-swap)',
      querystring: Type.Object({ encoding: encodingSchema }),
      body: casSchema,
      responses: { 200: kvCasResponseSchema },
    },
    handler: ({ body, query }) => compareAndSwap(context, body, query.encoding),
  }),
  route({
    method: 'POST',
    url: `${url}/compact`,
    access: 'admin',
    schema: {
      operationId: 'compactHistory',
      summary: 'Deletes the history below a revision',
      body: Type.Object({ revision: revisionSchema }, noOtherProperties),
      responses: { 200: kvCompactResponseSchema },
    },
    handler: async ({ body: { revision: oldestKept } }): Promise<KvCompactResponse> => {
      await context.store.compact(revision(oldestKept))
      return { revision: oldestKept }
    },
  }),
]

type ReadRequest = ApiRequest<string, typeof readQuery>

async function read(
  context: ApiContext,
  { query, client }: ReadRequest,
  reply: ApiReply,
): Promise<unknown> {
  const selection = selectionOf(query)
  const { encoding, consistency, keysOnly } = query
  if (isInSystemRange(selection)) await authorize(context, client, { access: 'admin' })
  const range = rangeFrom(selection, query)
  // Read the staleness first: the items may then be newer than `staleForMs` indicates, but never older.
  const staleForMs = consistency === 'local' ? (await context.store.view()).staleForMs : 0
  const result = await rangeForUsers(context, range, consistency)
  const common: KvRead = {
    revision: range.revision ?? result.revision,
    consistency,
    staleForMs: Math.round(staleForMs),
  }
  const row = (item: KeyValue) => (keysOnly ? itemWithoutValue(item) : itemOf(item, encoding))
  if (selection.rangeEnd !== undefined) {
    const { items, more } = result
    const bytes = items.reduce((sum, { key, value }) => sum + key.length + value.length, 0)
    if (bytes >= streamedBytesMin) {
      return reply.type(jsonType).stream(listInPieces(common, result, row), bytes)
    }
    return { ...common, items: items.map(row), more } satisfies KvListResponse
  }
  const [item] = result.items
  return { ...common, item: item === undefined ? null : row(item) } satisfies KvGetResponse
}

/** A `KvListResponse` as JSON. Each piece is rendered when the client has read the earlier ones. */
async function* listInPieces(
  common: KvRead,
  { items, more }: RangeResult,
  row: (item: KeyValue) => unknown,
): AsyncGenerator<string> {
  let piece = `${JSON.stringify(common).slice(0, -1)},"items":[`
  for (const [at, item] of items.entries()) {
    piece += `${at === 0 ? '' : ','}${JSON.stringify(row(item))}`
    if (piece.length < streamedBytesMin) continue
    yield piece
    piece = ''
  }
  yield `${piece}],"more":${more}}`
}

function rangeFrom(
  selection: Selection,
  { limit, revision: at, after, afterEncoding, keysOnly }: ReadRequest['query'],
): RangeRequest {
  const key =
    after === undefined ? selection.key : pageStart(selection, keyOf(after, afterEncoding))
  const range: RangeRequest = {
    ...selection,
    key,
    limit,
    ...(at === undefined ? {} : { revision: revision(at) }),
    ...(keysOnly ? { keysOnly } : {}),
  }
  // Validate with the selection's key instead of the page's. A page may begin directly after the longest possible key,
  // and that position is too long to be a valid key.
  const fault = faultOfRange({ ...range, key: selection.key })
  if (fault !== undefined) throw badRequest(fault)
  return range
}

function keyOf(text: string, encoding: 'hex' | undefined): string {
  if (encoding === undefined) return keyOfText(text)
  if (!/^(?:[\da-f]{2})*$/i.test(text)) throw badRequest('after is not valid hex')
  return toLatin1(fromHex(text))
}

function pageStart({ key, rangeEnd }: Selection, after: string): string {
  if (rangeEnd === undefined) throw badRequest('after needs a list: give prefix, or from and end')
  if (after.length > maxKeyLength) throw badRequest('after must be a key')
  const next = `${after}\0`
  return next > key ? next : key
}

/**
 * Reads a range. If it contains both system keys and user keys, the result omits the system keys, so that the caller
 * does not need the scope `admin`. Rejects like `StoreAccess.range`.
 */
async function rangeForUsers(
  { store }: ApiContext,
  request: RangeRequest,
  consistency: Consistency,
): Promise<RangeResult> {
  const { key, rangeEnd, limit = keysPerPageMax } = request
  if (rangeEnd === undefined || isInSystemRange(request)) return store.range(request, consistency)
  const [first, second] = excludeSystemKeys({ key, rangeEnd })
  // The range contains no user keys. Reading an empty range still gives the revision.
  if (first === undefined) return store.range({ ...request, rangeEnd: key }, consistency)
  const firstResult = await store.range({ ...request, ...first }, consistency)
  if (second === undefined || firstResult.more) return firstResult
  // If the first range has filled the page, read one more key, to find out whether there are more.
  const remaining = limit - firstResult.items.length
  const at = request.revision ?? firstResult.revision
  const secondRequest = { ...request, ...second, limit: Math.max(1, remaining), revision: at }
  // A local read is enough: the responding member already has the revision of the first result.
  const secondResult = await store.range(secondRequest, 'local')
  if (remaining === 0) return { ...firstResult, more: secondResult.items.length > 0 }
  const items = [...firstResult.items, ...secondResult.items]
  return { ...firstResult, items, more: secondResult.more }
}

async function put(
  context: ApiContext,
  { query, body }: ApiRequest<string, typeof putQuery, typeof putSchema>,
): Promise<KvPutResponse> {
  const selection = selectionOf(query)
  if (selection.rangeEnd !== undefined) throw badRequest('put needs one key: ?key=KEY')
  const upload = asByteStream(body)
  const value =
    upload === undefined
      ? valueOf(body.value, body.encoding)
      : await readAtMost(upload, maxValueBytes)
  if (value === undefined) throw valueTooLargeError()
  const lease = upload === undefined ? (body.lease ?? query.lease) : query.lease
  const operation = { kind: 'put', key: selection.key, value } as const
  const then = [lease === undefined ? operation : { ...operation, lease }]
  return { revision: (await commit(context, { compare: [], then, otherwise: [] })).revision }
}

async function compareAndSwap(
  context: ApiContext,
  { key: keyText, value, encoding, lease, ...condition }: Type.Static<typeof casSchema>,
  responseEncoding: KvEncoding | undefined,
): Promise<KvCasResponse> {
  const key = keyOfText(keyText)
  const swap =
    value === null
      ? ({ kind: 'delete', key } as const)
      : ({ kind: 'put', key, value: valueOf(value, encoding) } as const)
  const result = await commit(context, {
    compare: [conditionOf(key, condition)],
    then: [swap.kind === 'delete' || lease === undefined ? swap : { ...swap, lease }],
    otherwise: [{ kind: 'range', range: { key } }],
  })
  const [current] = result.results
  const item = current?.kind === 'range' ? current.result.items[0] : undefined
  const { succeeded } = result
  return {
    succeeded,
    revision: result.revision,
    item: succeeded || item === undefined ? null : itemOf(item, responseEncoding),
  }
}

function conditionOf(
  key: string,
  condition: {
    readonly expected?: string | null
    readonly expectedEncoding?: KvEncoding
    readonly modRevision?: number
  },
): Compare {
  const { expected, expectedEncoding, modRevision } = condition
  if ((expected === undefined) === (modRevision === undefined)) {
    throw badRequest(
      'the request needs exactly one condition',
      'give either expected (null if the key must not exist) or modRevision',
    )
  }
  if (modRevision !== undefined) return { target: 'modRevision', key, is: '=', to: modRevision }
  if (expected === null || expected === undefined) {
    return { target: 'version', key, is: '=', to: 0 }
  }
  return { target: 'value', key, is: '=', to: valueOf(expected, expectedEncoding) }
}

/** Checks all operations before anything is proposed to Raft. Rejects like `StoreAccess.transact`. */
export function commit(context: ApiContext, transaction: Transaction): Promise<TransactionResult> {
  for (const operation of [...transaction.then, ...transaction.otherwise]) {
    if (operation.kind !== 'range') rejectSystemKeys(operation)
  }
  const fault = faultOfTransaction(transaction)
  if (fault !== undefined) throw badRequest(fault)
  return context.store.transact(transaction)
}
