/** Detects when a host uses an address that DHCP did not assign to that host. */
export interface AddressProbe {
  /**
   * The MAC address of the host that is using the IPv4 address on the interface `device`. Undefined when
   * no host responds in time. Waits while too many addresses are being checked, so the caller must limit its calls.
   * Never rejects.
   */
  userOf(address: string, device: string): Promise<string | undefined>
}
