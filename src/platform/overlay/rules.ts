/** Turns the overlay's desired state (`OverlayTables`) into input for `nft`, `ip`, `bridge` and `wg`. */
import { createHash } from 'node:crypto'
import { sumOf } from '../../base/collections/sum.ts'
import { formatIpv4, ipv4, netmask, parseIpv4 } from '../../base/network/ipv4.ts'
import {
  bridgeSize,
  loopbackResolverOf,
  nameServerPort,
  overlayLinkPrefix,
  type OverlayMachine,
  type OverlayPeer,
  type OverlayTables,
  type PortRoute,
  probePort,
  vxlanDevice,
  vxlanPort,
  wireguardDevice,
  wireguardPort,
} from '../../base/network/overlay.ts'
import type { Ruleset } from './nft-table.ts'

export const overlayTable = 'ip jangada'

/** The MAC address of a machine's VXLAN device is derived from its overlay address, so no record has to contain it. */
export const macOf = ({ overlayAddress }: Pick<OverlayMachine, 'overlayAddress'>): string =>
  [
    '02',
    '4a',
    ...overlayAddress.split('.').map((part) => Number(part).toString(16).padStart(2, '0')),
  ].join(':')

/**
 * The firewall mark of connections that entered the overlay through the given machine. The same number identifies the
 * routing table for their replies.
 */
export const markOf = ({ overlayAddress }: Pick<OverlayMachine, 'overlayAddress'>): number =>
  parseIpv4(overlayAddress) ?? 0

export const anyLink = `"${overlayLinkPrefix}*"`
export const vxlan = `"${vxlanDevice}"`
const wireguard = `"${wireguardDevice}"`

/** `uplinks` are the interfaces to the network in which the machine has its address. */
export function overlayRules(tables: OverlayTables, uplinks: readonly string[] = []): Ruleset {
  const { own, peers, ports } = tables
  const machines = [own, ...peers]
  const plainPeers = peers.filter(({ transport }) => transport.kind === 'plain')
  const frame = [
    declare('set machines', 'type ipv4_addr', addressesOf(machines)),
    declare('set plain-peers', 'type ipv4_addr', addressesOf(plainPeers)),
    declare(
      'set subnets',
      'type ipv4_addr; flags interval',
      machines.map(({ subnet }) => subnet),
    ),
    declare(
      'map marks',
      'type ether_addr : mark',
      peers.map((each) => `${macOf(each)} : ${markOf(each)}`),
    ),
    declare(
      'set entries',
      'type mark',
      peers.map((each) => String(markOf(each))),
    ),
    declare(
      'set uplinks',
      'type ifname',
      uplinks.map((name) => `"${name}"`),
    ),
    guardChains(own),
    probeChain,
    natChains(own),
    returnPathChains,
  ].join('\n')
  const rulesOf = portRules(tables)
  const byPort = Map.groupBy(ports, ({ protocol, port }) => `${protocol}-${port}`)
  const jumps = [...byPort.keys()].map((name) => `${name.replace('-', ' . ')} : goto ${name}`)
  const chains = new Map(
    [...byPort].map(([name, routes]) => [name, routes.map(rulesOf).join('\n')]),
  )
  chains.set(
    'ports',
    jumps.length === 0 ? '' : `meta l4proto . th dport vmap { ${jumps.join(', ')} }`,
  )
  return { frame, chains }
}

const declare = (name: string, type: string, elements: readonly string[]): string =>
  `${name} { ${type}; ${elements.length === 0 ? '' : `elements = { ${elements.join(', ')} }; `}}`

const addressesOf = (machines: readonly OverlayMachine[]): readonly string[] => [
  ...new Set(machines.map(({ address }) => address)),
]

/** Each backend then gets its share of the connections, give or take an eighth. */
const ringPointsPerBackend = 64
/** Rings for more backends, of all ports together, would take too long to compute and to load. */
const ringBackendsMax = 256
const ringSize = 2 ** 24

/**
 * Connections go to a random backend. At a floating address, a hash of the client chooses instead, so that the next
 * holder sends an open connection to the same backend.
 */
function portRules({ ports, floatingAddresses }: OverlayTables): (route: PortRoute) => string {
  const balanced = ports.filter(({ backends }) => backends.length > 1)
  const hasRings = sumOf(balanced, ({ backends }) => backends.length) <= ringBackendsMax
  return ({ protocol, hostAddress, backends }) => {
    const match = hostAddress === undefined ? '' : `ip daddr ${hostAddress} `
    const dnat = `${match}meta l4proto ${protocol} dnat ip addr . port to`
    const targets = backends.map(({ address, port }) => `${address} . ${port}`)
    const evenly = `map { ${targets.map((target, at) => `${at} : ${target}`).join(', ')} }`
    const random = `${dnat} numgen random mod ${targets.length} ${evenly}`
    if (floatingAddresses === undefined || targets.length === 1) return random
    const [size, map] = hasRings ? [ringSize, hashRing(targets)] : [targets.length, evenly]
    const hashed = `${dnat} jhash ip saddr . th sport mod ${size} seed 0x4a ${map}`
    return `ip daddr { ${floatingAddresses.join(', ')} } ${hashed}\n${random}`
  }
}

/** Consistent hashing: if a backend is lost together with the holder, the other backends keep their connections. */
function hashRing(targets: readonly string[]): string {
  const owners = new Map<number, string>()
  for (const target of targets) {
    const outputLength = 3 * ringPointsPerBackend
    const digest = createHash('shake128', { outputLength }).update(target).digest()
    for (let at = 0; at < outputLength; at += 3) owners.set(digest.readUIntBE(at, 3), target)
  }
  const points = [...owners].toSorted(([a], [b]) => a - b)
  const arcs = points.map(([point, target], at) => {
    const end = points[at + 1]?.[0] ?? ringSize
    return `${at === 0 ? 0 : point}-${end - 1} : ${target}`
  })
  return `map { ${arcs.join(', ')} }`
}

/** Matches a packet between two containers of one bridge. A subnet has at most 128 bridges. */
function withinBridge({ overlayAddress }: OverlayMachine): string {
  const mask = formatIpv4(netmask(32 - Math.log2(bridgeSize)))
  const pairs = Array.from({ length: 128 }, (_, at) => {
    const bridge = formatIpv4(ipv4(markOf({ overlayAddress }) + at * bridgeSize))
    return `${bridge} . ${bridge}`
  })
  return `ip saddr & ${mask} . ip daddr & ${mask} { ${pairs.join(', ')} }`
}

/**
 * These chains enforce four rules. Only containers of the overlay may reach other containers directly. Only machines
 * of the cluster may send VXLAN packets. A peer that has a WireGuard tunnel to this machine must use the tunnel. Only
 * this machine's containers of the overlay may reach the name server.
 */
const guardChains = ({ address, overlayAddress }: OverlayMachine): string => `
chain guard { type filter hook prerouting priority raw;
  iifname ${wireguard} ip daddr ${overlayAddress} udp dport ${vxlanPort} accept
  iifname ${wireguard} drop
  iifname != ${anyLink} iifname != "lo" ip saddr @subnets drop comment "a loose rp_filter would let these in"
  iifname ${anyLink} ip daddr 127.0.0.0/8 drop comment "route_localnet would let these in"
  iifname ${anyLink} ip saddr 127.0.0.0/8 drop
  iifname ${anyLink} iifname != ${vxlan} fib saddr . iif oif missing drop comment "the address of another bridge"
}
chain guard-input { type filter hook input priority filter;
  iifname ${wireguard} accept
  udp dport ${vxlanPort} ip saddr != @plain-peers drop
  udp dport ${vxlanPort} ip daddr != ${address} drop
  udp dport ${vxlanPort} iifname != @uplinks fib saddr . iif oif missing drop comment "routes may be asymmetric"
  udp dport ${nameServerPort} iifname ${vxlan} drop
  udp dport ${nameServerPort} iifname != ${anyLink} drop
}
chain guard-forward { type filter hook forward priority filter;
  udp dport { ${vxlanPort}, ${wireguardPort} } ip daddr @machines drop comment "a container leaves with the address of its machine"
  ct direction reply accept
  ct status dnat accept
  iifname != ${anyLink} ip daddr @subnets drop
}
chain guard-output { type filter hook postrouting priority filter;
  oifname != ${anyLink} oifname != { "lo", ${wireguard} } ip daddr @subnets drop comment "a route is missing"
}`

/** Answers the probes of other machines. The chain runs before the machine's own firewall, which cannot drop them. */
const probeChain = `
chain probes { type filter hook input priority raw;
  iifname ${vxlan} tcp dport ${probePort} reject with tcp reset
  iifname ${vxlan} udp dport ${probePort} reject
}`

/**
 * Docker's chains have the priority `dstnat`. The chain for the name server runs before Docker's, because a container
 * that publishes port 53 would otherwise get the DNS queries. The chains for service ports run after Docker's.
 */
const natChains = ({ subnet, overlayAddress, address }: OverlayMachine): string => `
chain names { type nat hook prerouting priority dstnat - 10;
  iifname != ${vxlan} ip daddr ${overlayAddress} udp dport 53 dnat to ${overlayAddress}:${nameServerPort}
  iifname ${anyLink} iifname != ${vxlan} ip daddr ${loopbackResolverOf(overlayAddress)} meta l4proto { tcp, udp } th dport 53 dnat to 127.0.0.1
}
chain loopback-resolver { type nat hook input priority 100;
  iifname ${anyLink} ip daddr 127.0.0.1 snat to 127.0.0.1 comment "unbound refuses other sources"
}
chain ports-from-network { type nat hook prerouting priority dstnat + 10;
  iifname ${vxlan} accept comment "a connection is passed on only once"
  fib daddr type local ip daddr != 127.0.0.0/8 goto ports
}
chain ports-from-machine { type nat hook output priority -90;
  ip daddr 127.0.0.0/8 ip daddr != 127.0.0.1 accept
  fib daddr type local goto ports
}
chain source-addresses { type nat hook postrouting priority srcnat;
  oifname ${wireguard} accept
  udp dport ${vxlanPort} ip daddr @machines snat to ${address} comment "the machine may have other addresses"
  oifname != ${anyLink} ip saddr ${subnet} masquerade
  oifname != ${anyLink} accept
  ct status dnat ip saddr 127.0.0.0/8 masquerade
  ct status dnat ${withinBridge({ subnet, overlayAddress, address })} masquerade comment "the reply would bypass this machine"
  ct status dnat oifname ${vxlan} ip saddr @machines masquerade comment "the container may run on the client"
}`

/**
 * A container sees the real address of its client, even when the client connected to another machine. The reply must go
 * back through that machine, which reverses the address translation that it made. So the connection gets the mark of
 * that machine (`markOf`), and replies are routed by the mark. Each packet sets the mark again, because a floating
 * address may have moved.
 */
const returnPathChains = `
chain remember-entry { type filter hook prerouting priority mangle;
  iifname ${vxlan} ct direction original ip saddr != @subnets ct mark set ether saddr map @marks
  ct direction reply ct mark @entries meta mark set ct mark
}
chain remember-entry-locally { type route hook output priority mangle;
  ct direction reply ct mark @entries meta mark set ct mark
}
chain forget-entry { type filter hook postrouting priority mangle;
  oifname ${vxlan} meta mark set 0 comment "the outer packet would be routed by the mark too"
}`

/** The routing table for the subnets of other machines. */
export const routeTable = 7380

/** The `ip -batch` lines that add the neighbour entry and the routes for a peer. */
export const routesTo = (peer: OverlayMachine, own: OverlayMachine): readonly string[] => {
  const via = `via ${peer.overlayAddress} dev ${vxlanDevice} onlink`
  return [
    `neighbour replace ${peer.overlayAddress} lladdr ${macOf(peer)} dev ${vxlanDevice} nud permanent`,
    `route replace ${peer.subnet} ${via} src ${own.overlayAddress} table ${routeTable}`,
    `route replace default ${via} table ${markOf(peer)}`,
  ]
}

/**
 * The `bridge -batch` line that sets the VXLAN destination of a peer. A peer whose transport is `blocked` is also
 * routed to the WireGuard device, which has no key for it and drops the packets.
 */
export function forwardingTo(peer: OverlayPeer): string {
  const target =
    peer.transport.kind === 'plain' ? peer.address : `${peer.overlayAddress} via ${wireguardDevice}`
  return `fdb replace ${macOf(peer)} dev ${vxlanDevice} dst ${target} self permanent`
}

/**
 * Returns `conntrack` filters that match the connections whose route differs between `before` and `after`.
 * The kernel chooses a backend only for the first packet. Without the deletions, a client would repeat its SYN to a
 * dead machine until the client gives up, and a UDP flow would never move. kube-proxy deletes UDP entries for the same
 * reason. Open TCP connections stay.
 */
export function stalePortConnections(
  before: OverlayTables,
  after: OverlayTables,
): readonly string[] {
  const backendsOf = ({ ports }: OverlayTables): ReadonlySet<string> =>
    new Set(
      ports.flatMap(({ protocol, backends }) => {
        const filter = protocol === 'tcp' ? '-p tcp --state SYN_SENT' : '-p udp'
        return backends.map(
          ({ address, port }) => `${filter} --reply-src ${address} --reply-port-src ${port}`,
        )
      }),
    )
  return [...backendsOf(before).difference(backendsOf(after))]
}

/**
 * The UDP ports that may answer on more addresses than before. A flow that began earlier would never be translated.
 * `before` is undefined if the kernel's rules were unknown.
 */
export function openedUdpPorts(
  before: OverlayTables | undefined,
  after: OverlayTables,
): readonly number[] {
  const keyOf = (route: PortRoute): string => `${route.hostAddress} ${route.port} ${route.protocol}`
  const open = new Set(before?.ports.map(keyOf))
  return after.ports
    .filter((route) => route.protocol === 'udp' && !open.has(keyOf(route)))
    .map(({ port }) => port)
}

/** The arguments for `wg set`. `present` lists the public keys of the device's current peers. */
export function wireguardChanges(
  peers: readonly OverlayPeer[],
  present: readonly string[],
): readonly string[] {
  const wanted = new Map(
    peers.flatMap((peer) =>
      peer.transport.kind === 'wireguard' ? [[peer.transport.publicKey, peer] as const] : [],
    ),
  )
  return [
    ...present.filter((key) => !wanted.has(key)).map((key) => `peer ${key} remove`),
    ...[...wanted].map(
      ([key, { address, overlayAddress }]) =>
        `peer ${key} endpoint ${address}:${wireguardPort} allowed-ips ${overlayAddress}/32`,
    ),
  ]
}
