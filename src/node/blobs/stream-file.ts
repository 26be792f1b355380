/** Streams a file of a disk, or a part of it, in bounded chunks. */
import { assert } from '../../base/assert.ts'
import { JangadaError } from '../../base/errors.ts'
import { closeOnFailure, type Disk, type DiskFile } from '../../ports/files/disk.ts'
import type { SharedChunks } from './shared-chunks.ts'

/**
 * Maximum size of a chunk, which also limits the memory that a slow reader occupies. Hashing or copying one chunk
 * blocks the event loop for much less than 5 ms.
 */
export const chunkBytesMax = 256 * 1024

/** The bytes from `start` (default 0) up to, but not including, `end` (default: the end of the file). */
export interface ByteRange {
  readonly start?: number
  readonly end?: number
}

export interface FileStream {
  /** The size of the whole file. */
  readonly size: number
  readonly start: number
  readonly end: number
  /** Can be iterated once. Closes the file when the iteration ends, even early. */
  readonly chunks: AsyncIterable<Uint8Array>
  /** For a caller that does not iterate `chunks`. Idempotent. */
  close(): Promise<void>
}

/**
 * Opens `path` for reading `range`. Throws `JGD_BAD_REQUEST` when the range does not lie within
 * the file, and `DiskError`. With `shared`, the file must never change, and the caller must not modify the chunks.
 */
export async function streamFile(
  disk: Disk,
  path: string,
  range: ByteRange,
  shared?: SharedChunks,
): Promise<FileStream> {
  const file = await disk.open(path, { create: false })
  return closeOnFailure(file, async () => {
    const size = await file.size()
    const { start = 0, end = size } = range
    if (!Number.isSafeInteger(start) || !Number.isSafeInteger(end) || start < 0 || start > end) {
      throw invalidRangeError(start, end, size)
    }
    if (end > size) throw invalidRangeError(start, end, size)
    const reader = shared?.open(path, file) ?? file
    let closed = false
    const close = async (): Promise<void> => {
      if (closed) return
      closed = true
      await reader.close()
    }
    return { size, start, end, chunks: readChunks(reader, start, end, close), close }
  })
}

/** The bytes from `start` up to, but not including, `end`. Calls `close` when the iteration ends, even early. */
export async function* readChunks(
  file: Pick<DiskFile, 'read'>,
  start: number,
  end: number,
  close?: () => Promise<void>,
): AsyncIterable<Uint8Array> {
  try {
    let at = start
    while (at < end) {
      // Chunks end at the same offsets wherever a range begins, so that readers can share them.
      const bytes = await file.read(at, Math.min(chunkBytesMax - (at % chunkBytesMax), end - at))
      assert(bytes.length > 0, 'a stored file keeps its size')
      yield bytes
      at += bytes.length
    }
  } finally {
    await close?.()
  }
}

function invalidRangeError(start: number, end: number, size: number): JangadaError {
  return new JangadaError(
    'JGD_BAD_REQUEST',
    `bytes ${start} to ${end} are outside the file, which has ${size} bytes`,
    {
      details: { size },
    },
  )
}
