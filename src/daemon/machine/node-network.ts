/**
 * The default gateway and the name servers of this machine. DHCP passes them on to the machines that boot from this
 * node, unless an operator overrides them.
 */
import { sameJson } from '../../base/encoding/same-json.ts'
import { parseIpv4 } from '../../base/network/ipv4.ts'
import type { NodeNetwork } from '../../core/netboot/subnet-settings.ts'
import { readNameServers } from '../../node/agent/name-servers.ts'
import { readDefaultGateways } from '../../platform/network/routes.ts'
import { sleep, type Clock } from '../../ports/clock.ts'
import type { Host } from '../../ports/host/host.ts'

/** The gateway and the name servers can change with a new DHCP lease, or when an administrator edits a file. */
const readEveryMs = 30_000

export interface NodeNetworkOptions {
  readonly host: Pick<Host, 'readTextFile'>
  readonly clock: Clock
  readonly signal: AbortSignal
  readonly onChange: () => void
}

export interface NodeNetworks {
  /** Polls each interface's gateway and the name servers until `signal` aborts. */
  readonly start: () => void
  /**
   * Returns the latest values, as the same object until they change. Until the first poll has finished, the result has
   * neither a gateway nor name servers.
   */
  readonly of: (link: string) => NodeNetwork
}

export function nodeNetworks(options: NodeNetworkOptions): NodeNetworks {
  const { host, clock, signal, onChange } = options
  let gateways: ReadonlyMap<string, string> = new Map()
  let nameServers: readonly string[] = []
  const networks = new Map<string, NodeNetwork>()
  const readOnce = async (): Promise<void> => {
    const before = [[...gateways], nameServers]
    // A file that cannot be read now may be readable later. Until then, the previous values stay in use.
    gateways = await readDefaultGateways().catch(() => gateways)
    nameServers = await readNameServers(host).catch(() => nameServers)
    if (sameJson(before, [[...gateways], nameServers])) return
    networks.clear()
    onChange()
  }
  const run = async (): Promise<void> => {
    while (!signal.aborted) {
      await readOnce()
      await sleep(clock, readEveryMs, signal)
    }
  }
  const of = (link: string): NodeNetwork => {
    const known = networks.get(link)
    if (known !== undefined) return known
    const network = {
      router: parseIpv4(gateways.get(link) ?? ''),
      nameServers: nameServers.flatMap((address) => parseIpv4(address) ?? []),
    }
    networks.set(link, network)
    return network
  }
  return { start: () => void run(), of }
}
