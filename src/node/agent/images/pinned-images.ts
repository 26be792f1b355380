/** Finds the image of a unit's revision on this machine, and the digest of an image that no revision has pinned yet. */
import {
  copyTag,
  digestInName,
  digestName,
  isCopyTag,
  type PinnedImage,
} from '../../../base/units/image-digests.ts'
import { normalizeImageName } from '../../../core/image-gc/image-names.ts'
import { pinnableImageOf } from '../../../core/units/pinnable-image.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import type { Containers } from '../../../ports/engine/containers.ts'

/** The answer only chooses between two ways to get an image, so a start does not wait long for it. */
const resolveMs = 5000
/** Beyond this limit, the oldest pull is forgotten. */
const pulledMax = 256

type Engine = Pick<Containers, 'imageId' | 'imageNames' | 'resolveImage'>

export interface LocalImage {
  /** The name with which the container is created. */
  readonly reference: string
  /** Only for a unit whose revision can record it. */
  readonly pin: PinnedImage | undefined
}

export class PinnedImages {
  readonly #engine: Engine
  /**
   * The images that units have run whose revisions had no digest when the agent read them. So a restart keeps its image,
   * and needs no read of the store.
   */
  readonly #started = new WeakMap<ContainerUnitSpec, PinnedImage>()
  /** The ids of the images that this process has pulled. */
  readonly #pulled = new Set<string>()

  constructor(engine: Engine) {
    this.#engine = engine
  }

  pinOf(spec: ContainerUnitSpec): PinnedImage | undefined {
    return spec.pinnedImage ?? this.#started.get(spec)
  }

  /** Undefined if the unit's image is pinned, and this machine lacks it. `image` is the one that the file names. */
  async find(spec: ContainerUnitSpec, image: string): Promise<LocalImage | undefined> {
    const pin = this.pinOf(spec)
    if (pin === undefined) {
      const isPinnable = pinnableImageOf(spec) === image
      return { reference: image, pin: isPinnable ? await this.#identify(image) : undefined }
    }
    const tagged = await this.#engine.imageId(image)
    for (const name of [digestName(pin), copyTag(pin)]) {
      const id = await this.#engine.imageId(name)
      if (id !== undefined) return { reference: id === tagged ? image : name, pin }
    }
    // Only an image that was loaded under the tag may match by id. Otherwise the machine that has reported the id could
    // choose any image.
    const isLoaded = tagged !== undefined && tagged === pin.id && !(await this.#identify(image))
    return isLoaded ? { reference: image, pin } : undefined
  }

  recordStart(spec: ContainerUnitSpec, { pin }: LocalImage): void {
    if (pin !== undefined) this.#started.set(spec, pin)
  }

  async recordPull(image: string): Promise<void> {
    const id = await this.#engine.imageId(image)
    if (id !== undefined) this.#pulled.add(id)
    if (this.#pulled.size > pulledMax) this.#pulled.delete(this.#pulled.values().next().value ?? '')
  }

  /**
   * Gets a pinned image that this machine lacks. Pulls the tag if the registry still has the image under it. Otherwise
   * the machine would keep an outdated image under the tag, and give it to the next new service.
   */
  async fetch(
    pin: PinnedImage,
    copy: () => Promise<boolean>,
    pull: (reference: string) => Promise<void>,
  ): Promise<void> {
    const { name, digest } = pin
    const isNewest = async (): Promise<boolean> =>
      (await this.#engine.resolveImage(name, resolveMs).catch(() => undefined))?.digest === digest
    // An image that was loaded or built here keeps its tag: nothing could bring it back.
    if ((await this.#identify(name)) !== undefined && (await isNewest())) return pull(name)
    if (await copy()) return
    const isTagFree = (await this.#engine.imageId(name)) === undefined
    return pull(isTagFree && (await isNewest()) ? name : digestName(pin))
  }

  /** Undefined unless the image with this name has come from the name's repository. */
  async #identify(name: string): Promise<PinnedImage | undefined> {
    const id = await this.#engine.imageId(name)
    if (id === undefined) return undefined
    const found = ((await this.#engine.imageNames(id)) ?? []).flatMap((each) => {
      const digest = digestInName(each)
      if (digest === undefined) return []
      const pin = { name, digest, id }
      const own = isCopyTag(each) ? copyTag(pin) : digestName(pin)
      // containerd's image store lists the id of every image as a digest, even if no registry has the image.
      const isInRegistry = isCopyTag(each) || digest !== id || this.#pulled.has(id)
      return isInRegistry && normalizeImageName(own) === normalizeImageName(each) ? [pin] : []
    })
    return found[0]
  }
}
