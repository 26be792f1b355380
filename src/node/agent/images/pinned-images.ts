/** Finds the image of a unit's revision on this machine, and the digest of an image that no revision has pinned yet. */
import {
  copyTag,
  digestInName,
  digestName,
  isCopyTag,
  type PinnedImage,
} from '../../../base/units/image-digests.ts'
import { serviceOf } from '../../../base/units/services.ts'
import { normalizeImageName } from '../../../core/image-gc/image-names.ts'
import { pinnableImageOf } from '../../../core/units/pinnable-image.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import type { Containers } from '../../../ports/engine/containers.ts'
import type { Images } from '../../../ports/engine/images.ts'
import { pinnableImageIn } from '../../cluster-state/unit-files.ts'
import type { ImageProposal } from './first-images.ts'

/** The answer only chooses between two ways to get an image, so a start does not wait long for it. */
const resolveMs = 5000

type Engine = Pick<Containers, 'imageId' | 'imageNames' | 'resolveImage' | 'tagImage'>

/** Resolves with the image that the revision has recorded. */
export type ProposeImage = (proposal: ImageProposal) => Promise<PinnedImage>

export interface LocalImage {
  /** The name with which the container is created. */
  readonly reference: string
  /** Only for a unit whose revision can record it. */
  readonly pin: PinnedImage | undefined
}

export class PinnedImages {
  readonly #engine: Engine
  /**
   * The images of units whose revisions had no digest when the agent read them. So a restart keeps its image,
   * and needs no read of the store.
   */
  readonly #started = new WeakMap<ContainerUnitSpec, PinnedImage>()

  constructor(engine: Engine) {
    this.#engine = engine
  }

  pinOf(spec: ContainerUnitSpec): PinnedImage | undefined {
    return spec.pinnedImage ?? this.#started.get(spec)
  }

  /**
   * Undefined if the unit's image is pinned, and this machine lacks it, or if `agree` must pin it first. `image` is the one
   * that the file names. An image that is found by its digest is found again after its tag has moved.
   */
  async find(spec: ContainerUnitSpec, image: string): Promise<LocalImage | undefined> {
    const pin = this.pinOf(spec)
    if (pin === undefined) {
      if (image.includes('@')) await keepDigest(this.#engine, image)
      const isPinnable = pinnableImageOf(spec) === image
      const own = isPinnable ? await this.#identify(image) : undefined
      return own !== undefined && this.needsPin(spec) ? undefined : { reference: image, pin: own }
    }
    return this.findPinned(pin, image)
  }

  /** Whether the unit's revision can record an image, and this machine knows of none. */
  needsPin(spec: ContainerUnitSpec): boolean {
    const { name, image, unpinnedRevision: revision } = spec
    if (revision === undefined || this.pinOf(spec) !== undefined) return false
    return pinnableImageIn(serviceOf(name), revision.file) === image
  }

  /** Proposes the image under the tag, unless it has come from no registry. Rejects like `propose`. */
  async agree(spec: ContainerUnitSpec, propose: ProposeImage): Promise<void> {
    const revision = spec.unpinnedRevision?.id
    const own = await this.#identify(spec.image)
    if (revision === undefined || own === undefined) return
    const { name: _name, ...image } = own
    this.#started.set(spec, await propose({ unit: spec.name, revision, ...image }))
  }

  async findPinned(pin: PinnedImage, image: string): Promise<LocalImage | undefined> {
    const tagged = await this.#engine.imageId(image)
    for (const name of [digestName(pin), copyTag(pin)]) {
      const id = await this.#engine.imageId(name)
      if (id === undefined) continue
      if (id === pin.digest) await keepDigest(this.#engine, name)
      return { reference: id === tagged ? image : name, pin }
    }
    // Only an image that was loaded under the tag may match by id. Otherwise the machine that has reported the id could
    // choose any image.
    const isLoaded = tagged !== undefined && tagged === pin.id && !(await this.#identify(image))
    return isLoaded ? { reference: image, pin } : undefined
  }

  recordStart(spec: ContainerUnitSpec, { pin }: LocalImage): void {
    if (pin !== undefined) this.#started.set(spec, pin)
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
    for (const each of (await this.#engine.imageNames(id)) ?? []) {
      const digest = digestInName(each)
      if (digest === undefined) continue
      const pin = { name, digest, id }
      const own = isCopyTag(each) ? copyTag(pin) : digestName(pin)
      if (normalizeImageName(own) !== normalizeImageName(each)) continue
      // containerd's image store lists the id of every image as a digest, even if no registry has the image.
      if (digest !== id || (await this.#engine.imageId(copyTag(pin))) !== undefined) return pin
    }
    return undefined
  }
}

/**
 * Call this for an image that has come from the repository of `reference`. containerd's image store knows an image as
 * `NAME@DIGEST` only while the image has another name there, so this function gives it its `copyTag`. The classic store,
 * whose ids are not the registry's digests, needs no tag.
 */
export async function keepDigest(
  engine: Pick<Images, 'imageId' | 'tagImage'>,
  reference: string,
): Promise<void> {
  const id = await engine.imageId(reference)
  if (id === undefined) return
  const pin = { name: reference, digest: id }
  if ((await engine.imageId(digestName(pin))) !== id) return
  // A copy from another machine keeps the tag, because the engine can always save a copy.
  if ((await engine.imageId(copyTag(pin))) !== undefined) return
  // The unit can run without the tag, and its next start tries again.
  await engine.tagImage(id, copyTag(pin)).catch(() => undefined)
}
