/**
 * Reads text files that will be stored in the cluster. Invalid UTF-8 is refused, because decoding would silently
 * replace such bytes with U+FFFD.
 */
import { fromUtf8 } from '../../base/encoding/bytes.ts'
import { findInvalidUtf8Line, invalidUtf8Reason } from '../../base/encoding/invalid-utf8.ts'
import { JangadaError } from '../../base/errors.ts'
import type { CliEnvironment } from './environment.ts'

type Files = Pick<CliEnvironment, 'readBytes'>

/** Matches a comment line. systemd refuses a unit file that is not UTF-8, but it does not check comment lines. */
export const unitComment = /^\s*[#;]/

/** Undefined when there is no such file. Rejects with JGD_USAGE when it is not UTF-8 or cannot be read. */
export const readTextFile = (files: Files, path: string): Promise<string | undefined> =>
  readChecked(files, path, 'JGD_USAGE')

/**
 * Undefined when there is no such file. Rejects with JGD_UNIT_SYNTAX when it is not UTF-8, and with JGD_USAGE when it
 * cannot be read.
 */
export const readUnitFile = (files: Files, path: string): Promise<string | undefined> =>
  readChecked(files, path, 'JGD_UNIT_SYNTAX', unitComment)

async function readChecked(
  { readBytes }: Files,
  path: string,
  code: JangadaError['code'],
  comment?: RegExp,
): Promise<string | undefined> {
  const bytes = await readBytes(path)
  if (bytes === undefined) return undefined
  const line = findInvalidUtf8Line(bytes, comment)
  if (line === undefined) return fromUtf8(bytes)
  throw new JangadaError(code, `${path}:${line}: ${invalidUtf8Reason}`, {
    hint: `if the file is in Latin-1, this prints it in UTF-8: iconv -f latin1 -t utf8 ${path}`,
  })
}
