import type { Link } from './datagrams.ts'

/** The power of this machine. */
export interface Power {
  /** This machine's links that have an IPv4 address. */
  links(): readonly Link[]
  /**
   * Makes the network card of the link wake the machine on a magic packet. Resolves with the reason why it would not, or
   * with undefined. Never rejects.
   */
  enableWakeOnLan(link: string): Promise<string | undefined>
  /** Resolves when the machine has begun to shut down. Rejects with JGD_COMMAND_FAILED. */
  powerOff(): Promise<void>
}
