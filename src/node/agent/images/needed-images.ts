/** Finds the images that the units on this machine need. */
import { isJangadaError } from '../../../base/errors.ts'
import type { PlacedUnits } from '../placed-units.ts'
import { type ContainerContext, resolveContainer } from '../unit-container.ts'
import { copyTag, digestName } from '../../../base/units/image-digests.ts'
import type { PinnedImages } from './pinned-images.ts'

export type PlacedUnitsView = Pick<PlacedUnits, 'desired' | 'specOf'>

/**
 * Returns the names of the images in the unit files and their revisions. Undefined while they are not known: the placements have
 * not been listed, or the file of a unit is still being read.
 */
export async function neededImages(
  context: Pick<ContainerContext, 'host' | 'machineId' | 'address'> & Pick<PinnedImages, 'pinOf'>,
  placedUnits: PlacedUnitsView,
): Promise<ReadonlySet<string> | undefined> {
  const references = new Set<string>()
  const { desired } = placedUnits
  if (desired === undefined) return undefined
  for (const { name, hash, fileState } of desired) {
    if (fileState.kind === 'reading') return undefined
    const spec = placedUnits.specOf(name, hash)
    if (spec === undefined) continue
    try {
      const { container, pulls } = await resolveContainer(context, spec)
      references.add(container.Image)
      const pin = context.pinOf(spec)
      if (pin !== undefined) references.add(digestName(pin)).add(copyTag(pin))
      for (const { image } of pulls) references.add(image)
    } catch (error) {
      // The unit cannot start on this machine, so its image is not known.
      if (!isJangadaError(error)) throw error
    }
  }
  return references
}

/** A fingerprint of the placed units. It changes when a unit is added, removed or changed. */
export const placementsKey = ({ desired }: PlacedUnitsView): string =>
  (desired ?? []).map(({ name, hash, fileState }) => `${name} ${hash} ${fileState.kind}`).join('\n')
