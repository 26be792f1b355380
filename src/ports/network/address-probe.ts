/** Finds hosts that are using an address that DHCP did not assign to them. */
export interface AddressProbe {
  /**
   * The MAC address of the host that is using the IPv4 address on the interface `device`. Undefined when
   * no host responds in time, or when too many addresses are being checked. Never rejects.
   */
  userOf(address: string, device: string): Promise<string | undefined>
}
