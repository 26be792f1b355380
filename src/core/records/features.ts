/**
 * Feature levels limit what may be written while members of two releases run together. The level of the cluster is
 * the setting `featureLevel`. The leader raises it when the binary of every member supports the next level, and never
 * lowers it. Until then, no command or record of the next level is written.
 */
import { JangadaError } from '../../base/errors.ts'
import type { Command } from '../store/types.ts'

/** The level of the first release. Every cluster has at least this level. */
export const firstFeatureLevel = 1

/** The highest level that this binary supports. A release raises it if it writes what its predecessor would misread. */
export const binaryFeatureLevel = 1

/** The lowest level at which each command may enter the log. */
export const commandLevels: Readonly<Record<Command['kind'], number>> = {
  transaction: 1,
  leaseGrant: 1,
  leaseRevoke: 1,
  compact: 1,
}

/** The highest level that a cluster with these members may have. An unknown level counts as the first. */
export const levelOfMembers = (levels: readonly (number | undefined)[]): number =>
  levels.length === 0
    ? firstFeatureLevel
    : Math.min(...levels.map((level) => level ?? firstFeatureLevel))

/** Throws JGD_FEATURE_LEVEL if the cluster's level is below the level that introduced `feature`. */
export function requireFeatureLevel(feature: string, needed: number, clusterLevel: number): void {
  if (needed <= clusterLevel) return
  throw new JangadaError(
    'JGD_FEATURE_LEVEL',
    `${feature} needs feature level ${needed}, and the cluster has level ${clusterLevel}`,
    { hint: 'upgrade every member; the level then rises automatically' },
  )
}
