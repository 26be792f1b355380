/**
 * The response types of `/v1/kv`, for the handlers that build them and the clients that read them.
 */

/** How a value is written in JSON: as text, or as standard base64 of its bytes. */
export type KvEncoding = 'utf8' | 'base64'

export interface KvItem {
  readonly key: string
  /** Absent when the request asked for keys only. */
  readonly value?: string
  readonly encoding?: KvEncoding
  /** The revision that created the key. */
  readonly createRevision: number
  /** The revision that last wrote the key. */
  readonly modRevision: number
  /** The number of writes since the key was created; 1 for a new key. */
  readonly version: number
  readonly lease: string | null
}

/** Every response to a read states its revision. */
export interface KvRead {
  readonly revision: number
  readonly consistency: 'linearizable' | 'local'
  /** Milliseconds since the answering node last heard from its leader; 0 for a linearizable read. */
  readonly staleForMs: number
}

/** `GET /v1/kv?key=K`. */
export interface KvGetAnswer extends KvRead {
  /** Null when the key does not exist. */
  readonly item: KvItem | null
}

/** `GET /v1/kv?prefix=P`, or `?from=A&end=B`: ordered by key. */
export interface KvListAnswer extends KvRead {
  readonly items: readonly KvItem[]
  /** There are more items: repeat the request with `after` set to the last key, and the same `revision`. */
  readonly more: boolean
}

/** `PUT /v1/kv?key=K`. */
export interface KvPutAnswer {
  readonly revision: number
}

/** `DELETE /v1/kv?…`. */
export interface KvDeleteAnswer {
  readonly revision: number
  readonly deleted: number
}

/** `POST /v1/kv/cas`. */
export interface KvCasAnswer {
  readonly succeeded: boolean
  readonly revision: number
  /**
   * Null after success. Otherwise the key's current item, or null when the key does not exist.
   */
  readonly item: KvItem | null
}

export type KvTxnResult =
  | { readonly op: 'put' }
  | { readonly op: 'delete'; readonly deleted: number }
  | { readonly op: 'get'; readonly items: readonly KvItem[]; readonly more: boolean }

/** `POST /v1/kv/txn`. */
export interface KvTxnAnswer {
  /** True when every compare held and `then` ran; false when `else` ran. */
  readonly succeeded: boolean
  readonly revision: number
  /** One result for each operation of the branch that ran, in the same order. */
  readonly results: readonly KvTxnResult[]
}

/** `POST /v1/kv/compact`. */
export interface KvCompactAnswer {
  /** The oldest revision that the caller asked to keep. */
  readonly revision: number
}

/** One change in a watch. */
export type KvEvent =
  | { readonly kind: 'put'; readonly item: KvItem }
  | { readonly kind: 'delete'; readonly key: string }

/** The data of an event `change` of `GET /v1/kv/watch`: all changes of one revision, ordered by key. */
export interface KvChange {
  readonly revision: number
  readonly events: readonly KvEvent[]
}

/** The data of an event `progress`: the watch has sent every change up to this revision. */
export interface KvProgress {
  readonly revision: number
}

export interface KvLease {
  readonly id: string
  readonly ttlMs: number
}

/** `GET /v1/kv/leases`. */
export interface KvLeasesAnswer {
  /** Sorted by id. */
  readonly leases: readonly (KvLease & {
    /** The number of keys that are deleted when the lease ends. */
    readonly keys: number
  })[]
  /** There are more leases: repeat the request with `after` set to the last id. */
  readonly more: boolean
}

/** The response to `GET /v1/kv/quota` and to `PUT`. */
export interface KvQuotaAnswer {
  /** The size of live keys and values, plus about 256 bytes for each key. The history is not included. */
  readonly usedBytes: number
  readonly quotaBytes: number
  /** The part of the quota that only the system's own keys may use. */
  readonly reserveBytes: number
  /** When the quota alarm was raised; null when there is no alarm. */
  readonly fullSinceMs: number | null
}
