/**
 * Keeps the cluster's system images on the nodes that boot machines. The record of an image lists its files by digest.
 * Each boot node copies the files that it lacks from other nodes, one at a time, and lists the files that it has in its
 * own record. A boot node also copies the `jangada` binaries of the other boot nodes. A machine that got its boot
 * script from another node can then continue its downloads here, even while the nodes run different versions. In a mixed
 * cluster, it also copies the stored binaries of all architectures.
 */
import { CoalescedTask } from '../../base/concurrency/coalesced-task.ts'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import type { MachineId } from '../../base/ids.ts'
import type { ImageFile, ImageManifest } from '../../base/machines/image-manifest.ts'
import {
  hasFile,
  partitionUnusedFiles,
  type UnusedFile,
  wantedFiles,
} from '../../core/netboot/boot-files.ts'
import { bootFiles, storedBinaries, systemImages } from '../../core/records/keyspace.ts'
import type { BootFilesRecord, SystemImageRecord } from '../../core/records/schemas/boot.ts'
import type { StoredBinariesRecord } from '../../core/records/schemas/upgrade.ts'
import type { Clock, Timer } from '../../ports/clock.ts'
import type { Entropy } from '../../ports/entropy.ts'
import { FailureWarning, type Log } from '../../ports/log.ts'
import type { Transfers } from '../blobs/transfers.ts'
import { follow } from '../cluster-state/follow.ts'
import { commitAndAwaitApplied, readRecord, unchanged } from '../cluster-state/record-access.ts'
import { RecordView } from '../cluster-state/record-view.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import { afterUpload } from './after-upload.ts'
import type { Assets, StoredImage } from './assets.ts'
import { readImageRecord } from './image-record.ts'

export interface FileContent {
  readonly size: number
  /** The bytes from `start` up to, but not including, `end`. */
  readonly open: (range: {
    readonly start: number
    readonly end: number
  }) => AsyncIterable<Uint8Array>
}

export interface FileWithDigest extends FileContent {
  /** 64 lower-case hex digits. */
  readonly sha256: string
}

/** The program that a boot node runs. Every machine of its architecture that boots from it runs the same program. */
export interface NodeBinary extends FileWithDigest {
  /**
   * Returns a zstd-compressed copy of the binary with the digest `sha256`: this node's own, or another node's that is
   * stored here. The first call starts the compression. Returns undefined until the copy is complete.
   */
  readonly compressed?: (sha256: string) => FileWithDigest | undefined
}

export interface ImageCopiesOptions {
  readonly machineId: MachineId
  readonly assets: Assets
  readonly store: Pick<StoreAccess, 'range' | 'watch' | 'transact' | 'view'>
  readonly transfers: Pick<Transfers, 'serve' | 'download'>
  readonly clock: Clock
  readonly entropy: Entropy
  readonly log: Log
  readonly signal: AbortSignal
}

/** The pause after a copy that failed. A change of the records triggers a retry at once. */
const retryMs = 5000
/**
 * How many times the node announces its progress while it copies one file. Each announcement is a write to the store.
 */
const announcementsPerFile = 10

export class ImageCopies {
  readonly #options: ImageCopiesOptions
  readonly #images: RecordView<SystemImageRecord, [string]>
  readonly #nodes: RecordView<BootFilesRecord, [string]>
  readonly #binaries: RecordView<StoredBinariesRecord, ['stored']>
  readonly #syncTask = new CoalescedTask(() => this.#sync())
  #retryTimer: Timer | undefined
  /** Undefined while this node does not follow the records. */
  #following: AbortController | undefined
  #storesAllImages = false
  /** Undefined while this node boots no machines. */
  #binary: NodeBinary | undefined
  #unused: readonly UnusedFile[] = []
  /** The file that is being copied, with the number of its bytes that are here. */
  #copying: BootFilesRecord['copying']
  readonly #warning: FailureWarning
  /** The last record that this node wrote, as JSON. */
  #announced: string | undefined

  constructor(options: ImageCopiesOptions) {
    this.#options = options
    this.#warning = new FailureWarning(options.log)
    const request = (): void => this.#syncTask.request()
    this.#images = new RecordView(systemImages, request)
    this.#nodes = new RecordView(bootFiles, request)
    this.#binaries = new RecordView(storedBinaries, request)
    const open = (sha256: string, offset: number) => this.openFile(sha256, offset)
    options.transfers.serve('boot-file', { open, sharesBandwidth: true })
  }

  /**
   * Announces the files that are on this node's disk. They may have been imported while the node was down. Never
   * rejects.
   */
  async start(): Promise<void> {
    try {
      if ((await this.#options.assets.files.list()).length > 0) this.#follow()
    } catch (error) {
      this.#options.log.warn('cannot read the system images', { cause: describeError(error) })
    }
  }

  /**
   * Stops following the records of images, which a restricted worker may not read. `start` and the methods below resume
   * it.
   */
  pause(): void {
    this.#following?.abort()
    this.#following = undefined
  }

  /** From now on, this node stores all images of the cluster. */
  storeAllImages(): void {
    this.#storesAllImages = true
    this.#follow()
    this.#syncTask.request()
  }

  /** From now on, this node boots machines with `binary`, and stores all images of the cluster. */
  bootMachines(binary: NodeBinary): void {
    this.#binary = binary
    this.storeAllImages()
  }

  /**
   * Imports an image into the cluster. `name` replaces the name in its manifest. Rejects like `Assets.importImage`, or
   * with JGD_NO_QUORUM when no leader is elected in time for the image's record. This node then writes the record
   * later.
   */
  async import(
    archive: AsyncIterable<Uint8Array>,
    sha256: string,
    name?: string,
  ): Promise<StoredImage> {
    const image = await this.#options.assets.importImage(archive, sha256, { name })
    this.#follow()
    try {
      const publish = () => this.#publish(image, { replacesNewer: true })
      await afterUpload(this.#options.clock, publish, { isIdempotent: true })
    } catch (error) {
      if (!isJangadaError(error)) throw error
      throw new JangadaError(error.code, `only this node has the image: ${error.message}`, {
        hint: 'do not import it again: this node tells the others about it as soon as it can',
        cause: error,
      })
    }
    this.#syncTask.request()
    return image
  }

  /**
   * Stores a file, and offers it to the boot nodes. The file is deleted later unless a record names it. Rejects like
   * `BlobFiles.receive`.
   */
  async storeFile(chunks: AsyncIterable<Uint8Array>, file: Omit<ImageFile, 'name'>): Promise<void> {
    await this.#options.assets.files.receive(chunks, file)
    this.#follow()
    this.#syncTask.request()
  }

  /** Like `storeFile`, for the files of an image. The caller writes its record. Rejects like `Assets.importImage`. */
  async storeImageFiles(
    archive: AsyncIterable<Uint8Array>,
    sha256: string,
    name: string,
  ): Promise<ImageManifest> {
    const manifest = await this.#options.assets.importFiles(archive, sha256, name)
    // An earlier upload may have left the same files, which must not expire before the record is written.
    this.#unused = this.#unused.filter(
      (each) => !manifest.files.some((file) => file.sha256 === each.sha256),
    )
    this.#follow()
    this.#syncTask.request()
    return manifest
  }

  /** The bytes from `start` on. Undefined if this node does not have the file. */
  async openFile(sha256: string, start: number): Promise<AsyncIterable<Uint8Array> | undefined> {
    const binary = this.#binary
    const { assets } = this.#options
    if (binary?.sha256 !== sha256) {
      return (await assets.files.has(sha256))
        ? (await assets.open(sha256, { start })).chunks
        : undefined
    }
    return binary.open({ start: Math.min(start, binary.size), end: binary.size })
  }

  #follow(): void {
    if (this.#following !== undefined) return
    this.#following = new AbortController()
    const { store, clock, log } = this.#options
    const signal = AbortSignal.any([this.#options.signal, this.#following.signal])
    const shared = { store, clock, log, signal }
    void follow({ ...shared, range: systemImages.range, copy: this.#images })
    void follow({ ...shared, range: bootFiles.range, copy: this.#nodes })
    void follow({ ...shared, range: storedBinaries.range, copy: this.#binaries })
  }

  async #sync(): Promise<void> {
    const { signal, clock } = this.#options
    // The views are empty until their first listing. Do not mistake that for the deletion of all images.
    const isListed = [this.#images, this.#nodes, this.#binaries].every(
      ({ revision }) => revision !== undefined,
    )
    if (!isListed || this.#following === undefined || signal.aborted) return
    this.#retryTimer?.cancel()
    let isComplete = false
    try {
      await this.#publishImports()
      await this.#removeDeletedImages()
      isComplete = await this.#copyMissingFiles()
      await this.#removeUnusedFiles()
      await this.#announce()
    } catch (error) {
      isComplete = false
      const cause = describeError(error)
      this.#warning.failed('cannot update the system images of this node', { cause })
    }
    if (isComplete) this.#warning.succeeded()
    if (isComplete && this.#unused.length === 0) return
    this.#retryTimer = clock.after(retryMs, () => this.#syncTask.request())
  }

  async #publishImports(): Promise<void> {
    for (const image of await this.#options.assets.images()) {
      if (image.isNew === true) await this.#publish(image, { replacesNewer: false })
    }
  }

  /**
   * Writes the image's record to the store, replacing an older image with the same name. Set `replacesNewer` when an
   * operator has just imported the image: it then replaces a newer image too. Pass false for an earlier import:
   * this node may have been off since then, so the image may be outdated.
   */
  async #publish(
    { sha256, manifest, importedMs = 0 }: StoredImage,
    { replacesNewer }: { readonly replacesNewer: boolean },
  ): Promise<void> {
    const { assets, store } = this.#options
    const { name } = manifest
    await commitAndAwaitApplied(store, async () => {
      const stored = await readRecord(store, systemImages, name)
      const text = JSON.stringify(manifest)
      const record = { v: 1, sha256, manifest: text, importedMs } as const
      const isOlder =
        !replacesNewer && stored !== undefined && stored.value.importedMs >= importedMs
      return {
        value: undefined,
        compare: [unchanged(systemImages.key(name), stored)],
        then: isOlder || stored?.value.sha256 === sha256 ? [] : [systemImages.put(record, name)],
      }
    })
    await assets.putImage({ sha256, manifest })
  }

  async #removeDeletedImages(): Promise<void> {
    const { assets, store, log } = this.#options
    for (const { manifest, isNew } of await assets.images()) {
      const { name } = manifest
      if (isNew === true || this.#images.get(name) !== undefined) continue
      // Confirm the deletion with the store, because this node's copy of the records may predate the import.
      if ((await readRecord(store, systemImages, name)) !== undefined) continue
      log.info('removing a system image that was deleted', { image: name })
      await assets.removeImage(name)
    }
  }

  /** All files that this node should have, except its own binary. */
  #wantedFiles(): readonly ImageFile[] {
    if (!this.#storesAllImages) return []
    const { machineId } = this.#options
    const manifests = this.#publishedImages().map(({ manifest }) => manifest)
    if (this.#binary === undefined) return wantedFiles(manifests, [], undefined)
    const others = this.#nodes.values.filter(({ machine }) => machine !== machineId)
    return wantedFiles(manifests, others, this.#binary.sha256, this.#storedBinaries())
  }

  #storedBinaries(): StoredBinariesRecord['binaries'] {
    return this.#binaries.get('stored')?.value.binaries ?? []
  }

  #publishedImages(): readonly StoredImage[] {
    return this.#images.values.flatMap((record) => readImageRecord(record) ?? [])
  }

  /** Resolves to false when a file is still missing. */
  async #copyMissingFiles(): Promise<boolean> {
    const { assets, log } = this.#options
    let isComplete = true
    await this.#useCompleteImages()
    for (const file of this.#wantedFiles()) {
      if (await assets.files.has(file.sha256)) continue
      if (await this.#copyFile(file)) {
        log.info('copied a boot file from another node', { file: file.name, sha256: file.sha256 })
        await this.#useCompleteImages()
        await this.#announce()
      } else isComplete = false
    }
    return isComplete
  }

  /**
   * Makes each image available for booting as soon as all its files are on this node. Until then, the node uses the
   * older image with that name.
   */
  async #useCompleteImages(): Promise<void> {
    const { assets } = this.#options
    for (const image of this.#publishedImages()) {
      const { name, files } = image.manifest
      const current = await assets.image(name)
      if (current?.sha256 === image.sha256 || current?.isNew === true) continue
      const found = await Promise.all(files.map(({ sha256 }) => assets.files.has(sha256)))
      if (!found.includes(false)) await assets.putImage(image)
    }
  }

  /**
   * Tries the nodes that have the file, in random order, until one has sent all of it. Resolves with false if all fail.
   */
  async #copyFile(file: ImageFile): Promise<boolean> {
    const { machineId, assets, transfers, entropy, signal } = this.#options
    const { name, sha256, size } = file
    const sources = this.#nodes.values
      .filter((node) => node.machine !== machineId && hasFile(node, sha256))
      .map(({ machine }) => ({ machine, order: entropy.integer(0, 0xffff) }))
      .toSorted((a, b) => a.order - b.order)
      .map(({ machine }) => machine)
    if (sources.length === 0) return false
    let announced = 0
    const onProgress = async (bytes: number): Promise<void> => {
      this.#copying = { sha256, bytes }
      const tenths = Math.floor((bytes / size) * announcementsPerFile)
      if (tenths <= announced || bytes === size) return
      announced = tenths
      await this.#announce()
    }
    const missingError = (): JangadaError =>
      new JangadaError('JGD_ASSET_MISSING', 'no node has the file')
    try {
      await transfers.download(
        { kind: 'boot-file', sha256, sources, signal, missingError },
        (read) => assets.files.resume(file, read, onProgress),
      )
      return true
    } catch (error) {
      const cause = describeError(error)
      if (!signal.aborted) this.#warning.failed(`cannot copy ${name} from another node`, { cause })
      return false
    } finally {
      this.#copying = undefined
    }
  }

  async #removeUnusedFiles(): Promise<void> {
    const { assets, clock } = this.#options
    const images = await assets.images()
    const files = [
      ...images.flatMap(({ manifest }) => manifest.files),
      ...this.#wantedFiles(),
      ...this.#storedBinaries(),
    ]
    const used = new Set(files.map(({ sha256 }) => sha256))
    const nowMs = clock.monotonicMs()
    const { toDelete, stillUnused } = partitionUnusedFiles(
      await assets.files.list(),
      used,
      this.#unused,
      nowMs,
    )
    this.#unused = stillUnused
    for (const sha256 of toDelete) await assets.files.remove(sha256)
    await assets.files.removePartialCopies(used)
  }

  /** Writes the record that lists this node's boot files, if it has changed. */
  async #announce(): Promise<void> {
    const { assets, machineId, store } = this.#options
    const files = await assets.files.list()
    const binary = this.#binary && { sha256: this.#binary.sha256, size: this.#binary.size }
    const record: BootFilesRecord = {
      v: 1,
      machine: machineId,
      files: [...files],
      ...(binary && { binary }),
      ...(this.#copying && { copying: this.#copying }),
    }
    const text = JSON.stringify(record)
    this.#announced ??= JSON.stringify(this.#nodes.get(machineId)?.value)
    if (text === this.#announced) return
    const then = [bootFiles.put(record, machineId)]
    await store.transact({ compare: [], then, otherwise: [] })
    this.#announced = text
  }
}
