/**
 * Makes this machine answer for floating addresses. An address stays when the process ends, until the machine restarts.
 */
export interface FloatingDevice {
  /** The subnets of the Ethernet links that are up, such as `10.77.0.0/24`. Cheap. */
  subnets(): readonly string[]
  /** Calls `listener` whenever `subnets` may have changed. */
  watchSubnets(listener: () => void): void
  /** The floating addresses that the kernel has. Rejects with JGD_COMMAND_FAILED. */
  held(): Promise<readonly string[]>
  /** Rejects if the machine cannot answer for the address. */
  take(address: string): Promise<void>
  /** Restores the firewall rules of these held addresses, if another program has removed them. Rejects like `take`. */
  restore(addresses: readonly string[]): Promise<void>
  /** Rejects with JGD_COMMAND_FAILED. */
  release(address: string): Promise<void>
  /** Tells the hosts of the subnet that the address is on this machine. Rejects if the machine cannot send ARP. */
  announce(address: string): Promise<void>
  /**
   * Asks the subnet who has the address. That works even while this machine holds it. Undefined without a link to the
   * subnet. Rejects like `announce`.
   */
  probe(address: string): Promise<ProbeResult | undefined>
}

export interface ProbeResult {
  readonly ownMac: string
  /** Undefined if no host has answered. Equal to `ownMac` if the address is a fixed address of this machine. */
  readonly otherMac: string | undefined
}
