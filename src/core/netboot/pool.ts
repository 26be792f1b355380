/** Chooses the address of a machine from the address range of a link. */
import { assert } from '../../base/assert.ts'
import type { Mac } from './hardware.ts'
import { broadcastAddress, isHostIn, networkAddress } from '../../base/network/ipv4.ts'
import type { Ipv4, Subnet } from '../../base/network/ipv4.ts'
import { fnv1a } from '../../base/encoding/fnv.ts'

/**
 * The address range of a link, including both ends. Invariant: first <= last, and both are host
 * addresses of one subnet.
 */
export interface Pool {
  readonly first: Ipv4
  readonly last: Ipv4
}

export const poolSize = (pool: Pool): number => pool.last - pool.first + 1

export const poolContains = (pool: Pool, address: Ipv4): boolean =>
  address >= pool.first && address <= pool.last

/** Returns undefined unless both ends are host addresses of `subnet` and in order. */
export function makePool(subnet: Subnet, first: Ipv4, last: Ipv4): Pool | undefined {
  if (first > last || !isHostIn(subnet, first) || !isHostIn(subnet, last)) return undefined
  return { first, last }
}

/**
 * The upper half of the subnet's host addresses, because administrators number their own machines
 * from the lower end.
 */
export function defaultPool(subnet: Subnet): Pool {
  assert(subnet.prefixLength <= 29, 'a link with a pool has at least six hosts')
  const network = networkAddress(subnet)
  const last = (broadcastAddress(subnet) - 1) as Ipv4
  return { first: (network + Math.ceil((last - network + 1) / 2)) as Ipv4, last }
}

/** The number of pool addresses held by unadmitted clients. */
export interface UnadmittedClients {
  readonly all: number
  /** Only the clients that did not boot over the network: management controllers, phones and laptops. */
  readonly notBooting: number
}

/**
 * The limits for unadmitted clients are fractions of the pool size. For these limits, the pool size is capped at this
 * number. The cap is needed because each assigned address takes memory in the store of every member, and anybody on the
 * link can send requests with made-up MAC addresses.
 */
const countedPoolSizeMax = 4096

/**
 * Whether one more unadmitted client may get an address from the pool. Clients that do not boot from the network use at
 * most half of the pool, so that they leave addresses for new machines. DHCP packets are not authenticated, so anybody
 * can send a flood of invented MAC addresses. To leave addresses for admitted machines, all unadmitted clients together
 * use at most seven eighths of the pool.
 */
export function mayAddUnadmitted(
  pool: Pool,
  clients: UnadmittedClients,
  isNetbootClient: boolean,
): boolean {
  const size = Math.min(poolSize(pool), countedPoolSizeMax)
  const isBelow = (count: number, share: number): boolean =>
    count < Math.max(1, Math.floor(size * share))
  return isBelow(clients.all, 7 / 8) && (isNetbootClient || isBelow(clients.notBooting, 1 / 2))
}

/**
 * Returns a free address for `mac`: the first one for which `isTaken` returns false. The search
 * starts at a position that depends only on the MAC. A machine whose binding was deleted therefore
 * usually gets its old address again, even if new machines have joined the link. After a DECLINE the search starts
 * just after the `declined` address. So a machine that finds several addresses in use tries
 * one after the other. Returns undefined when all addresses are taken.
 */
export function chooseAddress(
  pool: Pool,
  mac: Mac,
  isTaken: (address: Ipv4) => boolean,
  declined?: Ipv4,
): Ipv4 | undefined {
  const size = poolSize(pool)
  const isInPool = declined !== undefined && poolContains(pool, declined)
  const start = isInPool ? declined - pool.first + 1 : fnv1a(mac) % size
  for (let step = 0; step < size; step += 1) {
    const address = (pool.first + ((start + step) % size)) as Ipv4
    if (!isTaken(address)) return address
  }
  return undefined
}
