/** The response types of the routes for operators: settings, machines that leave, units that move. */
import type { MachineRecord } from '../../core/records/schemas.ts'
import type { UpgradeRecord } from '../../core/records/upgrade-schemas.ts'
import type { AuditEntry } from '../audit/audit-entry.ts'
import type { Amounts, Listing } from './answers.ts'

interface IdAndName {
  readonly id: string
  readonly name: string
}

export interface RebalanceAnswer extends Listing {
  readonly moves: readonly {
    readonly unit: string
    readonly from: IdAndName
    readonly to: IdAndName
    readonly why: string
  }[]
}

export interface MoveAnswer {
  readonly unit: string
  readonly from: IdAndName
  /** If no other machine is found by this time, the unit stays. */
  readonly untilMs: number
  /** `untilMs` as a duration from now, for clients with clock skew. */
  readonly forMs: number
}

export interface AuditRow extends AuditEntry {
  /** The name of the machine that answered the request. */
  readonly node: string
}

export interface AuditAnswer {
  /** The newest last. */
  readonly entries: readonly AuditRow[]
  /** The names of the machines whose audit logs are missing from the response. */
  readonly silentMachines: readonly string[]
}

export interface UsageRow {
  readonly unit: string
  readonly machine: string
  readonly machineName: string
  readonly used: Amounts
  readonly reserved: Amounts
}

export interface UsageAnswer extends Listing {
  readonly units: readonly UsageRow[]
  /** The names of the machines that did not answer. */
  readonly silentMachines: readonly string[]
}

/** The progress of a machine that leaves the cluster. */
export interface LeaveAnswer {
  readonly id: string
  readonly name: string
  readonly status: MachineRecord['status']
  /** The number of units that are still placed there or known to its engine. */
  readonly units: number
  readonly isMember: boolean
  readonly isDone: boolean
}

export interface SettingsAnswer {
  readonly settings: readonly {
    readonly name: string
    readonly value: string
    readonly isDefault: boolean
    /** The accepted values, as text. */
    readonly values: string
    readonly description: string
  }[]
}

export interface SubnetRow {
  /** For example `10.77.0.0/24`. */
  readonly subnet: string
  /** The names of the ready machines that serve DHCP on it. */
  readonly nodes: readonly string[]
  /** The addresses to which the relays of the subnet can forward requests. Empty for a subnet without relays. */
  readonly relayTargets: readonly string[]
  /** The settings in force. An empty value means that machines do not get the setting. */
  readonly settings: readonly {
    readonly name: string
    readonly value: string
    readonly isDefault: boolean
  }[]
}

export interface SubnetsAnswer {
  readonly subnets: readonly SubnetRow[]
}

/** A boot profile with the settings that it has. */
export interface ProfileRow {
  readonly name: string
  readonly settings: readonly {
    readonly name: string
    readonly value: string
    /** The setting selects machines. */
    readonly isMatch: boolean
  }[]
}

export interface ProfilesAnswer {
  readonly profiles: readonly ProfileRow[]
}

export interface MachineProfileAnswer {
  readonly machine: string
  /** The name of the profile that applies. */
  readonly profile: string
  /** The selectors of the profile that match the machine. Empty for the profile `default`. */
  readonly matches: readonly string[]
  /** Less specific profiles that match too. */
  readonly others: readonly string[]
  /** The serial number of the machine is not known, and could select another profile. */
  readonly needsSerial: boolean
  /** The settings in force. `from` is the profile that has the setting, or null for a built-in default. */
  readonly settings: readonly {
    readonly name: string
    readonly value: string
    readonly from: string | null
  }[]
}

/** An address that DHCP has given to a machine, or that is reserved for it. */
export interface LeaseRow {
  readonly address: string
  readonly mac: string
  readonly subnet: string
  /** `expired`: another machine may get the address. `declined`: the machine found that another host uses it. */
  readonly state: 'leased' | 'expired' | 'declined'
  readonly isReserved: boolean
  readonly isAdmitted: boolean
  /** The machine that asked for admission with this network card; null for any other client. */
  readonly machineId: string | null
  readonly machineName: string | null
  readonly boundMs: number
  /** The last recorded use; null when the machine has never used the address. */
  readonly seenMs: number | null
}

export interface LeasesAnswer {
  readonly leases: readonly LeaseRow[]
}

export interface UpgradeAnswer {
  /** The last upgrade; null if there was none. */
  readonly upgrade: Pick<
    UpgradeRecord,
    'image' | 'to' | 'from' | 'state' | 'reason' | 'startedMs' | 'backUntilMs'
  > | null
  /** In the order in which they are upgraded. */
  readonly machines: readonly {
    readonly id: string
    readonly name: string
    readonly role: 'leader' | 'voter' | 'standby' | 'worker'
    readonly status: 'ready' | 'lost'
    readonly version: string
    readonly isUpgraded: boolean
    /** It is this machine's turn. */
    readonly isCurrent: boolean
    /** Why the upgrade of a system image leaves the reboot of this machine to an operator. */
    readonly skipReason?: string
  }[]
}

export interface ImagePlanAnswer {
  /** The machines that boot the image, in the order in which they are upgraded. */
  readonly machines: readonly (UpgradeAnswer['machines'][number] & {
    /** Units that no other machine may run. They are down during the reboot. */
    readonly unmovableUnits: readonly string[]
  })[]
}
