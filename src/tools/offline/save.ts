/** Saves a snapshot from a node to a file, atomically. */
import { lstat, open } from 'node:fs/promises'
import path from 'node:path'
import { JangadaError } from '../../base/errors.ts'
import { withPartialFile } from '../../platform/files/partial-file.ts'
import { verifySnapshot, type SnapshotReport } from './snapshot-file.ts'

/** Only the owner may read the file, because it contains everything that the cluster stores. */
const fileMode = 0o600

/**
 * Saves the snapshot. The file gets its final name only when it is complete, verified and durable. Rejects with
 * JGD_CONFLICT if the file exists; `replace` allows overwriting, but only of a regular file. Rejects with
 * JGD_WAL_DAMAGED if the received data is not a complete snapshot, and with JGD_DISK_FAILED if the file cannot be
 * written. A failure leaves no partial file.
 */
export async function saveSnapshot(
  file: string,
  chunks: AsyncIterable<Uint8Array>,
  { replace }: { readonly replace: boolean },
): Promise<SnapshotReport> {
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
    const report = await withPartialFile(file, async (partialFile) => {
      await write(partialFile, chunks)
      return verifySnapshot(partialFile)
    })
    await syncDirectory(path.dirname(path.resolve(file)))
    return { ...report, path: file }
  } catch (error) {
    if (!(error instanceof Error) || !('code' in error) || error instanceof JangadaError)
      throw error
    throw new JangadaError('JGD_DISK_FAILED', `cannot write ${file}: ${String(error.code)}`, {
      hint: 'check the path, the free space and the permissions',
      cause: error,
    })
  }
}

async function write(partialFile: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
  const handle = await open(partialFile, 'wx', fileMode)
  try {
    for await (const chunk of chunks) await handle.writeFile(chunk)
    await handle.sync()
  } finally {
    await handle.close()
  }
}

async function syncDirectory(directory: string): Promise<void> {
  const handle = await open(directory, 'r')
  try {
    await handle.sync()
  } finally {
    await handle.close()
  }
}
