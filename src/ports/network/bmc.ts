import type { BmcAddress, BmcState } from '../../base/machines/bmc.ts'

/** `off` cuts the power. `netboot` makes the next start, and only that one, a network boot. */
export type BmcCommand = 'status' | 'on' | 'off' | 'netboot'

/** Switches other machines on and off through their BMCs. */
export interface BmcClient {
  /**
   * Logs in, reads the state, and sends the command unless the power is in that state already. Resolves with the state
   * before the command: the power may change seconds later. Ends within `bmcMsMax`.
   *
   * Rejects only with a `BmcErrorCode`. With another certificate than that of `address`, the BMC gets no password, and
   * with another UUID no command.
   */
  send(address: BmcAddress, password: string, command: BmcCommand): Promise<BmcState>
}

export const bmcMsMax = 30_000
