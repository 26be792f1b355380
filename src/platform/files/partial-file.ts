/** Writes the output file of a command under a temporary name, so that the final name never has incomplete content. */
import { randomBytes } from 'node:crypto'
import { rmSync } from 'node:fs'
import { rename } from 'node:fs/promises'

/**
 * `write` creates `partialFile`, which then replaces `file`. The partial file is removed if `write` rejects, and also if
 * the process exits meanwhile, as it does at a second Ctrl-C. Only SIGKILL or a power cut leaves it behind.
 */
export async function withPartialFile<T>(
  file: string,
  write: (partialFile: string) => Promise<T>,
): Promise<T> {
  // The name is unique, because another run may write the same file at the same time.
  const partialFile = `${file}.${randomBytes(6).toString('hex')}.part`
  const remove = (): void => {
    try {
      rmSync(partialFile)
    } catch {
      // The file was renamed or never created. Other errors are ignored too, so that they do not hide the error from
      // `write`.
    }
  }
  process.once('exit', remove)
  try {
    const result = await write(partialFile)
    await rename(partialFile, file)
    return result
  } finally {
    process.off('exit', remove)
    remove()
  }
}
