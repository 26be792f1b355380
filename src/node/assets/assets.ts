/**
 * Boot files, stored by their digest in `assets/sha256/HEX`. `assets/images/NAME.json` lists the files of a system
 * image (the operating system for netbooted machines). Any node that has an image can boot machines with it.
 *
 * A file gets its final name only after its digest was checked and its bytes are durable. An image's record
 * is written after all its files. So every file and image that can be found is complete.
 */
import { assert } from '../../base/assert.ts'
import { fromUtf8, concat, utf8 } from '../../base/encoding/bytes.ts'
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import {
  isImageName,
  isSha256,
  manifestBytesMax,
  parseImageManifest,
} from '../../base/machines/image-manifest.ts'
import type { ImageFile, ImageManifest } from '../../base/machines/image-manifest.ts'
import type { ArchiveEntry, Unpack } from '../../ports/files/archive.ts'
import type { NewSha256, Sha256 } from '../../ports/digest.ts'
import { DiskError, makeDurableDirectory, replaceFile } from '../../ports/files/disk.ts'
import type { Disk, DiskFile } from '../../ports/files/disk.ts'
import { SharedChunks } from './shared-chunks.ts'
import { chunkBytesMax, streamFile } from './stream-file.ts'
import type { ByteRange, FileStream } from './stream-file.ts'

/** The directory of all boot files on the node's disk. */
const root = 'assets'
const filesDirectory = `${root}/sha256`
const imagesDirectory = `${root}/images`
/**
 * The files of an unfinished import. The directory is emptied when the next import begins or the node
 * starts.
 */
const incomingDirectory = `${root}/incoming`
/** Unfinished copies of files from other nodes. An interrupted copy resumes from its partial file. */
const partialDirectory = `${root}/partial`

/**
 * A file is synced each time this many bytes have been written. Otherwise the disk would write the whole file at the
 * end, and a sync of the member's log would have to wait for it.
 */
const syncEveryBytes = 8 * 1024 * 1024

/** Boot files must leave this much disk space free, because the member's log needs it. */
const reservedBytes = 256 * 1024 * 1024

/**
 * Maximum number of images on a node. An import under an existing name replaces that image, and so does not add one.
 */
export const imagesMax = 16

export interface StoredImage {
  /** The SHA-256 of the archive that the image was imported from. */
  readonly sha256: string
  readonly manifest: ImageManifest
  /** The image was imported on this node, and the cluster has no record of it yet. */
  readonly isNew?: true
  /** The wall-clock time of the import. Only set together with `isNew`. */
  readonly importedMs?: number
}

export interface AssetsEnvironment {
  readonly disk: Disk
  readonly newSha256: NewSha256
  readonly unpack: Unpack
  readonly wallMs: () => number
}

export interface ImportProgress {
  /** The file that is being stored. `bytesDone` of its `bytesTotal` are written. */
  readonly file: string
  readonly bytesDone: number
  readonly bytesTotal: number
}

export interface ImportOptions {
  /** Must satisfy `isImageName`. */
  readonly name?: string | undefined
  readonly onProgress?: (progress: ImportProgress) => void
}

export class Assets {
  readonly #environment: AssetsEnvironment
  readonly #sharedChunks = new SharedChunks()
  /** Invariant: true exactly while `importImage` runs. Two imports would share the incoming directory. */
  #isImporting = false
  /** Resolves when the most recently queued change of the image records has ended. Never rejects. */
  #lastChange: Promise<void> = Promise.resolve()

  private constructor(environment: AssetsEnvironment) {
    this.#environment = environment
  }

  /** Creates the directories, and removes what an interrupted import has left. */
  static async open(environment: AssetsEnvironment): Promise<Assets> {
    const { disk } = environment
    for (const directory of [filesDirectory, imagesDirectory, partialDirectory]) {
      await makeDurableDirectory(disk, directory)
    }
    await disk.remove(incomingDirectory)
    return new Assets(environment)
  }

  /**
   * Imports the image that `archive` contains, if the archive's SHA-256 is `sha256` and every file matches
   * the manifest. `name` replaces the name in the manifest. An image of the same name is replaced; its files stay
   * until `removeFiles`, so that machines that are booting from it can finish.
   *
   * Throws `JGD_DIGEST_MISMATCH` or `JGD_IMAGE_FORMAT` for a wrong or broken archive, `JGD_TOO_MANY` beyond
   * `imagesMax`, `JGD_CONFLICT` while another import runs, `JGD_DISK_FULL`, and `DiskError`. In these cases nothing
   * is left behind.
   */
  async importImage(
    archive: AsyncIterable<Uint8Array>,
    sha256: string,
    options: ImportOptions = {},
  ): Promise<StoredImage> {
    if (!isSha256(sha256)) {
      throw new JangadaError('JGD_BAD_REQUEST', 'a SHA-256 must have 64 lower-case hex digits', {
        hint: 'use the checksum that the publisher of the image gives, not one that you compute from your copy',
      })
    }
    if (this.#isImporting) {
      throw new JangadaError('JGD_CONFLICT', 'another image is being imported', {
        hint: 'wait until that import has ended',
      })
    }
    this.#isImporting = true
    try {
      await makeDurableDirectory(this.#environment.disk, incomingDirectory)
      const manifest = await this.#receive(archive, sha256, options)
      await this.#moveToFinalPlace(manifest)
      const importedMs = this.#environment.wallMs()
      const image: StoredImage = { sha256, manifest, isNew: true, importedMs }
      await this.#changeRecords(() => this.#writeRecord(image))
      return image
    } finally {
      this.#isImporting = false
      await this.#environment.disk.remove(incomingDirectory)
    }
  }

  /** All images, sorted by name. */
  async images(): Promise<readonly StoredImage[]> {
    const images: StoredImage[] = []
    for (const name of await this.#environment.disk.list(imagesDirectory)) {
      // Skip the temporary file of a record that was being replaced when the power failed. The old record is
      // still complete.
      if (!name.endsWith('.json')) continue
      images.push(decodeRecord(await this.#environment.disk.readFile(`${imagesDirectory}/${name}`)))
    }
    return images
  }

  /** The image called `name`, or undefined. */
  async image(name: string): Promise<StoredImage | undefined> {
    const path = recordPath(name)
    if (!isImageName(name) || !(await this.#environment.disk.exists(path))) return undefined
    return decodeRecord(await this.#environment.disk.readFile(path))
  }

  /**
   * Writes the local record of one of the cluster's images, replacing any image with the same name. All files of the
   * image must already be on this node. Does nothing if the name belongs to a different local image that is still
   * `isNew`.
   */
  putImage(image: StoredImage): Promise<void> {
    return this.#changeRecords(async () => {
      const current = await this.image(image.manifest.name)
      if (current?.isNew === true && current.sha256 !== image.sha256) return
      await this.#writeRecord(image)
    })
  }

  /** Removes the image, but not its files: a machine may still download them. */
  removeImage(name: string): Promise<void> {
    return this.#changeRecords(async () => {
      await this.#environment.disk.remove(recordPath(name))
      await this.#environment.disk.syncDirectory(imagesDirectory)
    })
  }

  #writeRecord(image: StoredImage): Promise<void> {
    return replaceFile(this.#environment.disk, recordPath(image.manifest.name), encodeRecord(image))
  }

  /** Serializes the changes of the image records. */
  #changeRecords(change: () => Promise<void>): Promise<void> {
    const result = this.#lastChange.then(change)
    this.#lastChange = result.catch(() => undefined)
    return result
  }

  /** The digests of all complete files, sorted. */
  files(): Promise<readonly string[]> {
    return this.#environment.disk.list(filesDirectory)
  }

  /** Removes `files`, and the partial copies of all files that are not in `wanted`. */
  async removeFiles(files: readonly string[], wanted: ReadonlySet<string>): Promise<void> {
    const { disk } = this.#environment
    for (const sha256 of files) await disk.remove(filePath(sha256))
    if (files.length > 0) await disk.syncDirectory(filesDirectory)
    for (const sha256 of await disk.list(partialDirectory)) {
      if (!wanted.has(sha256)) await disk.remove(partialPath(sha256))
    }
  }

  /**
   * Stores a file. `read` must return the file's bytes from the given offset on. If an earlier call was interrupted,
   * this one continues after the bytes that are on the disk. `onProgress` gets the number of bytes stored so far.
   * Rejects with JGD_DIGEST_MISMATCH, JGD_DISK_FULL, `DiskError`, or the errors of `read`. Only one call may run at a
   * time.
   */
  async receiveFile(
    { name, sha256, size }: ImageFile,
    read: (offset: number) => AsyncIterable<Uint8Array>,
    onProgress: (bytes: number) => Promise<void>,
  ): Promise<void> {
    const { disk, newSha256 } = this.#environment
    const path = partialPath(sha256)
    const file = await disk.open(path, { create: !(await disk.exists(path)) })
    try {
      const digest = newSha256()
      let offset = 0
      const stored = Math.min(await file.size(), size)
      await this.#requireSpace(size - stored)
      while (offset < stored) {
        const bytes = await file.read(offset, Math.min(chunkBytesMax, stored - offset))
        digest.update(bytes)
        offset += bytes.length
      }
      const onWritten = async (end: number): Promise<void> => onProgress(end)
      // The previous attempt may have been interrupted after it wrote the last byte.
      const chunks = offset === size ? noChunks() : read(offset)
      const end = await writeChunks(file, offset, chunks, { size, digest, onWritten })
      if (end < size) {
        const message = `the other node sent ${end} of ${size} bytes of ${name}`
        throw new JangadaError('JGD_OUTCOME_UNKNOWN', message)
      }
      checkDigest(name, digest.digestHex(), sha256)
    } catch (error) {
      await file.close()
      // A partial copy with wrong bytes must not be continued, and a full disk needs the space.
      const isUseless = isJangadaError(error, 'JGD_DIGEST_MISMATCH') || error instanceof DiskError
      if (isUseless) await disk.remove(path)
      throw error
    }
    await file.close()
    await disk.rename(path, filePath(sha256))
    await disk.syncDirectory(filesDirectory)
  }

  /** The size of a stored file, or undefined when this node does not have it. */
  async stat(sha256: string): Promise<{ size: number } | undefined> {
    if (!isSha256(sha256) || !(await this.#environment.disk.exists(filePath(sha256)))) {
      return undefined
    }
    const file = await this.#environment.disk.open(filePath(sha256), { create: false })
    try {
      return { size: await file.size() }
    } finally {
      await file.close()
    }
  }

  /**
   * Opens a stored file, or a `range` of it. Throws `JGD_ASSET_MISSING` when this node does not have the
   * file, and `JGD_BAD_REQUEST` for a range outside it. The caller must iterate `chunks` or call `close`.
   */
  async open(sha256: string, range: ByteRange = {}): Promise<FileStream> {
    if (!isSha256(sha256) || !(await this.#environment.disk.exists(filePath(sha256)))) {
      throw new JangadaError('JGD_ASSET_MISSING', `this node has no file with sha256 ${sha256}`, {
        hint: '"jangada image ls" shows which nodes have which image',
      })
    }
    return await streamFile(this.#environment.disk, filePath(sha256), range, this.#sharedChunks)
  }

  /** Reads the whole archive into the incoming directory, and verifies the manifest and all digests. */
  async #receive(
    archive: AsyncIterable<Uint8Array>,
    sha256: string,
    { name, onProgress = () => undefined }: ImportOptions,
  ): Promise<ImageManifest> {
    const archiveDigest = this.#environment.newSha256()
    let isFullyRead = false
    async function* hashed(): AsyncIterable<Uint8Array> {
      for await (const bytes of archive) {
        archiveDigest.update(bytes)
        yield bytes
      }
      isFullyRead = true
    }
    const entries = this.#environment.unpack(hashed())[Symbol.asyncIterator]()
    try {
      const first = await entries.next()
      if (first.done === true || first.value.name !== 'manifest.json') {
        throw new JangadaError('JGD_IMAGE_FORMAT', 'the archive does not start with manifest.json')
      }
      const packed = parseImageManifest(await readText(first.value))
      const manifest = { ...packed, name: name ?? packed.name }
      await this.#requireBelowImageLimit(manifest.name)
      await this.#requireSpace(manifest.files.reduce((sum, { size }) => sum + size, 0))
      for (const file of manifest.files) {
        await this.#receiveFile(await entries.next(), file, onProgress)
      }
      const extra = await entries.next()
      if (extra.done !== true) {
        throw new JangadaError('JGD_IMAGE_FORMAT', `the manifest does not name ${extra.value.name}`)
      }
      // If the unpacker has left bytes unread, the digest would not cover the whole archive.
      if (!isFullyRead)
        throw new JangadaError('JGD_IMAGE_FORMAT', 'the archive has data after its end')
      checkDigest('the archive', archiveDigest.digestHex(), sha256)
      return manifest
    } finally {
      await entries.return?.(undefined)
    }
  }

  async #receiveFile(
    entry: IteratorResult<ArchiveEntry>,
    file: ImageFile,
    onProgress: (progress: ImportProgress) => void,
  ): Promise<void> {
    if (entry.done === true || entry.value.name !== file.name || entry.value.size !== file.size) {
      throw new JangadaError(
        'JGD_IMAGE_FORMAT',
        `the archive has no ${file.name} of ${file.size} bytes at the position that the manifest gives`,
      )
    }
    const target = await this.#environment.disk.open(`${incomingDirectory}/${file.name}`, {
      create: true,
    })
    try {
      const digest = this.#environment.newSha256()
      const onWritten = async (bytesDone: number): Promise<void> =>
        onProgress({ file: file.name, bytesDone, bytesTotal: file.size })
      const { size } = file
      await writeChunks(target, 0, entry.value.content, { size, digest, onWritten })
      checkDigest(file.name, digest.digestHex(), file.sha256)
    } finally {
      await target.close()
    }
  }

  async #requireBelowImageLimit(name: string): Promise<void> {
    const names = (await this.images()).map((image) => image.manifest.name)
    if (names.includes(name) || names.length < imagesMax) return
    throw new JangadaError('JGD_TOO_MANY', `this node has ${imagesMax} images already`, {
      hint: 'remove an unused image: jangada image rm NAME',
    })
  }

  async #requireSpace(bytes: number): Promise<void> {
    const freeBytes = await this.#environment.disk.freeBytes()
    if (freeBytes >= bytes + reservedBytes) return
    const mebibytes = (value: number): number => Math.ceil(value / (1024 * 1024))
    throw new JangadaError(
      'JGD_DISK_FULL',
      `boot files need ${mebibytes(bytes)} MiB, and the disk must keep ${mebibytes(reservedBytes)} MiB free, ` +
        `but only ${mebibytes(freeBytes)} MiB are free`,
      {
        hint: 'free space on the disk of the state directory, or delete images: jangada image rm NAME',
      },
    )
  }

  /** Moves the received files to their final place. */
  async #moveToFinalPlace(manifest: ImageManifest): Promise<void> {
    const { disk } = this.#environment
    for (const file of manifest.files) {
      await disk.rename(`${incomingDirectory}/${file.name}`, filePath(file.sha256))
    }
    await disk.syncDirectory(filesDirectory)
  }
}

async function* noChunks(): AsyncGenerator<Uint8Array> {
  // Yields nothing, because the file is already complete.
}

interface WriteOptions {
  /** The number of bytes that the whole file has. */
  readonly size: number
  readonly digest: Sha256
  /** Called after each chunk, with the offset of its end. */
  readonly onWritten: (end: number) => Promise<void>
}

/** Writes the chunks from `start` on, and syncs them. Resolves with the offset of their end. */
async function writeChunks(
  file: DiskFile,
  start: number,
  chunks: AsyncIterable<Uint8Array>,
  { size, digest, onWritten }: WriteOptions,
): Promise<number> {
  let end = start
  let syncedEnd = start
  for await (const bytes of chunks) {
    if (end + bytes.length > size) {
      throw new JangadaError('JGD_DIGEST_MISMATCH', `the file has more than ${size} bytes`)
    }
    digest.update(bytes)
    await file.write(end, bytes)
    end += bytes.length
    if (end - syncedEnd >= syncEveryBytes) {
      await file.sync()
      syncedEnd = end
    }
    await onWritten(end)
  }
  await file.sync()
  return end
}

/** The path of a stored file in the state directory. */
export const filePath = (sha256: string): string => `${filesDirectory}/${sha256}`
const partialPath = (sha256: string): string => `${partialDirectory}/${sha256}`
const recordPath = (name: string): string => `${imagesDirectory}/${name}.json`

const encodeRecord = (image: StoredImage): Uint8Array => utf8(`${JSON.stringify(image, null, 2)}\n`)

function decodeRecord(bytes: Uint8Array): StoredImage {
  const record = JSON.parse(fromUtf8(bytes)) as StoredImage
  assert(isSha256(record.sha256), 'an image record has the digest of its archive')
  return { ...record, manifest: parseImageManifest(JSON.stringify(record.manifest)) }
}

async function readText(entry: ArchiveEntry): Promise<string> {
  if (entry.size > manifestBytesMax) {
    throw new JangadaError('JGD_IMAGE_FORMAT', `a manifest has at most ${manifestBytesMax} bytes`)
  }
  const parts: Uint8Array[] = []
  for await (const bytes of entry.content) parts.push(bytes)
  return fromUtf8(concat(parts))
}

function checkDigest(what: string, actual: string, expected: string): void {
  if (actual === expected) return
  throw new JangadaError('JGD_DIGEST_MISMATCH', `${what} has sha256 ${actual}, not ${expected}`, {
    hint: 'the file was changed or truncated during the transfer: download it again',
  })
}
