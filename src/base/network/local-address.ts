/** An IPv4 address that this machine has now. */
export interface LocalAddress {
  readonly address: string
  /**
   * Other machines may be able to reach the address: it is not on a loopback interface or on a bridge of a
   * container engine.
   */
  readonly isReachableFromOutside: boolean
}
