/** Finds hosts that are using an address that DHCP did not assign to them. */
export interface AddressProbe {
  /**
   * The MAC address of the host that is using the IPv4 address on one of this machine's links. Undefined when
   * no host responds in time, or when too many addresses are being checked. Never rejects.
   */
  userOf(address: string): Promise<string | undefined>
}
