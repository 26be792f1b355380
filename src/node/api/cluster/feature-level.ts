/** Checks that every member's binary supports a feature before any data for that feature is written. */
import { JangadaError } from '../../../base/errors.ts'
import { type Feature, features, firstFeatureLevel } from '../../../core/records/features.ts'
import { clusterSettings } from '../../../core/records/keyspace.ts'
import { type ClusterRecords, readCluster } from '../../cluster-state/cluster-records.ts'
import { type RecordStore, readLocalRecord } from '../../cluster-state/record-access.ts'

/**
 * Throws JGD_FEATURE_LEVEL while the cluster's feature level is too low for the feature. The error names the
 * members that must be upgraded first, if any.
 */
export function requireFeature(records: ClusterRecords, feature: Feature): void {
  const level = records.settings?.featureLevel ?? firstFeatureLevel
  if (level >= features[feature]) return
  const outdated = records.members.flatMap((member) => {
    const machine = records.machines.get(member.machineId)
    const isOutdated = (machine?.featureLevel ?? firstFeatureLevel) < features[feature]
    return machine !== undefined && isOutdated ? [machine.name] : []
  })
  throw new JangadaError(
    'JGD_FEATURE_LEVEL',
    `this needs feature level ${features[feature]}, and the cluster has level ${level}`,
    {
      hint:
        outdated.length > 0
          ? `upgrade ${outdated.join(', ')}; the level then rises automatically`
          : 'every member supports it; the level rises in a moment, or after an upgrade: jangada upgrade status',
    },
  )
}

/** Like `requireFeature`, but reads the feature level from the store. */
export async function readAndRequireFeature(store: RecordStore, feature: Feature): Promise<void> {
  if (!(await hasFeature(store, feature))) requireFeature(await readCluster(store), feature)
}

export async function hasFeature(store: RecordStore, feature: Feature): Promise<boolean> {
  const settings = await readLocalRecord(store, clusterSettings, 'cluster')
  return (settings?.value.featureLevel ?? firstFeatureLevel) >= features[feature]
}
