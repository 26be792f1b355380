/** Keeps a command out of the log if members that run the previous release could not apply it. */
import {
  commandLevels,
  firstFeatureLevel,
  requireFeatureLevel,
} from '../../../core/records/features.ts'
import { clusterSettings } from '../../../core/records/keyspace.ts'
import type { Store } from '../../../core/store/store.ts'
import type { Command } from '../../../core/store/types.ts'

/**
 * Throws JGD_FEATURE_LEVEL when the cluster's feature level, read from `store`, is below the level
 * that introduced `command`. For commands of the first level, the store is not read.
 */
export function requireLevelOf(
  command: Pick<Command, 'kind'>,
  store: Pick<Store, 'get'>,
  levels: Readonly<Record<Command['kind'], number>> = commandLevels,
): void {
  const needed = levels[command.kind]
  if (needed > firstFeatureLevel) requireFeatureLevel('the command', needed, clusterLevel(store))
}

export function clusterLevel(store: Pick<Store, 'get'>): number {
  const item = store.get(clusterSettings.key('cluster'))
  const settings = item === undefined ? undefined : clusterSettings.read(item)?.value
  return settings?.featureLevel ?? firstFeatureLevel
}
