/**
 * Decodes the values of records. Many views and requests read a version soon after it was written, and they all get the
 * same object. It is frozen, so that no reader can change it for the others.
 */
import { fromUtf8 } from '../../base/encoding/bytes.ts'
import { parseJson } from '../../base/encoding/parse-json.ts'
import type { KeyValue } from '../store/types.ts'

interface Decoded {
  readonly modRevision: number
  /** A revision does not identify a value: a summary has the revision of its record, and a restore repeats revisions. */
  readonly text: string
  readonly value: unknown
  /** The schema's guard that has accepted `value`. */
  readonly acceptedBy: (value: unknown) => boolean
}

/** The keys and values of one generation: the records of about a thousand units, in about 3 MB of memory. */
export const generationCharactersMax = 1_000_000

/** The last version that was read of each key. When `recent` is full, it replaces `older`. */
let recent = new Map<string, Decoded>()
let older = new Map<string, Decoded>()
let recentCharacters = 0

/** Undefined if the value is not JSON, or `isValid` refuses it. */
export function decodeValue<T>(
  { key, modRevision, value: bytes }: KeyValue,
  isValid: (value: unknown) => value is T,
): T | undefined {
  const text = fromUtf8(bytes)
  const known = recent.get(key) ?? older.get(key)
  if (known !== undefined && known.modRevision === modRevision && known.text === text) {
    const isAccepted = known.acceptedBy === isValid || isValid(known.value)
    return isAccepted ? (known.value as T) : undefined
  }
  const value = parseJson(text)
  if (!isValid(value)) return undefined
  freeze(value)
  remember(key, { modRevision, text, value, acceptedBy: isValid })
  return value
}

function remember(key: string, decoded: Decoded): void {
  if (recentCharacters >= generationCharactersMax) {
    older = recent
    recent = new Map()
    recentCharacters = 0
  }
  recent.set(key, decoded)
  recentCharacters += key.length + decoded.text.length
}

/** Not recursive, because a field that the schema does not know may be nested to any depth. */
function freeze(value: unknown): void {
  const objects = [value as object]
  for (const object of objects) {
    for (const field of Object.values(object) as unknown[])
      if (typeof field === 'object' && field !== null) objects.push(field)
    Object.freeze(object)
  }
}
