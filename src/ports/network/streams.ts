import type { RoleCeiling } from '../../base/machines/role-ceiling.ts'

/**
 * Byte streams between machines with mutual authentication: TLS 1.3 on a machine, simulated links in the
 * simulation. A stream is ordered and reliable until it closes. No data arrives after that.
 */
export interface Streams {
  /** Resolves once the peer has proven its identity. Rejects with a `StreamError`. */
  connect(to: StreamAddress, options: ConnectOptions): Promise<Stream>
  /** `onStream` gets each authenticated stream. It must set `handlers` before it returns. */
  listen(address: StreamAddress, onStream: (stream: Stream) => void): Promise<StreamListener>
  /**
   * Whether the kernel at `to` responds to a TCP connection attempt, even with a refusal. A kernel responds
   * even while its processes are hung; a machine without power or network does not. Takes `timeoutMs` at
   * most. Resolves with undefined when this machine cannot tell, as after a local error.
   */
  answersTcp(to: StreamAddress, timeoutMs: number): Promise<boolean | undefined>
}

/** All streams between this process and its peers. */
export interface PeerStreams extends Streams {
  /**
   * Closes the open streams of peers whose keys are no longer accepted, and drops their unsent bytes. The caller must
   * close the streams in `except` itself. Returns the number of closed streams.
   */
  closeDisallowedPeers(except?: ReadonlySet<Stream>): number
  /** Called when the local addresses of the streams may have changed. */
  readonly listeners: Set<() => void>
  /** The distinct local addresses of the open streams. The address with the most streams comes first. */
  localAddresses(): readonly string[]
  /**
   * Closes the streams whose local address is not in `addresses`. After this machine loses an address, the streams that
   * use the address stop delivering packets, but neither side gets an error.
   */
  closeUnlessLocalAddressIn(addresses: ReadonlySet<string>): void
}

/**
 * The status of a peer's key in the records on this machine. `unknown`: the records may be older than the
 * key, so the key is accepted if the CA has signed its certificate.
 */
export type KeyStatus = 'listed' | 'refused' | 'unknown'

export interface StreamAddress {
  readonly host: string
  readonly port: number
}

export interface ConnectOptions {
  readonly timeoutMs: number
  readonly handlers: StreamHandlers
}

export interface Stream {
  readonly peer: PeerIdentity
  handlers: StreamHandlers
  /**
   * Queues `bytes` without copying them, so the caller must not change them afterwards. For backpressure, the caller
   * must check `bufferedBytes` against its own limit.
   */
  write(bytes: Uint8Array): void
  readonly bufferedBytes: number
  /**
   * The peer's kernel ended the stream (FIN or RST): the peer's process has closed it or has died, but its
   * machine is up. False while the stream is open, after `close`, and when the peer has merely stopped responding.
   */
  readonly endedByPeer: boolean
  /** Idempotent. `onClose` is called once, whichever side closes the stream. */
  close(): void
}

export interface StreamHandlers {
  onData(bytes: Uint8Array): void
  /** Called when `bufferedBytes` has fallen to zero after `write` had left bytes in the buffer. */
  onDrain(): void
  onClose(cause: Error | undefined): void
}

/** The facts about the peer that the handshake has proven. The key is the identity. */
export interface PeerIdentity {
  /** SHA-256 of the peer's SubjectPublicKeyInfo, lower-case hex. */
  readonly keyHash: string
  /**
   * From the certificate. Either the records list the key for the machine with this id, or the CA has signed
   * the certificate.
   */
  readonly machineId: string
  readonly clusterId: string
  /**
   * The highest role (voter or worker) that the peer was allowed when the certificate was issued. The current value is
   * in the peer's admission record.
   */
  readonly roleCeiling: RoleCeiling
  readonly remoteAddress: string
}

export interface StreamListener {
  readonly port: number
  close(): Promise<void>
}

export class StreamError extends Error {
  override readonly name = 'StreamError'
  /**
   * `slow`: the peer's kernel accepted the connection, but its process did not finish the handshake in time.
   * `refused`: the peer is up and refuses the connection. `untrusted`: the peer failed to prove its identity.
   * `key-refused`: the peer's records are current, and do not list this machine's key.
   */
  readonly reason:
    'unreachable' | 'timeout' | 'slow' | 'refused' | 'key-refused' | 'untrusted' | 'closed'

  constructor(reason: StreamError['reason'], message: string, cause?: unknown) {
    super(message, { cause })
    this.reason = reason
  }
}
