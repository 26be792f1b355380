import type { Link } from '../network/datagrams.ts'

/** Switches this machine off, and prepares it for Wake-on-LAN. */
export interface Power {
  /** This machine's links that have an IPv4 address. */
  links(): readonly Link[]
  /**
   * Enables Wake-on-LAN on the link's network card. Resolves with undefined on success, and otherwise with the reason.
   * Never rejects.
   */
  enableWakeOnLan(link: string): Promise<string | undefined>
  /** Resolves when the machine has begun to shut down. Rejects with JGD_COMMAND_FAILED. */
  powerOff(): Promise<void>
}
