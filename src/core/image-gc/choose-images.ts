/**
 * Chooses the images that a machine removes when its disk fills up. Below the ceiling
 * (`image-gc-ceiling-percent`) it removes none. Above the ceiling it removes the least recently used images, until
 * the disk is at the floor (`image-gc-floor-percent`). Only images that were pulled for units
 * of the machine are removed. These can be pulled again. An image that a user loaded by hand may exist
 * nowhere else.
 */
import type { FileSystemSpace } from '../../base/machines/usage.ts'
import type { ImageFacts } from '../../base/units/engine-facts.ts'
import type { PulledImage } from './pulled-images.ts'
import { isCopyTag } from '../../base/units/image-digests.ts'

/**
 * An image is kept for this long after its last use, as in the kubelet, because a container may soon be
 * created from it: after a pull, or when a unit that has failed starts again.
 */
export const unusedMsMin = 120_000
/** The number of images that are removed before the disk and the images are checked again. */
export const removalsMax = 16

export interface ImageGcInput {
  readonly nowMs: number
  readonly disk: FileSystemSpace
  readonly bounds: { readonly ceilingPercent: number; readonly floorPercent: number }
  /** A cleanup is in progress: the disk was above the ceiling, and has not reached the floor since. */
  readonly isRunning: boolean
  readonly engineImages: readonly ImageFacts[]
  readonly pulledImages: readonly PulledImage[]
  /** The image ids of all units placed on this machine, including units that have no container. */
  readonly neededIds: ReadonlySet<string>
  /** The ids of the images that the engine recently refused to remove. */
  readonly refusedIds: ReadonlySet<string>
}

export type ImageGcDecision =
  | { readonly kind: 'enough-space' }
  /**
   * The images to remove, in this order, until the disk is at the floor. Not empty, at most `removalsMax`.
   */
  | { readonly kind: 'remove'; readonly images: readonly ImageFacts[] }
  /** Every removable image was used within the last `unusedMsMin`. These images may be removed later. */
  | { readonly kind: 'nothing-yet' }
  /** The disk is above the floor, and no image may be removed. */
  | { readonly kind: 'nothing-to-remove' }

export const bytesPercent = ({ totalBytes, freeBytes }: FileSystemSpace): number =>
  100 * (1 - freeBytes / totalBytes)

export const inodesPercent = ({ totalInodes, freeInodes }: FileSystemSpace): number =>
  totalInodes === 0 ? 0 : 100 * (1 - freeInodes / totalInodes)

/** The higher of the two percentages: without a free inode, free bytes are of no use. */
export const usedPercent = (disk: FileSystemSpace): number =>
  Math.max(bytesPercent(disk), inodesPercent(disk))

/** The resource whose percentage `usedPercent` returns. */
export const scarcerResource = (disk: FileSystemSpace): 'bytes' | 'inodes' =>
  inodesPercent(disk) > bytesPercent(disk) ? 'inodes' : 'bytes'

/** Whether a cleanup has to begin or, if `isRunning`, to continue. */
export function needsCleanup(input: Pick<ImageGcInput, 'disk' | 'bounds' | 'isRunning'>): boolean {
  const { ceilingPercent, floorPercent } = input.bounds
  return usedPercent(input.disk) > (input.isRunning ? floorPercent : ceilingPercent)
}

export function chooseImagesToRemove(input: ImageGcInput): ImageGcDecision {
  if (!needsCleanup(input)) return { kind: 'enough-space' }
  const unneeded = removableImages(input)
  if (unneeded.length === 0) return { kind: 'nothing-to-remove' }
  const candidates = unneeded.filter(({ unusedMs }) => unusedMs >= unusedMsMin)
  if (candidates.length === 0) return { kind: 'nothing-yet' }
  const { totalBytes, freeBytes } = input.disk
  // The number of inodes that an image takes is unknown. So if inodes are scarce, list as many images as possible. The
  // caller checks the disk after each removal, and stops at the floor.
  const isForInodes = inodesPercent(input.disk) > input.bounds.floorPercent
  const wantedFreeBytes = isForInodes
    ? Infinity
    : totalBytes * (1 - input.bounds.floorPercent / 100)
  const images: ImageFacts[] = []
  // Removing an image does not free the layers that it shares with other images. The list may therefore be too short,
  // and the next call adds the rest.
  let expectedFreeBytes = freeBytes
  for (const { image } of candidates) {
    if (expectedFreeBytes >= wantedFreeBytes || images.length >= removalsMax) break
    images.push(image)
    expectedFreeBytes += image.sizeBytes
  }
  return { kind: 'remove', images }
}

/** The images that may be removed, least recently used first. */
function removableImages({
  engineImages,
  pulledImages,
  neededIds,
  refusedIds,
  nowMs,
}: ImageGcInput): readonly { readonly image: ImageFacts; readonly unusedMs: number }[] {
  const pulledById = new Map(pulledImages.map((image) => [image.id, image]))
  return engineImages
    .flatMap((image) => {
      const pulledImage = pulledById.get(image.id)
      if (pulledImage === undefined || image.isInUse) return []
      if (neededIds.has(image.id) || refusedIds.has(image.id)) return []
      // The image has a name that the agent did not pull, so a user has tagged it and may still need it.
      if (image.names.some((name) => !pulledImage.names.includes(name) && !isCopyTag(name)))
        return []
      return [{ image, unusedMs: nowMs - pulledImage.lastUsedMs }]
    })
    .toSorted((a, b) => b.unusedMs - a.unusedMs || (a.image.id < b.image.id ? -1 : 1))
}
