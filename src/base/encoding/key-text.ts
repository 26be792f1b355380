/**
 * Keys are bytes, and URLs, JSON and command lines carry text. A key that is plain UTF-8 is its own text. In any other
 * key, each byte outside printable ASCII is written as `\xHH`. A backslash that would begin such an escape is `\x5c`.
 *
 * No escape stands for another printable character. So `/jangada/` has one spelling, and `a\x2db.service` needs none.
 */
import { fromLatin1, fromUtf8, toHex, toLatin1, utf8 } from './bytes.ts'
import { hasControlCharacters } from '../text/control-characters.ts'
import { JangadaError } from '../errors.ts'

const escapes = /\\x([0189a-f][0-9a-f]|5c|7f)/g
/** Matches anything but printable ASCII, and the backslash. */
const special = /[^ -[\]-~]/
const textOfByte = Array.from({ length: 256 }, (_, byte) =>
  byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : `\\x${toHex(Uint8Array.of(byte))}`,
)

/** Throws JGD_BAD_REQUEST. */
export function keyOfText(text: string): string {
  if (!special.test(text)) return text
  if (!text.isWellFormed())
    throw new JangadaError('JGD_BAD_REQUEST', 'a key must be well-formed Unicode')
  const byteOf = (_: string, hex: string): string => String.fromCharCode(parseInt(hex, 16))
  return toLatin1(utf8(text)).replace(escapes, byteOf)
}

export function textOfKey(key: string): string {
  if (!special.test(key)) return key
  const unambiguous = key.replace(escapes, '\\x5cx$1')
  const bytes = fromLatin1(unambiguous)
  const text = fromUtf8(bytes)
  if (!hasControlCharacters(text) && toLatin1(utf8(text)) === unambiguous) return text
  return bytes.reduce((escaped, byte) => escaped + textOfByte[byte], '')
}
