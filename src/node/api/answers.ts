/** The types of the API's responses, for the handlers that build them and the clients that read them. */
import * as Type from 'typebox'
import type { PlainReason } from '../../base/overlay.ts'
import type {
  ClusterSettingsRecord,
  DiskRecord,
  EventRecord,
  MachineRecord,
  TokenRecord,
  UserRecord,
  UnitRecord,
  UnitStateRecord,
} from '../../core/records/schemas.ts'
import type { Needs } from '../../base/resources.ts'
import type { PlacementRules } from '../../base/placement-rules.ts'
import type { Shape } from './responses.ts'

/** `GET /health`. */
export interface HealthAnswer {
  readonly ok: boolean
  readonly role: string
  /** A member id; null when no leader is known. */
  readonly leader: number | null
  readonly hasQuorum: boolean
}

/** False when the response is current; otherwise how old it may be. */
export type Staleness = false | { readonly forMs: number }

export interface MemberRow {
  readonly id: number
  readonly machineId: string
  readonly name: string
  readonly address: string
  readonly role: 'voter' | 'learner'
  readonly isLeader: boolean
}

/** Something that is wrong on a machine: `EngineReady` is false, or `DiskPressure` is true. */
export interface MachineConditionRow {
  readonly type: string
  readonly status: boolean
  readonly reason: string
  readonly sinceMs: number
}

export interface MachineRow {
  readonly id: string
  readonly name: string
  readonly address: string
  readonly status: MachineRecord['status']
  readonly metadata: Readonly<Record<string, string>>
  /** The number of units that are placed on the machine. */
  readonly units: number
  /** Empty when nothing is wrong. */
  readonly conditions: readonly MachineConditionRow[]
  /** Absent while the machine is not in the overlay. Traffic between two machines is encrypted if both have WireGuard. */
  readonly overlay?: OverlayRow
}

export type OverlayRow =
  | { readonly isEncrypted: true }
  | { readonly isEncrypted: false; readonly reason: PlainReason | 'unknown' }

/**
 * The state of a unit on one machine. A unit without a machine has one row with `machine: null`. The state that a
 * machine last reported counts only while the machine is alive, and only for the current placement.
 */
export interface UnitRow {
  readonly name: string
  readonly desired: UnitRecord['desired']
  readonly machine: string | null
  readonly machineName: string | null
  readonly machineAddress: string | null
  /** The unit's load state, as in systemd; absent until the machine has reported it. */
  readonly load?: UnitStateRecord['load']
  readonly active: UnitStateRecord['active']
  /**
   * systemd's sub state, or a state that systemd does not have: `pulling`, `waiting`, `unplaced`,
   * `crash-pause`, `start-limit-hit`, `unknown`, and `lost` when the machine is lost.
   */
  readonly sub: string
  readonly image?: string
  /** The id of the image itself: the same tag may mean another image on another machine. */
  readonly imageDigest?: string
  /** The systemd of the machine runs the unit. */
  readonly isHostUnit?: true
  /** For a host unit, this is systemd's invocation id. */
  readonly containerId?: string
  /** When the unit entered this state. */
  readonly sinceMs?: number
  readonly hash: string
  readonly restarts: number
  /** The result of the container's health check; absent without a health check. */
  readonly health?: NonNullable<UnitStateRecord['health']>
  /** The unit ran out of memory in its last finished run. */
  readonly outOfMemory?: true
  /**
   * Why the unit does not run, or is not healthy. An engine message may contain parts of a command line.
   */
  readonly message: string
  /** The unit has ended. It runs again only when a user starts it. */
  readonly ended?: true
}

/** The public fields of a unit. */
export type PublicUnitRow = Omit<
  UnitRow,
  'message' | 'isHostUnit' | 'containerId' | 'sinceMs' | 'imageDigest' | 'load' | 'ended'
>

export interface PublicEvent {
  readonly atMs: number
  readonly kind: string
  readonly severity: EventRecord['severity']
  readonly message: string
  readonly code: string
  readonly machine: string
  readonly unit: string
}

/** The latest network boot of one machine. */
export interface BootRow {
  /** The MAC address of the network card that boots. */
  readonly mac: string
  /** The machine's id. This and the next two fields are null until the machine has asked to join. */
  readonly machine: string | null
  readonly name: string | null
  readonly address: string | null
  /** The current stage, worded to follow the machine's name in a sentence. */
  readonly stage: string
  readonly isReady: boolean
  readonly sinceMs: number
  /** Why the machine is stuck, and what to do; null while it makes progress. */
  readonly problem: { readonly cause: string; readonly remedy: string } | null
  /** The number of boots before this one that did not end with a ready machine. */
  readonly failedBoots: number
  /** The stages since the first DHCP packet. */
  readonly stages: readonly {
    readonly text: string
    readonly state: 'running' | 'done' | 'failed'
    readonly beganMs: number
    readonly endedMs: number | null
  }[]
}

/** `GET /v1/boots`. */
export interface BootsAnswer {
  /** The newest boot comes last. */
  readonly boots: readonly BootRow[]
  /** The names of the boot nodes that did not answer. */
  readonly silentNodes: readonly string[]
}

/** `POST /v1/machines/MACHINE/power-on`. */
export interface PowerOnAnswer {
  /** Null for a machine that has never asked to join. */
  readonly machine: string | null
  readonly name: string
  /** The machine is on already, so nothing was sent. */
  readonly isReady: boolean
  /** The name of the node that sent the packets, and its links. */
  readonly sender: string | null
  readonly links: readonly string[]
  /** A boot or a registration after this time shows that the machine is on. */
  readonly sentMs: number
}

/** At a given revision, every node returns the same status, except for `node` and `stale`. */
export interface StatusHead {
  readonly cluster: string
  readonly node: {
    readonly machineId: string
    readonly name: string
    readonly role: string
    readonly version: string
  }
  readonly leader: {
    readonly memberId: number
    readonly machineId: string | null
    readonly name: string | null
  } | null
  readonly term: number
  readonly revision: number
  readonly stale: Staleness
}

export interface StoreStatus {
  /** Null when no member answers. */
  readonly usedBytes: number | null
  /** The quota without the part that is reserved for the system. */
  readonly userQuotaBytes: number | null
  /**
   * When the store began to refuse writes because it is full or nearly full; null while it accepts them.
   */
  readonly fullSinceMs: number | null
}

export interface StatusReport<Unit = UnitRow> extends StatusHead {
  readonly store: StoreStatus
  readonly members: readonly MemberRow[]
  readonly machines: readonly MachineRow[]
  readonly units: readonly Unit[]
  /** The latest events, oldest first. */
  readonly events: readonly PublicEvent[]
  /** The machines that are booting, or have booted, over the network. */
  readonly boots: readonly BootRow[]
}

/** `/status` under the setting `status: counts`. */
export interface StatusCounts extends StatusHead {
  readonly counts: {
    readonly members: number
    readonly machines: Readonly<Record<MachineRecord['status'], number>>
    /** The number of rows for each active state. */
    readonly units: Readonly<Partial<Record<UnitStateRecord['active'], number>>>
  }
}

/** Every list states its revision and how fresh it is. */
export interface Listing {
  readonly revision: number
  readonly stale: Staleness
}

export interface MachineDetails extends MachineRow {
  /** Each condition with the measured value and the next step. */
  readonly conditions: readonly (MachineConditionRow & { readonly message: string })[]
  readonly statusSinceMs: number
  readonly version: string
  readonly cpus: number
  readonly memoryBytes: number
  readonly durable: boolean
  /** The disks of a machine that booted over the network. */
  readonly disks: readonly DiskRecord[]
  readonly liveRestore: boolean
  readonly roleCeiling: MachineRecord['roleCeiling']
  readonly role: 'voter' | 'learner' | 'worker'
  /**
   * The resources that units may reserve: the machine's own, unless its `capacity.…` labels override them.
   */
  readonly capacity: Amounts
  /** The resources that the units on the machine reserve. */
  readonly reserved: Amounts
  /**
   * When the drain began, and the deadline until which the units wait for their replacements; null if the machine is
   * not draining.
   */
  readonly drain: { readonly sinceMs: number; readonly deadlineMs?: number } | null
  /** The number of its units that may run elsewhere: all except the global units. */
  readonly unitsToMove: number
}

export interface Amounts {
  readonly memoryBytes: number
  readonly cpus: number
}

export interface PendingMachine {
  readonly id: string
  readonly name: string
  readonly address: string
  readonly macs: readonly string[]
  readonly uuid: string
  /** The hash of the machine's key. The machine shows it on its console. */
  readonly keyHash: string
  readonly requestedMs: number
  readonly disks: readonly DiskRecord[]
  /** The machine was previously admitted with a different key. */
  readonly isReplacement: boolean
  /** Its boot profile. */
  readonly profile: string
  /** Whether it may vote if it is admitted without options. */
  readonly mayVote: boolean
}

export interface MachinesAnswer extends Listing {
  readonly machines: readonly MachineDetails[]
}

export interface UnitsAnswer extends Listing {
  readonly units: readonly UnitRow[]
}

/**
 * A unit's file. `state` is what the unit has reached: `inactive`, `loaded` or `launched`; `desired` is
 * what users want.
 */
export interface UnitFileRow {
  readonly name: string
  readonly hash: string
  readonly desired: UnitRecord['desired']
  readonly state: UnitRecord['desired']
  readonly isTemplate: boolean
  readonly isGlobal: boolean
  readonly description: string
  readonly targets: readonly {
    readonly machine: string
    readonly name: string | null
    readonly address: string | null
  }[]
}

export interface UnitFilesAnswer extends Listing {
  readonly unitFiles: readonly UnitFileRow[]
}

export interface UnitAnswer extends Listing {
  readonly name: string
  readonly file: string
  readonly hash: string
  readonly desired: UnitRecord['desired']
  readonly submittedMs: number
  readonly isTemplate: boolean
  readonly isGlobal: boolean
  readonly summary: {
    readonly description: string
    /** Older nodes omit this field: they know only containers. */
    readonly runsAs?: 'container' | 'host'
    /** Empty for a host unit. */
    readonly image: string
    readonly restart: string
    readonly after: readonly string[]
    readonly requires: readonly string[]
    /** The resources that the unit reserves on its machine. */
    readonly needs: Needs
    /** The `[X-Fleet]` section. */
    readonly rules: PlacementRules
  } | null
  /**
   * Why the file would be refused if it were submitted now. The unit keeps the rules of the release that
   * accepted it, unless `summary` is null: then this node cannot read the file at all. Older nodes omit this field.
   */
  readonly problems?: readonly { readonly line: number; readonly reason: string }[]
  readonly states: readonly UnitRow[]
}

/** The result of a submit or of a change of the desired state. */
export interface UnitChangeAnswer {
  readonly name: string
  readonly desired: UnitRecord['desired']
  readonly hash: string
  readonly created: boolean
  /** The unit existed, and its content has changed. */
  readonly replaced: boolean
  readonly isTemplate: boolean
  readonly isGlobal: boolean
}

export interface WhyAnswer extends Listing {
  readonly unit: string
  readonly desired: UnitRecord['desired']
  readonly isPlaced: boolean
  readonly machines: readonly {
    readonly id: string
    readonly name: string
    readonly address: string
    readonly verdict: 'placed' | 'possible' | 'refused'
    readonly reason: string
    /** Only for `refused`: what an operator can do so that the machine may run the unit. */
    readonly remedy?: string
    /** The machine refuses the unit only for a while. */
    readonly isTemporary?: true
    /** The number of units that are placed on the machine. */
    readonly units: number
  }[]
}

export interface PlanRow {
  readonly unit: string
  /**
   * `start` on a machine where the unit does not run yet, `move`, `replace` the container because the file changed,
   * `stop`, `stay`; `wait` while no machine may run the unit; `refused`: the file cannot be submitted.
   */
  readonly change: 'start' | 'move' | 'replace' | 'stop' | 'stay' | 'wait' | 'refused'
  readonly machine: string | null
  readonly machineName: string | null
  readonly machineAddress: string | null
  /** For a move: the name of the machine that the unit leaves. */
  readonly from: string | null
  readonly reason: string
}

/** The changes that the files would cause. Nothing has changed yet. */
export interface PlanAnswer extends Listing {
  readonly rows: readonly PlanRow[]
}

export interface EventsAnswer extends Listing {
  readonly events: readonly PublicEvent[]
}

/** The role that an operator prefers for a machine; `auto` leaves the choice to the cluster. */
export type RolePreference = 'auto' | 'voter' | 'worker'

export interface MemberDetails extends MemberRow {
  readonly status: MachineRecord['status']
  readonly preference: RolePreference
}

export interface MembersAnswer extends Listing {
  readonly members: readonly MemberDetails[]
}

/** `POST /v1/members/MACHINE/preference`. */
export interface PreferenceAnswer {
  readonly id: string
  readonly name: string
  readonly preference: RolePreference
  /** The current role. The leader changes it later. */
  readonly role: 'voter' | 'learner' | 'worker'
}

export interface QuorumRow {
  readonly id: number
  readonly name: string
  readonly role: 'voter' | 'learner'
  readonly isLeader: boolean
  /**
   * Whether the member answers the leader. This field and the next three are null while no leader answers.
   */
  readonly answers: boolean | null
  /** How long the member has been silent; 0 while it answers. */
  readonly silentMs: number | null
  /** The age of the oldest write that the member lacks; 0 when it lacks none. */
  readonly behindMs: number | null
  /** The number of log entries that the member lacks. */
  readonly behindEntries: number | null
}

/** `GET /v1/quorum`. */
export interface QuorumAnswer extends Listing {
  /** The state of the quorum, as one line of text. */
  readonly summary: string
  readonly voters: number
  /** The number of voters that the cluster's settings ask for. A cluster with too few machines has fewer voters. */
  readonly targetVoters: number
  /** The number of voters that must agree. */
  readonly majority: number
  /** The number of voters that may still fail; negative while writes wait, null while no leader answers. */
  readonly canLose: number | null
  readonly featureLevel: number
  /** The change that the leader wants to make and cannot make yet; empty when nothing waits. */
  readonly pendingChange: string
  readonly members: readonly QuorumRow[]
}

/** Only the machines that pull images receive the password. */
export interface RegistryRow {
  readonly registry: string
  readonly username: string
  readonly changedMs: number
}

/** The API never returns the value of a secret. Only the machines that run its units receive it. */
export interface SecretRow {
  readonly name: string
  /** When the value was last set. */
  readonly changedMs: number
  /** Patterns of the units that may use the secret; null: every unit. */
  readonly allowed: readonly string[] | null
  /** The names of the units whose files name the secret. */
  readonly units: readonly string[]
}

/** `GET /v1/ca`. */
export interface CaAnswer {
  readonly certificatePem: string
  /** The hash of the CA's key. New tokens contain it as their pin. */
  readonly keyHash: string
  readonly createdMs: number
  /** The CAs that clients with older tokens or certificates may still use, the newest first. */
  readonly earlierKeyHashes: readonly string[]
  /**
   * True while any ready machine lacks a certificate from the new CA, or any secret is not yet encrypted for the new key.
   */
  readonly isRotating: boolean
  readonly machines: readonly {
    readonly id: string
    readonly name: string
    readonly isReady: boolean
    readonly hasNewCertificate: boolean
  }[]
}

/** `POST /v1/ca/rotation`. `isStarted` is false when a previous rotation is still in progress. */
export interface CaRotated extends CaAnswer {
  readonly isStarted: boolean
}

export interface TokenRow extends Omit<TokenRecord, 'v' | 'secretHash' | 'pin'> {
  /** The token pins a CA that has since been replaced. The token still works. */
  readonly namesEarlierCa?: true

  /** Accurate to the minute. Null if none of the responding machines has seen a use. */
  readonly lastUsedMs: number | null
}

export interface TokensAnswer {
  readonly tokens: readonly TokenRow[]
  /** The names of the machines that did not say when they last saw the tokens. */
  readonly silentMachines: readonly string[]
}

export interface UserRow extends Omit<UserRecord, 'v' | 'keyHash'> {
  /** Accurate to the minute. Null if none of the responding machines has seen a use. */
  readonly lastUsedMs: number | null
}

export interface UsersAnswer {
  readonly users: readonly UserRow[]
  /** The names of the machines that did not say when they last saw the users. */
  readonly silentMachines: readonly string[]
}

export interface UserCreated {
  readonly name: string
  readonly expiresMs: number
  readonly certificatePem: string
  /** The CA that signs the certificates of the nodes. */
  readonly caCertificatePem: string
}

export interface TokenCreated {
  /** The secret token. It is shown only once. */
  readonly token: string
  readonly id: string
  readonly expiresMs: number
}

export interface ImageRow {
  readonly name: string
  readonly version: string
  readonly kernel: string
  readonly sha256: string
  readonly bytes: number
  /** The machines that have the image or copy it, sorted by name. */
  readonly nodes: readonly ImageNodeRow[]
}

export interface ImageNodeRow {
  readonly id: string
  readonly name: string
  readonly status: MachineRecord['status']
  /** How many bytes of the image the machine has. */
  readonly bytes: number
}

/** `GET /v1/node`: the node that received the request, even if it forwards other requests. */
export type NodeAnswer = Pick<StatusHead['node'], 'machineId' | 'name' | 'version'>

export interface VersionAnswer {
  readonly version: string
  readonly cluster: string
  readonly settings: Pick<ClusterSettingsRecord, 'admission' | 'status' | 'voters'> | null
}

export interface VolumeRow {
  readonly name: string
  /** The machine's id. */
  readonly machine: string
  readonly machineName: string | null
  /** The machine's status. */
  readonly status: 'ready' | 'lost' | 'left'
  readonly driver: string
  /** The units that use the volume, wherever they are. */
  readonly units: readonly string[]
  /** When the first unit with the volume was placed on the machine. */
  readonly sinceMs: number
}

export interface VolumesAnswer extends Listing {
  readonly volumes: readonly VolumeRow[]
}

export const connectAnswerSchema = Type.Object(
  { machine: Type.String({ description: 'The id of the machine that answered.' }) },
  { title: 'ConnectAnswer' },
)
export type ConnectAnswer = Shape<typeof connectAnswerSchema>
