/** Converts between etcd's keys and ranges, and those of the store. */
import { fromLatin1, toLatin1 } from '../../../../base/encoding/bytes.ts'
import { prefixEnd } from '../../../../core/records/record.ts'
import {
  afterAllKeys,
  type KeyValue,
  type LeaseId,
  maxKeyLength,
} from '../../../../core/store/types.ts'
import { excludeSystemKeys, isSystemKey, type Selection } from '../../kv/shapes.ts'
import { etcdError, invalidError } from './errors.ts'
import type * as messages from './messages.ts'
import type { Decoded } from './schema.ts'

/** Throws `GrpcError` unless the bytes are a key that the store can hold. */
export function keyOf(bytes: Uint8Array): string {
  if (bytes.length === 0) throw etcdError('emptyKey')
  if (bytes.length > maxKeyLength) throw invalidError(`a key has at most ${maxKeyLength} bytes`)
  return toLatin1(bytes)
}

/** An empty `rangeEnd` selects one key. A `rangeEnd` of `\0` selects all keys from `key` on. Throws like `keyOf`. */
export function selectionOf(request: {
  readonly key: Uint8Array
  readonly rangeEnd: Uint8Array
}): Selection {
  const { rangeEnd } = request
  if (rangeEnd.length === 0) return { key: keyOf(request.key) }
  // A client begins a page at the last key plus NUL. After the longest key, the next one has a greater last byte.
  const start = keyOf(request.key.subarray(0, maxKeyLength))
  const key = request.key.length > maxKeyLength ? prefixEnd(start) : start
  // Further bytes cannot change how the end compares with a key.
  const end = toLatin1(rangeEnd.subarray(0, maxKeyLength + 1))
  return { key, rangeEnd: end === '\0' ? afterAllKeys : end }
}

/** The parts of a selection that are outside the system keys: none, one or two, in order. */
export function userRanges(selection: Selection): readonly Selection[] {
  const { key, rangeEnd } = selection
  if (rangeEnd === undefined) return isSystemKey(key) ? [] : [selection]
  return key < rangeEnd ? excludeSystemKeys({ key, rangeEnd }) : []
}

export const covers = ({ key, rangeEnd }: Selection, candidate: string): boolean =>
  rangeEnd === undefined ? candidate === key : candidate >= key && candidate < rangeEnd

/**
 * The numeric id of a lease for etcd's clients. The store keeps it as a decimal string. Undefined for the leases of
 * other APIs, whose ids have 24 characters.
 */
export const leaseNumberOf = (id: LeaseId | undefined): bigint | undefined =>
  id !== undefined && /^-?\d{1,19}$/.test(id) ? BigInt(id) : undefined

export const toKeyValue = (item: KeyValue): Decoded<typeof messages.KeyValue> => ({
  key: fromLatin1(item.key),
  createRevision: BigInt(item.createRevision),
  modRevision: BigInt(item.modRevision),
  version: BigInt(item.version),
  value: item.value,
  lease: leaseNumberOf(item.lease) ?? 0n,
})
