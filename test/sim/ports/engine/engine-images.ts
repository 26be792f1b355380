/**
 * A simulated engine's images, its registry, and the disk that holds the images. It has either of Docker's image stores:
 *
 * | | classic | containerd |
 * |---|---|---|
 * | the id is the digest of | the configuration | the manifest, which a load creates anew |
 * | `NAME@DIGEST` belongs to | each pulled image | each image that has a name in the repository, with its id as the digest |
 * | `docker save` | is complete | lacks a layer that the pull has skipped, because a load had unpacked it |
 */
import { hash } from 'node:crypto'
import type { ImageFacts } from '../../../../src/base/units/engine-facts.ts'
import {
  type Architecture,
  architectures as allArchitectures,
} from '../../../../src/base/machines/architecture.ts'
import { JangadaError } from '../../../../src/base/errors.ts'
import type { SeededRandom } from '../../../support/random.ts'
import type { ImageArchives } from '../../../../src/ports/files/blobs.ts'
import { type Clock, sleep } from '../../../../src/ports/clock.ts'
import type { DiskSpace, RegistryImage } from '../../../../src/ports/engine/images.ts'
import { digestName } from '../../../../src/base/units/image-digests.ts'

const mebibyte = 2 ** 20
/** The image size, unless a test sets one. */
const defaultBytes = 4 * mebibyte
/** Large enough that the disk is never full unless a test sets its size. */
const diskBytes = 100_000 * mebibyte

const buildMs = 500

/** The number of inodes of each simulated image. */
export const inodesPerImage = 1000

export type ImageStoreKind = 'classic' | 'containerd'

/** What an archive of `docker save` holds. */
interface Content {
  readonly configDigest: string
  readonly sizeBytes: number
  /** Images with the same base share their first layer. */
  readonly base?: string | undefined
  /** The classic store saves layers uncompressed, and so under other digests than the registry has. */
  readonly isUncompressed?: boolean
  readonly lacksBase?: boolean
}

interface Image {
  readonly id: string
  readonly names: Set<string>
  /** Each is `repository@digest`. Only a pull adds one; in containerd's store, only a pull by digest. */
  readonly digestNames: Set<string>
  readonly content: Content
}

interface Published extends RegistryImage {
  /** Chosen at the first pull. So it differs on each machine, as with different architectures. */
  configDigest: string | undefined
  readonly sizeBytes: number
  readonly base: string | undefined
}

export class SimulatedImages {
  readonly #random: SeededRandom
  readonly #images = new Map<string, Image>()
  /** The registry: for each tag and each `repository@digest`, the image that a pull returns. */
  readonly #registry = new Map<string, Published>()
  readonly #publishCounts = new Map<string, number>()
  /** The base layers that have arrived uncompressed in an archive. */
  readonly #unpackedBases = new Set<string | undefined>()
  /** Set it before the first pull or load. */
  kind: ImageStoreKind = 'classic'
  /** True while the registry refuses every request. */
  isRegistryDown = false
  /** If true, the registry publishes each image when it is first asked for. */
  hasEveryImage = false
  totalBytes = diskBytes
  /** Disk space used by anything other than images. */
  otherBytes = 0
  /** The number of inodes on the disk. Each image takes `inodesPerImage` of them. */
  totalInodes = 1_000_000
  otherInodes = 0
  /** True when the engine refuses to remove any image. */
  refusesRemoval = false
  /** True after a disk error: nothing can be created, but the engine still answers. */
  isReadOnly = false
  /**
   * The time until a pull first reports progress, and its total time. By default, the first report is immediate
   * and the whole pull takes 0.2 to 3 s.
   */
  registryTimes: { readonly firstProgressMs: number; readonly totalMs: number } | undefined

  /** Images whose pulls begin and never finish. */
  readonly stalled = new Set<string>()

  /** The time to first byte of `docker save`. */
  saveMs = 300

  /** The time of the last successful pull of each name. */
  readonly #lastPullMs = new Map<string, number>()

  constructor(random: SeededRandom, registry: readonly string[]) {
    this.#random = random
    for (const name of registry) this.publish(name)
  }

  /**
   * Publishes a new image in the registry. From now on a pull of `name` returns it. Returns its digest, which is the same in
   * each registry that has published the name equally often.
   */
  publish(
    name: string,
    sizeBytes = defaultBytes,
    architectures: readonly Architecture[] = allArchitectures,
    base?: string,
  ): string {
    const tag = withTag(name)
    const count = (this.#publishCounts.get(tag) ?? 0) + 1
    this.#publishCounts.set(tag, count)
    const digest = `sha256:${hash('sha256', `${tag} ${count}`)}`
    const published = { configDigest: undefined, digest, sizeBytes, architectures, base }
    this.#registry.set(digestName({ name, digest }), published).set(tag, published)
    return digest
  }

  /** The image that the registry has for `name`. */
  resolve(name: string): RegistryImage | undefined {
    return this.isRegistryDown ? undefined : this.#published(name)
  }

  #published(name: string): Published | undefined {
    const key = withTag(name)
    if (this.hasEveryImage && !this.#registry.has(key)) {
      const digest = key.split('@')[1] ?? `sha256:${hash('sha256', key)}`
      this.#registry.set(key, {
        digest,
        configDigest: digest,
        sizeBytes: defaultBytes,
        architectures: allArchitectures,
        base: undefined,
      })
    }
    return this.#registry.get(key)
  }

  /** Same as `docker load`. */
  add(name: string, sizeBytes = defaultBytes, id = this.#newId()): string {
    return this.#add(name, id, { configDigest: id, sizeBytes }).id
  }

  #add(name: string, id: string, content: Content): Image {
    for (const image of this.#images.values()) image.names.delete(withTag(name))
    const image = this.#images.get(id) ?? { id, names: new Set(), digestNames: new Set(), content }
    if (!name.includes('@')) image.names.add(withTag(name))
    this.#images.set(id, image)
    return image
  }

  /**
   * `docker build`, `save` and `load`. A built image has the digest of its context as its id. An archive has two
   * chunks: the image's id and its `Content`.
   */
  archives(clock: Clock): ImageArchives {
    const saveMs = (): number => this.saveMs
    const chunksOf = (id: string) => [id, JSON.stringify(this.#images.get(id)?.content)]
    const images = this.#images
    return {
      async *build(context, _options, signal) {
        const chunks: Uint8Array[] = []
        for await (const chunk of context) chunks.push(chunk)
        const id = `sha256:${hash('sha256', Buffer.concat(chunks))}`
        yield 'building'
        await sleep(clock, buildMs, signal)
        signal.throwIfAborted()
        const content = { configDigest: id, sizeBytes: defaultBytes }
        if (!images.has(id))
          images.set(id, { id, names: new Set(), digestNames: new Set(), content })
        return id
      },
      pruneBuildCache: async () => undefined,
      async *save(id, signal) {
        await sleep(clock, saveMs(), signal)
        for (const chunk of chunksOf(id)) {
          signal.throwIfAborted()
          yield Buffer.from(chunk ?? '')
          await sleep(clock, 100, signal)
        }
      },
      load: async (archive, name, _signal, alias = name) => {
        const chunks: string[] = []
        for await (const chunk of archive) chunks.push(Buffer.from(chunk).toString())
        // A blob does not keep the borders of the chunks.
        const text = /\{.*\}$/.exec(chunks.join(''))?.[0]
        if (!text) throw new JangadaError('JGD_IMAGE_PULL', 'the archive is incomplete')
        const content = JSON.parse(text) as Content
        if (content.lacksBase) throw new JangadaError('JGD_IMAGE_MISSING', 'a layer is missing')
        const { configDigest, base, isUncompressed } = content
        if (isUncompressed && base !== undefined) this.#unpackedBases.add(base)
        const id = this.kind === 'classic' ? configDigest : `sha256:${hash('sha256', configDigest)}`
        for (const each of [name, alias]) this.#add(each, id, content)
      },
    }
  }

  /** Same as `docker tag`. */
  tag(id: string, name: string): void {
    if (!this.#images.has(id)) throw new JangadaError('JGD_NOT_FOUND', `no such image: ${id}`)
    this.add(name, 0, id)
  }

  /** True when the registry has the same image as this machine, so that a pull downloads nothing. */
  isUpToDate(name: string): boolean {
    const local = this.#images.get(this.find(name) ?? '')?.content.configDigest
    return local !== undefined && this.#registry.get(withTag(name))?.configDigest === local
  }

  /** The simulated time of the last pull; undefined when the name was never pulled. */
  lastPullMs(name: string): number | undefined {
    return this.#lastPullMs.get(withTag(name))
  }

  /** Returns false when the registry does not have the image. */
  pull(name: string, nowMs = 0): boolean {
    const found = this.#published(name)
    if (found === undefined || this.isRegistryDown) return false
    found.configDigest ??= this.#newId()
    this.#lastPullMs.set(withTag(name), nowMs)
    const { digest, configDigest, sizeBytes, base } = found
    const isClassic = this.kind === 'classic'
    const lacksBase = !isClassic && this.#unpackedBases.has(base)
    const content = { configDigest, sizeBytes, base, isUncompressed: isClassic, lacksBase }
    const image = this.#add(name, isClassic ? configDigest : digest, content)
    if (isClassic || name.includes('@')) image.digestNames.add(digestName({ name, digest }))
    return true
  }

  /** Finds an image by a name or an id. */
  find(reference: string): string | undefined {
    if (this.#images.has(reference)) return reference
    const name = withTag(reference)
    return [...this.#images.values()].find(
      (image) =>
        image.names.has(name) || (name.includes('@') && this.#digestNamesOf(image).has(name)),
    )?.id
  }

  namesOf(reference: string): readonly string[] | undefined {
    const image = this.#images.get(this.find(reference) ?? '')
    return image && [...image.names, ...this.#digestNamesOf(image)]
  }

  /** containerd's store lists the name of a pull by digest among the tags. */
  #listedNamesOf({ names, digestNames }: Image): string[] {
    return this.kind === 'classic' ? [...names] : [...names, ...digestNames]
  }

  #digestNamesOf({ id, names, digestNames }: Image): ReadonlySet<string> {
    if (this.kind === 'classic') return digestNames
    return new Set([...digestNames, ...[...names].map((name) => digestName({ name, digest: id }))])
  }

  list(used: ReadonlySet<string>): ImageFacts[] {
    return [...this.#images.values()].map((image) => {
      const { id, content } = image
      return {
        id,
        names: this.#listedNamesOf(image),
        sizeBytes: content.sizeBytes,
        isInUse: used.has(id),
      }
    })
  }

  /** Same as `Images.removeImage`. `used`: the ids of the images that containers use. */
  remove(id: string, names: readonly string[], used: ReadonlySet<string>): void {
    const image = this.#images.get(id)
    if (image === undefined) return
    const hasOtherNames = this.#listedNamesOf(image).some((name) => !names.includes(name))
    if (hasOtherNames || used.has(id) || this.refusesRemoval) {
      throw new JangadaError('JGD_CONFLICT', `the image ${id} is in use`)
    }
    this.#images.delete(id)
  }

  get disk(): DiskSpace {
    const images = [...this.#images.values()].reduce(
      (sum, { content }) => sum + content.sizeBytes,
      0,
    )
    const freeBytes = Math.max(0, this.totalBytes - this.otherBytes - images)
    const { totalBytes, totalInodes, otherInodes } = this
    const usedInodes = otherInodes + this.#images.size * inodesPerImage
    const freeInodes = Math.max(0, totalInodes - usedInodes)
    return { path: '/var/lib/docker', totalBytes, freeBytes, totalInodes, freeInodes }
  }

  #newId(): string {
    return `sha256:${Buffer.from(this.#random.bytes(32)).toString('hex')}`
  }
}

const withTag = (name: string): string => (/[:@][^/]*$/.test(name) ? name : `${name}:latest`)
