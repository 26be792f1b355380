/** All kinds of records that the system stores, with their prefixes. All other keys belong to users. */
import { generation, type Generation } from '../../base/ids.ts'
import { recordKind, type Stored } from './record.ts'
import {
  alertSchema,
  alertTimersSchema,
  deliverySchema,
  notificationSchema,
  receiverSchema,
} from './alert-schemas.ts'
import { autoscalerSchema } from './autoscale-schemas.ts'
import { etcdV2NodeSchema } from './etcd-v2-schemas.ts'
import * as jobSchemas from './job-schemas.ts'
import { projectRevisionSchema, projectSchema } from './project-schemas.ts'
import { scheduleSchema, scheduleStatusSchema } from './schedule-schemas.ts'
import * as schemas from './schemas.ts'
import {
  descriptionSchema,
  endpointSchema,
  overlaySubnetSchema,
  permitSchema,
} from './service-schemas.ts'
import { upgradedSchema, upgradeSchema } from './upgrade-schemas.ts'

export const systemPrefix = '/jangada/'

const defineRecords = <S extends Parameters<typeof recordKind>[1], Parts extends readonly string[]>(
  name: string,
  schema: S,
) => recordKind<S, Parts>(`${systemPrefix}${name}/`, schema)

export const machines = defineRecords<typeof schemas.machineSchema, [machineId: string]>(
  'machines',
  schemas.machineSchema,
)
export const labels = defineRecords<typeof schemas.labelsSchema, [machineId: string]>(
  'labels',
  schemas.labelsSchema,
)
export const units = defineRecords<typeof schemas.unitSchema, [name: string]>(
  'units',
  schemas.unitSchema,
)
export const projects = defineRecords<typeof projectSchema, [name: string]>(
  'projects',
  projectSchema,
)
export const projectRevisions = defineRecords<
  typeof projectRevisionSchema,
  [project: string, number: string]
>('project-revisions', projectRevisionSchema)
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
export const placements = defineRecords<
  typeof schemas.placementSchema,
  [machineId: string, unit: string]
>('placements', schemas.placementSchema)
export const leavingUnits = defineRecords<
  typeof schemas.leavingSchema,
  [machineId: string, unit: string]
>('leaving', schemas.leavingSchema)
export const volumes = defineRecords<
  typeof schemas.volumeSchema,
  [name: string, machineId: string]
>('volumes', schemas.volumeSchema)
export const states = defineRecords<
  typeof schemas.unitStateSchema,
  [machineId: string, unit: string]
>('states', schemas.unitStateSchema)
export const overlaySubnets = defineRecords<typeof overlaySubnetSchema, [machineId: string]>(
  'overlay-subnets',
  overlaySubnetSchema,
)
export const endpoints = defineRecords<typeof endpointSchema, [address: string, unit: string]>(
  'endpoints',
  endpointSchema,
)
export const descriptions = defineRecords<
  typeof descriptionSchema,
  [address: string, unit: string]
>('descriptions', descriptionSchema)
export const permits = defineRecords<typeof permitSchema, [machineId: string, unit: string]>(
  'permits',
  permitSchema,
)
export const crashes = defineRecords<typeof schemas.crashSchema, [unit: string]>(
  'crashes',
  schemas.crashSchema,
)
export const bindingsByMachine = defineRecords<
  typeof schemas.bindingSchema,
  [mac: string, subnet: string]
>('bindings/by-machine', schemas.bindingSchema)
export const bindingsByAddress = defineRecords<typeof schemas.bindingSchema, [address: string]>(
  'bindings/by-address',
  schemas.bindingSchema,
)
/** Converts a subnet such as `10.77.0.0/24` to a key part, which must not contain a slash. */
export const subnetKeyPart = (subnet: string): string => subnet.replace('/', '-')
export const subnets = defineRecords<typeof schemas.subnetSchema, [subnet: string]>(
  'subnets',
  schemas.subnetSchema,
)
export const profiles = defineRecords<typeof schemas.profileSchema, [name: string]>(
  'profiles',
  schemas.profileSchema,
)
export const profileChanges = defineRecords<typeof schemas.profileChangeSchema, [name: 'last']>(
  'profile-changes',
  schemas.profileChangeSchema,
)
export const systemImages = defineRecords<typeof schemas.systemImageSchema, [name: string]>(
  'images',
  schemas.systemImageSchema,
)
export const bootFiles = defineRecords<typeof schemas.bootFilesSchema, [machineId: string]>(
  'boot-files',
  schemas.bootFilesSchema,
)
export const upgrades = defineRecords<typeof upgradeSchema, [name: 'current']>(
  'upgrade',
  upgradeSchema,
)
export const upgradedMachines = defineRecords<typeof upgradedSchema, [machineId: string]>(
  'upgraded',
  upgradedSchema,
)
export const admissions = defineRecords<typeof schemas.admissionSchema, [machineId: string]>(
  'admissions',
  schemas.admissionSchema,
)
export const tokens = defineRecords<typeof schemas.tokenSchema, [id: string]>(
  'tokens',
  schemas.tokenSchema,
)
export const users = defineRecords<typeof schemas.userSchema, [name: string]>(
  'users',
  schemas.userSchema,
)
export const nonces = defineRecords<typeof schemas.nonceSchema, [hash: string]>(
  'nonces',
  schemas.nonceSchema,
)
export const members = defineRecords<typeof schemas.memberSchema, [memberId: string]>(
  'members',
  schemas.memberSchema,
)
export const votingPreferences = defineRecords<typeof schemas.votingSchema, [machineId: string]>(
  'voting',
  schemas.votingSchema,
)
export const caCertificate = defineRecords<typeof schemas.caCertificateSchema, [name: 'authority']>(
  'trust',
  schemas.caCertificateSchema,
)
/** The range that contains only the record of the CA. Other records have the same prefix. */
export const caRange = {
  key: caCertificate.key('authority'),
  rangeEnd: `${caCertificate.key('authority')}\0`,
}
export const sealedKeys = defineRecords<
  typeof schemas.sealedSchema,
  [name: string, machineId: string]
>('trust/sealed', schemas.sealedSchema)
export const registries = defineRecords<typeof schemas.registrySchema, [registry: string]>(
  'trust/registries',
  schemas.registrySchema,
)
export const secrets = defineRecords<typeof schemas.secretSchema, [name: string]>(
  'trust/secrets',
  schemas.secretSchema,
)
export const cloudConfigs = defineRecords<typeof schemas.cloudConfigSchema, [profile: string]>(
  'trust/cloud-configs',
  schemas.cloudConfigSchema,
)
export const events = defineRecords<typeof schemas.eventSchema, [timeAndRandom: string]>(
  'events',
  schemas.eventSchema,
)
export const alerts = defineRecords<typeof alertSchema, [rule: string, subject: string]>(
  'alerts',
  alertSchema,
)
export const alertTimers = defineRecords<typeof alertTimersSchema, [rule: string]>(
  'alert-timers',
  alertTimersSchema,
)
export const notifications = defineRecords<typeof notificationSchema, [id: string]>(
  'notifications',
  notificationSchema,
)
export const receivers = defineRecords<typeof receiverSchema, [name: string]>(
  'trust/receivers',
  receiverSchema,
)
export const deliveries = defineRecords<typeof deliverySchema, [receiver: string]>(
  'deliveries',
  deliverySchema,
)
export const clusterSettings = defineRecords<
  typeof schemas.clusterSettingsSchema,
  [name: 'cluster']
>('settings', schemas.clusterSettingsSchema)
export const quotaLimit = defineRecords<typeof schemas.quotaLimitSchema, [name: 'limit']>(
  'quota',
  schemas.quotaLimitSchema,
)
export const quotaAlarm = defineRecords<typeof schemas.quotaAlarmSchema, [name: 'alarm']>(
  'quota',
  schemas.quotaAlarmSchema,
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
export const generationOf = (placement: Stored<schemas.PlacementRecord>): Generation =>
  generation(placement.createRevision)

const refusalSuffix = '-refused'
const routineSuffix = '-routine'

type EventClass = Pick<schemas.EventRecord, 'kind' | 'severity'>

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
