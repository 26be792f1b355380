/**
 * Decides under which names the cluster stores the versions of a system image, and which version a machine boots.
 *
 * | state of the upgrade        | `NAME`  | `NAME.next` | `NAME.previous` |
 * |-----------------------------|---------|-------------|-----------------|
 * | not complete                | earlier | new         |                 |
 * | complete                    | new     |             | earlier         |
 * | rolling back or rolled back | earlier | new         |                 |
 *
 * Boot profiles refer to `NAME`. So if a machine reboots by accident before its turn in the upgrade, it gets the
 * earlier image.
 */
import { assertPresent } from '../../base/assert.ts'
import { JangadaError } from '../../base/errors.ts'
import { architectures } from '../../base/machines/architecture.ts'
import {
  type ImageIdentity,
  imageIdentityOf,
  imageIdOf,
  type ImageManifest,
  imageNameFor,
  isImageName,
  matchesImage,
  rootImageOf,
} from '../../base/machines/image-manifest.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { Release, UpgradeRecord } from '../records/schemas/upgrade.ts'
import { binaryFor } from './binaries.ts'

export const versionKinds = ['current', 'next', 'previous'] as const
export type VersionKind = (typeof versionKinds)[number]

/** The manifests of the images that the cluster has under the three names. */
export type ImageVersions = Readonly<Record<VersionKind, ImageManifest | undefined>>

/** The image `from` gets the name `to`. Without `from`, the name `to` is deleted. */
export interface ImageRename {
  readonly to: VersionKind
  readonly from?: VersionKind
}

export const versionName = (image: string, kind: VersionKind): string =>
  kind === 'current' ? image : `${image}.${kind}`

/** Whether the name is reserved for images that upgrades replace and delete. A boot profile must not use the name. */
export const isVersionName = (name: string): boolean =>
  name.endsWith('.next') || name.endsWith('.previous')

export const isUpgradableName = (image: string): boolean =>
  versionKinds.every((kind) => isImageName(versionName(image, kind)))

/**
 * The name under which an import stores the image. So the name of a stored image always shows its architecture. Throws
 * JGD_BAD_REQUEST if `name` belongs to another architecture.
 */
export function importedName({ architecture }: ImageManifest, name: string): string {
  const stored = imageNameFor(name, architecture)
  // An upgrade chooses its machines by the name, so the name of its new image must not change.
  const getsSuffix = stored.length > name.length && !isVersionName(name)
  if (isImageName(stored) && (stored === name || getsSuffix)) return stored
  throw new JangadaError(
    'JGD_BAD_REQUEST',
    `an ${architecture} image cannot be stored as ${name}`,
    {
      hint: 'choose another --name: the names of arm64 images, and no others, end in -arm64',
    },
  )
}

/** Throws JGD_IMAGE_FORMAT if the image is not a Jangada system image. */
export function toRelease(manifest: ImageManifest): Release {
  const sha256 = rootImageOf(manifest)
  if (sha256 === undefined) {
    throw new JangadaError(
      'JGD_IMAGE_FORMAT',
      `the image ${manifest.name} is another system, whose machines do not join the cluster`,
      { hint: 'replace it with "jangada boot image import", and reboot its machines' },
    )
  }
  return { sha256, imageId: imageIdOf(manifest), version: manifest.version, featureLevel: 0 }
}

/** The fields that identify a release. */
export type ReleaseIdentity = Pick<Release, 'sha256' | 'imageId' | 'binaries'>

export const isSameRelease = (a: ReleaseIdentity, b: ReleaseIdentity | undefined): boolean =>
  a.binaries !== undefined && b !== undefined
    ? architectures.every((each) => binaryFor(a, each)?.sha256 === binaryFor(b, each)?.sha256)
    : a.sha256 === b?.sha256 && a.imageId === b.imageId

export const toImageIdentity = ({ sha256, imageId }: ReleaseIdentity): ImageIdentity => ({
  rootImage: sha256,
  imageId: assertPresent(imageId, 'the id of a system image'),
})

export const runsImage = (
  machine: Pick<MachineRecord, 'rootImage' | 'imageId'>,
  release: ReleaseIdentity,
): boolean => matchesImage(machine, toImageIdentity(release))

const isRelease = (manifest: ImageManifest | undefined, release: Release): boolean =>
  matchesImage(manifest && imageIdentityOf(manifest), toImageIdentity(release))

/** The image that the upgrade installs. Undefined when an operator has deleted or replaced it. */
export const findTargetImage = (
  { to }: Pick<UpgradeRecord, 'to'>,
  { next, current }: ImageVersions,
): ImageManifest | undefined => [next, current].find((manifest) => isRelease(manifest, to))

/** Whether a machine boots `NAME.next`: from the beginning of its turn until the upgrade is complete. */
export function bootsNextImage(
  upgrade: UpgradeRecord,
  next: ImageManifest | undefined,
  machine: Pick<MachineRecord, 'id' | 'rootImage' | 'imageId'>,
): boolean {
  if (upgrade.state === 'done' || !isRelease(next, upgrade.to)) return false
  const hasTurn = upgrade.machine === machine.id && upgrade.turn !== undefined
  return hasTurn || runsImage(machine, upgrade.to)
}

/**
 * The renames to apply after the last machine is upgraded. They make the new image the current one, and keep the
 * earlier image as `NAME.previous`.
 */
export function renamesAtCompletion(
  { to }: Pick<UpgradeRecord, 'to'>,
  { current, next }: ImageVersions,
): readonly ImageRename[] {
  if (!isRelease(next, to)) return []
  const promotion = [{ to: 'current', from: 'next' }, { to: 'next' }] as const
  // Repeating an upgrade with the same file must not overwrite `NAME.previous`.
  if (current === undefined || isRelease(current, to)) return promotion
  return [{ to: 'previous', from: 'current' }, ...promotion]
}

/**
 * The renames at the start of a rollback. From then on, any machine that boots gets the earlier image. `reverted` is
 * the result of `revertUpgrade`. Throws JGD_NOT_FOUND when the cluster no longer has the earlier image.
 */
export function renamesForRollback(
  reverted: Pick<UpgradeRecord, 'to'>,
  versions: ImageVersions,
): readonly ImageRename[] {
  if (findTargetImage(reverted, versions) !== undefined) return []
  if (!isRelease(versions.previous, reverted.to)) {
    throw new JangadaError(
      'JGD_NOT_FOUND',
      `the cluster no longer has the image ${reverted.to.version}`,
      {
        hint: 'upgrade to the file with this image: jangada cluster upgrade FILE',
      },
    )
  }
  const demotion = [{ to: 'current', from: 'previous' }, { to: 'previous' }] as const
  return versions.current === undefined ? demotion : [{ to: 'next', from: 'current' }, ...demotion]
}
