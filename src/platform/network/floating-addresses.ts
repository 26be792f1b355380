/**
 * Implements `ports/FloatingDevice`. A floating address is a local route, not an address of an interface. The kernel
 * then answers ARP for it and accepts its packets, but never chooses it as a source, and no program lists it.
 */
import { JangadaError } from '../../base/errors.ts'
import {
  formatSubnet,
  isHostIn,
  parseIpv4,
  parseSubnet,
  unspecified,
} from '../../base/network/ipv4.ts'
import type { FloatingDevice } from '../../ports/network/floating-addresses.ts'
import { runCommand } from '../commands.ts'
import { readTextIfExists } from '../files/file-tree.ts'
import { virtualLink } from '../host/kernel-usage.ts'
import { loadSocketCalls } from '../sockets/socket-calls.ts'
import * as arp from './arp.ts'
import { deleteConnections } from './conntrack.ts'
import { arpTable, ipTable, movedConnectionRules, silenceRules } from './floating-rules.ts'
import { networkInterfaces, watchNetworkInterfaces } from './interfaces.ts'

/** The number of the routing protocol marks the routes as ours. `rt_protos` does not assign it. */
const ourRoutes = 'dev lo table local protocol 74'

const run = (program: string, args: string, input = ''): Promise<string> =>
  runCommand(program, args.split(' '), { timeoutMs: 30_000, input })

/** Node.js lists only links that have a carrier. A tunnel has no MAC address, and no ARP. */
const ethernetLinks = () =>
  Object.entries(networkInterfaces()).flatMap(([name, addresses = []]) =>
    addresses.flatMap(({ address, cidr, mac }) => {
      const subnet = parseSubnet(cidr ?? '')
      const isEthernet = mac !== '00:00:00:00:00:00' && !virtualLink.test(name)
      return subnet !== undefined && isEthernet ? [{ name, mac, address, subnet }] : []
    }),
  )

const ownMacs = (): readonly string[] => ethernetLinks().map(({ mac }) => mac)

const linkTo = (address: string) =>
  ethernetLinks().find(({ subnet }) => isHostIn(subnet, parseIpv4(address) ?? unspecified))

/** See `loadKoffi` for `codeDirectory`. */
export const kernelFloatingDevice = (codeDirectory: string): FloatingDevice => ({
  subnets: () => [...new Set(ethernetLinks().map(({ subnet }) => formatSubnet(subnet)))],
  watchSubnets: watchNetworkInterfaces,
  held: async () =>
    (await run('ip', `-4 route show ${ourRoutes}`)).match(/(?<=^local )\S+/gm) ?? [],
  take: async (address) => {
    await requireArpReplies(address)
    await arp.requirePacketSockets(loadSocketCalls(codeDirectory))
    // The address works without these. Entries from an earlier time as the holder would reject open connections,
    // because their sequence numbers have moved on.
    await Promise.allSettled([
      deleteConnections([`--orig-dst ${address}`]),
      run('nft', '-f -', movedConnectionRules),
      run('nft', '-f -', silenceRules([address], ownMacs())),
    ])
    await run('ip', `route replace local ${address} ${ourRoutes}`)
  },
  restore: async (addresses) => {
    for (const address of addresses) await requireArpReplies(address)
    // As in `take`, the addresses work without these.
    await Promise.allSettled([
      loadUnlessListed(`chain ${ipTable} follow-client`, ['drop'], movedConnectionRules),
      loadUnlessListed(
        `table ${arpTable}`,
        ['drop', ...addresses, ...ownMacs()],
        silenceRules(addresses, ownMacs()),
      ),
    ])
  },
  // The conntrack entries stay, because replies still pass through this machine until their client sends again.
  release: async (address) => {
    await run('ip', `route flush ${address}/32 ${ourRoutes}`)
  },
  announce: async (address) => {
    const link = linkTo(address)
    if (link !== undefined) await arp.announce(loadSocketCalls(codeDirectory), link, address)
  },
  probe: async (address) => {
    const link = linkTo(address)
    if (link === undefined) return undefined
    const isOwn = ethernetLinks().some((each) => each.address === address)
    const calls = loadSocketCalls(codeDirectory)
    return { ownMac: link.mac, otherMac: isOwn ? link.mac : await arp.probe(calls, link, address) }
  },
})

/** Runs the script, unless the listing of the nftables object has all of `words`. */
async function loadUnlessListed(
  object: string,
  words: readonly string[],
  script: string,
): Promise<void> {
  const listed = (await run('nft', `list ${object}`).catch(() => '')).split(/[\s,]+/)
  if (!words.every((word) => listed.includes(word))) await run('nft', '-f -', script)
}

/** With `arp_ignore`, the kernel answers only for the addresses of interfaces. */
async function requireArpReplies(address: string): Promise<void> {
  for (const name of ['all', linkTo(address)?.name ?? 'all']) {
    const value = await readTextIfExists(`/proc/sys/net/ipv4/conf/${name}/arp_ignore`)
    if (Number(value ?? 0) !== 0)
      throw new JangadaError('JGD_CONFLICT', `the sysctl net.ipv4.conf.${name}.arp_ignore is not 0`)
  }
}
