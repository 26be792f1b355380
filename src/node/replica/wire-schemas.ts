/** The schemas of store calls between machines, checked on arrival. */
import * as Type from 'typebox'
import { schemaGuard } from '../../core/records/schema-guard.ts'
import { JangadaError } from '../../base/errors.ts'
import { revision } from '../../base/ids.ts'
import { maxKeyLength, maxLeaseIdLength } from '../../core/store/types.ts'
import { decodeCommand } from '../../core/store/command-codec.ts'
import type { Command, RangeRequest } from '../../core/store/types.ts'
import { invalidCommandError } from './errors.ts'
import type { Consistency, WatchRequest } from './store-access.ts'

/** A MessagePack `bin` value. Its size is not limited here, because the store checks it. */
const binary = Type.Unsafe<Uint8Array>(Type.Object({}))
/** A bound may be one character longer than a key, so that a range can begin or end just after the longest key. */
const bound = Type.String({ maxLength: maxKeyLength + 1 })
const natural = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER })

const rangeSchema = Type.Object({
  key: bound,
  rangeEnd: Type.Optional(bound),
  limit: Type.Optional(natural),
  revision: Type.Optional(natural),
  keysOnly: Type.Optional(Type.Boolean()),
  isSummary: Type.Optional(Type.Boolean()),
})

/** `command` is encoded as in the log (`core/store/command-codec`), and is validated when it is decoded. */
const proposeSchema = Type.Object({
  command: binary,
  /** Revoking a lease can take several commands, and this flag marks all but the first. */
  isContinuation: Type.Optional(Type.Boolean()),
})

const rangeCallSchema = Type.Object({
  request: rangeSchema,
  consistency: Type.Union([Type.Literal('linearizable'), Type.Literal('local')]),
  /**
   * The highest revision that the caller has seen. A member that is behind this revision waits to catch up,
   * or rejects the call.
   */
  atLeast: natural,
})

const watchSchema = Type.Object({
  key: bound,
  rangeEnd: Type.Optional(bound),
  fromRevision: natural,
  isSummary: Type.Optional(Type.Boolean()),
})

const leaseSchema = Type.Object({
  id: Type.String({ minLength: 1, maxLength: maxLeaseIdLength }),
})

const leaseQuerySchema = Type.Object({
  ...leaseSchema.properties,
  renew: Type.Boolean(),
  withKeys: Type.Boolean(),
})

const leaseListSchema = Type.Object({ after: Type.String({ maxLength: maxLeaseIdLength }) })

/** Returns a function that throws JGD_BAD_REQUEST for a body that does not match. */
export function checker<S extends Type.TSchema>(schema: S): (body: unknown) => Type.Static<S> {
  const isValid = schemaGuard(schema)
  return (body) => {
    if (!isValid(body)) {
      throw new JangadaError('JGD_BAD_REQUEST', 'the call does not match the schema of its method')
    }
    return body
  }
}

const proposeChecker = checker(proposeSchema)
const rangeChecker = checker(rangeCallSchema)
const watchChecker = checker(watchSchema)

export interface ProposeCall {
  readonly command: Command
  readonly isContinuation: boolean
}

/**
 * Decodes and checks a proposal. Commands with a term guard (`term`: valid only in that leader term) are refused: only
 * the leader's controllers use them, and they always propose locally.
 */
export function checkPropose(body: unknown): ProposeCall {
  const { command: bytes, isContinuation = false } = proposeChecker(body)
  const decoded = bytes instanceof Uint8Array ? decodeCommand(bytes) : undefined
  if (decoded?.kind !== 'command') {
    throw new JangadaError('JGD_BAD_REQUEST', 'the proposal is not a valid command of the store')
  }
  const { command } = decoded
  const refusal = invalidCommandError(command)
  if (refusal !== undefined) throw refusal
  const guard = command.kind === 'transaction' ? command.transaction.term : undefined
  if (guard !== undefined || (command.kind === 'leaseRevoke' && command.term !== undefined)) {
    throw new JangadaError('JGD_BAD_REQUEST', 'a command with a term guard is never forwarded')
  }
  return { command, isContinuation }
}

export interface RangeCall {
  readonly request: RangeRequest & Pick<WatchRequest, 'isSummary'>
  readonly consistency: Consistency
  readonly atLeast: number
}

export const checkRangeCall = (body: unknown): RangeCall => {
  const call = rangeChecker(body)
  return { ...call, request: call.request as RangeRequest }
}

export const checkWatch = (body: unknown): WatchRequest => {
  const { fromRevision, ...range } = watchChecker(body)
  return { ...(range as { key: string }), fromRevision: revision(fromRevision) }
}

export const checkLease = checker(leaseSchema)
export const checkLeaseQuery = checker(leaseQuerySchema)
export const checkLeaseList = checker(leaseListSchema)
