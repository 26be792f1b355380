/**
 * The response schemas of the routes for operators: settings, machines that join or leave, units that move,
 * upgrades.
 */
import * as Type from 'typebox'
import { architectures } from '../../base/machines/architecture.ts'
import { rebootSchema, upgradeSchema } from '../../core/records/schemas/upgrade.ts'
import { auditEntrySchema } from '../audit/audit-entry.ts'
import { enrolResponseSchema } from '../enrol/messages.ts'
import {
  amountsSchema,
  drainSchema,
  imageRowSchema,
  labelsField,
  listingSchema,
  machineIdField,
  machineNameField,
  machineStatusSchema,
  pendingMachineSchema,
  unregisteredMachineSchema,
  registryRowSchema,
  secretRowSchema,
  silentMachinesField,
  unitNameField,
  volumeRowSchema,
} from './response-schemas.ts'
import { boolean, namedSchema, fieldsOf, integer, list } from './fields.ts'
import { number, oneOf, string, strings, time } from './fields.ts'
import { withDescription, nullable, type Shape } from './responses.ts'

const machine = { id: machineIdField, name: machineNameField }
const machineSchema = namedSchema('MachineReference', 'The id and the name of a machine.', machine)
const setting = { name: string('The name of the setting.'), value: string('Its value, as text.') }
const isDefaultField = boolean('The setting has its default value.')

export const rebalanceResponseSchema = namedSchema(
  'RebalanceResponse',
  'The units that would be placed better elsewhere.',
  {
    ...listingSchema.properties,
    moves: list(
      Type.Object({
        unit: unitNameField,
        from: machineSchema,
        to: machineSchema,
        why: string('A human-readable reason.'),
      }),
    ),
  },
)
export type RebalanceResponse = Shape<typeof rebalanceResponseSchema>

export const moveResponseSchema = namedSchema('MoveResponse', 'A move that has begun.', {
  unit: unitNameField,
  from: machineSchema,
  untilMs: time('If no other machine is found by this time, the unit stays.'),
  forMs: number('`untilMs` as a duration from now, for clients with clock skew.'),
})
export type MoveResponse = Shape<typeof moveResponseSchema>

const auditRowSchema = namedSchema('AuditRow', 'An entry of the audit log.', {
  ...fieldsOf(auditEntrySchema, {
    atMs: 'When the request ended. In Unix milliseconds.',
    caller:
      "`root`: the request came over the machine's Unix socket. `anonymous`: it was not authenticated.",
    id: 'The id of the token or machine.',
    name: 'The name of the token.',
    address: "The client's address; empty for the Unix socket.",
    method: 'The HTTP method.',
    url: 'The path and the query string. Bodies are never recorded.',
    unit: 'The unit that the request changed.',
    project: 'The project that the request changed.',
    revision: 'The revision of the store that the request wrote; absent if it wrote nothing.',
    result: '`ok`, or the code of the error. `started`: a later entry has the result.',
    repeated: 'The number of similar requests that have no entry of their own.',
  }),
  node: string('The name of the machine that answered the request.'),
})
export type AuditRow = Shape<typeof auditRowSchema>

export const auditResponseSchema = namedSchema('AuditResponse', 'The audit logs of all machines.', {
  entries: list(auditRowSchema, 'The newest comes last.'),
  silentMachines: silentMachinesField,
})
export type AuditResponse = Shape<typeof auditResponseSchema>

const usageRowSchema = namedSchema('UsageRow', 'The resources of a unit on one machine.', {
  unit: unitNameField,
  machine: machineIdField,
  machineName: machineNameField,
  used: withDescription(amountsSchema, 'The current usage of the unit.'),
  reserved: withDescription(amountsSchema, 'The resources that its unit file reserves.'),
})
export type UsageRow = Shape<typeof usageRowSchema>

export const usageResponseSchema = namedSchema('UsageResponse', 'The resources that units use.', {
  ...listingSchema.properties,
  units: list(usageRowSchema),
  silentMachines: silentMachinesField,
})
export type UsageResponse = Shape<typeof usageResponseSchema>

export const admissionResponseSchema = namedSchema('AdmissionResponse', 'An admitted machine.', {
  ...machine,
  state: oneOf(['pending', 'approved', 'joined'], '`joined`: it has its certificate.'),
  sticky: boolean('The approval stays valid when the machine reboots.'),
  mayVote: boolean('The machine may become a voter.'),
})

export const labelsResponseSchema = namedSchema(
  'LabelsResponse',
  'A machine with its new labels.',
  {
    ...machine,
    metadata: labelsField,
  },
)

export const drainResponseSchema = namedSchema('DrainResponse', 'A machine, and its drain.', {
  ...machine,
  drain: drainSchema,
})

export const leaveResponseSchema = namedSchema(
  'LeaveResponse',
  'The progress of a leaving machine.',
  {
    ...machine,
    status: machineStatusSchema,
    units: integer(
      'The number of units that are still placed there or known to its engine. Once `isDone` is true, this ' +
        'counts the units with Fencing=stop that cannot start elsewhere until a request sets `isOff`.',
    ),
    blobs: Type.Optional(
      integer(
        'The number of results, tables, files and images that no other member has yet. ' +
          'Unless `force` is set, the machine leaves only after they are copied.',
      ),
    ),
    copies: Type.Optional(
      integer('The number of volumes whose standby copy another machine has to take over first.'),
    ),
    isMember: boolean('The machine is still a member of the Raft group.'),
    isDone: boolean('The machine has left, and its key is revoked.'),
  },
)
export type LeaveResponse = Shape<typeof leaveResponseSchema>

export const leaderResponseSchema = namedSchema('LeaderResponse', 'The new leader.', {
  machine: machineIdField,
  name: machineNameField,
  memberId: integer('The member id.'),
})

export const settingsResponseSchema = namedSchema(
  'SettingsResponse',
  'The settings of the cluster.',
  {
    settings: list(
      Type.Object({
        ...setting,
        isDefault: isDefaultField,
        values: string('The accepted values, as text.'),
        description: string('The purpose of the setting.'),
      }),
    ),
  },
)
export type SettingsResponse = Shape<typeof settingsResponseSchema>

const subnetField = string('For example `10.77.0.0/24`.')

const subnetRowSchema = namedSchema('SubnetRow', 'A subnet with its DHCP settings.', {
  subnet: subnetField,
  nodes: strings('The names of the ready machines that serve DHCP on it.'),
  relayTargets: strings(
    "The addresses to which the subnet's DHCP relays can forward requests; empty without relays.",
  ),
  settings: list(
    Type.Object({ ...setting, isDefault: isDefaultField }),
    'The effective settings. An empty value means that machines do not get the setting.',
  ),
})
export type SubnetRow = Shape<typeof subnetRowSchema>

export const subnetsResponseSchema = namedSchema(
  'SubnetsResponse',
  'Subnets, ordered by address.',
  {
    subnets: list(subnetRowSchema),
  },
)
export type SubnetsResponse = Shape<typeof subnetsResponseSchema>

const profileRowSchema = namedSchema('ProfileRow', 'A boot profile with its settings.', {
  name: string('The name of the profile.'),
  settings: list(
    Type.Object({
      ...setting,
      isMatch: boolean('The setting is a selector, which decides which machines use the profile.'),
    }),
  ),
})
export type ProfileRow = Shape<typeof profileRowSchema>

export const profilesResponseSchema = namedSchema('ProfilesResponse', 'Boot profiles.', {
  profiles: list(profileRowSchema),
})
export type ProfilesResponse = Shape<typeof profilesResponseSchema>

export const machineProfileResponseSchema = namedSchema(
  'MachineProfileResponse',
  'The boot profile of a machine.',
  {
    machine: machineNameField,
    profile: string('The name of the profile that applies.'),
    matches: strings('The selectors of the profile that match the machine; empty for `default`.'),
    others: strings('Less specific profiles that match too.'),
    needsSerial: boolean(
      "The machine's serial number is not known yet. Once it is, a different profile may apply.",
    ),
    settings: list(
      Type.Object({
        ...setting,
        from: nullable(string('The profile that has the setting; null for a built-in default.')),
      }),
      'The effective settings.',
    ),
  },
)
export type MachineProfileResponse = Shape<typeof machineProfileResponseSchema>

const leaseRowSchema = namedSchema('LeaseRow', 'An address that DHCP has given out or reserved.', {
  address: string('The IPv4 address.'),
  mac: string('The MAC address of the network card.'),
  subnet: subnetField,
  state: oneOf(
    ['leased', 'expired', 'declined'],
    '`expired`: another machine may get the address. `declined`: another host uses it.',
  ),
  isReserved: boolean('An operator has reserved the address for this network card.'),
  isAdmitted: boolean('The network card belongs to an admitted machine.'),
  machineId: nullable(
    string('The machine that asked to join with this network card; null for others.'),
  ),
  machineName: nullable(machineNameField),
  boundMs: time('When the network card got the address.'),
  seenMs: nullable(time('The last recorded use; null if the address was never used.')),
})
export type LeaseRow = Shape<typeof leaseRowSchema>

export const leasesResponseSchema = namedSchema(
  'LeasesResponse',
  'DHCP leases, ordered by address.',
  {
    leases: list(leaseRowSchema),
    warnings: strings('Why reservations among these leases have no effect.'),
  },
)
export type LeasesResponse = Shape<typeof leasesResponseSchema>

const releaseSchema = namedSchema(
  'Release',
  'A `jangada` binary, or a system image.',
  fieldsOf(upgradeSchema.properties.to, {
    sha256: 'The digest of the first binary, or of the root image in a system image.',
    imageId: 'The id of a system image. It covers all files and the kernel arguments.',
    version: 'The version of the binary or image.',
    featureLevel: 'The highest feature level that the binary knows. 0 for a system image.',
    binaries: 'The binary for each architecture. Absent for a system image.',
  }),
)

const upgradeMachineSchema = namedSchema('UpgradeMachine', 'A machine in an upgrade.', {
  ...machine,
  role: oneOf(['leader', 'voter', 'standby', 'worker']),
  status: oneOf(['ready', 'off', 'lost']),
  architecture: oneOf(architectures, 'The architecture of its processor.'),
  version: string('The version that the machine runs now.'),
  isUpgraded: boolean('The machine runs the new release.'),
  isCurrent: boolean('The upgrade is currently at this machine.'),
  skipReason: Type.Optional(string('Why the reboot of this machine is left to an operator.')),
})

const upgradeFields = {
  to: withDescription(releaseSchema, 'The release that all machines get.'),
  from: withDescription(releaseSchema, 'The previous release.'),
  ...fieldsOf(upgradeSchema, {
    image: 'The name of the system image. Absent when the upgrade replaces the binary.',
    isBack: 'The upgrade is a rollback. Reverting it installs `from` again.',
    state: '`failed`: no more machines are upgraded until an operator resumes the upgrade.',
    reason: 'Why the upgrade waits or has failed; empty while it makes progress.',
    startedMs: 'When the upgrade began. In Unix milliseconds.',
    backUntilMs: 'The deadline for a rollback to `from`. In Unix milliseconds.',
  }),
}

export const upgradeResponseSchema = namedSchema('UpgradeResponse', 'The progress of an upgrade.', {
  upgrade: nullable(Type.Object(upgradeFields), {
    description: 'The last upgrade; null if there was none.',
  }),
  earlier: list(
    Type.Object({
      ...upgradeFields,
      waiting: strings('The names of the machines that lack the release.'),
    }),
    'Earlier upgrades that continue for machines that were lost or off.',
  ),
  machines: list(upgradeMachineSchema, 'In the order in which they are upgraded.'),
})
export type UpgradeResponse = Shape<typeof upgradeResponseSchema>

export const rebootResponseSchema = namedSchema('RebootResponse', 'The progress of a reboot.', {
  reboot: nullable(
    Type.Object(
      fieldsOf(rebootSchema, {
        state: '`failed`: no more machines reboot until an operator resumes the reboot.',
        isCancelled: 'No further machine begins its turn.',
        reason: 'Why the reboot waits or has failed; empty while it makes progress.',
      }),
    ),
    { description: 'The last rolling reboot; null if there was none.' },
  ),
  machines: list(
    Type.Object({
      ...machine,
      state: oneOf(['waiting', 'draining', 'rebooting', 'failed', 'rebooted', 'skipped']),
      skipReason: Type.Optional(string('Why the machine is not rebooted.')),
    }),
    'The machines that were requested.',
  ),
})
export type RebootResponse = Shape<typeof rebootResponseSchema>

export const imagePlanResponseSchema = namedSchema(
  'ImagePlanResponse',
  'The plan of an image upgrade.',
  {
    machines: list(
      Type.Object({
        ...upgradeMachineSchema.properties,
        unmovableUnits: strings('Units that no other machine may run. The reboot stops them.'),
      }),
      'The machines that boot the image, in the order in which they are upgraded.',
    ),
  },
)
export type ImagePlanResponse = Shape<typeof imagePlanResponseSchema>

export const leasesFreedSchema = namedSchema('LeasesFreed', 'The leases have ended.', {
  freed: strings('Their addresses.'),
})

export const pendingMachinesResponseSchema = namedSchema(
  'PendingMachinesResponse',
  'The machines that wait for admission.',
  { machines: list(pendingMachineSchema), unregistered: list(unregisteredMachineSchema) },
)

export const admittedResponseSchema = namedSchema(
  'MachineAdmitted',
  'The machine has joined.',
  fieldsOf(enrolResponseSchema.anyOf[0], {
    state: 'Distinguishes an admitted machine from a pending one.',
    machineId: 'The id of the machine.',
    clusterId: 'The id of the cluster.',
    certificatePem: 'The certificate of the machine.',
    caCertificatePem: 'The certificate of the CA.',
    roleCeiling: 'The highest role that the machine may have.',
    peers: 'The members, and the addresses of their peer ports.',
    disk: 'Absent when the machine is not allowed to use a disk.',
    cloudConfig: 'The cloud-config of a machine that booted over the network.',
    wallMs: "The cluster's time, in Unix milliseconds.",
  }),
)

export const pendingResponseSchema = namedSchema(
  'MachinePending',
  'An operator must admit the machine. Repeat the request.',
  fieldsOf(enrolResponseSchema.anyOf[1], {
    state: 'Distinguishes an admitted machine from a pending one.',
    machineId: 'The id of the machine.',
    retryAfterMs: 'The minimum time to wait before the next request.',
    wallMs: "The cluster's time, in Unix milliseconds.",
  }),
)

export const renewalResponseSchema = namedSchema('RenewalResponse', 'A renewed certificate.', {
  certificatePem: string('The new certificate of the machine.'),
})

export const imagesResponseSchema = namedSchema('ImagesResponse', 'All system images.', {
  images: list(imageRowSchema),
})

export const registriesResponseSchema = namedSchema(
  'RegistriesResponse',
  'The registries with credentials.',
  { registries: list(registryRowSchema) },
)

export const secretsResponseSchema = namedSchema('SecretsResponse', 'All secrets.', {
  secrets: list(secretRowSchema),
})

export const volumesForgottenSchema = namedSchema(
  'VolumesForgotten',
  'The records were removed. The data stays on its machine.',
  { volumes: list(volumeRowSchema) },
)

export const removedSchema = namedSchema('Removed', 'The resource was removed.', {
  name: string('Its name.'),
})

export const registryRemovedSchema = namedSchema(
  'RegistryRemoved',
  'The credentials were removed.',
  {
    registry: registryRowSchema.properties.registry,
  },
)

export const tokenRevokedSchema = namedSchema('TokenRevoked', 'The token was revoked.', {
  id: string('The id of the token.'),
})
