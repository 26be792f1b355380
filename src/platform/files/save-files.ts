/** Writes files whose names come from a container, and so may be hostile. */
import { mkdir, rm, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { hasControlCharacters } from '../../base/text/control-characters.ts'
import { describeError, JangadaError } from '../../base/errors.ts'
import type { ResultFile } from '../../base/units/jobs.ts'

/** The errors that a bad path causes: it is too long, or it collides with another file or directory. */
const nameErrorCodes = new Set(['EEXIST', 'ENOTDIR', 'EISDIR', 'ENAMETOOLONG'])

const codeOf = (error: unknown): string => (error as NodeJS.ErrnoException).code ?? ''

const isPlainPath = (name: string): boolean =>
  !hasControlCharacters(name) && name.split('/').every((part) => !['', '.', '..'].includes(part))

/**
 * Creates `directory` with these files, and resolves with the names of the skipped files. The directory must be new,
 * because an existing one could contain a link to another place. Rejects with JGD_CONFLICT if the directory exists,
 * and with JGD_USAGE if writing fails.
 */
export async function saveFiles(
  directory: string,
  files: readonly ResultFile[],
): Promise<readonly string[]> {
  try {
    await mkdir(path.dirname(directory), { recursive: true })
    await mkdir(directory)
  } catch (error) {
    if (codeOf(error) !== 'EEXIST') throw writeError(directory, error)
    throw new JangadaError('JGD_CONFLICT', `${directory} exists, and is not replaced`, {
      hint: 'move it away, or choose another directory',
    })
  }
  const leftOut: string[] = []
  for (const file of files) {
    if (!isPlainPath(file.name) || !(await save(directory, file))) leftOut.push(file.name)
  }
  return leftOut
}

async function save(directory: string, { name, bytes }: ResultFile): Promise<boolean> {
  const file = path.join(directory, name)
  try {
    await mkdir(path.dirname(file), { recursive: true })
    await writeFile(file, bytes, { flag: 'wx' })
    return true
  } catch (error) {
    if (nameErrorCodes.has(codeOf(error))) return false
    // A truncated file must not be mistaken for the result.
    await rm(file, { force: true }).catch(() => undefined)
    throw writeError(file, error)
  }
}

const writeError = (file: string, cause: unknown): JangadaError =>
  new JangadaError('JGD_USAGE', `cannot write ${file}: ${describeError(cause)}`, {
    cause,
    hint: 'check the free space and the permissions',
  })
