/** The kernel's network configuration as a whole, which the node shares with the engine and the operator. */

/**
 * - `loss`: one of Jangada's nftables tables is gone, or forwarding was switched off.
 * - `other`: any other change of rules, routes, links or their settings, also by the node itself.
 */
export type KernelChange = 'loss' | 'other'

export interface KernelNetwork {
  /**
   * Calls `listener` after changes, until the process ends. The kernel announces no change of legacy iptables, of
   * WireGuard's peers, and of most sysctls. Throws if it refuses the subscription.
   */
  watch(listener: (change: KernelChange) => void): void
  /**
   * Makes the kernel forward the packets of containers, and those from the subnets of `addresses`. Resolves with false
   * if there was nothing to do. Rejects if forwarding stays off.
   */
  restoreForwarding(addresses: readonly string[]): Promise<boolean>
}
