/** Datagrams to every machine on the links of this machine. Their senders are not authenticated. */
export interface Broadcasts {
  /** Receives the datagrams that other machines broadcast to `port`. Rejects with JGD_PORT_TAKEN. */
  open(port: number, onMessage: OnBroadcast): Promise<BroadcastSocket>
}

/** `from` is the source IPv4 address in the datagram. */
export type OnBroadcast = (message: Uint8Array, from: string) => void

export interface BroadcastSocket {
  /** Sends on every link that other machines may be on. Does not report lost datagrams. */
  send(message: Uint8Array): void
  close(): void
}
