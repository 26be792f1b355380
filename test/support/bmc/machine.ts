/** The machine behind a BMC of a test. */
export interface BmcMachine {
  isOn: boolean
  /** Undefined unless the next start is a network boot. */
  netboot?: 'uefi' | 'bios' | undefined
  /** 32 hex digits. */
  uuid: string
}

/** Every test BMC has this user. */
export const account = { user: 'operator', password: 'example-password' }
