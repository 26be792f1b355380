/** The request to the load generator, and its report. */
import type { Endpoint } from './connection.ts'
import type { LoadResult } from './load.ts'

export type StoreName = 'jangada' | 'etcd'
/** `batch`: a transaction that puts `batchKeys` keys. */
export type LoadKind = 'put' | 'read' | 'batch'

export interface LoadRequest {
  readonly store: StoreName
  readonly endpoints: readonly Endpoint[]
  /** For Jangada's API over TLS: the text after `Bearer`. */
  readonly bearer?: string
  readonly seed: number
  /** The number of different keys, from `batchKeys` to 100,000. */
  readonly keyCount: number
  readonly loads: readonly {
    readonly kind: LoadKind
    readonly clients: number
    readonly seconds: number
  }[]
  /** The numbers of the keys to read at the end. */
  readonly keysToRead?: readonly number[]
}

export interface LoadReport {
  readonly loadResults: readonly LoadResult[]
  /** The numbers of the keys with an acknowledged put. */
  readonly acknowledged: readonly number[]
  /** The numbers of the keys in `keysToRead` that do not exist. */
  readonly missing: readonly number[]
}

export const valueBytes = 256
export const batchKeys = 32
