/** The responses of `/v1/kv`. */
import * as Type from 'typebox'
import { boolean, namedSchema, integer, list, number, oneOf, string, time } from '../fields.ts'
import { nullable, type Shape } from '../responses.ts'

export const kvEncodingSchema = Type.Enum(['utf8', 'base64'], {
  title: 'KvEncoding',
  description: 'How a value is written in JSON: as text, or as standard base64 of its bytes.',
})
export type KvEncoding = Shape<typeof kvEncodingSchema>

const kvItemSchema = namedSchema('KvItem', 'A key with its value.', {
  key: string(
    'A key that is not plain text has escapes such as `\\xff`, which requests accept too.',
  ),
  value: Type.Optional(string('Absent when the request asked for keys only.')),
  encoding: Type.Optional(kvEncodingSchema),
  createRevision: integer('The revision that created the key.'),
  modRevision: integer('The revision that last wrote the key.'),
  version: integer('The number of writes since the key was created; 1 for a new key.'),
  lease: nullable(string('The id of the lease that the key is attached to.')),
})
export type KvItem = Shape<typeof kvItemSchema>

const revisionAfterField = integer('The revision of the store after the request.')
const deletedField = integer('The number of keys that were deleted.')

/** Every response to a read states its revision. */
const kvReadSchema = Type.Object({
  revision: integer('The revision at which the keys were read.'),
  consistency: oneOf(['linearizable', 'local']),
  staleForMs: number('The time since the node heard from its leader; 0 for a linearizable read.'),
})
export type KvRead = Shape<typeof kvReadSchema>

export const kvGetResponseSchema = namedSchema('KvGetResponse', 'The response for `key`.', {
  ...kvReadSchema.properties,
  item: nullable(kvItemSchema, { description: 'Null when the key does not exist.' }),
})
export type KvGetResponse = Shape<typeof kvGetResponseSchema>

export const kvListResponseSchema = namedSchema(
  'KvListResponse',
  'The response for a prefix or a range.',
  {
    ...kvReadSchema.properties,
    items: list(kvItemSchema, 'Ordered by key.'),
    more: boolean(
      'There are more keys: repeat the request with `after` set to the last key, and the same `revision`.',
    ),
  },
)
export type KvListResponse = Shape<typeof kvListResponseSchema>

export const kvPutResponseSchema = namedSchema('KvPutResponse', 'The value was written.', {
  revision: revisionAfterField,
})
export type KvPutResponse = Shape<typeof kvPutResponseSchema>

export const kvDeleteResponseSchema = namedSchema('KvDeleteResponse', 'The keys were deleted.', {
  revision: revisionAfterField,
  deleted: deletedField,
})
export type KvDeleteResponse = Shape<typeof kvDeleteResponseSchema>

export const kvCasResponseSchema = namedSchema(
  'KvCasResponse',
  'The result of a compare-and-swap.',
  {
    succeeded: boolean('The key was as expected, and was written.'),
    revision: revisionAfterField,
    item: nullable(kvItemSchema, { description: 'After a failure: the key, if it exists.' }),
  },
)
export type KvCasResponse = Shape<typeof kvCasResponseSchema>

const kvTxnResultSchema = Type.Union(
  [
    Type.Object({ op: Type.Literal('put') }),
    Type.Object({ op: Type.Literal('delete'), deleted: deletedField }),
    Type.Object({ op: Type.Literal('get'), items: list(kvItemSchema), more: boolean() }),
  ],
  { title: 'KvTxnResult', description: 'The result of one operation of a transaction.' },
)
export type KvTxnResult = Shape<typeof kvTxnResultSchema>

export const kvTxnResponseSchema = namedSchema('KvTxnResponse', 'The result of a transaction.', {
  succeeded: boolean('True when every compare held and `then` ran; false when `else` ran.'),
  revision: revisionAfterField,
  results: list(kvTxnResultSchema, 'A result for each operation that ran, in the same order.'),
})
export type KvTxnResponse = Shape<typeof kvTxnResponseSchema>

export const kvCompactResponseSchema = namedSchema(
  'KvCompactResponse',
  'The history was deleted.',
  {
    revision: integer('The oldest revision that the caller asked to keep.'),
  },
)
export type KvCompactResponse = Shape<typeof kvCompactResponseSchema>

const kvEventSchema = Type.Union(
  [
    Type.Object({ kind: Type.Literal('put'), item: kvItemSchema }),
    Type.Object({ kind: Type.Literal('delete'), key: string() }),
  ],
  { title: 'KvEvent', description: 'The change of one key.' },
)
export type KvEvent = Shape<typeof kvEventSchema>

export const kvChangeSchema = namedSchema('KvChange', 'All changes of one revision in a watch.', {
  revision: integer(),
  events: list(kvEventSchema, 'Ordered by key.'),
})
export type KvChange = Shape<typeof kvChangeSchema>

export const kvProgressSchema = namedSchema('KvProgress', 'The progress of a watch.', {
  revision: integer('The watch has sent every change up to this revision.'),
})
export type KvProgress = Shape<typeof kvProgressSchema>

export const kvLeaseSchema = namedSchema('KvLease', 'A lease. Its keys are deleted when it ends.', {
  id: string('The id of the lease.'),
  ttlMs: integer('The lease ends this long after its last renewal.'),
})
export type KvLease = Shape<typeof kvLeaseSchema>

export const kvLeasesResponseSchema = namedSchema('KvLeasesResponse', 'A page of the leases.', {
  leases: list(
    Type.Object({ ...kvLeaseSchema.properties, keys: integer('The number of its keys.') }),
    'Sorted by id.',
  ),
  more: boolean('There are more leases: repeat the request with `after` set to the last id.'),
})
export type KvLeasesResponse = Shape<typeof kvLeasesResponseSchema>

export const kvQuotaResponseSchema = namedSchema('KvQuotaResponse', 'The quota of the store.', {
  usedBytes: integer('The size of live keys and values, plus about 256 bytes for each key.'),
  quotaBytes: integer('The limit for `usedBytes`.'),
  reserveBytes: integer("The part of the quota that only the system's own keys may use."),
  fullSinceMs: nullable(time('When the quota alarm was raised; null when there is no alarm.')),
})
export type KvQuotaResponse = Shape<typeof kvQuotaResponseSchema>

export const kvLeaseIdSchema = namedSchema('KvLeaseId', 'The lease in the request.', {
  id: kvLeaseSchema.properties.id,
})
