/** The nftables rules for the boundaries of networks, and for virtual addresses. Each network has two chains. */
import { memoize } from '../../base/collections/memoize.ts'
import {
  nameServerPort,
  type NetworkTable,
  type NetworkTables,
} from '../../base/network/overlay.ts'
import type { Ruleset } from './nft-table.ts'
import { anyLink, vxlan } from './rules.ts'

export const networksTable = 'ip jangada-networks'

/**
 * The overlay has only IPv4, and so have its rules. A container can still enable IPv6 for itself, and would then reach the
 * link-local address of its bridge. The sysctl `disable_ipv6` would not last: the engine recreates its bridges.
 */
export const ipv6Table = 'ip6 jangada'
export const ipv6Rules: Ruleset = {
  frame: `chain guard { type filter hook prerouting priority raw;\n  iifname ${anyLink} drop\n}`,
  chains: new Map(),
}

const setOf = (addresses: readonly string[]): string => `{ ${addresses.join(', ')} }`
/** nftables has no empty anonymous sets. */
const ruleFor = (addresses: readonly string[], rule: (set: string) => string): string =>
  addresses.length === 0 ? '' : rule(setOf(addresses))

/**
 * The rules judge only the connections that this machine's containers open. A virtual address is translated only for
 * the containers on its network. A published port is open to all containers, as it is to hosts outside the cluster.
 */
const frame = `
chain translate { type nat hook prerouting priority dstnat - 20;
  iifname ${anyLink} iifname != ${vxlan} jump services
}
chain guard { type filter hook forward priority filter;
  iifname != ${anyLink} accept
  iifname ${vxlan} accept
  ct state established,related accept
  jump allowed
  drop
}
chain guard-input { type filter hook input priority filter;
  iifname ${anyLink} ct state new th dport != ${nameServerPort} jump internal
}`

const chainsOf = memoize(({ name, sources, destinations, services }: NetworkTable) => {
  const from = `ip saddr ${setOf(sources)}`
  const translations = services.map(({ address, backends }) => {
    const targets = backends.map((backend, at) => `${at} : ${backend}`)
    return ruleFor(
      targets,
      (map) => `ip daddr ${address} dnat to numgen random mod ${targets.length} map ${map}`,
    )
  })
  const virtual = services.map(({ address }) => address)
  const allowed = [
    `ip daddr ${setOf(destinations)} accept`,
    // The address has no backend, or it would have been translated.
    ruleFor(virtual, (set) => `ip daddr ${set} meta l4proto tcp reject with tcp reset`),
    ruleFor(virtual, (set) => `ip daddr ${set} reject`),
  ]
  return {
    jumps: { services: `${from} jump services-${name}`, allowed: `${from} jump allowed-${name}` },
    chains: [
      [`services-${name}`, translations.join('\n')],
      [`allowed-${name}`, allowed.join('\n')],
    ] as const,
  }
})

export function networkRules({ networks, internal }: NetworkTables): Ruleset {
  const all = networks.map(chainsOf)
  const allowed = [
    ...all.map(({ jumps }) => jumps.allowed),
    'jump internal',
    `oifname != ${anyLink} accept`,
    'ct status dnat accept',
  ]
  const chains = new Map([
    ...all.flatMap((each) => each.chains),
    ['internal', ruleFor(internal, (set) => `ip saddr ${set} drop`)],
    ['services', all.map(({ jumps }) => jumps.services).join('\n')],
    ['allowed', allowed.join('\n')],
  ])
  return { frame, chains }
}

/** See `stalePortConnections`. */
export function staleVirtualConnections(
  before: NetworkTables,
  after: NetworkTables,
): readonly string[] {
  const routesOf = ({ networks }: NetworkTables, other: NetworkTables): ReadonlySet<string> =>
    new Set(
      networks
        .filter((network) => !other.networks.includes(network))
        .flatMap(({ services }) => services)
        .flatMap(({ address, backends }) =>
          backends.map((each) => `--orig-dst ${address} --reply-src ${each}`),
        ),
    )
  return [...routesOf(before, after).difference(routesOf(after, before))].flatMap((route) => [
    `-p tcp --state SYN_SENT ${route}`,
    `-p udp ${route}`,
  ])
}
