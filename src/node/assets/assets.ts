/**
 * Boot files, stored by their digest in `assets/sha256/HEX`. `assets/images/NAME.json` lists the files of a system
 * image. Any node that has an image can boot machines with it.
 *
 * An image's record is written after all its files. So every image that can be found is complete.
 */
import { serialQueue } from '../../base/concurrency/serial-queue.ts'
import { assert } from '../../base/assert.ts'
import { fromUtf8, concat, utf8 } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import {
  isImageName,
  isSha256,
  manifestBytesMax,
  parseImageManifest,
} from '../../base/machines/image-manifest.ts'
import type { ImageManifest } from '../../base/machines/image-manifest.ts'
import { importedName } from '../../core/upgrade/image-versions.ts'
import type { ArchiveEntry, Unpack } from '../../ports/files/archive.ts'
import type { NewSha256 } from '../../ports/digest.ts'
import { type Disk, makeDurableDirectory, replaceFile } from '../../ports/files/disk.ts'
import { type AddFile, BlobFiles } from '../blobs/blob-files.ts'
import { SharedChunks } from '../blobs/shared-chunks.ts'
import type { ByteRange, FileStream } from '../blobs/stream-file.ts'
import { checkDigest, hashed } from '../blobs/verify.ts'

/** The directory of all boot files on the node's disk. */
const root = 'assets'
const filesDirectory = `${root}/sha256`
const imagesDirectory = `${root}/images`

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

export interface ImportOptions {
  /** Must satisfy `isImageName`. */
  readonly name?: string | undefined
}

export class Assets {
  readonly files: BlobFiles
  readonly #environment: AssetsEnvironment
  readonly #sharedChunks = new SharedChunks()
  /** Invariant: true exactly while an import runs. Two imports could exceed `imagesMax`, or fill the disk. */
  #isImporting = false
  /** Serializes the changes of the image records. */
  readonly #changeRecords = serialQueue()

  constructor(environment: AssetsEnvironment) {
    this.#environment = environment
    this.files = new BlobFiles(environment.disk, filesDirectory, environment.newSha256)
  }

  static async open(environment: AssetsEnvironment): Promise<Assets> {
    const assets = new Assets(environment)
    await assets.prepare()
    return assets
  }

  /** Creates the directories, and removes what an interrupted import has left. */
  async prepare(): Promise<void> {
    await makeDurableDirectory(this.#environment.disk, imagesDirectory)
    await this.files.prepare()
  }

  /**
   * Imports the image that `archive` contains, if the archive's SHA-256 is `sha256` and every file matches
   * the manifest. `name` replaces the name in the manifest, and `importedName` adds the architecture.
   * An image of the same name is replaced; its files stay
   * until they are removed separately, so that machines that are booting from it can finish.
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
    return this.#importAlone(sha256, async () => {
      const manifest = await this.files.receiveAll((add) =>
        this.#receive(archive, sha256, options, add),
      )
      const importedMs = this.#environment.wallMs()
      const image: StoredImage = { sha256, manifest, isNew: true, importedMs }
      await this.#changeRecords(() => this.#writeRecord(image))
      return image
    })
  }

  /** Like `importImage`, but stores only the files, and so replaces no image. */
  importFiles(
    archive: AsyncIterable<Uint8Array>,
    sha256: string,
    name: string,
  ): Promise<ImageManifest> {
    return this.#importAlone(sha256, () =>
      this.files.receiveAll((add) => this.#receive(archive, sha256, { name }, add)),
    )
  }

  async #importAlone<T>(sha256: string, work: () => Promise<T>): Promise<T> {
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
      return await work()
    } finally {
      this.#isImporting = false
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

  async #writeRecord(image: StoredImage): Promise<void> {
    await this.prepare()
    await replaceFile(this.#environment.disk, recordPath(image.manifest.name), encodeRecord(image))
  }

  /** The size of a stored file, or undefined when this node does not have it. */
  async stat(sha256: string): Promise<{ size: number } | undefined> {
    const stream = await this.files.open(sha256, {})
    await stream?.close()
    return stream && { size: stream.size }
  }

  /**
   * Opens a stored file, or a `range` of it. Throws `JGD_ASSET_MISSING` when this node does not have the
   * file, and `JGD_BAD_REQUEST` for a range outside it. The caller must iterate `chunks` or call `close`.
   */
  async open(sha256: string, range: ByteRange = {}): Promise<FileStream> {
    const stream = await this.files.open(sha256, range, this.#sharedChunks)
    if (stream !== undefined) return stream
    throw new JangadaError('JGD_ASSET_MISSING', `this node has no file with sha256 ${sha256}`, {
      hint: '"jangada boot image ls" shows which nodes have which image',
    })
  }

  /** Passes the archive's files to `add`, and verifies the manifest and all digests. */
  async #receive(
    archive: AsyncIterable<Uint8Array>,
    sha256: string,
    { name }: ImportOptions,
    add: AddFile,
  ): Promise<ImageManifest> {
    const archiveDigest = this.#environment.newSha256()
    let isFullyRead = false
    async function* read(): AsyncIterable<Uint8Array> {
      yield* hashed(archive, archiveDigest)
      isFullyRead = true
    }
    const entries = this.#environment.unpack(read())[Symbol.asyncIterator]()
    try {
      const first = await entries.next()
      if (first.done === true || first.value.name !== 'manifest.json') {
        throw new JangadaError('JGD_IMAGE_FORMAT', 'the archive does not start with manifest.json')
      }
      const packed = parseImageManifest(await readText(first.value))
      const manifest = { ...packed, name: importedName(packed, name ?? packed.name) }
      await this.#requireBelowImageLimit(manifest.name)
      await this.files.requireSpace(manifest.files.reduce((sum, { size }) => sum + size, 0))
      for (const file of manifest.files) {
        const entry = await entries.next()
        if (
          entry.done === true ||
          entry.value.name !== file.name ||
          entry.value.size !== file.size
        ) {
          throw new JangadaError(
            'JGD_IMAGE_FORMAT',
            `the archive has no ${file.name} of ${file.size} bytes at the position that the manifest gives`,
          )
        }
        await add(entry.value.content, file)
      }
      const extra = await entries.next()
      if (extra.done !== true) {
        throw new JangadaError('JGD_IMAGE_FORMAT', `the manifest does not name ${extra.value.name}`)
      }
      // If the unpacker has left bytes unread, the digest would not cover the whole archive.
      if (!isFullyRead)
        throw new JangadaError('JGD_IMAGE_FORMAT', 'the archive has data after its end')
      checkDigest({ name: 'the archive', sha256 }, archiveDigest)
      return manifest
    } finally {
      await entries.return?.(undefined)
    }
  }

  async #requireBelowImageLimit(name: string): Promise<void> {
    const names = (await this.images()).map((image) => image.manifest.name)
    if (names.includes(name) || names.length < imagesMax) return
    throw new JangadaError('JGD_TOO_MANY', `this node has ${imagesMax} images already`, {
      hint: 'remove an unused image: jangada boot image rm NAME',
    })
  }
}

/** The path of a stored file in the state directory. */
export const filePath = (sha256: string): string => `${filesDirectory}/${sha256}`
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
