/** A release has one `jangada` binary for each architecture. A mixed cluster stores these binaries for its boot nodes. */
import { assertPresent } from '../../base/assert.ts'
import type { Architecture } from '../../base/machines/architecture.ts'
import type { Binary, Release, UpgradeRecord } from '../records/schemas/upgrade.ts'

/** `binaries` have one version. */
export function toBinaryRelease(binaries: readonly Binary[]): Release {
  const { sha256, version, featureLevel } = assertPresent(binaries[0], 'a binary')
  return { sha256, version, featureLevel, binaries: [...binaries] }
}

export const binaryFor = (
  { binaries }: Pick<Release, 'binaries'>,
  architecture: Architecture,
): Binary | undefined => binaries?.find((each) => each.architecture === architecture)

/** Adds the stored binaries of the same version and of the other architectures. */
export const withOtherArchitectures = (own: Binary, stored: readonly Binary[]): Binary[] => [
  own,
  ...stored.filter(
    (each) => each.version === own.version && each.architecture !== own.architecture,
  ),
]

/**
 * The binaries that the cluster stores after an upload: one for each architecture and version. Of the earlier ones, it
 * keeps those that machines may run during the upgrade or after its rollback.
 */
export function binariesToStore(
  stored: readonly Binary[],
  added: readonly Binary[],
  upgrade: Pick<UpgradeRecord, 'from'> | undefined,
): Binary[] {
  const versions = new Set([upgrade?.from.version, ...added.map(({ version }) => version)])
  const all = [...stored.filter(({ version }) => versions.has(version)), ...added]
  return [...new Map(all.map((each) => [`${each.architecture} ${each.version}`, each])).values()]
}
