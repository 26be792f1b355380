/**
 * The overlay network connects containers on different machines. Each machine has a subnet of it, and VXLAN carries the
 * packets between the machines. `docs/how-to/networks.md` describes it for users.
 */

/** The UDP port of the name server, on the machine's address in the overlay. Containers reach it as port 53. */
export const nameServerPort = 7383
/** The address at which containers reach port 53 of their machine's 127.0.0.1. It follows the machine's own address. */
export const loopbackResolverOf = (overlayAddress: string): string =>
  overlayAddress.replace(/0$/, '1')
/** The UDP port of VXLAN. It is not the standard port 4789, which Swarm, flannel or Calico may use on the same machine. */
export const vxlanPort = 7384
/** The UDP port of WireGuard, which carries the VXLAN packets between two machines that both support WireGuard. */
export const wireguardPort = 7385
/** The TCP and UDP port, on a machine's address in the overlay, at which its kernel answers probes. */
export const probePort = 7386
/** The ports that Jangada itself uses. No service can publish them. */
export const reservedPorts = { first: 7380, last: 7389 } as const
export const isReservedPort = (port: number): boolean =>
  port >= reservedPorts.first && port <= reservedPorts.last

/** The name prefix of the overlay's VXLAN device and bridges. */
export const overlayLinkPrefix = 'jgd-o'
export const vxlanDevice = `${overlayLinkPrefix}verlay`
/** The name does not begin with `overlayLinkPrefix`, because the device does not carry container packets directly. */
export const wireguardDevice = 'jgd-wireguard'
/** The addresses of one bridge, among them the network's, the gateway's and the broadcast address. */
export const bridgeSize = 8
/** An Ethernet payload of 1500 bytes, less the headers of VXLAN (50) and WireGuard (60). */
export const overlayMtu = 1390

/**
 * `OverlayNetwork=`: containers reach each other, and find each other by name, only if they have a network in common.
 */
export interface OverlayNetwork {
  readonly name: string
  /** The names of the container on this network, in lower case. */
  readonly aliases: readonly string[]
  /** The aliases without a specifier. All instances have them, so they name the service. */
  readonly serviceAliases: readonly string[]
}

/** `ServicePort=`: a port that every machine forwards to the ready containers of a service. */
export interface ServicePort {
  readonly protocol: 'tcp' | 'udp'
  readonly port: number
  /** The port of the container. */
  readonly target: number
  /** An address such as `127.0.0.1`, or a subnet such as `10.0.0.0/24`. The port answers only on these addresses. */
  readonly hostAddress?: string
}

/** `ServiceHost=`: a route of the proxy. `docs/how-to/host-names.md` describes the keys. Defaults are absent. */
export interface ServiceHost {
  /** In lower case. It may begin with `*.`. */
  readonly host: string
  /** The container's port. A route has either this or `redirect`. */
  readonly port?: number
  readonly redirect?: string
  /** It does not end with a slash. */
  readonly path?: string
  readonly stripsPath?: true
  readonly login?: string
  readonly forwardAuth?: string
  readonly allow?: string[]
  readonly protocol?: 'https' | 'grpc'
  readonly isSticky?: true
}

/** `8080/tcp` */
export const portKey = ({ port, protocol }: Pick<ServicePort, 'port' | 'protocol'>): string =>
  `${port}/${protocol}`

/** The part of a unit file that concerns the overlay. */
export interface OverlaySettings {
  /** At least one. */
  readonly networks: readonly OverlayNetwork[]
  readonly ports: readonly ServicePort[]
  /** Absent instead of empty. */
  readonly hosts?: readonly ServiceHost[]
  /** `OverlayInternal=`: the container opens connections only to the containers of its networks. */
  readonly isInternal?: true
  /** `EndpointMode=vip`: the service's names resolve to one virtual address, and not to its containers. */
  readonly hasVirtualAddress?: true
}

/** The place of a container in the overlay. The container's labels store it. */
export interface Attachment {
  readonly address: string
  readonly networks: readonly string[]
  readonly isInternal: boolean
  readonly setsHostname: boolean
}

/** A machine of the overlay. All addresses are IPv4. */
export interface OverlayMachine {
  /** For example `10.192.4.0/22`. */
  readonly subnet: string
  /** The address of the machine in the overlay: the first address of its subnet. */
  readonly overlayAddress: string
  /** The address of the machine in the underlying network, outside the overlay. */
  readonly address: string
}

/** The reasons why a machine cannot encrypt. These strings are stored in records. */
export const plainReasons = ['no-kernel-support', 'no-wg-program'] as const
export type PlainReason = (typeof plainReasons)[number]

/** 32 bytes in base64. The last character has two unused bits, which must be zero, so a key has only one encoding. */
export const publicKeyPattern = '^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$'

export type Transport =
  | { readonly kind: 'wireguard'; readonly publicKey: string }
  | { readonly kind: 'plain' }
  /**
   * It is not known yet whether the peer can encrypt. Traffic is blocked meanwhile, so that it is not sent unencrypted
   * by mistake.
   */
  | { readonly kind: 'blocked' }

export interface OverlayPeer extends OverlayMachine {
  readonly transport: Transport
}

/** Where connections end after their translation. Without a port, all ports of the address. */
export interface Destination {
  readonly address: string
  readonly port?: number
}

export interface PortRoute extends Omit<ServicePort, 'target'> {
  /** New connections are balanced across the backends. Never empty. */
  readonly backends: readonly { readonly address: string; readonly port: number }[]
}

/**
 * The overlay configuration of one machine's kernel. Equal configurations have equal JSON, so they can be compared as
 * text.
 */
export interface OverlayTables {
  readonly own: OverlayMachine
  /** The key of this machine's WireGuard device. Without a key, the transport to all peers is `plain`. */
  readonly publicKey: string | undefined
  readonly peers: readonly OverlayPeer[]
  readonly ports: readonly PortRoute[]
  /** At these addresses, all machines choose the same backend for a connection. Absent if there are none. */
  readonly floatingAddresses?: readonly string[]
}

/** One network, as the kernel of a machine with containers on it must know it. All lists of addresses are sorted. */
export interface NetworkTable {
  readonly name: string
  /** This machine's containers on the network. Never empty. */
  readonly sources: readonly string[]
  /** The containers to which the sources may open connections. Never empty. */
  readonly destinations: readonly string[]
  /** New connections to a virtual address are balanced across its backends. Without any, they are refused. */
  readonly services: readonly { readonly address: string; readonly backends: readonly string[] }[]
}

/** What the containers of one machine may reach. */
export interface NetworkTables {
  readonly networks: readonly NetworkTable[]
  /** The containers with `OverlayInternal=true`. */
  readonly internal: readonly string[]
}

/** The addresses of a name, or the name of an address. `data` is never empty. */
export interface NameRecords {
  readonly type: 'A' | 'PTR'
  readonly data: readonly string[]
}
