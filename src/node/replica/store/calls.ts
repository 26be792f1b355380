/**
 * The calls of the store. Their responses come from members, which are trusted, and are not checked: that would slow down
 * every read and watch.
 */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import type { Revision } from '../../../base/ids.ts'
import {
  type ApplyResult,
  type Command,
  type EventBatch,
  type LeaseListing,
  maxKeyLength,
  maxLeaseIdLength,
  type RangeResult,
} from '../../../core/store/types.ts'
import { decodeCommand, encodeCommand } from '../../../core/store/command-codec.ts'
import {
  bytesSchema,
  defineCall,
  defineStreamingCall,
  noRequest,
  type RequestOf,
  unchecked,
} from '../../wire/calls.ts'
import { invalidCommandError } from '../errors.ts'
import type { LeaseTimeToLive, MemberView } from '../store-access.ts'

/** Longer than `proposalTimeoutMs` in `proposals.ts`, so that the leader's response arrives first. */
const callTimeoutMs = 6000

/** A bound may be one character longer than a key, so that a range can begin or end just after the longest key. */
const bound = Type.String({ maxLength: maxKeyLength + 1 })
const natural = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER })
const revisionSchema = Type.Unsafe<Revision>(natural)

const rangeSchema = Type.Object({
  key: bound,
  rangeEnd: Type.Optional(bound),
  limit: Type.Optional(natural),
  revision: Type.Optional(revisionSchema),
  keysOnly: Type.Optional(Type.Boolean()),
  isSummary: Type.Optional(Type.Boolean()),
})

/** `command` is encoded as in the log (`core/store/command-codec`), and is validated when it is decoded. */
const proposeSchema = Type.Object({
  command: bytesSchema,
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
  fromRevision: revisionSchema,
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

export const proposeCall = defineCall({
  name: 'store.propose',
  callers: 'all',
  request: proposeSchema,
  response: unchecked<ApplyResult>(),
  timeoutMs: callTimeoutMs,
})

export const rangeCall = defineCall({
  name: 'store.range',
  callers: 'all',
  request: rangeCallSchema,
  response: unchecked<RangeResult>(),
  timeoutMs: callTimeoutMs,
  isPatient: true,
})

export const watchCall = defineStreamingCall({
  name: 'store.watch',
  callers: 'all',
  request: watchSchema,
  item: unchecked<EventBatch>(),
})

export const viewCall = defineCall({
  name: 'store.view',
  callers: 'all',
  request: noRequest,
  response: unchecked<MemberView>(),
  timeoutMs: callTimeoutMs,
})

export const leaseKeepAliveCall = defineCall({
  name: 'lease.keepAlive',
  callers: 'trusted',
  request: leaseSchema,
  response: Type.Object({ alive: Type.Boolean() }),
  timeoutMs: callTimeoutMs,
})

export const leaseTimeToLiveCall = defineCall({
  name: 'lease.timeToLive',
  callers: 'trusted',
  request: leaseQuerySchema,
  response: unchecked<{ lease: LeaseTimeToLive | null }>(),
  timeoutMs: callTimeoutMs,
})

export const leaseListCall = defineCall({
  name: 'lease.list',
  callers: 'trusted',
  request: leaseListSchema,
  response: unchecked<LeaseListing>(),
  timeoutMs: callTimeoutMs,
})

export const encodeProposal = (
  command: Command,
  isContinuation: boolean,
): RequestOf<typeof proposeCall> => ({
  command: encodeCommand(command),
  ...(isContinuation && { isContinuation }),
})

/**
 * Decodes and checks a proposal. Commands with a term guard (`term`: valid only in that leader term) are refused: only
 * the leader's controllers use them, and they always propose locally.
 */
export function decodeProposal(bytes: Uint8Array): Command {
  const decoded = decodeCommand(bytes)
  if (decoded.kind !== 'command') {
    throw new JangadaError('JGD_BAD_REQUEST', 'the proposal is not a valid command of the store')
  }
  const { command } = decoded
  const refusal = invalidCommandError(command)
  if (refusal !== undefined) throw refusal
  const guard = command.kind === 'transaction' ? command.transaction.term : undefined
  if (guard !== undefined || (command.kind === 'leaseRevoke' && command.term !== undefined)) {
    throw new JangadaError('JGD_BAD_REQUEST', 'a command with a term guard is never forwarded')
  }
  return command
}
