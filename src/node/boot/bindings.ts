/**
 * The interfaces through which a boot node (`bootd.ts`) reads facts about the cluster, and reads and writes DHCP
 * bindings.
 */
import type { Architecture } from '../../base/machines/architecture.ts'
import type { Binding } from '../../core/netboot/dhcp/link.ts'
import type { Mac, Uuid } from '../../core/netboot/hardware.ts'
import type { Ipv4, Subnet } from '../../base/network/ipv4.ts'
import type { Profile } from '../../core/netboot/profiles/profile.ts'
import type { SubnetSettings } from '../../core/netboot/subnet-settings.ts'
import type { Link } from '../../ports/network/datagrams.ts'

/** A subnet on which this cluster serves DHCP. */
export interface ServedSubnet extends Subnet {
  /** The settings that are in force now. An operator may change them at any time. */
  readonly settings: () => SubnetSettings
  /** This node's interface on the subnet. A subnet behind relays has none. */
  readonly link?: Link
}

/**
 * A subnet whose machines reach the boot nodes through DHCP relays. Here `address` only identifies the subnet: it is
 * not an address of this node.
 */
export interface RelayedSubnet extends ServedSubnet {
  readonly relays: readonly Ipv4[]
}

/**
 * A network interface on which machines boot over the network, and its subnet. `address` is this node's own address
 * there.
 */
export interface BootLink extends ServedSubnet {
  readonly link: Link
}

export interface BindRequest {
  readonly mac: Mac
  readonly subnet: ServedSubnet
  /** Whether the client is firmware or iPXE, and not an operating system. */
  readonly isNetbootClient: boolean
  /**
   * Set when the client renews an address that it had declined. The renewal shows that the DECLINE was spurious, so the
   * client gets the address back.
   */
  readonly address?: Ipv4 | undefined
  /** The addresses of the other boot nodes on the subnet's link. They may be binding addresses at the same time. */
  readonly otherNodes?: readonly Ipv4[]
}

export interface Bindings {
  /** Reads local state, so that the boot of a known machine never waits for a quorum. */
  lookup(mac: Mac, subnet: ServedSubnet): Binding | undefined
  /** The machine that has the address. */
  lookupAddress(address: Ipv4): Mac | undefined
  /** Whether `mac` declined `address` and no other machine has got it since. */
  hasDeclined(mac: Mac, address: Ipv4): boolean
  /**
   * Resolves when the binding is committed. A machine that is already bound on the subnet keeps its binding, unless
   * it can return to its reserved address. Rejects with JGD_POOL_FULL, JGD_NO_QUORUM, JGD_OVERLOADED or JGD_OUTCOME_UNKNOWN; the client then retries.
   */
  bind(request: BindRequest): Promise<Binding>
  /** Records that the machine has received or renewed a lease. Most calls write nothing. */
  noteUse(mac: Mac, subnet: ServedSubnet): void
  /**
   * Takes `address` from `mac` and puts it in quarantine, because another host on the link uses it. Each machine has at
   * most one address in quarantine, so an address that `mac` declined earlier is released.
   */
  quarantine(mac: Mac, address: Ipv4): Promise<void>
}

export interface BootingMachine {
  readonly mac: Mac
  readonly uuid: Uuid | undefined
  /** Undefined when the machine has not sent it. */
  readonly serial: string | undefined
  readonly architecture: Architecture
}

/** Facts about the cluster, from local state. */
export interface BootCluster {
  /**
   * Returns the machine's boot settings, with the name of the image for its architecture. `needsSerial` is true
   * if a different profile might apply once the machine reports its serial number.
   */
  profileFor(machine: BootingMachine): Promise<Profile & { readonly needsSerial: boolean }>
  /** How many drives the machine tries when it cannot boot over the network. See `countBootDrives`. */
  bootDriveCount(machine: Pick<BootingMachine, 'mac' | 'uuid'>): number
  /** The host name that DHCP gives to the machine; undefined for none. */
  hostnameFor(mac: Mac): string | undefined
  /** `ADDRESS:PORT` of the nodes at which a machine can enrol, the nearest first. */
  joinAddresses(): readonly string[]
  /** The SHA-256 of the cluster CA's SubjectPublicKeyInfo, in hex. */
  caPin(): string
  readonly clusterId: string
  /** The addresses at which nodes of this cluster serve DHCP. */
  bootNodeAddresses(): readonly Ipv4[]
  /** The architecture of this node. */
  readonly architecture: Architecture
  /** The digest of the cluster's `jangada` binary for another architecture, in the version of this node. */
  storedBinary(architecture: Architecture): string | undefined
  /** Whether a boot node runs the `jangada` binary with this digest, or the cluster stores it. */
  isBootNodeBinary(sha256: string): boolean
  /** The addresses of the other nodes that boot machines on this subnet and have all these files. */
  otherBootNodes(subnet: Subnet, files: readonly string[]): readonly Ipv4[]
  /** The subnets on which nodes of this cluster serve DHCP. */
  dhcpSubnets(): readonly Subnet[]
  /** The addresses of all machines. DHCP gives them to no other machine. */
  machineAddresses(): readonly Ipv4[]
}
