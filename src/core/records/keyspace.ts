/** All kinds of records that the system stores, with their prefixes. All other keys belong to users. */
import { generation, type Generation } from '../../base/ids.ts'
import { recordKind, type Stored } from './record.ts'
import {
  alertSchema,
  alertTimersSchema,
  deliverySchema,
  notificationSchema,
  receiverSchema,
  silenceSchema,
} from './schemas/alert.ts'
import { autoscalerSchema } from './schemas/autoscale.ts'
import { backupTargetSchema, backupTaskSchema } from './schemas/backup.ts'
import * as certificateSchemas from './schemas/certificate.ts'
import { etcdV2NodeSchema } from './schemas/etcd-v2.ts'
import { floatingAddressSchema } from './schemas/floating-address.ts'
import * as jobSchemas from './schemas/job.ts'
import { bmcSchema } from './schemas/power.ts'
import { projectSchema } from './schemas/project.ts'
import { scheduleSchema, scheduleStatusSchema } from './schemas/schedule.ts'
import {
  bindingSchema,
  bootFilesSchema,
  cloudConfigSchema,
  profileChangeSchema,
  profileSchema,
  subnetSchema,
  systemImageSchema,
} from './schemas/boot.ts'
import {
  clusterSettingsSchema,
  memberSchema,
  quotaAlarmSchema,
  quotaLimitSchema,
  votingSchema,
} from './schemas/cluster.ts'
import { type EventRecord, eventSchema } from './schemas/event.ts'
import { labelsSchema, machineSchema } from './schemas/machine.ts'
import {
  admissionSchema,
  caCertificateSchema,
  namedTokenSchema,
  nonceSchema,
  registrySchema,
  sealedSchema,
  secretSchema,
  tokenSchema,
} from './schemas/trust.ts'
import {
  type PlacementRecord,
  crashSchema,
  leavingSchema,
  placementSchema,
  unitSchema,
  unitStateSchema,
  volumeSchema,
} from './schemas/unit.ts'
import {
  backendSchema,
  descriptionSchema,
  networkMemberSchema,
  overlaySubnetSchema,
} from './schemas/overlay.ts'
import {
  rebootSchema,
  storedBinariesSchema,
  upgradedSchema,
  upgradeSchema,
} from './schemas/upgrade.ts'
import { revisionSchema, serviceSchema, serviceStatusSchema } from './schemas/service.ts'
import { volumeOperationSchema, volumeSetSchema, volumeStoreSchema } from './schemas/volume.ts'

export const systemPrefix = '/jangada/'

const defineRecords = <S extends Parameters<typeof recordKind>[1], Parts extends readonly string[]>(
  name: string,
  schema: S,
) => recordKind<S, Parts>(`${systemPrefix}${name}/`, schema)

export const machines = defineRecords<typeof machineSchema, [machineId: string]>(
  'machines',
  machineSchema,
)
export const labels = defineRecords<typeof labelsSchema, [machineId: string]>(
  'labels',
  labelsSchema,
)
const storedUnits = defineRecords<typeof unitSchema, [name: string]>('units', unitSchema)
/** A unit that was read together with the file of its revision is written without that file. */
export const units: typeof storedUnits = {
  ...storedUnits,
  encode: ({ file, ...unit }) =>
    storedUnits.encode(
      unit.revision === undefined && file !== undefined ? { ...unit, file } : unit,
    ),
}
export const revisions = defineRecords<typeof revisionSchema, [service: string, id: string]>(
  'unit-revisions',
  revisionSchema,
)
/** No other key sorts between the revisions and the units, so one watch delivers both in the order of their writes. */
export const revisionsAndUnits = { key: revisions.range.key, rangeEnd: units.range.rangeEnd }
export const services = defineRecords<typeof serviceSchema, [name: string]>(
  'services',
  serviceSchema,
)
export const serviceStatuses = defineRecords<typeof serviceStatusSchema, [service: string]>(
  'service-status',
  serviceStatusSchema,
)
export const projects = defineRecords<typeof projectSchema, [name: string]>(
  'projects',
  projectSchema,
)
export const jobs = defineRecords<typeof jobSchemas.jobSchema, [name: string]>(
  'jobs',
  jobSchemas.jobSchema,
)
export const jobStatuses = defineRecords<typeof jobSchemas.jobStatusSchema, [job: string]>(
  'job-status',
  jobSchemas.jobStatusSchema,
)
export const jobHistories = defineRecords<typeof jobSchemas.jobHistorySchema, [job: string]>(
  'job-history',
  jobSchemas.jobHistorySchema,
)
export const jobPacks = defineRecords<
  typeof jobSchemas.jobPackSchema,
  [job: string, digest: string]
>('job-packs', jobSchemas.jobPackSchema)
export const jobInterruptions = defineRecords<
  typeof jobSchemas.jobInterruptionSchema,
  [job: string, number: string]
>('job-interruptions', jobSchemas.jobInterruptionSchema)
export const jobAttempts = defineRecords<
  typeof jobSchemas.jobAttemptsSchema,
  [job: string, row: string]
>('job-attempts', jobSchemas.jobAttemptsSchema)
export const autoscalers = defineRecords<typeof autoscalerSchema, [template: string]>(
  'autoscalers',
  autoscalerSchema,
)
export const schedules = defineRecords<typeof scheduleSchema, [name: string]>(
  'schedules',
  scheduleSchema,
)
export const scheduleStatuses = defineRecords<typeof scheduleStatusSchema, [schedule: string]>(
  'schedule-status',
  scheduleStatusSchema,
)
export const placements = defineRecords<typeof placementSchema, [machineId: string, unit: string]>(
  'placements',
  placementSchema,
)
export const leavingUnits = defineRecords<typeof leavingSchema, [machineId: string, unit: string]>(
  'leaving',
  leavingSchema,
)
export const volumes = defineRecords<typeof volumeSchema, [machineId: string, name: string]>(
  'volumes',
  volumeSchema,
)
export const volumeOperations = defineRecords<typeof volumeOperationSchema, [id: string]>(
  'volume-operations',
  volumeOperationSchema,
)
export const volumeSets = defineRecords<typeof volumeSetSchema, [id: string]>(
  'volume-sets',
  volumeSetSchema,
)
/** No other key sorts between them, so one watch delivers an operation together with the set that it has changed. */
export const volumeOperationsAndSets = {
  key: volumeOperations.range.key,
  rangeEnd: volumeSets.range.rangeEnd,
}
export const volumeStores = defineRecords<typeof volumeStoreSchema, [machineId: string]>(
  'volume-stores',
  volumeStoreSchema,
)
export const states = defineRecords<typeof unitStateSchema, [machineId: string, unit: string]>(
  'states',
  unitStateSchema,
)
export const overlaySubnets = defineRecords<typeof overlaySubnetSchema, [machineId: string]>(
  'overlay-subnets',
  overlaySubnetSchema,
)
export const networkMembers = defineRecords<
  typeof networkMemberSchema,
  [network: string, service: string, id: string]
>('networks', networkMemberSchema)
export const backends = defineRecords<typeof backendSchema, [unit: string, address: string]>(
  'backends',
  backendSchema,
)
export const descriptions = defineRecords<typeof descriptionSchema, [unit: string, id: string]>(
  'descriptions',
  descriptionSchema,
)
export const floatingAddresses = defineRecords<typeof floatingAddressSchema, [address: string]>(
  'floating-addresses',
  floatingAddressSchema,
)
export const crashes = defineRecords<typeof crashSchema, [unit: string]>('crashes', crashSchema)
export const bindingsByMachine = defineRecords<typeof bindingSchema, [mac: string, subnet: string]>(
  'bindings/by-machine',
  bindingSchema,
)
export const bindingsByAddress = defineRecords<typeof bindingSchema, [address: string]>(
  'bindings/by-address',
  bindingSchema,
)
/** Converts a subnet such as `10.77.0.0/24` to a key part, which must not contain a slash. */
export const subnetKeyPart = (subnet: string): string => subnet.replace('/', '-')
export const subnets = defineRecords<typeof subnetSchema, [subnet: string]>('subnets', subnetSchema)
export const profiles = defineRecords<typeof profileSchema, [name: string]>(
  'profiles',
  profileSchema,
)
export const profileChanges = defineRecords<typeof profileChangeSchema, [name: 'last']>(
  'profile-changes',
  profileChangeSchema,
)
export const systemImages = defineRecords<typeof systemImageSchema, [name: string]>(
  'images',
  systemImageSchema,
)
export const bootFiles = defineRecords<typeof bootFilesSchema, [machineId: string]>(
  'boot-files',
  bootFilesSchema,
)
export const storedBinaries = defineRecords<typeof storedBinariesSchema, [name: 'stored']>(
  'binaries',
  storedBinariesSchema,
)
export const upgrades = defineRecords<typeof upgradeSchema, [name: string]>(
  'upgrade',
  upgradeSchema,
)
export const reboots = defineRecords<typeof rebootSchema, [name: 'current']>('reboot', rebootSchema)
export const upgradedMachines = defineRecords<typeof upgradedSchema, [machineId: string]>(
  'upgraded',
  upgradedSchema,
)
export const admissions = defineRecords<typeof admissionSchema, [machineId: string]>(
  'admissions',
  admissionSchema,
)
export const tokens = defineRecords<typeof tokenSchema, [id: string]>('tokens', tokenSchema)
export const namedToken = defineRecords<typeof namedTokenSchema, [name: 'latest']>(
  'token-names',
  namedTokenSchema,
)
export const nonces = defineRecords<typeof nonceSchema, [hash: string]>('nonces', nonceSchema)
export const members = defineRecords<typeof memberSchema, [memberId: string]>(
  'members',
  memberSchema,
)
export const votingPreferences = defineRecords<typeof votingSchema, [machineId: string]>(
  'voting',
  votingSchema,
)
export const caCertificate = defineRecords<typeof caCertificateSchema, [name: 'authority']>(
  'trust',
  caCertificateSchema,
)
/**
 * The range that contains only the record of the CA. The prefix `trust/` would also match other records, such as
 * secrets.
 */
export const caRange = {
  key: caCertificate.key('authority'),
  rangeEnd: `${caCertificate.key('authority')}\0`,
}
export const sealedKeys = defineRecords<typeof sealedSchema, [name: string, machineId: string]>(
  'trust/sealed',
  sealedSchema,
)
export const registries = defineRecords<typeof registrySchema, [registry: string]>(
  'trust/registries',
  registrySchema,
)
export const secrets = defineRecords<typeof secretSchema, [name: string]>(
  'trust/secrets',
  secretSchema,
)
export const bmcs = defineRecords<typeof bmcSchema, [name: string]>('trust/bmcs', bmcSchema)
export const cloudConfigs = defineRecords<typeof cloudConfigSchema, [profile: string]>(
  'trust/cloud-configs',
  cloudConfigSchema,
)
export const hosts = defineRecords<typeof certificateSchemas.hostSchema, [host: string]>(
  'hosts',
  certificateSchemas.hostSchema,
)
export const hostClaims = defineRecords<
  typeof certificateSchemas.hostClaimSchema,
  [kind: 'name' | 'wildcard']
>('host-claims', certificateSchemas.hostClaimSchema)
export const certificates = defineRecords<
  typeof certificateSchemas.certificateSchema,
  [name: string]
>('trust/certificates', certificateSchemas.certificateSchema)
export const defaultCertificate = defineRecords<
  typeof certificateSchemas.defaultCertificateSchema,
  [name: 'proxy']
>('trust/default-certificate', certificateSchemas.defaultCertificateSchema)
export const acmeAccount = defineRecords<
  typeof certificateSchemas.acmeAccountSchema,
  [name: 'account']
>('trust/acme', certificateSchemas.acmeAccountSchema)
export const acmeOrders = defineRecords<typeof certificateSchemas.acmeOrderSchema, [host: string]>(
  'trust/acme-orders',
  certificateSchemas.acmeOrderSchema,
)
export const acmeAttempts = defineRecords<
  typeof certificateSchemas.acmeAttemptsSchema,
  [host: string]
>('acme-attempts', certificateSchemas.acmeAttemptsSchema)
export const events = defineRecords<typeof eventSchema, [timeAndRandom: string]>(
  'events',
  eventSchema,
)
export const alerts = defineRecords<typeof alertSchema, [rule: string, subject: string]>(
  'alerts',
  alertSchema,
)
export const alertTimers = defineRecords<typeof alertTimersSchema, [rule: string]>(
  'alert-timers',
  alertTimersSchema,
)
export const silences = defineRecords<typeof silenceSchema, [id: string]>('silences', silenceSchema)
export const notifications = defineRecords<typeof notificationSchema, [id: string]>(
  'notifications',
  notificationSchema,
)
export const receivers = defineRecords<typeof receiverSchema, [name: string]>(
  'trust/receivers',
  receiverSchema,
)
export const backupTargets = defineRecords<typeof backupTargetSchema, [hashOfUrl: string]>(
  'trust/backup-targets',
  backupTargetSchema,
)
export const backupTasks = defineRecords<typeof backupTaskSchema, [name: 'current']>(
  'trust/backup-tasks',
  backupTaskSchema,
)
export const deliveries = defineRecords<typeof deliverySchema, [receiver: string]>(
  'deliveries',
  deliverySchema,
)
export const clusterSettings = defineRecords<typeof clusterSettingsSchema, [name: 'cluster']>(
  'settings',
  clusterSettingsSchema,
)
export const quotaLimit = defineRecords<typeof quotaLimitSchema, [name: 'limit']>(
  'quota',
  quotaLimitSchema,
)
export const quotaAlarm = defineRecords<typeof quotaAlarmSchema, [name: 'alarm']>(
  'quota',
  quotaAlarmSchema,
)

/** The tree of etcd's v2 API. `etcd-v2-keys.ts` builds the keys below this prefix. */
export const etcdV2Prefix = `${systemPrefix}etcd-v2/`
export const etcdV2Nodes = defineRecords<typeof etcdV2NodeSchema, []>(
  'etcd-v2/nodes',
  etcdV2NodeSchema,
)

/** Whether the key counts against the users' share of the quota. */
export const isUserData = (key: string): boolean =>
  !key.startsWith(systemPrefix) || key.startsWith(etcdV2Nodes.prefix)

/** A placement's generation is the revision that created its key (see `placementSchema`). */
export const generationOf = (placement: Stored<PlacementRecord>): Generation =>
  generation(placement.createRevision)

/** While a unit moves, the first of its placements is then the one on its new machine. */
export const newestFirst = (all: readonly Stored<PlacementRecord>[]): Stored<PlacementRecord>[] =>
  all.toSorted((a, b) => b.createRevision - a.createRevision)

/** The revision at which a launched unit was last asked to run on this machine. */
export const launchRevisionOf = ({ value, createRevision }: Stored<PlacementRecord>): number =>
  value.desiredRevision ?? createRevision

/** A unit that is destroyed and submitted again between two plans finds the placement of its predecessor. */
export const isOfEarlierUnit = (
  placement: Stored<PlacementRecord>,
  unit: Stored<unknown>,
): boolean => unit.createRevision > launchRevisionOf(placement)

const refusalSuffix = '-refused'
const routineSuffix = '-routine'

type EventClass = Pick<EventRecord, 'kind' | 'severity'>

/**
 * The key of an event. Keys sort by time. 48 random bits distinguish two events of the same millisecond. A suffix
 * marks the events that have a quota of their own: see `EventQuotas` in `latest.ts`.
 */
export const eventKey = (atMs: number, randomHex: string, event?: EventClass): string =>
  `${Math.floor(atMs).toString().padStart(15, '0')}-${randomHex}${event ? suffixOf(event) : ''}`

function suffixOf({ kind, severity }: EventClass): string {
  if (kind === refusalKind) return refusalSuffix
  return /^(?:unit|job)\./.test(kind) && severity === 'info' ? routineSuffix : ''
}

/** The kind of an event about a client or machine that was refused. */
export const refusalKind = 'access.refused'
export const isRefusalKey = (key: string): boolean => key.endsWith(refusalSuffix)
export const isRoutineKey = (key: string): boolean => key.endsWith(routineSuffix)
