/** Chooses the address that a machine announces to other machines. */

import type { LocalAddress } from '../../base/network/local-address.ts'

export interface AddressInput {
  /**
   * The address that the operator set, if any. It is used without any check here. If `jangada daemon --address` is set,
   * the caller always passes that value. Otherwise it passes the value of `jangada join --address`, but only while
   * an interface has that address.
   */
  readonly configured: string | undefined
  /** The address that the machine announces now. */
  readonly current: string | undefined
  /** All addresses of this machine now, in the kernel's order. */
  readonly local: readonly LocalAddress[]
  /** The local addresses of the machine's connections to other machines, the most used first. */
  readonly inUse: readonly string[]
}

/**
 * Prefers the address that the operator set, then the addresses of existing connections (which other machines can
 * certainly reach), and then any reachable address. Among addresses of the same rank, the machine keeps
 * its current one. Undefined when the machine has no reachable address.
 */
export function announcedAddress(input: AddressInput): string | undefined {
  const { configured, current, local, inUse } = input
  if (configured !== undefined) return configured
  const reachable = local
    .filter(({ isReachableFromOutside }) => isReachableFromOutside)
    .map(({ address }) => address)
  const reachableInUse = inUse.filter((address) => reachable.includes(address))
  const candidates = reachableInUse.length > 0 ? reachableInUse : reachable
  return current !== undefined && candidates.includes(current) ? current : candidates[0]
}
