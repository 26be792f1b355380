/** The methods of the v3 API: their names in gRPC and in the gateway, their messages, permissions and handlers. */
import { toLatin1 } from '../../../../base/encoding/bytes.ts'
import type { GrpcError } from '../../../../base/protocols/grpc.ts'
import { textOfKey } from '../../../../base/encoding/key-text.ts'
import type { ApiScope } from '../../../../core/trust/token-check.ts'
import type { Call, StreamCall } from './call.ts'
import { alarm, authenticate, memberList, status } from './cluster.ts'
import { unsupportedError } from './errors.ts'
import { leaseGrant, leaseKeepAlive, leaseLeases, leaseRevoke, leaseTimeToLive } from './leases.ts'
import * as messages from './messages.ts'
import { compact, range } from './range.ts'
import type { Init, MessageType } from './schema.ts'
import { deleteRange, isReadOnly, put, txn } from './txn.ts'
import { WatchStream } from './watch.ts'

interface MethodBase<Request, Response> {
  /** The service and the method, without the package. */
  readonly name: string
  /** The paths of the gateway after `/v3/`. The audit log uses the first path. */
  readonly paths: readonly [string, ...string[]]
  readonly request: MessageType<Request>
  readonly response: MessageType<Response>
  /** The scope that every request needs. `open`: a client without credentials may call the method too. */
  readonly scope: ApiScope | 'open'
}

export interface UnaryMethod<Request = unknown, Response = unknown> extends MethodBase<
  Request,
  Response
> {
  readonly kind: 'unary'
  /** Describes a write for the audit log, as the query parameters of a URL. Undefined for a request that only reads. */
  describeWrite?(request: Request): Readonly<Record<string, Uint8Array | bigint>> | undefined
  handle(call: Call, request: Request): Promise<Init<Response> & object>
}

export interface StreamMethod<Request = unknown, Response = unknown> extends MethodBase<
  Request,
  Response
> {
  readonly kind: 'stream'
  readonly scope: ApiScope
  /** The stream ends when this settles. */
  handle(call: StreamCall<Init<Response> & object>, requests: AsyncIterable<Request>): Promise<void>
}

export type Method = UnaryMethod | StreamMethod

const unary = <Request, Response>(
  method: Omit<UnaryMethod<Request, Response>, 'kind'>,
): Method => ({ kind: 'unary', ...method })

const stream = <Request, Response>(
  method: Omit<StreamMethod<Request, Response>, 'kind'>,
): Method => ({ kind: 'stream', ...method })

/** The scopes are those of the same operations in `/v1/kv`. */
export const methods: readonly Method[] = [
  unary({
    name: 'KV/Range',
    paths: ['kv/range'],
    request: messages.RangeRequest,
    response: messages.RangeResponse,
    scope: 'read',
    handle: range,
  }),
  unary({
    name: 'KV/Put',
    paths: ['kv/put'],
    request: messages.PutRequest,
    response: messages.PutResponse,
    scope: 'deploy',
    describeWrite: ({ key }) => ({ key }),
    handle: put,
  }),
  unary({
    name: 'KV/DeleteRange',
    paths: ['kv/deleterange'],
    request: messages.DeleteRangeRequest,
    response: messages.DeleteRangeResponse,
    scope: 'deploy',
    describeWrite: ({ key, rangeEnd }) => (rangeEnd.length > 0 ? { key, end: rangeEnd } : { key }),
    handle: deleteRange,
  }),
  unary({
    name: 'KV/Txn',
    paths: ['kv/txn'],
    request: messages.TxnRequest,
    response: messages.TxnResponse,
    // `read` is enough, because clients such as confd read with a transaction. A transaction that writes also needs
    // `deploy`.
    scope: 'read',
    describeWrite: (request) => (isReadOnly(request) ? undefined : {}),
    handle: txn,
  }),
  unary({
    name: 'KV/Compact',
    paths: ['kv/compaction'],
    request: messages.CompactionRequest,
    response: messages.HeaderResponse,
    scope: 'admin',
    describeWrite: ({ revision }) => ({ revision }),
    handle: compact,
  }),
  stream({
    name: 'Watch/Watch',
    paths: ['watch'],
    request: messages.WatchRequest,
    response: messages.WatchResponse,
    scope: 'read',
    handle: (call, requests) => new WatchStream(call).run(requests),
  }),
  unary({
    name: 'Lease/LeaseGrant',
    paths: ['lease/grant'],
    request: messages.LeaseGrantRequest,
    response: messages.LeaseResponse,
    scope: 'deploy',
    describeWrite: ({ TTL }) => ({ ttl: TTL }),
    handle: leaseGrant,
  }),
  unary({
    name: 'Lease/LeaseRevoke',
    paths: ['lease/revoke', 'kv/lease/revoke'],
    request: messages.LeaseStatus,
    response: messages.HeaderResponse,
    scope: 'deploy',
    describeWrite: ({ ID }) => ({ id: ID }),
    handle: leaseRevoke,
  }),
  stream({
    name: 'Lease/LeaseKeepAlive',
    paths: ['lease/keepalive'],
    request: messages.LeaseStatus,
    response: messages.LeaseResponse,
    scope: 'deploy',
    handle: leaseKeepAlive,
  }),
  unary({
    name: 'Lease/LeaseTimeToLive',
    paths: ['lease/timetolive', 'kv/lease/timetolive'],
    request: messages.LeaseTimeToLiveRequest,
    response: messages.LeaseTimeToLiveResponse,
    scope: 'read',
    handle: leaseTimeToLive,
  }),
  unary({
    name: 'Lease/LeaseLeases',
    paths: ['lease/leases', 'kv/lease/leases'],
    request: messages.Empty,
    response: messages.LeaseLeasesResponse,
    scope: 'read',
    handle: leaseLeases,
  }),
  unary({
    name: 'Cluster/MemberList',
    paths: ['cluster/member/list'],
    request: messages.Empty,
    response: messages.MemberListResponse,
    scope: 'open',
    handle: memberList,
  }),
  unary({
    name: 'Maintenance/Status',
    paths: ['maintenance/status'],
    request: messages.Empty,
    response: messages.StatusResponse,
    scope: 'read',
    handle: status,
  }),
  unary({
    name: 'Maintenance/Alarm',
    paths: ['maintenance/alarm'],
    request: messages.AlarmRequest,
    response: messages.HeaderResponse,
    scope: 'read',
    handle: alarm,
  }),
  unary({
    name: 'Auth/Authenticate',
    paths: ['auth/authenticate'],
    request: messages.AuthenticateRequest,
    response: messages.AuthenticateResponse,
    scope: 'open',
    handle: authenticate,
  }),
]

/** The audit log has only the start of a longer key. */
const auditedBytesMax = 1024

/** The URL of a request in the audit log. */
export function auditUrl(
  { paths: [path] }: Method,
  write?: Readonly<Record<string, Uint8Array | bigint>>,
): string {
  if (write === undefined) return `/v3/${path}`
  const fields = Object.entries(write).map(([name, value]) => {
    const text =
      typeof value === 'bigint' ? value : textOfKey(toLatin1(value.subarray(0, auditedBytesMax)))
    return `${name}=${encodeURIComponent(String(text))}`
  })
  return fields.length === 0 ? `/v3/${path}` : `/v3/${path}?${fields.join('&')}`
}

/** The patterns match both gRPC paths and gateway paths. */
const unsupported: readonly (readonly [RegExp, string])[] = [
  [/\bcluster\//i, 'the cluster chooses its members itself; see "jangada cluster members"'],
  [/MoveLeader|transfer-leadership/, 'to move the leader, use "jangada cluster leader transfer"'],
  [/\/snapshot/i, 'to save a snapshot, use "jangada cluster snapshot save"'],
  [/\/defragment/i, 'the store needs no defragmentation'],
  [/\/hash/i, "the store has no hashes in etcd's format"],
  [/\bauth\//i, 'users and roles are managed with "jangada token add"'],
  [
    /\b(lock|election)\//i,
    "use the client library's locks and elections, which need only leases and keys",
  ],
]

/** Returns the error for an etcd method that is deliberately unsupported; undefined for any other path. */
export function refusalOf(path: string): GrpcError | undefined {
  const reason = unsupported.find(([pattern]) => pattern.test(path))?.[1]
  return reason === undefined ? undefined : unsupportedError(`not supported: ${reason}`)
}
