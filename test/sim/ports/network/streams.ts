/**
 * Streams between simulated hosts. Each side checks the other side's certificate and key, as with real
 * streams. One `SimulatedStreams` belongs to one process on one host. `kill` simulates the end of the
 * process, and `losePower` simulates a power loss.
 */
import { assert } from '../../../../src/base/assert.ts'
import { StreamError } from '../../../../src/ports/network/streams.ts'
import type { OnBroadcast } from '../../../../src/ports/network/broadcasts.ts'
import type { Clock } from '../../../../src/ports/clock.ts'
import type {
  ConnectOptions,
  KeyStatus,
  PeerIdentity,
  PeerStreams,
  Stream,
  StreamAddress,
  StreamHandlers,
  StreamListener,
} from '../../../../src/ports/network/streams.ts'
import { readSimulatedCertificate, readUncheckedFacts, simulatedKeyHash } from '../crypto.ts'
import type { SimulatedNetwork } from './network.ts'
import { StreamPipe, type Segment } from './stream-pipe.ts'
import type { DatagramOptions } from '../../../../src/ports/network/datagrams.ts'

export interface DatagramReceiver extends DatagramOptions {
  readonly host: string
  readonly isAlive: () => boolean
}

export interface SimulatedStreamsOptions {
  /** The host's name in the network. It is also the host's first address. */
  readonly host: string
  readonly clock: Clock
  readonly identity: SimulatedIdentity
  readonly keyStatusOf: (peer: PeerIdentity) => KeyStatus
}

export interface SimulatedIdentity {
  readonly clusterId: string
  readonly privateKeyPem: string
  readonly certificatePem: string
  readonly caCertificatePem: string
}

/** The size of the kernel's send buffer. `bufferedBytes` does not count the bytes in that buffer. */
const kernelBufferBytes = 65_536
const firstFreePort = 40_000

/** The listening processes and the current addresses of all hosts. */
export class SimulatedEndpoints {
  readonly network: SimulatedNetwork
  readonly listeners = new Map<
    string,
    { readonly owner: SimulatedStreams; readonly onStream: (stream: Stream) => void }
  >()
  /** The processes that receive broadcasts, by host. */
  readonly broadcastReceivers = new Map<
    string,
    { readonly port: number; readonly onMessage: OnBroadcast }
  >()
  /** The open UDP sockets. */
  readonly datagramReceivers = new Set<DatagramReceiver>()
  /** Hosts whose firewalls block incoming connections and allow outgoing ones. */
  readonly firewalled = new Set<string>()
  /**
   * Maps each host that has lost its network interface to the number of its connection attempts since the loss. Each
   * attempt fails immediately, whereas in a partition it times out.
   */
  readonly attemptsWithoutInterface = new Map<string, number>()
  /** Hosts whose address differs from their name. */
  readonly #addresses = new Map<string, string>()
  #nextPort = firstFreePort

  constructor(network: SimulatedNetwork) {
    this.network = network
  }

  addressOf(host: string): string {
    return this.#addresses.get(host) ?? host
  }

  setAddress(host: string, address: string): void {
    this.#addresses.set(host, address)
  }

  /** Returns undefined when no host has the address any more. */
  hostAt(address: string): string | undefined {
    for (const [host, current] of this.#addresses) if (current === address) return host
    return this.#addresses.has(address) ? undefined : address
  }

  freePort(): number {
    this.#nextPort += 1
    return this.#nextPort
  }
}

export class SimulatedStreams implements PeerStreams {
  readonly listeners = new Set<() => void>()
  readonly host: string
  readonly #endpoints: SimulatedEndpoints
  readonly #network: SimulatedNetwork
  readonly #options: SimulatedStreamsOptions
  readonly #ends = new Set<StreamEnd>()
  /**
   * Streams that this side has closed, but whose last data is still in transit. The kernel still delivers that data.
   */
  readonly #delivering = new Set<StreamEnd>()
  #identity: SimulatedIdentity
  #isAlive = true

  constructor(endpoints: SimulatedEndpoints, options: SimulatedStreamsOptions) {
    this.host = options.host
    this.#endpoints = endpoints
    this.#network = endpoints.network
    this.#options = options
    this.#identity = options.identity
  }

  setIdentity(identity: SimulatedIdentity): void {
    this.#identity = identity
  }

  closeDisallowedPeers(except?: ReadonlySet<Stream>): number {
    const disallowed = [...this.#ends].filter(
      (end) => this.#options.keyStatusOf(end.peer) === 'refused' && !except?.has(end),
    )
    for (const end of disallowed) end.reset('the cluster no longer knows the key of the peer')
    return disallowed.length
  }

  localAddresses(): readonly string[] {
    return [...new Set([...this.#ends].map(({ localAddress }) => localAddress))]
  }

  closeUnlessLocalAddressIn(addresses: ReadonlySet<string>): void {
    for (const end of [...this.#ends]) {
      if (!addresses.has(end.localAddress)) end.reset('the address is gone')
    }
  }

  /**
   * Simulates a change of the host's address: no more data arrives on any of its connections, and neither side is
   * notified.
   */
  loseConnections(): void {
    for (const end of this.#ends) end.loseConnection()
  }

  connect(to: StreamAddress, options: ConnectOptions): Promise<Stream> {
    this.#network.sentBy(this.host).connections += 1
    const attempts = this.#endpoints.attemptsWithoutInterface.get(this.host)
    if (attempts !== undefined) {
      this.#endpoints.attemptsWithoutInterface.set(this.host, attempts + 1)
      return Promise.reject(
        new StreamError('unreachable', `${to.host}: the network is unreachable`),
      )
    }
    return new Promise((resolve, reject) => {
      let isSettled = false
      const finish = (outcome: () => void): void => {
        if (isSettled || !this.#isAlive) return
        isSettled = true
        timer.cancel()
        stopRetrying()
        outcome()
      }
      const timer = this.#options.clock.after(options.timeoutMs, () => {
        finish(() => reject(new StreamError('timeout', `${to.host}:${to.port} did not answer`)))
      })
      let isTrying = false
      const attempt = (): void => {
        const host = this.#endpoints.hostAt(to.host)
        if (isSettled || isTrying || host === undefined || !this.#canReach(host)) return
        isTrying = true
        this.#network.time.after(this.#handshakeMs(host), () => {
          isTrying = false
          if (isSettled || !this.#isAlive) return
          // If the path is cut during the handshake, the next attempt begins when the path works again.
          if (this.#canReach(host)) {
            this.#handshake(to, host, options, finish, resolve, reject)
          }
        })
      }
      const stopRetrying = this.#network.onHealed(attempt)
      attempt()
    })
  }

  async listen(
    address: StreamAddress,
    onStream: (stream: Stream) => void,
  ): Promise<StreamListener> {
    const port = address.port === 0 ? this.#endpoints.freePort() : address.port
    const name = `${this.host}:${port}`
    if (this.#endpoints.listeners.has(name)) {
      throw new StreamError('unreachable', `${name} is taken`)
    }
    this.#endpoints.listeners.set(name, { owner: this, onStream })
    return {
      port,
      close: async () => {
        if (this.#endpoints.listeners.get(name)?.owner === this)
          this.#endpoints.listeners.delete(name)
      },
    }
  }

  answersTcp(to: StreamAddress, timeoutMs: number): Promise<boolean> {
    const host = this.#endpoints.hostAt(to.host)
    const { host: localHost } = this
    const hasPath = (): boolean => host !== undefined && this.#hasPathTo(host)
    // A probe sends three packets. It succeeds if at least one packet and its reply both arrive. There is
    // no time for a retransmission.
    const isDelivered =
      host !== undefined &&
      [0, 1, 2].some(
        () =>
          !this.#network.path(localHost, host).isLost() &&
          !this.#network.path(host, localHost).isLost(),
      )
    const roundTripMs =
      host === undefined
        ? 0
        : this.#network.path(localHost, host).delayMs() +
          this.#network.path(host, localHost).delayMs()
    const isReachable = isDelivered && hasPath() && roundTripMs < timeoutMs
    return new Promise((resolve) => {
      this.#options.clock.after(isReachable ? roundTripMs : timeoutMs, () => {
        if (this.#isAlive) resolve(isReachable && hasPath())
      })
    })
  }

  /**
   * The process ends, and its kernel resets every connection. A peer notices only if it receives the reset packet.
   */
  kill(): void {
    for (const end of this.#ends) end.sendReset()
    this.#stop()
  }

  /** The machine loses power. Peers get no reset, and no handler is called again. */
  losePower(): void {
    this.#stop()
    for (const end of this.#delivering) end.discard()
    this.#delivering.clear()
  }

  #stop(): void {
    this.#isAlive = false
    for (const end of this.#ends) end.discard()
    this.#ends.clear()
    for (const [name, { owner }] of this.#endpoints.listeners) {
      if (owner === this) this.#endpoints.listeners.delete(name)
    }
  }

  /** Breaks every stream with `host`, as when a firewall loses its connection tracking table. */
  breakStreamsWith(host: string): void {
    for (const end of [...this.#ends]) {
      if (end.remoteHost === host) end.reset('connection reset')
    }
  }

  #canReach(host: string): boolean {
    return this.#hasPathTo(host) && !this.#network.isPaused(host)
  }

  #hasPathTo(host: string): boolean {
    const { host: localHost } = this
    const hasPath =
      this.#network.path(localHost, host).isOpen && this.#network.path(host, localHost).isOpen
    return hasPath && (host === localHost || !this.#endpoints.firewalled.has(host))
  }

  /** The time until a connection is open: one round trip for TCP, and one for TLS. */
  #handshakeMs(host: string): number {
    const { host: localHost } = this
    const tcpMs =
      this.#network.path(localHost, host).delayMs() + this.#network.path(host, localHost).delayMs()
    return (
      tcpMs +
      this.#network.path(localHost, host).delayMs() +
      this.#network.path(host, localHost).delayMs()
    )
  }

  #handshake(
    to: StreamAddress,
    host: string,
    options: ConnectOptions,
    finish: (outcome: () => void) => void,
    resolve: (stream: Stream) => void,
    reject: (error: StreamError) => void,
  ): void {
    const fail = (reason: StreamError['reason'], message: string): void =>
      finish(() => reject(new StreamError(reason, `${to.host}:${to.port}: ${message}`)))
    const listener = this.#endpoints.listeners.get(`${host}:${to.port}`)
    if (listener === undefined) return fail('unreachable', 'connection refused')
    const serverPeer = this.checkIdentity(listener.owner.#identity, to.host)
    if (typeof serverPeer === 'string')
      return fail('untrusted', 'the peer has no valid certificate')
    const clientPeer = listener.owner.checkIdentity(
      this.#identity,
      this.#endpoints.addressOf(this.host),
    )
    if (typeof clientPeer === 'string') return fail(clientPeer, 'the peer refused the connection')
    finish(() => {
      const [localEnd, remoteEnd] = this.#makePair(serverPeer, listener.owner, clientPeer)
      localEnd.handlers = options.handlers
      listener.onStream(remoteEnd)
      assert(remoteEnd.hasHandlers, 'the handlers of a stream are set immediately')
      resolve(localEnd)
    })
  }

  /** Checks the identity that the other side presents, as the real handshake does. */
  checkIdentity(
    presented: SimulatedIdentity,
    remoteAddress: string,
  ): PeerIdentity | 'refused' | 'key-refused' {
    const { certificatePem } = presented
    const facts = readUncheckedFacts(certificatePem)
    if (facts === undefined || facts.clusterId !== this.#identity.clusterId) return 'refused'
    if (simulatedKeyHash(presented.privateKeyPem) !== facts.keyHash) return 'refused'
    const { keyHash, machineId, clusterId, roleCeiling } = facts
    const peer: PeerIdentity = { keyHash, machineId, clusterId, roleCeiling, remoteAddress }
    const status = this.#options.keyStatusOf(peer)
    if (status === 'refused') return 'key-refused'
    const isTrusted =
      status === 'listed' ||
      readSimulatedCertificate(certificatePem, this.#identity.caCertificatePem) !== undefined
    return isTrusted ? peer : 'refused'
  }

  #makePair(
    serverPeer: PeerIdentity,
    other: SimulatedStreams,
    clientPeer: PeerIdentity,
  ): [StreamEnd, StreamEnd] {
    const localEnd = this.#makeEnd(serverPeer, other.host)
    const remoteEnd = other.#makeEnd(clientPeer, this.host)
    localEnd.join(remoteEnd)
    remoteEnd.join(localEnd)
    return [localEnd, remoteEnd]
  }

  #makeEnd(peer: PeerIdentity, remoteHost: string): StreamEnd {
    const localAddress = this.#endpoints.addressOf(this.host)
    const hosts = { host: this.host, localAddress, remoteHost }
    const end: StreamEnd = new StreamEnd(this.#network, hosts, peer, {
      onClosed: () => {
        this.#ends.delete(end)
        for (const listener of this.listeners) listener()
        if (end.isDelivering) this.#delivering.add(end)
      },
      onFinished: () => this.#delivering.delete(end),
    })
    this.#ends.add(end)
    for (const listener of this.listeners) listener()
    return end
  }
}

/**
 * Invariant: `onClose` is called exactly once, unless the process has ended, and no other handler is called
 * after it.
 */
class StreamEnd implements Stream {
  readonly peer: PeerIdentity
  /** The address of this host when the stream was opened. */
  readonly localAddress: string
  readonly remoteHost: string
  readonly #network: SimulatedNetwork
  readonly #host: string
  readonly #owner: { readonly onClosed: () => void; readonly onFinished: () => void }
  #handlers: StreamHandlers | undefined
  #pipe: StreamPipe | undefined
  #remote: StreamEnd | undefined
  #state: 'open' | 'closing' | 'closed' = 'open'
  #mustReportDrain = false
  #isDelivering = false
  #endedByPeer = false
  #isLost = false

  constructor(
    network: SimulatedNetwork,
    hosts: Pick<StreamEnd, 'localAddress' | 'remoteHost'> & { readonly host: string },
    peer: PeerIdentity,
    owner: { readonly onClosed: () => void; readonly onFinished: () => void },
  ) {
    this.#network = network
    this.#host = hosts.host
    this.peer = peer
    this.localAddress = hosts.localAddress
    this.remoteHost = hosts.remoteHost
    this.#owner = owner
  }

  join(remote: StreamEnd): void {
    this.#remote = remote
    this.#pipe = new StreamPipe(this.#network, {
      from: this.#host,
      to: this.remoteHost,
      onArrival: (segment) => this.#deliver(segment, remote),
      onAcknowledged: () => this.#acknowledged(),
      onFinished: () => {
        this.#isDelivering = false
        this.#owner.onFinished()
      },
      onBroken: (reason) => this.#end(new Error(reason)),
    })
  }

  get handlers(): StreamHandlers {
    assert(this.#handlers !== undefined, 'the handlers are set')
    return this.#handlers
  }

  set handlers(handlers: StreamHandlers) {
    this.#handlers = handlers
  }

  get hasHandlers(): boolean {
    return this.#handlers !== undefined
  }

  get bufferedBytes(): number {
    return Math.max(0, (this.#pipe?.unacknowledgedBytes ?? 0) - kernelBufferBytes)
  }

  get endedByPeer(): boolean {
    return this.#endedByPeer
  }

  write(bytes: Uint8Array): void {
    if (this.#state !== 'open') return
    this.#network.sentBy(this.#host).bytes += bytes.length
    this.#network.onWrite?.(this.#host, bytes)
    this.#pipe?.send({ kind: 'data', bytes })
    if (this.bufferedBytes > 0) this.#mustReportDrain = true
  }

  close(): void {
    if (this.#state !== 'open') return
    this.#state = 'closing'
    this.#isDelivering = true
    this.#pipe?.send({ kind: 'fin' })
    this.#network.time.after(0, () => this.#end(undefined))
  }

  /** True while the last data of a closed stream has not arrived yet. */
  get isDelivering(): boolean {
    return this.#isDelivering
  }

  /** Breaks the stream. This side notices immediately. The other side notices only if it receives the reset. */
  reset(reason: string): void {
    this.sendReset()
    this.#pipe?.kill()
    this.#end(new Error(reason))
  }

  /** One of the two hosts has changed its address: no data arrives in either direction any more. */
  loseConnection(): void {
    for (const end of [this, this.#remote]) {
      if (end === undefined) continue
      end.#isLost = true
      end.#pipe?.kill()
    }
  }

  /** Sends a TCP reset. A lost reset is not sent again. A paused host receives it when it resumes. */
  sendReset(): void {
    if (this.#isLost) return
    const remote = this.#remote
    this.#network.time.after(this.#network.path(this.#host, this.remoteHost).delayMs(), () => {
      if (!this.#network.path(this.#host, this.remoteHost).isOpen) return
      if (!this.#network.isPaused(this.remoteHost)) {
        remote?.receiveReset()
        return
      }
      const stop = this.#network.onHealed(() => {
        if (this.#network.isPaused(this.remoteHost)) return
        stop()
        remote?.receiveReset()
      })
    })
  }

  receiveReset(): void {
    this.#pipe?.kill()
    if (this.#state === 'open') this.#endedByPeer = true
    this.#end(new Error('connection reset by peer'))
  }

  discard(): void {
    this.#state = 'closed'
    this.#pipe?.kill()
  }

  #deliver(segment: Segment, remote: StreamEnd): void {
    if (remote.#state === 'closed') {
      // The other machine's kernel does not know this connection.
      remote.sendReset()
      return
    }
    if (remote.#state === 'closing') return
    switch (segment.kind) {
      case 'data':
        remote.handlers.onData(segment.bytes)
        break
      case 'fin':
        remote.#state = 'closing'
        remote.#endedByPeer = true
        remote.#end(undefined)
        break
    }
  }

  #acknowledged(): void {
    if (!this.#mustReportDrain || this.#state !== 'open' || this.bufferedBytes > 0) return
    this.#mustReportDrain = false
    this.handlers.onDrain()
  }

  #end(cause: Error | undefined): void {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    this.#owner.onClosed()
    this.#handlers?.onClose(cause)
  }
}
