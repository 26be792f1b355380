/**
 * The types of the replicated key-value store: its commands (the log contains no others) and their results.
 *
 * One global revision grows by one with each transaction that changes anything. A range is `[key, rangeEnd)`, or the one
 * key when `rangeEnd` is absent.
 *
 * Keys are bytes, kept as strings with one character for each byte (`toLatin1`). So `<` gives etcd's order, and an ASCII
 * name is its own key. The store itself takes any well-formed string, which lets a range end beyond the byte 0xff.
 */
import type { Index, Revision, Term } from '../../base/ids.ts'

/** As long as a path in Linux. Both ends of a range still fit into one request of a watch. */
export const maxKeyLength = 4096
/** The end of a range that has no upper bound. */
export const afterAllKeys = '\u0100'
export const maxValueBytes = 1_048_576
export const maxOperationsPerTransaction = 512
export const maxTransactionBytes = 1_572_864
export const maxLeaseIdLength = 64
/** Ten years. A longer TTL means that the caller used the wrong time unit. */
export const maxLeaseTtlMs = 10 * 366 * 86_400_000
/**
 * The maximum bytes of keys, values and `rowOverheadBytes` in the results of one request. Further keys are left out,
 * and the result has `more` set. A byte of a key may need two in the protocol between machines, but even then the
 * results fit into one frame.
 */
export const maxRangeBytes = 4 * 1_048_576
/**
 * The overhead charged for each row (returned item) on top of its key and value: enough for its revisions, lease and
 * field names in every encoding except JSON, which takes more.
 */
export const rowOverheadBytes = 128
/**
 * The maximum number of rows for one range in a transaction, even if `RangeRequest.limit` is higher. If rows are left
 * out, the result has `more` set.
 */
export const maxRowsPerRange = 1000
/**
 * The maximum number of keys that the ranges of one transaction examine together, returned or not. Newer versions that
 * are skipped to reach an old one also count towards this limit. If keys are left out, the result has `more` set. A
 * read outside of a transaction pauses after this many keys, so that the event loop can do other work, and then
 * continues.
 */
export const maxKeysExamined = 20_000
/** The maximum number of leases in one response. If leases are left out, the response has `more` set. */
export const maxLeasesListed = 1000
/**
 * The maximum number of keys that one transaction may delete. A transaction that would delete more is refused,
 * because it would block the event loop.
 */
export const maxKeysDeletedTogether = 5_000
/** A key counts once for each KiB, so that the events of one revision fit into a frame of the protocol between machines. */
export const deletionWeight = (key: string): number => Math.ceil(key.length / 1024)

export interface KeyValue {
  readonly key: string
  readonly value: Uint8Array
  /** The revision that created the key. Invariant: 0 < createRevision <= modRevision. */
  readonly createRevision: Revision
  /** The revision that last wrote the key. */
  readonly modRevision: Revision
  /** How often the key was written since its creation; 1 when new. */
  readonly version: number
  readonly lease: LeaseId | undefined
}

/**
 * Chosen at random by the machine that grants the lease (96 bits, hex), and therefore unique. The
 * leases of etcd's v3 API have decimal numbers instead. Not empty.
 */
export type LeaseId = string

export interface Lease {
  readonly id: LeaseId
  readonly ttlMs: number
}

export interface LeaseRow extends Lease {
  /** The number of keys that are deleted with the lease. */
  readonly keys: number
}

export interface LeaseListing {
  /** In the order of their ids; at most `maxLeasesListed`. */
  readonly leases: readonly LeaseRow[]
  readonly more: boolean
}

/** The position of a command in the log. `Transaction.term` is compared with this position's `term`. */
export interface LogPosition {
  readonly term: Term
  readonly index: Index
}

/** All commands of the log. */
export type Command = TransactionCommand | LeaseGrantCommand | LeaseRevokeCommand | CompactCommand

export interface TransactionCommand {
  readonly kind: 'transaction'
  readonly transaction: Transaction
}

export interface LeaseGrantCommand {
  readonly kind: 'leaseGrant'
  readonly id: LeaseId
  readonly ttlMs: number
}

/**
 * Deletes at most `maxOperationsPerTransaction` keys. The proposer repeats the command until the result's `left` is 0.
 */
export interface LeaseRevokeCommand {
  readonly kind: 'leaseRevoke'
  readonly id: LeaseId
  /**
   * Present when the leader found the lease expired. The command is refused if its log entry has
   * another term.
   */
  readonly term: Term | undefined
}

export interface CompactCommand {
  readonly kind: 'compact'
  /** History below this revision is deleted. Watches that ask for that history get `compacted`. */
  readonly revision: Revision
}

/**
 * The operations of a transaction take effect together, at one revision. A key is written at most
 * once: a transaction is malformed if one branch puts a key twice, or both puts and deletes it.
 */
export interface Transaction {
  /** All must hold for `then` to run; otherwise `otherwise` runs. */
  readonly compare: readonly Compare[]
  readonly then: readonly Operation[]
  readonly otherwise: readonly Operation[]
  /** `Store.apply` refuses the transaction unless its log entry has this term. */
  readonly term?: Term
}

export type Compare =
  | {
      readonly target: 'version' | 'createRevision' | 'modRevision'
      readonly key: string
      readonly is: '=' | '!=' | '<' | '>'
      /** An absent key has version 0 and revisions 0. */
      readonly to: number
    }
  | {
      readonly target: 'value'
      readonly key: string
      readonly is: '=' | '!='
      /** For an absent key, `=` never holds and `!=` always does. */
      readonly to: Uint8Array
    }

export type Operation =
  | {
      readonly kind: 'put'
      readonly key: string
      readonly value: Uint8Array
      readonly lease?: LeaseId
    }
  | { readonly kind: 'delete'; readonly key: string; readonly rangeEnd?: string }
  | { readonly kind: 'range'; readonly range: RangeRequest }

export interface RangeRequest {
  readonly key: string
  readonly rangeEnd?: string
  /** The maximum number of keys to return. With 0 or undefined, only the size of the response is limited. */
  readonly limit?: number
  /**
   * The revision to read at; undefined for the latest. A compacted revision is answered with
   * `compacted`.
   */
  readonly revision?: Revision
  /** The returned values are empty. */
  readonly keysOnly?: boolean
}

export interface RangeResult {
  /**
   * The store's revision at the time of the read. Inside a transaction that has already written, it is that
   * transaction's revision.
   */
  readonly revision: Revision
  readonly items: readonly KeyValue[]
  /** More keys are in the range than were returned. */
  readonly more: boolean
}

export type OperationResult =
  | { readonly kind: 'put' }
  | { readonly kind: 'delete'; readonly deleted: number }
  | { readonly kind: 'range'; readonly result: RangeResult }

/** The result of applying one command. It is the same on every member. */
export type ApplyResult =
  | {
      readonly kind: 'transaction'
      readonly succeeded: boolean
      /** The store's revision after the transaction. */
      readonly revision: Revision
      readonly results: readonly OperationResult[]
    }
  | { readonly kind: 'leaseGranted'; readonly id: LeaseId; readonly ttlMs: number }
  | {
      readonly kind: 'leaseRevoked'
      readonly id: LeaseId
      /** How many keys the lease still has. */
      readonly left: number
      readonly revision: Revision
    }
  | { readonly kind: 'compacted'; readonly revision: Revision }
  | { readonly kind: 'refused'; readonly reason: RefusalReason; readonly revision: Revision }

export type RefusalReason =
  | 'staleTerm'
  | 'leaseUnknown'
  | 'leaseExists'
  | 'compacted'
  | 'futureRevision'
  /** A delete covers more than `maxKeysDeletedTogether`. */
  | 'tooManyKeys'
  | 'malformed'

export type RangeOutcome =
  | { readonly kind: 'range'; readonly result: RangeResult }
  /** `compactRevision` is the oldest revision that can still be read. */
  | { readonly kind: 'compacted'; readonly compactRevision: Revision }
  | { readonly kind: 'futureRevision'; readonly revision: Revision }

/** A part of the history, for a watch that is catching up. */
export type HistoryResponse =
  | {
      readonly kind: 'history'
      readonly batches: readonly EventBatch[]
      /** The first revision of the next request. It is beyond the store's revision when the watch has caught up. */
      readonly next: Revision
    }
  | { readonly kind: 'compacted'; readonly compactRevision: Revision }

/** One change, as watches deliver it. Events of one revision are always delivered together. */
export type StoreEvent =
  | { readonly kind: 'put'; readonly item: KeyValue }
  | { readonly kind: 'delete'; readonly key: string; readonly revision: Revision }

/** All events of `revision` in a watch's range, ordered by key. */
export interface EventBatch {
  readonly revision: Revision
  readonly events: readonly StoreEvent[]
}
