/**
 * The form in which the store keeps values. Short values are kept as text, one character per byte:
 * for V8, that is one object without pointers. A byte array is four objects, one of them outside
 * the V8 heap. With a million byte arrays, a garbage collection takes a large fraction of a second.
 * Readers get bytes in both cases.
 */
import { bytesEqual, fromLatin1, toLatin1 } from '../../base/encoding/bytes.ts'
import type { KeyValue } from './types.ts'

/** Longer values stay byte arrays: they are rare, and their size outweighs the per-object overhead. */
const textBytesMax = 4096

/** `length` is the number of bytes in both forms. */
export type StoredValue = string | Uint8Array

export type StoredItem = Omit<KeyValue, 'value'> & { readonly value: StoredValue }

/**
 * Converts a value to the form that the store keeps. A value that is a view into a larger buffer is copied. Otherwise
 * it would keep the whole log entry or log segment in memory.
 */
export function toStoredValue(value: Uint8Array): StoredValue {
  if (value.length <= textBytesMax) return toLatin1(value)
  return value.byteLength === value.buffer.byteLength ? value : new Uint8Array(value)
}

export const storedValueBytes = (value: StoredValue): Uint8Array =>
  typeof value === 'string' ? fromLatin1(value) : value

export const storedValueEquals = (value: StoredValue, bytes: Uint8Array): boolean =>
  typeof value === 'string'
    ? value.length === bytes.length && value === toLatin1(bytes)
    : bytesEqual(value, bytes)

export function toKeyValue(item: StoredItem): KeyValue {
  const { key, value, createRevision, modRevision, version, lease } = item
  return { key, value: storedValueBytes(value), createRevision, modRevision, version, lease }
}
