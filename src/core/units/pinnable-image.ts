/** Finds the images of a unit that come from a registry, and decides whether a revision keeps the image that it first ran. */
import { blobOfImage } from '../../base/units/blobs.ts'
import { isImageReference } from './docker/run.ts'
import type { ContainerUnitSpec, UnitSpec } from './types.ts'

/**
 * The tag for which the unit's revision records a digest. Undefined if the image is exact already, depends on the machine
 * or never comes from a registry, and for a unit that runs only once.
 */
export function pinnableImageOf(spec: UnitSpec): string | undefined {
  if (spec.runsAs === 'host' || spec.job !== undefined || spec.waitsForAttach) return undefined
  const { image, pullPolicy, steps, project } = spec
  const isTag = isImageReference(image) && !/@|^(?:sha256:)?[0-9a-f]{64}$/.test(image)
  if (!isTag || blobOfImage(image) !== undefined || pullPolicy === 'never') return undefined
  // As in fleet, such a unit gets the newest image at each start. In Compose, `always` means at each `up`.
  const pullsAtEachStart =
    steps.some(({ action }) => action.kind === 'pull') ||
    (pullPolicy === 'always' && project === undefined)
  return pullsAtEachStart ? undefined : image
}

/** The images of the container, its hooks and its pulls, except those that depend on the machine or are in no registry. */
export function registryImagesOf({ image, stepImages, pullPolicy }: ContainerUnitSpec): string[] {
  return [...new Set(pullPolicy === 'never' ? [] : [image, ...stepImages])].filter(
    (each) => isImageReference(each) && blobOfImage(each) === undefined,
  )
}
