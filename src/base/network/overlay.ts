/**
 * The overlay network connects containers on different machines. Each machine has a subnet of it, and VXLAN carries the
 * packets between the machines. `docs/networks.md` describes it for users.
 */

/** The UDP port of the name server, on the machine's address in the overlay. Containers reach it as port 53. */
export const nameServerPort = 7383
/** The UDP port of VXLAN. It is not the standard port 4789, which Swarm, flannel or Calico may use on the same machine. */
export const vxlanPort = 7384
/** The UDP port of WireGuard, which carries the VXLAN packets between two machines that both support WireGuard. */
export const wireguardPort = 7385
/** The ports that Jangada itself uses. No service can publish them. */
export const reservedPorts = { first: 7380, last: 7389 } as const
export const isReservedPort = (port: number): boolean =>
  port >= reservedPorts.first && port <= reservedPorts.last

/** The name prefix of the overlay's VXLAN device and bridges. */
export const overlayLinkPrefix = 'jgd-o'
/** The containers on bridges with this prefix reach only the overlay. */
export const internalLinkPrefix = `${overlayLinkPrefix}i`
export const vxlanDevice = `${overlayLinkPrefix}verlay`
/** The name does not begin with `overlayLinkPrefix`, because the device does not carry container packets directly. */
export const wireguardDevice = 'jgd-wireguard'
/** An Ethernet payload of 1500 bytes, less the headers of VXLAN (50) and WireGuard (60). */
export const overlayMtu = 1390

/** `OverlayNetwork=`: containers find each other by name if they have a network in common. */
export interface OverlayNetwork {
  readonly name: string
  /** The names of the container on this network, in lower case. */
  readonly aliases: readonly string[]
}

/** `ServicePort=`: a port that every machine forwards to the ready containers of a service. */
export interface ServicePort {
  readonly protocol: 'tcp' | 'udp'
  readonly port: number
  /** The port of the container. */
  readonly target: number
  /** If set, the port is reachable only on 127.0.0.1 of each machine. */
  readonly isLoopback?: true
}

/** `8080/tcp` */
export const portKey = ({ port, protocol }: Pick<ServicePort, 'port' | 'protocol'>): string =>
  `${port}/${protocol}`

/** The part of a unit file that concerns the overlay. */
export interface OverlaySettings {
  /** At least one. */
  readonly networks: readonly OverlayNetwork[]
  readonly ports: readonly ServicePort[]
  /** `OverlayInternal=`: the container cannot open connections to addresses outside the overlay. */
  readonly isInternal?: true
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
}
