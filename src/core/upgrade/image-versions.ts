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
import { JangadaError } from '../../base/errors.ts'
import {
  imageContentOf,
  type ImageManifest,
  isImageName,
  rootImageOf,
} from '../../base/machines/image-manifest.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { Release, UpgradeRecord } from '../records/schemas/upgrade.ts'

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

/** Whether the name is reserved for upgrades, which replace and delete such images. A boot profile must not use it. */
export const isVersionName = (name: string): boolean =>
  name.endsWith('.next') || name.endsWith('.previous')

export const isUpgradableName = (image: string): boolean =>
  versionKinds.every((kind) => isImageName(versionName(image, kind)))

/** Throws JGD_IMAGE_FORMAT if the image is not a Jangada system image. */
export function toRelease(manifest: ImageManifest): Release {
  const sha256 = rootImageOf(manifest)
  if (sha256 === undefined) {
    throw new JangadaError(
      'JGD_IMAGE_FORMAT',
      `the image ${manifest.name} is another system, whose machines do not join the cluster`,
      { hint: 'replace it with "jangada image import", and reboot its machines' },
    )
  }
  const size = manifest.files.reduce((sum, file) => sum + file.size, 0)
  return { sha256, size, version: manifest.version, featureLevel: 0 }
}

/**
 * Throws JGD_IMAGE_FORMAT if `manifest` differs from `current` but has the same root image. Machines report only
 * their root image, so the upgrade would count as complete although no machine had booted the changed files.
 */
export function requireUpgradeTarget(manifest: ImageManifest, current: ImageManifest): void {
  requireUpgradeContent(toRelease(manifest).sha256, imageContentOf(manifest), current)
}

/** As `requireUpgradeTarget`, for a file of which only the root image's digest and `imageContentOf` are known. */
export function requireUpgradeContent(root: string, content: string, current: ImageManifest): void {
  if (rootImageOf(current) !== root || content === imageContentOf(current)) return
  throw new JangadaError(
    'JGD_IMAGE_FORMAT',
    `the file has the same root image as the image ${current.name}, and an upgrade cannot change only the kernel, the initramfs or the kernel arguments`,
    { hint: 'replace the image with "jangada image import", and reboot its machines' },
  )
}

const isRelease = (manifest: ImageManifest | undefined, { sha256 }: Release): boolean =>
  manifest !== undefined && rootImageOf(manifest) === sha256

/** The image that the upgrade installs. Undefined when an operator has deleted or replaced it. */
export const findTargetImage = (
  { to }: Pick<UpgradeRecord, 'to'>,
  { next, current }: ImageVersions,
): ImageManifest | undefined => [next, current].find((manifest) => isRelease(manifest, to))

/** Whether a machine boots `NAME.next`: from the beginning of its turn until the upgrade is complete. */
export function bootsNextImage(
  upgrade: UpgradeRecord,
  next: ImageManifest | undefined,
  { id, rootImage }: Pick<MachineRecord, 'id' | 'rootImage'>,
): boolean {
  if (upgrade.state === 'done' || !isRelease(next, upgrade.to)) return false
  return rootImage === upgrade.to.sha256 || (upgrade.machine === id && upgrade.turn !== undefined)
}

/**
 * The renames after the last machine is upgraded. They make the new image the current one, and keep the earlier image
 * as `NAME.previous`.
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
        hint: 'upgrade to the file with this image: jangada upgrade FILE',
      },
    )
  }
  const demotion = [{ to: 'current', from: 'previous' }, { to: 'previous' }] as const
  return versions.current === undefined ? demotion : [{ to: 'next', from: 'current' }, ...demotion]
}
