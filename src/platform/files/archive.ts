/** Reads and writes `.tar.zst` and `.zst` files as streams. No file is ever held in memory as a whole. */
import { createReadStream, createWriteStream } from 'node:fs'
import { type FileHandle, open, rename } from 'node:fs/promises'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { constants, createZstdCompress, createZstdDecompress } from 'node:zlib'
import { extract, type Header, type Pack, pack } from 'tar-stream'
import { JangadaError } from '../../base/errors.ts'
import type { ArchiveEntry } from '../../ports/files/archive.ts'

/**
 * The size of zstd's output chunks in bytes. Each chunk is a task for the thread pool, and the default is only 16 KiB.
 */
const chunkSize = 256 * 1024

/**
 * Yields the files of a `.tar.zst`, in their order. The caller must read each entry's content to its end
 * before it asks for the next entry; leaving the loop early closes everything. Rejects with
 * `JGD_IMAGE_FORMAT` when the bytes are not a `.tar.zst`, or when it contains anything but regular files.
 * Errors of `source` pass through unchanged.
 */
export async function* readTarZstd(source: AsyncIterable<Uint8Array>): AsyncIterable<ArchiveEntry> {
  const entries = extract()
  let sourceError: unknown
  const sourceWithErrors = async function* (): AsyncIterable<Uint8Array> {
    try {
      yield* source
    } catch (error) {
      sourceError = error
      throw error
    }
  }
  const unpacking = pipeline(
    Readable.from(sourceWithErrors()),
    createZstdDecompress({ chunkSize }),
    entries,
  )
  // The loop below gets the same error. This handler prevents an unhandled rejection.
  unpacking.catch(() => undefined)
  try {
    for await (const entry of entries) {
      if (entry.header.type !== 'file') {
        throw invalidArchiveError(
          `${entry.header.name} has the type ${entry.header.type ?? 'unknown'}`,
        )
      }
      yield {
        name: entry.header.name,
        size: entry.header.size ?? 0,
        content: entry as AsyncIterable<Uint8Array>,
      }
    }
    await unpacking
  } catch (error) {
    if (sourceError !== undefined) throw sourceError
    throw error instanceof JangadaError
      ? error
      : invalidArchiveError('the file cannot be unpacked', error)
  }
}

function invalidArchiveError(problem: string, cause?: unknown): JangadaError {
  return new JangadaError(
    'JGD_IMAGE_FORMAT',
    `the file is not an archive of regular files: ${problem}`,
    {
      hint: 'use the .tar.zst file that "jangada boot image build" creates',
      ...(cause === undefined ? {} : { cause }),
    },
  )
}

export interface FileToPack {
  readonly name: string
  readonly size: number
  readonly from: { readonly path: string } | { readonly bytes: Uint8Array }
}

/**
 * Writes `files` as a `.tar.zst`. Owners and times are left out, so that the same files give the same
 * archive. The files of an image are compressed already, so a low compression level is enough and saves time.
 */
export async function writeTarZstd(
  path: string,
  files: readonly FileToPack[],
  signal?: AbortSignal,
): Promise<void> {
  const archive = pack()
  const written = pipeline(
    archive,
    createZstdCompress({ chunkSize, params: { [constants.ZSTD_c_compressionLevel]: 1 } }),
    createWriteStream(path),
    { signal },
  )
  const packed = packFiles(archive, files)
  // A failure in either packing or writing aborts the other. Wait for `written` first: the file is then closed, and the
  // caller can remove it.
  packed.catch((error: unknown) => archive.destroy(error as Error))
  await written
  await packed
}

/**
 * Adds an entry whose content is in memory. If the archive is destroyed while the entry waits for its reader, the entry
 * gets the error too, which must not end the process.
 */
export function addEntry(archive: Pack, header: EntryHeader, content: string | Buffer): void {
  archive.entry(header, content).on('error', () => undefined)
}

export type EntryHeader = Partial<Header> & Pick<Header, 'name'>

async function packFiles(archive: Pack, files: readonly FileToPack[]): Promise<void> {
  for (const file of files) {
    const entry = archive.entry({
      name: file.name,
      size: file.size,
      mode: 0o644,
      mtime: new Date(0),
    })
    const content =
      'path' in file.from
        ? createReadStream(file.from.path, { highWaterMark: 256 * 1024 })
        : Readable.from([file.from.bytes])
    await pipeline(content, entry)
  }
  archive.finalize()
}

/** Level 6 would make the compressed `jangada` binary about 4 % smaller, but would take almost twice as long. */
const fileCompression = {
  [constants.ZSTD_c_compressionLevel]: 4,
  [constants.ZSTD_c_enableLongDistanceMatching]: 1,
  [constants.ZSTD_c_windowLog]: 24,
  // With a checksum, unpacking fails if the file was damaged on this machine's disk.
  [constants.ZSTD_c_checksumFlag]: 1,
}
/** After each chunk, compression pauses for this multiple of the time that the chunk took. */
const pauseFactor = 4
/**
 * The file is synced in steps, as in `node/assets`, so that a sync of the Raft log never waits for the whole file to be
 * flushed.
 */
const syncEveryBytes = 8 * 1024 * 1024

/**
 * Writes a compressed copy of the file `from`. The file `to` exists only when it is complete. This process runs at a
 * higher priority than containers, so compression is throttled to a fifth of one processor. Rejects when `signal`
 * aborts.
 */
export async function compressFile(from: string, to: string, signal: AbortSignal): Promise<void> {
  const part = `${to}.part`
  const target = await open(part, 'w')
  try {
    await pipeline(
      createReadStream(from, { highWaterMark: 256 * 1024 }),
      (chunks: AsyncIterable<Uint8Array>) => withPauses(chunks, signal),
      createZstdCompress({ chunkSize, params: fileCompression }),
      (chunks: AsyncIterable<Uint8Array>) => writeSynced(target, chunks),
      { signal },
    )
  } finally {
    await target.close()
  }
  await rename(part, to)
}

async function* withPauses(
  chunks: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  for await (const chunk of chunks) {
    const startMs = performance.now()
    // `yield` returns when the compressor has accepted the chunk.
    yield chunk
    await sleep((performance.now() - startMs) * pauseFactor, undefined, { signal })
  }
}

async function writeSynced(target: FileHandle, chunks: AsyncIterable<Uint8Array>): Promise<void> {
  let unsyncedBytes = 0
  for await (const chunk of chunks) {
    await target.writeFile(chunk)
    unsyncedBytes += chunk.length
    if (unsyncedBytes < syncEveryBytes) continue
    await target.datasync()
    unsyncedBytes = 0
  }
  await target.sync()
}
