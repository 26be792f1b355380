/**
 * A kind of record: a key prefix, a schema and a version. Values are JSON, so that the store can be read
 * without a tool. A reader ignores unknown fields, so that a newer binary may add fields. It refuses an
 * unknown version.
 */
import { type Static, type TSchema } from 'typebox'
import { decodeValue } from './decode.ts'
import { schemaGuard, withKnownFields } from './schema-guard.ts'
import { assert, AssertionError } from '../../base/assert.ts'
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import type { Revision } from '../../base/ids.ts'
import type { KeyValue, Operation } from '../store/types.ts'

export interface RecordKind<T, Parts extends readonly string[]> {
  /** Ends in `/`. */
  readonly prefix: string
  /** The range of all keys with the prefix. */
  readonly range: { readonly key: string; readonly rangeEnd: string }
  key(...parts: Parts): string
  /** The range of keys that begin with `parts`. */
  under(...parts: string[]): { readonly key: string; readonly rangeEnd: string }
  /** The part of the key after the prefix, split at `/`. */
  partsOf(key: string): Parts
  encode(value: T): Uint8Array
  put(value: T, ...parts: Parts): Operation
  /** Removes the unknown fields from a value that `read` accepts. */
  clean(value: Uint8Array): Uint8Array
  /** Undefined when the value is not of this kind, or has an unknown version. Readers share the value, so it is frozen. */
  read(item: KeyValue): Stored<T> | undefined
}

/** A record with its key and its revisions in the store. */
export interface Stored<T> {
  readonly key: string
  readonly value: T
  readonly createRevision: Revision
  readonly modRevision: Revision
}

/** The end of the range of all keys that begin with `prefix`. */
export function prefixEnd(prefix: string): string {
  const last = prefix.charCodeAt(prefix.length - 1)
  assert(prefix.length > 0 && last < 0xffff, 'a prefix has a successor')
  return prefix.slice(0, -1) + String.fromCharCode(last + 1)
}

const partLengthMax = 512

const isKeyPart = (part: string): boolean =>
  part.length > 0 && part.length <= partLengthMax && !part.includes('/') && !part.includes('\0')

export function recordKind<S extends TSchema, Parts extends readonly string[]>(
  prefix: string,
  schema: S,
): RecordKind<Static<S>, Parts> {
  assert(prefix.endsWith('/'), 'a prefix ends in a slash')
  const isValid = schemaGuard(schema)
  const join = (parts: readonly string[]): string => {
    const invalid = parts.find((part) => !isKeyPart(part))
    if (invalid !== undefined) throw new AssertionError(`"${invalid}" is not valid in a key`)
    return prefix + (parts.length === 1 ? parts[0] : parts.join('/'))
  }
  return {
    prefix,
    range: { key: prefix, rangeEnd: prefixEnd(prefix) },
    key: (...parts) => join(parts),
    under: (...parts) => {
      const start = parts.length === 0 ? prefix : `${join(parts)}/`
      return { key: start, rangeEnd: prefixEnd(start) }
    },
    partsOf: (key) => key.slice(prefix.length).split('/') as readonly string[] as Parts,
    encode: (value) => {
      assert(isValid(value), `a record under ${prefix} matches its schema`)
      return utf8(JSON.stringify(value))
    },
    put(value, ...parts) {
      return { kind: 'put', key: join(parts), value: this.encode(value) }
    },
    clean: (value) =>
      utf8(JSON.stringify(withKnownFields(schema, JSON.parse(fromUtf8(value)) as Static<S>))),
    read: (item) => {
      if (!item.key.startsWith(prefix)) return undefined
      const value = decodeValue(item, isValid)
      if (value === undefined) return undefined
      return {
        key: item.key,
        value,
        createRevision: item.createRevision,
        modRevision: item.modRevision,
      }
    },
  }
}
