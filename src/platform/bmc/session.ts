import type { BmcAddress, BmcState } from '../../base/machines/bmc.ts'

/** What each protocol provides. All methods reject with a `BmcErrorCode`, at the latest when `deadline` aborts. */
export interface BmcSession {
  /** Must be called first. */
  read(): Promise<BmcState>
  setPower(isOn: boolean): Promise<void>
  setNetworkBoot(): Promise<void>
  /** Never rejects. */
  close?(): Promise<void>
}

export interface BmcLogin {
  readonly address: BmcAddress
  readonly password: string
  readonly deadline: AbortSignal
}
