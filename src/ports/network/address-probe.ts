/** Detects when a host uses an address that DHCP did not assign to that host. */
export interface AddressProbe {
  /**
   * The MAC address of the host that is using the IPv4 address on the interface `device`. Undefined when
   * no host responds in time, or when too many addresses are being checked. Never rejects.
   */
  userOf(address: string, device: string): Promise<string | undefined>
}
