/**
 * The API's responses about the cluster, its machines and its units. Each schema defines both a type for the
 * handlers and a component in the OpenAPI document.
 */
import * as Type from 'typebox'
import { authorKinds } from '../../base/author.ts'
import { architectures } from '../../base/machines/architecture.ts'
import { plainReasons } from '../../base/network/overlay.ts'
import { activeStates } from '../../base/units/run-text.ts'
import { healths } from '../../base/units/run.ts'
import { clusterSettingsSchema } from '../../core/records/schemas/cluster.ts'
import { eventSchema } from '../../core/records/schemas/event.ts'
import { diskSchema as diskRecordSchema } from '../../core/records/schemas/machine.ts'
import { tokenSchema } from '../../core/records/schemas/trust.ts'
import { unitStateSchema } from '../../core/records/schemas/unit.ts'
import { boolean, namedSchema, fieldsOf, flag, integer, list, map } from './fields.ts'
import { number, oneOf, string, strings, time } from './fields.ts'
import { withDescription, nullable, type Shape } from './responses.ts'
import { unitVerdicts } from '../../core/rollout/unit-verdict.ts'
import {
  volumeCopiesSchema,
  volumeOperationRowSchema,
  volumeStoreRowSchema,
} from './volumes/response-schemas.ts'

export const machineIdField = string('The id of the machine: 32 hex digits.')
export const machineNameField = string('The name of the machine.')
const addressField = string('The IPv4 address of the machine.')
export const unitNameField = string('The name of the unit, such as `web@1.service`.')
export const silentMachinesField = strings('The names of the machines that did not answer.')
const hashField = string(
  'The SHA-1 of the options of the unit file, as in fleet. It also changes with a secret of the unit.',
)
const isTemplateField = boolean('The unit is a template, such as `web@.service`.')
const isGlobalField = boolean('The unit runs on every eligible machine.')
const unitCountField = integer('The number of units that are placed on the machine.')
const isLeaderField = boolean('The member is the leader.')
export const labelsField = map(string(), 'The labels of the machine.')

export const machineStatusSchema = Type.Enum(['ready', 'off', 'lost', 'left'], {
  title: 'MachineStatus',
  description:
    '`off`: the machine was switched off on purpose. `lost`: its heartbeats have ' +
    'stopped unexpectedly. `left`: it was removed, or is leaving.',
})
export const desiredStateSchema = Type.Enum(['inactive', 'loaded', 'launched'], {
  title: 'DesiredState',
  description: '`inactive`: only submitted. `loaded`: placed on a machine. `launched`: started.',
})
const memberRoleField = oneOf(['voter', 'learner'], 'A learner has the log, but does not vote.')
const machineRoleField = oneOf(['voter', 'learner', 'worker'], 'The current role of the machine.')

export const healthResponseSchema = namedSchema(
  'HealthResponse',
  'Whether this node has a quorum.',
  {
    ok: boolean('The same as `hasQuorum`.'),
    role: string('The role of this node in the Raft group, or `worker`.'),
    leader: nullable(integer('The member id of the leader; null when no leader is known.')),
    hasQuorum: boolean('This node is in contact with a majority of the voters.'),
  },
)
export type HealthResponse = Shape<typeof healthResponseSchema>

const stalenessSchema = Type.Union(
  [Type.Literal(false), Type.Object({ forMs: number('The data is at least this old.') })],
  { title: 'Staleness', description: 'False when the response is current; otherwise its age.' },
)
export type Staleness = Shape<typeof stalenessSchema>

/** Every list states its revision and how fresh it is. */
export const listingSchema = Type.Object({
  revision: integer('The revision of the store at which the data was read.'),
  stale: stalenessSchema,
})
export type Listing = Shape<typeof listingSchema>
const listing = listingSchema.properties

export const memberRowSchema = namedSchema('MemberRow', 'A member of the Raft group.', {
  id: integer('The member id.'),
  machineId: machineIdField,
  name: machineNameField,
  address: string('The address at which the other members reach this one.'),
  role: memberRoleField,
  isLeader: isLeaderField,
})
export type MemberRow = Shape<typeof memberRowSchema>

const conditionRowSchema = namedSchema('MachineConditionRow', 'A problem of a machine.', {
  type: string('For example `EngineReady` or `DiskPressure`.'),
  status: boolean(
    'As in Kubernetes. Only problems are listed, so it is false for ' +
      '`EngineReady` and `ClockInSync`, and true for all other types.',
  ),
  reason: string('A machine-readable reason, such as `EngineUnresponsive`.'),
  sinceMs: time('When the condition began.'),
})
export type MachineConditionRow = Shape<typeof conditionRowSchema>

export const overlayRowSchema = Type.Union(
  [
    Type.Object({ isEncrypted: Type.Literal(true) }),
    Type.Object({ isEncrypted: Type.Literal(false), reason: oneOf([...plainReasons, 'unknown']) }),
  ],
  {
    title: 'OverlayRow',
    description: 'Traffic between two machines of the overlay is encrypted if both have WireGuard.',
  },
)
export type OverlayRow = Shape<typeof overlayRowSchema>

export const machineRowSchema = namedSchema('MachineRow', 'A machine, as the status shows it.', {
  id: machineIdField,
  name: machineNameField,
  address: addressField,
  status: machineStatusSchema,
  metadata: labelsField,
  units: unitCountField,
  conditions: list(conditionRowSchema, 'Empty when nothing is wrong.'),
  overlay: Type.Optional(
    withDescription(overlayRowSchema, 'Absent if the machine is not in the overlay network.'),
  ),
})
export type MachineRow = Shape<typeof machineRowSchema>

const jobField = Type.Optional(string('The name of the job, if the unit is a job instance.'))

export const publicUnitRowSchema = namedSchema('PublicUnitRow', 'The public fields of a UnitRow.', {
  name: unitNameField,
  desired: desiredStateSchema,
  machine: nullable(string('The id of the machine; null while the unit is not placed.')),
  machineName: nullable(machineNameField),
  machineAddress: nullable(addressField),
  active: oneOf([...activeStates], 'The active state, as in systemd.'),
  sub: string(
    "The sub state as in systemd, or one of Jangada's own: `pulling`, `waiting`, `unplaced`, " +
      '`crash-pause` (like CrashLoopBackOff), `start-limit-hit` (failed on several machines, ' +
      'and is no longer retried), `unknown`, or `lost` (the machine is lost).',
  ),
  image: Type.Optional(string('The image of the container. It is not public for a job instance.')),
  job: jobField,
  hash: hashField,
  restarts: integer('How many times the machine has restarted the unit.'),
  health: Type.Optional(
    oneOf(
      [...healths],
      "The result of the container's health check; absent without a health check.",
    ),
  ),
  ...fieldsOf(unitStateSchema, {
    outOfMemory: 'The unit ran out of memory in its last finished run.',
  }),
})
export type PublicUnitRow = Shape<typeof publicUnitRowSchema>

const unitVerdictSchema = namedSchema(
  'UnitVerdict',
  'How far the start or the update of a unit is. Only with `verdicts=true`: in one row of each unit, and for a global ' +
    'unit in each row on a reachable machine.',
  {
    kind: oneOf(
      [...unitVerdicts],
      '`blocked`: the unit cannot start until an operator acts. `paused`: its update waits for a unit that has failed.',
    ),
    reason: string('May be empty.'),
    afterMs: Type.Optional(
      integer(
        'The verdict counts only once the row has not changed for this long since your request.',
      ),
    ),
    undone: Type.Optional(
      Type.Object(
        { revision: string(), cause: string() },
        {
          description:
            'The cluster has rolled this revision back. Compare it with the one that you asked for.',
        },
      ),
    ),
  },
)

export const unitRowSchema = namedSchema(
  'UnitRow',
  'The state of a unit on one machine. A unit without a machine has one row with `machine: null`. ' +
    'The state that a machine last reported is used only while the machine is alive, and only for ' +
    'the current placement.',
  {
    ...publicUnitRowSchema.properties,
    ...fieldsOf(unitStateSchema, {
      run: 'The state of the newest run. Programs should read this, and not `message`.',
      oldRun: 'During an update: the earlier run, whose container still runs.',
    }),
    runId: Type.Optional(integer('Grows with each run of the unit on this machine.')),
    load: Type.Optional(
      oneOf(['loaded', 'not-found', 'error'], 'As in systemd; absent until the machine reports.'),
    ),
    imageDigest: Type.Optional(
      string(
        'The id of the image. The same tag can refer to different images on different machines.',
      ),
    ),
    isHostUnit: flag("The unit runs under the machine's systemd, not in a container."),
    isOutdated: flag(
      'A client has asked for another file or for a restart, and the machine does not have it yet.',
    ),
    isDisplaced: flag('The unit must leave this machine. This row shows its old container.'),
    containerId: Type.Optional(
      string("The id of the container, or systemd's invocation id for a host unit."),
    ),
    sinceMs: Type.Optional(time('When the unit entered this state.')),
    message: string(
      'Why the unit does not run, or is not healthy. It may contain parts of a command line.',
    ),
    ended: flag('The unit has ended. It runs again only when a user starts it.'),
    verdict: Type.Optional(unitVerdictSchema),
  },
)
export type UnitRow = Shape<typeof unitRowSchema>

export const publicEventSchema = namedSchema('PublicEvent', 'An event of the cluster.', {
  atMs: time('When it happened.'),
  kind: string('For example `machine.lost`.'),
  ...fieldsOf(eventSchema, { severity: 'An alarm needs an operator.' }),
  message: string('A human-readable description of what happened, and why.'),
  code: string('An error code; may be empty.'),
  machine: string('The id of the machine that the event concerns; may be empty.'),
  unit: string('The unit that the event concerns; may be empty.'),
  author: nullable(
    Type.Object({
      kind: oneOf([...authorKinds]),
      name: string(
        "The token's name or id, or the machine's name. Callers with the " +
          'scope `monitor` get an empty string for tokens.',
      ),
    }),
    { description: 'The author of the event; null if it is not known.' },
  ),
})
export type PublicEvent = Shape<typeof publicEventSchema>

export const eventsResponseSchema = namedSchema('EventsResponse', 'The latest events.', {
  ...listing,
  events: list(publicEventSchema, 'The oldest comes first.'),
})
export type EventsResponse = Shape<typeof eventsResponseSchema>

export const bootRowSchema = namedSchema('BootRow', 'The latest network boot of one machine.', {
  mac: string('The MAC address of the network card that boots.'),
  platform: nullable(
    string('Its firmware and processor architecture, such as `bios`, `uefi-x64` or `uefi-arm64`.'),
  ),
  machine: nullable(string('The id of the machine; null until the machine has asked to join.')),
  name: nullable(machineNameField),
  address: nullable(addressField),
  stage: string('The current stage as a phrase, such as `requests its boot script`.'),
  isReady: boolean('The boot has ended with a ready machine.'),
  sinceMs: time('When the current stage began.'),
  problem: nullable(Type.Object({ cause: string(), remedy: string() }), {
    description: 'Why the machine is stuck, and what to do; null while it makes progress.',
  }),
  failedBoots: integer('The number of earlier boots that did not end with a ready machine.'),
  stages: list(
    Type.Object({
      text: string('The stage, in the same wording as the field `stage`.'),
      state: oneOf(['running', 'done', 'failed']),
      beganMs: time('When the stage began.'),
      endedMs: nullable(time('When the stage ended.')),
    }),
    'The stages since the first DHCP packet.',
  ),
})
export type BootRow = Shape<typeof bootRowSchema>

export const bootsResponseSchema = namedSchema('BootsResponse', 'The network boots of machines.', {
  boots: list(bootRowSchema, 'The newest boot comes last.'),
  silentNodes: strings('The names of the boot nodes that did not answer.'),
})
export type BootsResponse = Shape<typeof bootsResponseSchema>

export const powerOnResponseSchema = namedSchema(
  'PowerOnResponse',
  'How a machine was switched on.',
  {
    machine: nullable(string('The id of the machine; null if it has never asked to join.')),
    name: machineNameField,
    isReady: boolean('The machine is on already, so nothing was sent.'),
    byBmc: Type.Optional(oneOf(['switched-on', 'was-on'], 'Absent unless its BMC has answered.')),
    bmcProblem: Type.Optional(string('Why its BMC has failed, so that Wake-on-LAN was used.')),
    sender: nullable(string('The name of the node that sent Wake-on-LAN packets.')),
    links: strings('The network interfaces on which the packets were sent.'),
    sentMs: time(
      'When the node handled the request. A later boot or registration shows that the machine is on.',
    ),
  },
)
export type PowerOnResponse = Shape<typeof powerOnResponseSchema>

export const nodeResponseSchema = namedSchema(
  'NodeResponse',
  'The node that received the request, even if it forwards other requests.',
  { machineId: machineIdField, name: machineNameField, version: string('The release of Jangada.') },
)
export type NodeResponse = Shape<typeof nodeResponseSchema>

export const amountsSchema = namedSchema('Amounts', 'Memory and processors.', {
  memoryBytes: number(),
  cpus: number('CPU cores; may be a fraction.'),
})

const diskSchema = namedSchema(
  'Disk',
  'A disk of a machine that booted over the network.',
  fieldsOf(diskRecordSchema, {
    name: "The kernel's name, such as `sda`.",
    bytes: 'The size of the disk.',
    status:
      '`labelled`: the disk has a Jangada disk label and holds Jangada data, but is not in use. `reason` says why.',
    reason: 'Why the disk is not used; empty for `used` and `empty`.',
    diskId: 'Only for `labelled`: identifies what is on the disk.',
    isOwn: "Only for `labelled`: the unused data is this machine's own state.",
  }),
)

export const drainSchema = nullable(
  namedSchema('Drain', 'The units of a draining machine move to other machines.', {
    sinceMs: time('When the drain began.'),
    deadlineMs: Type.Optional(time('Units wait for their replacements until this time.')),
    jobsDeadlineMs: Type.Optional(time('After this time, unfinished job instances move too.')),
    volumes: Type.Optional(oneOf(['all', 'none'], 'By default, only volumes with a copy move.')),
    byUpgrade: flag(
      'An upgrade or a rolling reboot started the drain, and will undrain the machine.',
    ),
  }),
  { description: 'Null if the machine is not draining.' },
)

const powerSchema = namedSchema(
  'Power',
  'The machine is being switched off, is off, or is being woken.',
  {
    state: oneOf(
      ['draining', 'shutting-down', 'off', 'waking'],
      '`draining`: the machine shuts down when its units have moved.',
    ),
    cause: oneOf(
      ['operator', 'idle', 'lost'],
      'Why the machine is or was switched off. `lost`: a power cycle.',
    ),
    sinceMs: time('When the machine entered the state; for `off`, when its shutdown began.'),
  },
)

export const powerOffResponseSchema = namedSchema(
  'PowerOffResponse',
  'A machine that is switched off.',
  {
    machine: machineIdField,
    name: machineNameField,
    power: powerSchema,
  },
)
export type PowerOffResponse = Shape<typeof powerOffResponseSchema>

const machineDetailsSchema = namedSchema('MachineDetails', 'A machine of the cluster.', {
  ...machineRowSchema.properties,
  conditions: list(
    Type.Object({
      ...conditionRowSchema.properties,
      message: string('The measured value, and how to fix the problem.'),
    }),
    'Empty when nothing is wrong.',
  ),
  statusSinceMs: time('When the status last changed.'),
  isRebooting: flag('The status is `lost` because the machine reboots in its turn.'),
  version: nodeResponseSchema.properties.version,
  architecture: oneOf(architectures, 'The architecture of its processors.'),
  cpus: integer('The number of processors.'),
  memoryBytes: integer('The size of the memory.'),
  durable: boolean("The machine's state survives a restart."),
  disks: list(diskSchema, 'Empty unless the machine booted over the network.'),
  liveRestore: boolean('Containers keep running while the engine restarts.'),
  roleCeiling: oneOf(['worker', 'voter'], 'The highest role that the machine may have.'),
  role: machineRoleField,
  capacity: withDescription(
    amountsSchema,
    'The resources that units can reserve. `capacity.…` labels override them.',
  ),
  reserved: withDescription(amountsSchema, 'The resources reserved by the units on the machine.'),
  drain: drainSchema,
  power: Type.Optional(powerSchema),
  unitsToMove: integer('The number of units that a drain would move: all except global units.'),
  jobInstances: integer('The job instances among `unitsToMove`. A drain lets them finish.'),
})
export type MachineDetails = Shape<typeof machineDetailsSchema>

export const machinesResponseSchema = namedSchema(
  'MachinesResponse',
  'The machines of the cluster.',
  {
    ...listing,
    machines: list(machineDetailsSchema),
  },
)
export type MachinesResponse = Shape<typeof machinesResponseSchema>

export const pendingMachineSchema = namedSchema('PendingMachine', 'A machine that asks to join.', {
  id: machineIdField,
  name: machineNameField,
  address: addressField,
  macs: strings('The MAC addresses of its network cards.'),
  uuid: string('The SMBIOS UUID; may be empty.'),
  keyHash: string("The hash of the machine's key. The machine shows it on its console."),
  requestedMs: time('When the machine asked to join.'),
  disks: list(diskSchema),
  isReplacement: boolean('The machine was previously admitted with a different key.'),
  profile: string('Its boot profile.'),
  mayVote: boolean('Whether it may vote if it is admitted without options.'),
})
export type PendingMachine = Shape<typeof pendingMachineSchema>

export const unregisteredMachineSchema = namedSchema(
  'UnregisteredMachine',
  'A machine that is admitted, but not in the list of machines.',
  {
    id: machineIdField,
    name: machineNameField,
    address: addressField,
    keyHash: string("The hash of the machine's key."),
    mayVote: boolean('Whether it may vote.'),
  },
)
export type UnregisteredMachine = Shape<typeof unregisteredMachineSchema>

export const unitsResponseSchema = namedSchema('UnitsResponse', 'The states of all units.', {
  ...listing,
  units: list(unitRowSchema),
})
export type UnitsResponse = Shape<typeof unitsResponseSchema>

const unitFileRowSchema = namedSchema('UnitFileRow', 'A unit file, without its text.', {
  name: unitNameField,
  hash: hashField,
  desired: desiredStateSchema,
  state: withDescription(desiredStateSchema, 'The state that the unit has reached.'),
  isTemplate: isTemplateField,
  isGlobal: isGlobalField,
  job: jobField,
  project: Type.Optional(string('The Compose project from which the file was made.')),
  isOneOff: flag('The container waits for a client, as that of `compose run` does.'),
  description: string('`Description=` of the file.'),
  targets: list(
    Type.Object({
      machine: machineIdField,
      name: nullable(machineNameField),
      address: nullable(addressField),
      container: Type.Optional(
        string('The name of its container in `docker ps` begins with this.'),
      ),
    }),
    'The machines on which the unit is placed.',
  ),
})
export type UnitFileRow = Shape<typeof unitFileRowSchema>

export const unitFilesResponseSchema = namedSchema('UnitFilesResponse', 'All unit files.', {
  ...listing,
  unitFiles: list(unitFileRowSchema),
})
export type UnitFilesResponse = Shape<typeof unitFilesResponseSchema>

const needsSchema = namedSchema('Needs', 'The resources that a unit reserves on its machine.', {
  memoryBytes: number(),
  nanoCpus: number('Billionths of a processor.'),
  ports: list(
    Type.Object({ port: string('For example `8080/tcp`.'), ip: string('Empty: all addresses.') }),
    'The fixed host ports that the unit publishes.',
  ),
  volumes: Type.Optional(
    strings(
      'Named volumes, and `UNIT:paths` for writable host paths. The unit is placed on the machine that has them.',
    ),
  ),
  devices: Type.Optional(
    strings('Paths under `/dev`. The unit is placed on a machine that has them.'),
  ),
})

/** A field that the handler may set to undefined. The JSON then omits the field. */
const omissible = <Schema extends Type.TSchema>(schema: Schema) =>
  Type.Optional(Type.Unsafe<Type.Static<Schema> | undefined>(schema))
const label = { key: string(), value: string() }

const placementRulesSchema = namedSchema('PlacementRules', 'The `[X-Fleet]` section of a unit.', {
  machineId: omissible(
    string('The id of the only machine that may run the unit, or the first 8 digits of that id.'),
  ),
  global: isGlobalField,
  machineOf: strings('The unit runs only on a machine where all of these units are placed.'),
  conflicts: strings('Patterns of units that never share a machine with this unit.'),
  replaces: strings(
    'Patterns of units that are moved off a machine when this unit is placed on it.',
  ),
  metadata: map(list(string()), "For every key, the machine's label must have one of the values."),
  excludedMachineIds: strings('The unit never runs on these machines.'),
  excludedMetadata: list(Type.Object(label), 'The unit never runs on machines with these labels.'),
  spread: strings('The instances of a template are spread over the values of these labels.'),
  prefer: list(
    Type.Object({ ...label, weight: number('From -100 to 100.') }),
    'Labels that the unit prefers on its machine. With a weight below 0, the unit avoids them.',
  ),
  strategy: oneOf(
    ['spread', 'pack'],
    '`spread` prefers the least loaded machine, `pack` the most loaded.',
  ),
  priority: integer('0 to 100. A unit may preempt units of lower priority.'),
  fencing: oneOf(
    ['keep', 'stop'],
    '`stop`: the unit is stopped when its machine is partitioned from the cluster.',
  ),
  fencingTimeoutMs: number('How long its machine may be cut off before the unit is fenced.'),
  fencingGraceMs: number('The time between the stop signal and SIGKILL when the unit is fenced.'),
  minAvailable: integer(
    'A drain, a move or a preemption stops the instance only if at least this many other instances are available.',
  ),
  maxPerMachine: omissible(
    integer("The maximum number of the template's instances on one machine."),
  ),
  group: omissible(string('The units of one group are placed on one machine.')),
  architectures: Type.Optional(
    list(Type.Enum(architectures), 'The unit runs only on machines of these architectures.'),
  ),
  needsSystemd: flag('The unit is a host unit.'),
})

const unitSummarySchema = namedSchema('UnitSummary', 'The main settings of a unit file.', {
  description: unitFileRowSchema.properties.description,
  runsAs: oneOf(['container', 'host'], 'Whether the unit runs as a container or as a host unit.'),
  image: string('Empty for a host unit.'),
  restart: string('`Restart=` of the file.'),
  after: strings('`After=` of the file.'),
  requires: strings('`Requires=` and `BindsTo=` of the file.'),
  needs: needsSchema,
  rules: placementRulesSchema,
})

export const unitResponseSchema = namedSchema(
  'UnitResponse',
  'A unit with its file and its states.',
  {
    ...listing,
    name: unitNameField,
    file: string('The unit file as it was submitted.'),
    hash: hashField,
    desired: desiredStateSchema,
    submittedMs: time('When the file was submitted.'),
    isTemplate: isTemplateField,
    isGlobal: isGlobalField,
    summary: nullable(unitSummarySchema, {
      description: 'Null if this node cannot read the file.',
    }),
    states: list(unitRowSchema, 'While the unit moves, the row of its new machine comes first.'),
  },
)
export type UnitResponse = Shape<typeof unitResponseSchema>

export const unitChangeResponseSchema = namedSchema(
  'UnitChangeResponse',
  'A unit after a change.',
  {
    name: unitNameField,
    desired: desiredStateSchema,
    hash: hashField,
    revision: string('The id of the revision that the unit has, or gets in its turn.'),
    created: boolean('The unit did not exist before.'),
    replaced: boolean('The unit existed, and its content has changed.'),
    isTemplate: isTemplateField,
    isGlobal: isGlobalField,
  },
)
export type UnitChangeResponse = Shape<typeof unitChangeResponseSchema>

export const whyResponseSchema = namedSchema(
  'WhyResponse',
  'Which machines may run a unit, and why.',
  {
    ...listing,
    unit: unitNameField,
    desired: desiredStateSchema,
    isPlaced: boolean('The unit is placed on a machine.'),
    machines: list(
      Type.Object({
        id: machineIdField,
        name: machineNameField,
        address: addressField,
        verdict: oneOf(['placed', 'possible', 'refused']),
        reason: string('A human-readable reason for the verdict.'),
        remedy: Type.Optional(string('Only for `refused`: what an operator can do about it.')),
        isTemporary: flag('The refusal is temporary, and clears without operator action.'),
        staysUntil: Type.Optional(
          oneOf(
            ['finished', 'result-stored'],
            'What a job instance waits for before it leaves its machine.',
          ),
        ),
        units: unitCountField,
      }),
    ),
  },
)
export type WhyResponse = Shape<typeof whyResponseSchema>

const planRowSchema = namedSchema('PlanRow', 'The planned change of one unit on one machine.', {
  unit: unitNameField,
  change: oneOf(
    ['start', 'move', 'replace', 'stop', 'stay', 'wait', 'refused'],
    '`replace`: the file has changed. `wait`: no machine may run the unit. `refused`: the file ' +
      'cannot be submitted.',
  ),
  machine: nullable(machineIdField),
  machineName: nullable(machineNameField),
  machineAddress: nullable(addressField),
  from: nullable(string('For a move: the name of the machine that the unit leaves.')),
  reason: string('The reason for the change; may be empty.'),
})
export type PlanRow = Shape<typeof planRowSchema>

export const planResponseSchema = namedSchema(
  'PlanResponse',
  'The changes that the files would cause. Nothing has changed yet.',
  { ...listing, rows: list(planRowSchema) },
)
export type PlanResponse = Shape<typeof planResponseSchema>

const rolePreferenceSchema = Type.Enum(['auto', 'voter', 'worker'], {
  title: 'RolePreference',
  description: 'The role that an operator prefers; `auto` leaves the choice to the cluster.',
})
export type RolePreference = Shape<typeof rolePreferenceSchema>

const memberDetailsSchema = namedSchema('MemberDetails', "A member, and its machine's status.", {
  ...memberRowSchema.properties,
  status: machineStatusSchema,
  preference: rolePreferenceSchema,
})
export type MemberDetails = Shape<typeof memberDetailsSchema>

export const membersResponseSchema = namedSchema(
  'MembersResponse',
  'The members of the Raft group.',
  {
    ...listing,
    members: list(memberDetailsSchema),
  },
)
export type MembersResponse = Shape<typeof membersResponseSchema>

export const preferenceResponseSchema = namedSchema(
  'PreferenceResponse',
  'The preferred role of a machine. The leader applies it asynchronously.',
  {
    id: machineIdField,
    name: machineNameField,
    preference: rolePreferenceSchema,
    role: machineRoleField,
  },
)
export type PreferenceResponse = Shape<typeof preferenceResponseSchema>

const quorumRowSchema = namedSchema(
  'QuorumRow',
  'A member as the leader sees it. The last four fields are null while no leader answers.',
  {
    id: memberRowSchema.properties.id,
    name: machineNameField,
    role: memberRoleField,
    isLeader: isLeaderField,
    isReachable: nullable(boolean('Whether the member answers the leader.')),
    silentMs: nullable(
      number('The time since the member last responded; 0 while it is reachable.'),
    ),
    lagMs: nullable(number('The age of the oldest write that the member lacks; 0 for none.')),
    lagEntries: nullable(integer('The number of log entries that the member lacks.')),
  },
)
export type QuorumRow = Shape<typeof quorumRowSchema>

export const quorumResponseSchema = namedSchema('QuorumResponse', 'The state of the quorum.', {
  ...listing,
  summary: string('The state as one line of text.'),
  voters: integer('The number of voters.'),
  targetVoters: integer('The configured number of voters.'),
  majority: integer('The number of voters that must agree.'),
  failureTolerance: nullable(
    integer(
      'How many more voters can fail before the quorum is lost. ' +
        'Negative if it is already lost; null without a leader.',
    ),
  ),
  featureLevel: integer('The feature level of the cluster.'),
  pendingChange: string(
    'The membership change that the leader cannot make yet; empty if there is none.',
  ),
  members: list(quorumRowSchema),
})
export type QuorumResponse = Shape<typeof quorumResponseSchema>

export const registryRowSchema = namedSchema(
  'RegistryRow',
  'The credentials of a registry. Only the machines that pull images receive the password.',
  {
    registry: string('The host of the registry, with its port if it has one.'),
    username: string(),
    changedMs: time('When the credentials were last set.'),
  },
)
export type RegistryRow = Shape<typeof registryRowSchema>

export const secretRowSchema = namedSchema(
  'SecretRow',
  'A secret. The API never returns its value: only the machines that run its units receive it.',
  {
    name: string('The name by which unit files refer to the secret.'),
    changedMs: time('When the value last changed.'),
    allowed: nullable(strings('Patterns of the units that may use the secret; null: every unit.')),
    units: strings('The units whose files refer to the secret.'),
    keptFor: strings(
      'The projects, jobs and schedules that may need the secret later, for example in ' +
        'a rollback. Each is `project/NAME`, `job/NAME` or `schedule/NAME`.',
    ),
  },
)
export type SecretRow = Shape<typeof secretRowSchema>

export const storedSecretSchema = namedSchema('StoredSecret', 'A secret after it was stored.', {
  ...secretRowSchema.properties,
  isValueChanged: Type.Boolean({
    description: 'False if the request had no value, or the value that the secret already had.',
  }),
  restarting: strings('The units that the cluster now restarts with the new value.'),
  notRestarting: strings(
    'The healthy units that keep the earlier value, apart from instances of jobs and one-off containers.',
  ),
  leftOut: strings(
    'The entries that `allowed` lacks for the units and schedules that use the secret.',
  ),
})
export type StoredSecret = Shape<typeof storedSecretSchema>

export const caResponseSchema = namedSchema('CaResponse', 'The CA of the cluster.', {
  certificatePem: string('The certificate of the CA.'),
  keyHash: string("The hash of the CA's key. New tokens contain it as their pin."),
  createdMs: time('When the CA was created.'),
  earlierKeyHashes: strings(
    'The key hashes of earlier CAs that tokens or certificates may still use, newest first.',
  ),
  isRotating: boolean(
    'A rotation is in progress: a ready machine lacks a certificate ' +
      'from the new CA, or a secret is not yet re-encrypted.',
  ),
  machines: list(
    Type.Object({
      id: machineIdField,
      name: machineNameField,
      isReady: boolean('The machine sends heartbeats.'),
      hasNewCertificate: boolean("This CA has signed the machine's certificate."),
    }),
  ),
})
export type CaResponse = Shape<typeof caResponseSchema>

export const caRotatedSchema = namedSchema('CaRotated', 'The CA after a request to rotate it.', {
  ...caResponseSchema.properties,
  isNewRotation: boolean('False when a previous rotation is still in progress.'),
})
export type CaRotated = Shape<typeof caRotatedSchema>

/** The permissions that a token has in addition to the scope. */
export const permissionsFields = fieldsOf(tokenSchema, {
  privileged: 'With the scope `deploy`: units with privileged settings may be submitted.',
  hostUnits: 'With the scope `deploy`: host units may be submitted.',
  units: 'Patterns of unit names. If set, access is limited to matching units.',
  machines: 'The allowed values of each label. If set, access is limited to matching machines.',
})
export const tokenProjectField = Type.Optional(string('If set, access is limited to this project.'))
const lifetimeFields = {
  createdMs: time('When it was created.'),
  expiresMs: time('When it expires.'),
  lastUsedMs: nullable(
    time(
      'When it was last used, accurate to the minute; null if no reachable machine has recorded a use.',
    ),
  ),
}

const tokenRowSchema = namedSchema('TokenRow', 'A token, without its secret.', {
  ...fieldsOf(tokenSchema, {
    id: 'The id of the token: 16 hex digits.',
    name: 'Who holds the token.',
    scope: '`machine`: a join token.',
    roleCeiling: 'For a join token: the highest role of the machines that join with it.',
    usesLeft: 'For a join token: the number of machines that may still join with it.',
  }),
  ...permissionsFields,
  project: tokenProjectField,
  ...lifetimeFields,
  hasOldCaPin: flag('The token pins a CA that has since been replaced. The token still works.'),
})
export type TokenRow = Shape<typeof tokenRowSchema>

export const tokensResponseSchema = namedSchema('TokensResponse', 'All tokens.', {
  tokens: list(tokenRowSchema),
  silentMachines: silentMachinesField,
})
export type TokensResponse = Shape<typeof tokensResponseSchema>

export const tokenCreatedSchema = namedSchema('TokenCreated', 'A new token.', {
  token: string('The secret token. It is shown only once.'),
  id: tokenRowSchema.properties.id,
  expiresMs: lifetimeFields.expiresMs,
})
export type TokenCreated = Shape<typeof tokenCreatedSchema>

const imageNodeRowSchema = namedSchema('ImageNodeRow', 'A machine that stores a system image.', {
  id: machineIdField,
  name: machineNameField,
  status: machineStatusSchema,
  bytes: integer('How many bytes of the image the machine has.'),
})
export type ImageNodeRow = Shape<typeof imageNodeRowSchema>

export const imageRowSchema = namedSchema('ImageRow', 'A system image that machines can boot.', {
  name: string('The name by which profiles refer to the image.'),
  version: string('The version of the image.'),
  kernel: string('The version of its kernel.'),
  architecture: oneOf(architectures, 'The architecture of the machines that boot it.'),
  sha256: string('The digest of the archive that it was imported from.'),
  bytes: integer('The size of its files.'),
  nodes: list(
    imageNodeRowSchema,
    'The machines that have the image or are downloading it, sorted by name.',
  ),
})
export type ImageRow = Shape<typeof imageRowSchema>

export const versionResponseSchema = namedSchema('VersionResponse', 'The release of this node.', {
  version: nodeResponseSchema.properties.version,
  cluster: string('The id of the cluster.'),
  settings: nullable(
    Type.Object(
      fieldsOf(clusterSettingsSchema, {
        admission: 'How machines that boot over the network are admitted.',
        status: 'The part of `/status` that is shown without a credential.',
        voters: 'The desired number of voters.',
      }),
    ),
  ),
})
export type VersionResponse = Shape<typeof versionResponseSchema>

export const volumeRowSchema = namedSchema('VolumeRow', 'A named volume on one machine.', {
  name: string('The name of the volume, or `UNIT:paths` for the writable host paths of a unit.'),
  machine: machineIdField,
  machineName: nullable(machineNameField),
  status: Type.Enum(['ready', 'missing', 'unwritable', 'off', 'lost', 'left'], {
    title: 'VolumeStatus',
    description:
      '`missing`: the machine is ready, but the volume is gone. `unwritable`: its pool cannot be written. Otherwise the status of the machine.',
  }),
  driver: string('The volume driver of the engine, or `host-path`.'),
  units: strings('The units that use the volume, on any machine.'),
  sinceMs: time('When the first unit with the volume was placed on the machine.'),
  copies: Type.Optional(volumeCopiesSchema),
  operation: Type.Optional(
    withDescription(volumeOperationRowSchema, 'An operation that runs, or has failed recently.'),
  ),
})
export type VolumeRow = Shape<typeof volumeRowSchema>

export const volumesResponseSchema = namedSchema('VolumesResponse', 'All named volumes.', {
  ...listing,
  volumes: list(volumeRowSchema),
  stores: list(
    volumeStoreRowSchema,
    'Pools, and data that was set aside. Empty for a limited token.',
  ),
})
export type VolumesResponse = Shape<typeof volumesResponseSchema>

export const connectResponseSchema = namedSchema('ConnectResponse', 'The machine that answered.', {
  machine: machineIdField,
})
