/** Which records a new cluster gets from a snapshot, and which from a backup. Every kind is in exactly one list. */
import * as k from './keyspace.ts'
import type { RecordKind } from './record.ts'

type AnyKind = Pick<RecordKind<object, readonly string[]>, 'prefix' | 'range' | 'read'>

export const restoredKinds: Readonly<
  Record<'both' | 'backup' | 'snapshot' | 'neither', readonly AnyKind[]>
> = {
  both: [
    ...[k.projects, k.services, k.serviceStatuses, k.revisions, k.units, k.volumes],
    ...[k.autoscalers, k.schedules, k.floatingAddresses, k.subnets, k.profiles, k.etcdV2Nodes],
    ...[k.clusterSettings, k.quotaLimit],
  ],
  /** Credentials, and what only the old CA's key decrypts. */
  backup: [
    ...[k.tokens, k.users, k.secrets, k.registries, k.cloudConfigs, k.receivers],
    ...[k.certificates, k.defaultCertificate, k.acmeAccount],
  ],
  /** History, what controllers derive, and what applies again when a machine joins with its old id. */
  snapshot: [
    ...[k.jobs, k.jobStatuses, k.jobHistories, k.jobPacks, k.jobInterruptions, k.jobAttempts],
    ...[k.scheduleStatuses, k.crashes, k.events, k.hosts, k.acmeAttempts, k.quotaAlarm],
    ...[k.alerts, k.alertTimers, k.silences, k.notifications, k.deliveries, k.profileChanges],
    ...[k.overlaySubnets, k.networkMembers, k.backends, k.descriptions, k.upgrades],
    ...[k.labels, k.votingPreferences, k.bindingsByMachine, k.bindingsByAddress],
    ...[k.upgradedMachines, k.volumeSets],
  ],
  /** The old cluster's machines and keys. A new cluster must not write to its repositories, or switch its machines, unasked. */
  neither: [
    ...[k.machines, k.placements, k.leavingUnits, k.states, k.members, k.admissions, k.nonces],
    ...[k.systemImages, k.storedBinaries, k.bootFiles],
    ...[k.caCertificate, k.sealedKeys, k.acmeOrders],
    ...[k.backupTargets, k.backupTasks, k.volumeOperations, k.volumeStores, k.bmcs],
  ],
}
