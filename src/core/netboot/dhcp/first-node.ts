/** Divides the new machines and the free addresses of a link among its boot nodes. */
import { assertPresent } from '../../../base/assert.ts'
import type { Mac } from '../hardware.ts'
import type { Ipv4 } from '../../../base/network/ipv4.ts'
import { fnv1a } from '../../../base/encoding/fnv.ts'

/**
 * Every node makes the same choice, and the machines are spread evenly over `nodes`. `nodes` must not be empty.
 */
export function firstNodeFor(mac: Mac, nodes: readonly Ipv4[]): Ipv4 {
  const sorted = nodes.toSorted((a, b) => a - b)
  return assertPresent(sorted[fnv1a(mac) % sorted.length], 'an element of the list')
}

/**
 * Whether `address` is in the share of the range that `node` prefers during a burst of new machines. The shares of the
 * nodes do not overlap, so that their writes do not conflict.
 */
export function isInShareOf(node: Ipv4, otherNodes: readonly Ipv4[], address: Ipv4): boolean {
  const rank = otherNodes.filter((other) => other < node).length
  return address % (otherNodes.length + 1) === rank
}
