/** Saves a snapshot or another download to a file, atomically. */
import { lstat, open } from 'node:fs/promises'
import path from 'node:path'
import { JangadaError } from '../../base/errors.ts'
import { withPartialFile } from '../../platform/files/partial-file.ts'
import { verifySnapshot, type SnapshotReport } from './snapshot-file.ts'
import { syncDirectory } from '../../platform/files/disk.ts'

/** Only the owner may read the file, because it has the cluster's secrets or a service's data. */
const fileMode = 0o600

type Chunks = AsyncIterable<Uint8Array>

/** Rejects like `saveFile`, and with JGD_WAL_DAMAGED if the received data is not a complete snapshot. */
export const saveSnapshot = (
  file: string,
  chunks: Chunks,
  options: { readonly replace: boolean },
) =>
  saveFile(file, options, async (writeAll, partialFile): Promise<SnapshotReport> => {
    await writeAll(chunks)
    return { ...(await verifySnapshot(partialFile)), path: file }
  })

/**
 * `fill` is called once the file is open. The file gets its final name only when `fill` has resolved and the content is
 * durable. Rejects with JGD_CONFLICT if the file exists; `replace` allows overwriting, but only of a regular file.
 * Rejects with JGD_DISK_FAILED if the file cannot be written. A failure leaves no partial file.
 */
export async function saveFile<T>(
  file: string,
  { replace }: { readonly replace: boolean },
  fill: (writeAll: (chunks: Chunks) => Promise<void>, partialFile: string) => Promise<T>,
): Promise<T> {
  const existing = await lstat(file).catch(() => undefined)
  if (existing?.isFile() === false) {
    throw new JangadaError('JGD_CONFLICT', `${file} exists, and is not a regular file`, {
      hint: 'give the name of a new file',
    })
  }
  if (!replace && existing !== undefined) {
    throw new JangadaError('JGD_CONFLICT', `${file} already exists`, {
      hint: 'use another file, or add --replace',
    })
  }
  try {
    const result = await withPartialFile(file, async (partialFile) => {
      const handle = await open(partialFile, 'wx', fileMode)
      const writeAll = async (chunks: Chunks): Promise<void> => {
        for await (const chunk of chunks) await handle.writeFile(chunk)
        await handle.sync()
      }
      try {
        return await fill(writeAll, partialFile)
      } finally {
        await handle.close()
      }
    })
    await syncDirectory(path.dirname(path.resolve(file)))
    return result
  } catch (error) {
    if (!(error instanceof Error) || !('code' in error) || error instanceof JangadaError)
      throw error
    throw new JangadaError('JGD_DISK_FAILED', `cannot write ${file}: ${String(error.code)}`, {
      hint: 'check the path, the free space and the permissions',
      cause: error,
    })
  }
}
