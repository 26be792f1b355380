/** `POST /v1/kv/txn`: runs `then` if all compares hold, and `else` if not. */
import * as Type from 'typebox'
import { revision } from '../../../base/ids.ts'
import type { Compare, Operation } from '../../../core/store/types.ts'
import { authorize } from '../auth.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { type ApiRequest, type Route, route } from '../route.ts'
import { type KvTxnResponse, kvTxnResponseSchema } from './response-schemas.ts'
import { keyOfText } from '../../../base/encoding/key-text.ts'
import { commit, encodingSchema, keysPerPageMax, revisionSchema } from './kv.ts'
import { isInSystemRange, rejectSystemKeys, resultOf, selectionOf, valueOf } from './shapes.ts'

const noOtherProperties = { additionalProperties: false }
const compareSchema = Type.Object(
  {
    key: Type.String(),
    target: Type.Enum(['value', 'version', 'createRevision', 'modRevision']),
    is: Type.Optional(Type.Enum(['=', '!=', '<', '>'])),
    to: Type.Union([Type.String(), Type.Integer({ minimum: 0 }), Type.Null()], {
      description:
        'The operand: a number, or for the target `value` a string (null if the key does not exist).',
    }),
    encoding: encodingSchema,
  },
  noOtherProperties,
)

const operationSchema = Type.Object(
  {
    op: Type.Enum(['put', 'delete', 'get']),
    key: Type.Optional(Type.String()),
    prefix: Type.Optional(Type.String()),
    from: Type.Optional(Type.String()),
    end: Type.Optional(Type.String()),
    value: Type.Optional(Type.String()),
    encoding: encodingSchema,
    lease: Type.Optional(Type.String()),
    limit: Type.Optional(Type.Integer({ minimum: 1, maximum: keysPerPageMax })),
    revision: Type.Optional(revisionSchema),
    keysOnly: Type.Optional(Type.Boolean()),
  },
  noOtherProperties,
)
type RequestedOperation = Type.Static<typeof operationSchema>

const txnSchema = Type.Object(
  {
    compare: Type.Optional(Type.Array(compareSchema)),
    then: Type.Optional(Type.Array(operationSchema)),
    else: Type.Optional(Type.Array(operationSchema)),
  },
  noOtherProperties,
)
const txnQuery = Type.Object({ encoding: encodingSchema })

export const kvTxnRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'POST',
    url: '/v1/kv/txn',
    access: 'deploy',
    schema: {
      operationId: 'runTransaction',
      summary: 'Compares keys, then runs one of two lists of operations',
      querystring: txnQuery,
      body: txnSchema,
      responses: { 200: kvTxnResponseSchema },
    },
    handler: (request) => transact(context, request),
  }),
]

async function transact(
  context: ApiContext,
  { body, query: { encoding }, client }: ApiRequest<string, typeof txnQuery, typeof txnSchema>,
): Promise<KvTxnResponse> {
  const compare = (body.compare ?? []).map(compareOf)
  const then = (body.then ?? []).map(operationOf)
  const otherwise = (body.else ?? []).map(operationOf)
  if (then.length + otherwise.length === 0) throw badRequest('the transaction has no operations')
  const readsSystemKeys = [
    ...compare,
    ...[...then, ...otherwise].flatMap((operation) =>
      operation.kind === 'range' ? operation.range : [],
    ),
  ].some(({ key }) => isInSystemRange({ key }))
  if (readsSystemKeys) await authorize(context, client, { access: 'admin' })
  const { succeeded, revision: at, results } = await commit(context, { compare, then, otherwise })
  const branch = (succeeded ? body.then : body.else) ?? []
  return {
    succeeded,
    revision: at,
    results: results.map((result, i) => resultOf(result, encoding, branch[i]?.keysOnly === true)),
  }
}

function compareOf(requested: Type.Static<typeof compareSchema>): Compare {
  const { key: keyText, target, is = '=', to, encoding } = requested
  const key = keyOfText(keyText)
  if (target !== 'value') {
    if (typeof to === 'number') return { target, key, is, to }
    throw badRequest(`${target} of ${keyText} can only be compared with a number`)
  }
  if (is !== '=' && is !== '!=') throw badRequest('values can only be compared with "=" or "!="')
  if (to === null) return { target: 'version', key, is, to: 0 }
  if (typeof to === 'string') return { target, key, is, to: valueOf(to, encoding) }
  throw badRequest(`the value of ${keyText} can only be compared with a text or null`)
}

/** The fields that each kind of operation accepts. */
const acceptedFields: Readonly<Record<RequestedOperation['op'], readonly string[]>> = {
  put: ['key', 'value', 'encoding', 'lease'],
  delete: ['key', 'prefix', 'from', 'end'],
  get: ['key', 'prefix', 'from', 'end', 'limit', 'revision', 'keysOnly'],
}

/** Throws JGD_BAD_REQUEST, JGD_TOO_LARGE or JGD_KEY_RESERVED. */
function operationOf(requested: RequestedOperation): Operation {
  const { op } = requested
  const unknownField = Object.keys(requested).find(
    (field) => field !== 'op' && !acceptedFields[op].includes(field),
  )
  if (unknownField !== undefined) throw badRequest(`${op} does not accept "${unknownField}"`)
  const selection = selectionOf(requested)
  switch (op) {
    case 'put': {
      const { value, encoding, lease } = requested
      if (value === undefined) throw badRequest('put needs a value')
      const put = { kind: 'put', key: selection.key, value: valueOf(value, encoding) } as const
      return lease === undefined ? put : { ...put, lease }
    }
    case 'delete':
      return { kind: 'delete', ...selection }
    default: {
      const { limit = keysPerPageMax, revision: at, keysOnly } = requested
      // Unlike `GET /v1/kv`, this `get` cannot leave out the system's keys. So a range that mixes system keys and
      // user keys is refused.
      if (!isInSystemRange(selection)) rejectSystemKeys(selection)
      return {
        kind: 'range',
        range: {
          ...selection,
          ...(selection.rangeEnd === undefined ? {} : { limit }),
          ...(at === undefined ? {} : { revision: revision(at) }),
          ...(keysOnly === undefined ? {} : { keysOnly }),
        },
      }
    }
  }
}
