/**
 * The messages of etcd's v3 API that this node reads or writes, with the names and numbers of etcd's `rpc.proto`
 * and `kv.proto`. The members of a `oneof` are declared as plain fields, which has the same encoding.
 */
import { bool, bytes, int64, ProtoFile, repeated, string, uint64 } from './schema.ts'

const file = new ProtoFile('etcdserverpb')

export const ResponseHeader = file.message('ResponseHeader', {
  cluster_id: [1, uint64],
  member_id: [2, uint64],
  revision: [3, int64],
  raft_term: [4, uint64],
})
const header = [1, ResponseHeader] as const

/** A message whose fields this node ignores. */
export const Empty = file.message('Empty', {})
export const HeaderResponse = file.message('HeaderResponse', { header })

export const KeyValue = file.message('KeyValue', {
  key: [1, bytes],
  create_revision: [2, int64],
  mod_revision: [3, int64],
  version: [4, int64],
  value: [5, bytes],
  lease: [6, int64],
})

export const SortOrder = file.enum('SortOrder', ['NONE', 'ASCEND', 'DESCEND'])
export const SortTarget = file.enum('SortTarget', ['KEY', 'VERSION', 'CREATE', 'MOD', 'VALUE'])
export const RangeRequest = file.message('RangeRequest', {
  key: [1, bytes],
  range_end: [2, bytes],
  limit: [3, int64],
  revision: [4, int64],
  sort_order: [5, SortOrder],
  sort_target: [6, SortTarget],
  serializable: [7, bool],
  keys_only: [8, bool],
  count_only: [9, bool],
  min_mod_revision: [10, int64],
  max_mod_revision: [11, int64],
  min_create_revision: [12, int64],
  max_create_revision: [13, int64],
})
export const RangeResponse = file.message('RangeResponse', {
  header,
  kvs: [2, repeated(KeyValue)],
  more: [3, bool],
  count: [4, int64],
})

export const PutRequest = file.message('PutRequest', {
  key: [1, bytes],
  value: [2, bytes],
  lease: [3, int64],
  prev_kv: [4, bool],
  ignore_value: [5, bool],
  ignore_lease: [6, bool],
})
export const PutResponse = file.message('PutResponse', { header, prev_kv: [2, KeyValue] })

export const DeleteRangeRequest = file.message('DeleteRangeRequest', {
  key: [1, bytes],
  range_end: [2, bytes],
  prev_kv: [3, bool],
})
export const DeleteRangeResponse = file.message('DeleteRangeResponse', {
  header,
  deleted: [2, int64],
  prev_kvs: [3, repeated(KeyValue)],
})

export const CompareResult = file.enum('CompareResult', ['EQUAL', 'GREATER', 'LESS', 'NOT_EQUAL'])
export const CompareTarget = file.enum('CompareTarget', [
  'VERSION',
  'CREATE',
  'MOD',
  'VALUE',
  'LEASE',
])
export const Compare = file.message('Compare', {
  result: [1, CompareResult],
  target: [2, CompareTarget],
  key: [3, bytes],
  version: [4, int64],
  create_revision: [5, int64],
  mod_revision: [6, int64],
  value: [7, bytes],
  lease: [8, int64],
  range_end: [64, bytes],
})
export const RequestOp = file.message('RequestOp', {
  request_range: [1, RangeRequest],
  request_put: [2, PutRequest],
  request_delete_range: [3, DeleteRangeRequest],
  request_txn: [4, Empty],
})
export const ResponseOp = file.message('ResponseOp', {
  response_range: [1, RangeResponse],
  response_put: [2, PutResponse],
  response_delete_range: [3, DeleteRangeResponse],
})
export const TxnRequest = file.message('TxnRequest', {
  compare: [1, repeated(Compare)],
  success: [2, repeated(RequestOp)],
  failure: [3, repeated(RequestOp)],
})
export const TxnResponse = file.message('TxnResponse', {
  header,
  succeeded: [2, bool],
  responses: [3, repeated(ResponseOp)],
})

export const CompactionRequest = file.message('CompactionRequest', { revision: [1, int64] })

export const FilterType = file.enum('FilterType', ['NOPUT', 'NODELETE'])
export const WatchCreateRequest = file.message('WatchCreateRequest', {
  key: [1, bytes],
  range_end: [2, bytes],
  start_revision: [3, int64],
  progress_notify: [4, bool],
  filters: [5, repeated(FilterType)],
  prev_kv: [6, bool],
  watch_id: [7, int64],
})
export const WatchRequest = file.message('WatchRequest', {
  create_request: [1, WatchCreateRequest],
  cancel_request: [2, file.message('WatchCancelRequest', { watch_id: [1, int64] })],
  progress_request: [3, Empty],
})
export const EventType = file.enum('EventType', ['PUT', 'DELETE'])
export const Event = file.message('Event', {
  type: [1, EventType],
  kv: [2, KeyValue],
  prev_kv: [3, KeyValue],
})
export const WatchResponse = file.message('WatchResponse', {
  header,
  watch_id: [2, int64],
  created: [3, bool],
  canceled: [4, bool],
  compact_revision: [5, int64],
  cancel_reason: [6, string],
  events: [11, repeated(Event)],
})

export const LeaseGrantRequest = file.message('LeaseGrantRequest', {
  TTL: [1, int64],
  ID: [2, int64],
})
/** The requests of `LeaseRevoke` and `LeaseKeepAlive` have the same fields, so they use this message too. */
export const LeaseStatus = file.message('LeaseStatus', { ID: [1, int64] })
/** The responses of `LeaseGrant` and `LeaseKeepAlive`. */
export const LeaseResponse = file.message('LeaseResponse', {
  header,
  ID: [2, int64],
  TTL: [3, int64],
})
export const LeaseTimeToLiveRequest = file.message('LeaseTimeToLiveRequest', {
  ID: [1, int64],
  keys: [2, bool],
})
export const LeaseTimeToLiveResponse = file.message('LeaseTimeToLiveResponse', {
  header,
  ID: [2, int64],
  TTL: [3, int64],
  grantedTTL: [4, int64],
  keys: [5, repeated(bytes)],
})
export const LeaseLeasesResponse = file.message('LeaseLeasesResponse', {
  header,
  leases: [2, repeated(LeaseStatus)],
})

const Member = file.message('Member', {
  ID: [1, uint64],
  name: [2, string],
  peerURLs: [3, repeated(string)],
  clientURLs: [4, repeated(string)],
  isLearner: [5, bool],
})
export const MemberListResponse = file.message('MemberListResponse', {
  header,
  members: [2, repeated(Member)],
})

export const StatusResponse = file.message('StatusResponse', {
  header,
  version: [2, string],
  dbSize: [3, int64],
  leader: [4, uint64],
  raftIndex: [5, uint64],
  raftTerm: [6, uint64],
  raftAppliedIndex: [7, uint64],
  errors: [8, repeated(string)],
  dbSizeInUse: [9, int64],
})

export const AlarmAction = file.enum('AlarmAction', ['GET', 'ACTIVATE', 'DEACTIVATE'])
export const AlarmRequest = file.message('AlarmRequest', { action: [1, AlarmAction] })

export const AuthenticateRequest = file.message('AuthenticateRequest', {
  name: [1, string],
  password: [2, string],
})
export const AuthenticateResponse = file.message('AuthenticateResponse', {
  header,
  token: [2, string],
})
