/** The errors of the v3 API. Clients recognise etcd's errors by their texts, so the texts must match etcd's exactly. */
import { describeError, type ErrorCode, isJangadaError } from '../../../../base/errors.ts'
import { grpcCodes, GrpcError } from '../../../../base/protocols/grpc.ts'
import type { Log } from '../../../../ports/log.ts'

const { invalidArgument, failedPrecondition, outOfRange, resourceExhausted, unavailable } =
  grpcCodes

/** From etcd's `api/v3rpc/rpctypes/error.go`. */
const etcdErrors = {
  emptyKey: [invalidArgument, 'key is not provided'],
  keyNotFound: [invalidArgument, 'key not found'],
  valueProvided: [invalidArgument, 'value is provided'],
  leaseProvided: [invalidArgument, 'lease is provided'],
  tooManyOperations: [invalidArgument, 'too many operations in txn request'],
  duplicateKey: [invalidArgument, 'duplicate key given in txn request'],
  tooLarge: [invalidArgument, 'request is too large'],
  compacted: [outOfRange, 'mvcc: required revision has been compacted'],
  futureRevision: [outOfRange, 'mvcc: required revision is a future revision'],
  noSpace: [resourceExhausted, 'mvcc: database space exceeded'],
  tooManyRequests: [resourceExhausted, 'too many requests'],
  leaseNotFound: [grpcCodes.notFound, 'requested lease not found'],
  leaseExists: [failedPrecondition, 'lease already exists'],
  ttlTooLarge: [outOfRange, 'too large lease TTL'],
  noLeader: [unavailable, 'no leader'],
  stopped: [unavailable, 'server stopped'],
  timeout: [unavailable, 'request timed out'],
  authNotEnabled: [failedPrecondition, 'authentication is not enabled'],
  authFailed: [invalidArgument, 'authentication failed, invalid user ID or password'],
  userEmpty: [invalidArgument, 'user name is empty'],
  invalidToken: [grpcCodes.unauthenticated, 'invalid auth token'],
  permissionDenied: [grpcCodes.permissionDenied, 'permission denied'],
} as const

export function etcdError(name: keyof typeof etcdErrors): GrpcError {
  const [code, text] = etcdErrors[name]
  return new GrpcError(code, `etcdserver: ${text}`)
}

/** The error for an invalid request, in cases where etcd accepts the request or has no matching error. */
export const invalidError = (reason: string): GrpcError =>
  new GrpcError(invalidArgument, `jangada: ${reason}`)

export const unsupportedError = (reason: string): GrpcError =>
  new GrpcError(grpcCodes.unimplemented, `jangada: ${reason}`)

const errorsByCode: Partial<Record<ErrorCode, keyof typeof etcdErrors>> = {
  JGD_COMPACTED: 'compacted',
  JGD_FUTURE_REVISION: 'futureRevision',
  JGD_LEASE_UNKNOWN: 'leaseNotFound',
  JGD_CONFLICT: 'leaseExists',
  JGD_TOO_LARGE: 'tooLarge',
  JGD_STORE_FULL: 'noSpace',
  JGD_OVERLOADED: 'tooManyRequests',
  JGD_NO_QUORUM: 'noLeader',
  JGD_NOT_LEADER: 'noLeader',
  JGD_UNREACHABLE: 'noLeader',
  JGD_SHUTTING_DOWN: 'stopped',
  JGD_OUTCOME_UNKNOWN: 'timeout',
  JGD_KEY_RESERVED: 'permissionDenied',
  JGD_FORBIDDEN: 'permissionDenied',
  JGD_UNAUTHENTICATED: 'userEmpty',
}

/** The cause of an unexpected error may hold secrets, so it goes to the log and not to the client. */
export function toGrpcError(error: unknown, log: Log): GrpcError {
  if (error instanceof GrpcError) return error
  if (!isJangadaError(error)) {
    log.error('a request failed', { listener: 'etcd', cause: describeError(error) })
    return new GrpcError(grpcCodes.internal, 'jangada: the request failed; see the log of the node')
  }
  const name = errorsByCode[error.code] ?? (error.status === 401 ? 'invalidToken' : undefined)
  if (name !== undefined) return etcdError(name)
  const code = error.status === 400 ? invalidArgument : grpcCodes.unknown
  return new GrpcError(code, `jangada: ${error.message}`)
}

/**
 * The error for a read that fails after its transaction has been applied. With etcd's own errors, such as `no leader`,
 * a client would conclude that nothing was written, and write again.
 */
export function errorAfterCommit(revision: number, cause: unknown, log: Log): GrpcError {
  const reason = toGrpcError(cause, log).message.replace(/^\w+: /, '')
  const message = `jangada: the write was applied at revision ${revision}, but its reads failed: ${reason}`
  return new GrpcError(grpcCodes.unknown, message)
}

/** Returns the name of an enum's value. Throws for a number that the enum does not have. */
export function nameOf<Name extends string>(
  { name, values }: { readonly name?: string; readonly values: readonly Name[] },
  number: number,
): Name {
  const found = values[number]
  if (found === undefined) throw invalidError(`${number} is not a value of ${name}`)
  return found
}
