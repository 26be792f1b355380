/** Converts keys, ranges and values to and from the format of `/v1/kv`. Also defines which keys are system keys. */
import { fromBase64, toBase64, utf8 } from '../../../base/encoding/bytes.ts'
import { JangadaError } from '../../../base/errors.ts'
import { systemPrefix } from '../../../core/records/keyspace.ts'
import { prefixEnd } from '../../../core/records/record.ts'
import {
  afterAllKeys,
  type KeyValue,
  maxValueBytes,
  type OperationResult,
} from '../../../core/store/types.ts'
import { badRequest } from '../errors.ts'
import { keyOfText, textOfKey } from '../../../base/encoding/key-text.ts'
import type { KvEncoding, KvItem, KvTxnResult } from './response-schemas.ts'

/** The range `[key, rangeEnd)`, or a single key when there is no `rangeEnd`. */
export interface Selection {
  readonly key: string
  readonly rangeEnd?: string
}

/** The fields by which a caller selects keys, in the notation of `key-text.ts`. */
export interface RequestedSelection {
  readonly key?: string | undefined
  readonly prefix?: string | undefined
  readonly from?: string | undefined
  readonly end?: string | undefined
}

const smallestKey = '\0'
const systemEnd = prefixEnd(systemPrefix)

/**
 * Throws JGD_BAD_REQUEST unless the request gives exactly one of: `key`, `prefix`, or a range (`from` and `end`). An
 * empty prefix selects all keys.
 */
export function selectionOf({ key, prefix, from, end }: RequestedSelection): Selection {
  const selectors = [key, prefix, from ?? end].filter((each) => each !== undefined)
  if (selectors.length !== 1) {
    throw badRequest(
      'the request must select keys in exactly one way',
      'give key, or prefix, or from and end',
    )
  }
  if (key !== undefined) return { key: keyOfText(key) }
  const start = keyOfText(prefix ?? from ?? '')
  if (prefix) return { key: start, rangeEnd: prefixEnd(start) }
  return { key: start || smallestKey, rangeEnd: end ? keyOfText(end) : afterAllKeys }
}

/** Whether the whole selection is under `/jangada/`. */
export const isInSystemRange = ({ key, rangeEnd }: Selection): boolean =>
  key.startsWith(systemPrefix) && (rangeEnd === undefined || rangeEnd <= systemEnd)

/** Whether any part of the selection is under `/jangada/`. */
export const overlapsSystemRange = ({ key, rangeEnd }: Selection): boolean =>
  rangeEnd === undefined
    ? key.startsWith(systemPrefix)
    : key < systemEnd && rangeEnd > systemPrefix && key < rangeEnd

/** The range without the system's keys: up to two ranges, in order. */
export function excludeSystemKeys(range: Required<Selection>): readonly Required<Selection>[] {
  if (!overlapsSystemRange(range)) return [range]
  const before = { key: range.key, rangeEnd: systemPrefix }
  const after = { key: systemEnd, rangeEnd: range.rangeEnd }
  return [before, after].filter(({ key, rangeEnd }) => key < rangeEnd)
}

export const isSystemKey = (key: string): boolean => key.startsWith(systemPrefix)

/** Throws JGD_KEY_RESERVED when a write would touch the system's own keys. */
export function rejectSystemKeys(selection: Selection): void {
  if (!overlapsSystemRange(selection)) return
  const isSingleKey = selection.rangeEnd === undefined
  const what = isSingleKey
    ? `${textOfKey(selection.key)} is under`
    : 'the range includes keys under'
  throw new JangadaError('JGD_KEY_RESERVED', `${what} ${systemPrefix}, which belong to Jangada`, {
    hint: isSingleKey
      ? 'use a key of any other name'
      : 'give a prefix, or from and end, outside of it',
  })
}

/** Throws JGD_BAD_REQUEST for invalid base64, and JGD_TOO_LARGE. */
export function valueOf(text: string, encoding: KvEncoding | undefined): Uint8Array {
  const bytes = encoding === 'base64' ? fromBase64(text) : utf8(text)
  if (bytes === undefined) throw badRequest('the value is not valid base64')
  if (bytes.length > maxValueBytes) throw valueTooLargeError()
  return bytes
}

export const valueTooLargeError = (): JangadaError =>
  new JangadaError('JGD_TOO_LARGE', `a value has at most ${maxValueBytes} bytes`)

const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/** The value is written as text if it is valid UTF-8 and the caller did not ask for base64. */
export function itemOf(item: KeyValue, requestedEncoding: KvEncoding | undefined): KvItem {
  return { ...itemWithoutValue(item), ...textOf(item.value, requestedEncoding) }
}

/** The item without its value. */
export const itemWithoutValue = (item: KeyValue): KvItem => ({
  key: textOfKey(item.key),
  createRevision: item.createRevision,
  modRevision: item.modRevision,
  version: item.version,
  lease: item.lease ?? null,
})

function textOf(
  bytes: Uint8Array,
  requestedEncoding: KvEncoding | undefined,
): { readonly value: string; readonly encoding: KvEncoding } {
  if (requestedEncoding !== 'base64') {
    try {
      return { value: strictDecoder.decode(bytes), encoding: 'utf8' }
    } catch {
      // The value is not UTF-8 text: write it as base64.
    }
  }
  return { value: toBase64(bytes), encoding: 'base64' }
}

export function resultOf(
  result: OperationResult,
  requestedEncoding: KvEncoding | undefined,
  keysOnly: boolean,
): KvTxnResult {
  switch (result.kind) {
    case 'put':
      return { op: 'put' }
    case 'delete':
      return { op: 'delete', deleted: result.deleted }
    default: {
      const { items, more } = result.result
      const rows = items.map((item) =>
        keysOnly ? itemWithoutValue(item) : itemOf(item, requestedEncoding),
      )
      return { op: 'get', items: rows, more }
    }
  }
}
