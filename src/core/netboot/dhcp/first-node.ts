/** Chooses the boot node that gives a new machine its address. */
import { assertPresent } from '../../../base/assert.ts'
import { hashOfMac, type Mac } from '../hardware.ts'
import type { Ipv4 } from '../../../base/network/ipv4.ts'

/**
 * Every node makes the same choice, and the machines are spread evenly over `nodes`. `nodes` must not be empty.
 */
export function firstNodeFor(mac: Mac, nodes: readonly Ipv4[]): Ipv4 {
  const sorted = nodes.toSorted((a, b) => a - b)
  return assertPresent(sorted[hashOfMac(mac) % sorted.length], 'an element of the list')
}
