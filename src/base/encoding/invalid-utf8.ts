/** Finds bytes that are not valid UTF-8, such as an `é` in a Latin-1 file. */
import { fromUtf8 } from './bytes.ts'

const strictDecoder = new TextDecoder('utf-8', { fatal: true })

export const invalidUtf8Reason = 'the line is not valid UTF-8: save the file with that encoding'

/** The first line that is not valid UTF-8, counted from 1. Lines that match `comment` may have any bytes. */
export function findInvalidUtf8Line(bytes: Uint8Array, comment?: RegExp): number | undefined {
  if (isUtf8(bytes)) return undefined
  for (let start = 0, line = 1; start < bytes.length; line += 1) {
    const newline = bytes.indexOf(0x0a, start)
    const content = bytes.subarray(start, newline === -1 ? bytes.length : newline)
    if (!isUtf8(content) && comment?.test(fromUtf8(content)) !== true) return line
    start += content.length + 1
  }
  return undefined
}

function isUtf8(bytes: Uint8Array): boolean {
  try {
    strictDecoder.decode(bytes)
    return true
  } catch {
    return false
  }
}
