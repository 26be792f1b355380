/** Converts between etcd's keys, which are bytes, and the store's keys, which are text. */
import { compareBytes, utf8 } from '../../../../base/encoding/bytes.ts'
import { type KeyValue, type LeaseId, maxKeyLength } from '../../../../core/store/types.ts'
import { endAfterPrefix, excludeSystemKeys, isSystemKey, type Selection } from '../../kv/shapes.ts'
import { etcdError, invalidError } from './errors.ts'
import type * as messages from './messages.ts'
import type { Decoded } from './schema.ts'

const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })
const lenientDecoder = new TextDecoder('utf-8', { ignoreBOM: true })
/** A range's end is truncated to this length. Further bytes cannot change how it compares with a key. */
const endBytesMax = 4 * (maxKeyLength + 1)
const codePointsEnd = 0x11_0000

/** Throws `GrpcError` unless the bytes are a key that the store can hold. */
export function keyOf(bytes: Uint8Array): string {
  if (bytes.length === 0) throw etcdError('emptyKey')
  let key: string
  try {
    key = strictDecoder.decode(bytes)
  } catch {
    throw invalidError('a key must be valid UTF-8; encode binary keys, for example as hex')
  }
  if (key.length > maxKeyLength) throw invalidError(`a key has at most ${maxKeyLength} characters`)
  return key
}

/** An empty `rangeEnd` selects one key. A `rangeEnd` of `\0` selects all keys from `key` on. Throws like `keyOf`. */
export function selectionOf(request: {
  readonly key: Uint8Array
  readonly rangeEnd: Uint8Array
}): Selection {
  const key = keyOf(request.key)
  const { rangeEnd } = request
  if (rangeEnd.length === 0) return { key }
  const hasNoEnd = rangeEnd.length === 1 && rangeEnd[0] === 0
  const end = hasNoEnd ? endAfterPrefix('') : textAtOrAfter(rangeEnd.subarray(0, endBytesMax))
  return { key, rangeEnd: end.slice(0, maxKeyLength + 1).toWellFormed() }
}

/**
 * The smallest string whose UTF-8 encoding sorts at or after `bytes`. Clients compute the end of a prefix by
 * incrementing its last byte, or by appending 0xff, so the end is not always valid UTF-8.
 */
function textAtOrAfter(bytes: Uint8Array): string {
  const decoded = lenientDecoder.decode(bytes)
  const encoded = utf8(decoded)
  let validBytes = encoded.findIndex((byte, at) => byte !== bytes[at])
  if (validBytes < 0) return decoded
  while (isContinuation(encoded[validBytes] ?? 0)) validBytes -= 1
  const valid = lenientDecoder.decode(bytes.subarray(0, validBytes))
  const rest = bytes.subarray(validBytes)
  let [low, high] = [0, codePointsEnd]
  while (low < high) {
    const middle = (low + high) >>> 1
    if (compareBytes(utf8(characterAtOrAfter(middle)), rest) < 0) low = middle + 1
    else high = middle
  }
  return low === codePointsEnd ? endAfterPrefix(valid) : valid + characterAtOrAfter(low)
}

const isContinuation = (byte: number): boolean => (byte & 0xc0) === 0x80

/** Skips the surrogate code points, which are not characters. */
const characterAtOrAfter = (codePoint: number): string =>
  String.fromCodePoint(codePoint >= 0xd800 && codePoint < 0xe000 ? 0xe000 : codePoint)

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
  key: utf8(item.key),
  createRevision: BigInt(item.createRevision),
  modRevision: BigInt(item.modRevision),
  version: BigInt(item.version),
  value: item.value,
  lease: leaseNumberOf(item.lease) ?? 0n,
})
