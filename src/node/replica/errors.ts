/** The errors with which a proposal or a read can reject, and what each means for the caller. */
import { assertNever } from '../../base/assert.ts'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import type { DropReason } from '../../core/raft/types.ts'
import { faultOfCommand } from '../../core/store/check.ts'
import type { Command, RefusalReason } from '../../core/store/types.ts'
import { makesLogUnusable } from '../wal/errors.ts'
import { StreamError } from '../../ports/network/streams.ts'

export const noQuorumError = (): JangadaError =>
  new JangadaError('JGD_NO_QUORUM', 'no leader with a quorum of voters is known', {
    hint: 'see "jangada status": a majority of the voters must be up and reach each other',
  })

/** Whether a member has refused this machine's key, as it does once the machine was removed. */
export function isKeyRefusal(error: unknown): boolean {
  if (error instanceof StreamError) return error.reason === 'key-refused'
  return isJangadaError(error, 'JGD_UNREACHABLE') && isKeyRefusal(error.cause)
}

/** `cause` is the failure of one member, and undefined if none is known. */
export function noMemberError(cause: unknown): JangadaError {
  const why = cause === undefined ? 'no member is known' : describeError(cause)
  const hintOfCause = isJangadaError(cause) ? cause.hint : undefined
  const hint = isKeyRefusal(cause)
    ? 'this machine was removed from the cluster. Stop its node, or empty its state directory and join it again: jangada docs machines'
    : hintOfCause
  return new JangadaError('JGD_UNREACHABLE', `no member answers: ${why}`, { cause, hint })
}

/** Why a machine's member has stopped or could not start, and what an operator can do about it. */
export interface MemberFailure {
  readonly reason: string
  readonly hint?: string | undefined
}

/** The answer of the machine at `address` to a call that only a running member can serve. */
export function memberNotRunningError(address: string, failure?: MemberFailure): JangadaError {
  const message =
    failure === undefined
      ? `no member runs on ${address}`
      : `the member on ${address} has stopped: ${failure.reason}`
  const hint = failure?.hint ?? 'if this lasts, read "journalctl -u jangada" on that machine'
  return new JangadaError('JGD_UNREACHABLE', message, { hint })
}

export const notLeaderError = (): JangadaError =>
  new JangadaError('JGD_NOT_LEADER', 'this machine is not the leader')

export const unknownOutcomeError = (why: string): JangadaError =>
  new JangadaError('JGD_OUTCOME_UNKNOWN', `${why}; the write may or may not have been applied`, {
    hint: 'read the current state before you write again',
  })

/**
 * Awaits `write`, the response to a write that was sent to the leader. JGD_INTERNAL and any error that is not a
 * `JangadaError` become JGD_OUTCOME_UNKNOWN, because they may occur after the write has entered a log. Any other
 * error is rethrown: its code already indicates whether the write may have happened.
 */
export async function withOutcomeUnknown<T>(write: Promise<T>): Promise<T> {
  try {
    return await write
  } catch (error) {
    if (isJangadaError(error) && error.code !== 'JGD_INTERNAL') throw error
    throw unknownOutcomeError(`the leader failed: ${describeError(error)}`)
  }
}

export const shuttingDownError = (): JangadaError =>
  new JangadaError('JGD_SHUTTING_DOWN', 'this node is stopping')

/** Returns the error for a command that must not enter the log, because no member could apply it. */
export function invalidCommandError(command: Command): JangadaError | undefined {
  const fault = faultOfCommand(command)
  return fault === undefined ? undefined : new JangadaError('JGD_BAD_REQUEST', fault)
}

/** The error for a proposal that had no effect: the proposal never entered a log, or its entry was overwritten. */
export function droppedProposalError(reason: DropReason): JangadaError {
  switch (reason) {
    case 'notLeader':
    case 'transferring':
    case 'removed':
      return notLeaderError()
    case 'uncommittedLimit':
      return new JangadaError(
        'JGD_OVERLOADED',
        'writes arrive faster than the cluster can commit them',
      )
    case 'tooLarge':
      return new JangadaError(
        'JGD_TOO_LARGE',
        'the transaction exceeds the size limit of a log entry',
      )
    case 'memberChangePending':
    case 'memberChangeInvalid':
      return new JangadaError(
        'JGD_MEMBER_CHANGE_PENDING',
        `the member change is refused: ${reason}`,
      )
    default:
      return assertNever(reason)
  }
}

export function refusedCommandError(reason: RefusalReason): JangadaError {
  switch (reason) {
    case 'staleTerm':
      return new JangadaError('JGD_STALE_TERM', 'the decision is from an earlier leader term')
    case 'leaseUnknown':
      return new JangadaError('JGD_LEASE_UNKNOWN', 'the lease does not exist or has expired')
    case 'leaseExists':
      return new JangadaError('JGD_CONFLICT', 'a lease with this id exists already')
    case 'compacted':
      return new JangadaError('JGD_COMPACTED', 'the store no longer has the requested revision')
    case 'futureRevision':
      return new JangadaError('JGD_FUTURE_REVISION', 'the requested revision does not exist yet')
    case 'tooManyKeys':
      return new JangadaError('JGD_TOO_LARGE', 'the transaction would delete too many keys')
    case 'malformed':
      return new JangadaError('JGD_BAD_REQUEST', 'the transaction is malformed')
    default:
      return assertNever(reason)
  }
}

/**
 * Why a member cannot continue:
 * - `log`: the log on disk can no longer be trusted.
 * - `temporary`: the log is intact, and a new process can probably continue with it. Either the disk refuses
 *   writes at the moment, or a bug in Jangada prevented access to the log.
 * - `state`: the log is intact, but this binary cannot apply one of its entries or a snapshot. Every
 *   other member probably fails in the same way.
 */
export type FailureKind = 'log' | 'temporary' | 'state'

/** Returns why a member cannot continue after its log has failed with `error`, as text and as a kind. */
export function failureOf(
  what: string,
  error: unknown,
): readonly [reason: string, failureKind: FailureKind] {
  const hint = isJangadaError(error) ? error.hint : undefined
  const reason = `${what}: ${describeError(error)}`
  return [hint === undefined ? reason : `${reason}; ${hint}`, failureKindOf(error)]
}

function failureKindOf(error: unknown): FailureKind {
  if (makesLogUnusable(error)) return 'log'
  return isJangadaError(error, 'JGD_WAL_VERSION') ? 'state' : 'temporary'
}
