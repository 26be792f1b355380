/** An IPv4 address that this machine has now. */
export interface LocalAddress {
  readonly address: string
  /**
   * False if the address is on a loopback interface or on a bridge of a container engine, where other machines cannot
   * reach it.
   */
  readonly isReachableFromOutside: boolean
}
