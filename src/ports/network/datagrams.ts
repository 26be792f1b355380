/** UDP on one link, for network boot. */
export interface Datagrams {
  /** This machine's links that have an IPv4 address. */
  links(): readonly Link[]
  /**
   * Receives on `port` and sends from it. Datagrams are sent from the address of `link`, so that a broadcast
   * leaves on that link (a socket on 0.0.0.0 without a default route cannot broadcast). `port` 0 picks a free
   * port. Rejects with JGD_PORT_TAKEN, JGD_NEEDS_ROOT (ports below 1024) or JGD_LINK_UNKNOWN.
   */
  open(options: DatagramOptions): Promise<DatagramSocket>
  /**
   * Opens a free port for a fast exchange with one peer. Datagrams of other senders do not arrive. Rejects like `open`,
   * and when the peer cannot be reached from the link.
   */
  connect(options: ConnectionOptions): Promise<DatagramConnection>
}

export interface DatagramOptions {
  readonly link: Link
  readonly port: number
  /** Also receive broadcasts on the link. */
  readonly broadcast: boolean
  /** Other programs may use the port too. Each of them receives the broadcasts. */
  readonly shared?: boolean
  readonly onMessage: (message: Uint8Array, from: Endpoint) => void
}

export interface DatagramSocket {
  readonly port: number
  /** Never fails when the destination cannot be reached: UDP does not guarantee delivery. */
  send(message: Uint8Array, to: Endpoint): void
  close(): void
}

export interface ConnectionOptions {
  readonly link: Link
  readonly peer: Endpoint
  readonly onMessage: (message: Uint8Array) => void
}

export interface DatagramConnection {
  /**
   * Sends each message as one datagram, and never fails. It is cheaper to pass messages of the same size in one call
   * than in several.
   */
  send(messages: readonly Uint8Array[]): void
  close(): void
}

export interface Endpoint {
  readonly address: string
  readonly port: number
}

/** A network interface with its first IPv4 address. */
export interface Link {
  readonly name: string
  /** The kernel's number of the interface. An interface that was deleted and created again gets a new number. */
  readonly index: number
  readonly mac: string
  readonly address: string
  readonly prefixLength: number
  readonly mtuBytes: number
}
