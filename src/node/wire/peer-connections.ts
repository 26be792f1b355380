/**
 * Accepts and opens the peer connections of a machine. Every stream begins with a handshake, then becomes a
 * `CallStream` or a consensus stream. Callers pass a machine id, which the address book resolves to addresses. If a
 * different machine answers at one of them, the connection is refused. The side that opens a call stream caches it, one
 * for each machine, and sends its requests on it.
 */
import { describeError, JangadaError } from '../../base/errors.ts'
import type { MemberId } from '../../base/ids.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import {
  type PeerIdentity,
  type Stream,
  type StreamAddress,
  StreamError,
  type StreamListener,
  type Streams,
} from '../../ports/network/streams.ts'
import { type AddressBook, formatAddress } from './address-book.ts'
import { CallStream } from './call-stream.ts'
import { ConnectTimeouts } from './connect-timeouts.ts'
import { firstToConnect } from './first-to-connect.ts'
import type { Handlers } from './handlers.ts'
import { acceptHello, type HandshakeResult, type HandshakeRules, offerHello } from './handshake.ts'
import { type Hello, wireFormat } from './hello.ts'
import { SlowPeers } from './slow-peers.ts'

/** A call stream is closed when its peer has been silent for this long. The limit depends on the kind of stream. */
const idleTimeoutsMs = {
  /**
   * For streams that this node opened: three unanswered pings. The limit is short because of workers. A worker
   * watches its placements through a member on another machine. If that machine dies, its units are placed elsewhere
   * after a second, perhaps on this worker. By then the worker must have failed over to another member, or it learns of
   * those placements too late.
   */
  opened: 1200,
  /**
   * For streams that the peer opened, and for long transfers. Failover does not wait for these streams to time out.
   * A short limit would disconnect slow machines, and make them even slower with new TLS handshakes.
   */
  accepted: 15_000,
  transfer: 15_000,
}
/** A cached call stream without requests is closed after this time. */
const unusedMsMax = 45_000
/**
 * How long `probeKernel` waits for a response. Machines of one cluster are a few milliseconds apart, and a
 * kernel answers immediately.
 */
export const kernelProbeTimeoutMs = 200
/**
 * The shortest time between the starts of two attempts to open a call stream to the same machine. Without a
 * network, each attempt fails immediately, and every component that needs the machine tries again.
 */
const attemptEveryMs = 100
const probeUnreachedEveryMs = 5000
/**
 * The maximum number of accepted call streams. The machines of a large cluster are distributed over its members, so no
 * member has a stream from all of them.
 */
const maxAcceptedStreams = 8192

export interface PeerConnectionsOptions {
  readonly streams: Streams
  readonly clock: Clock
  readonly log: Log
  readonly clusterId: string
  readonly machineId: string
  readonly featureLevel: number
  /** 0 while this machine has no member. */
  readonly memberId: () => MemberId
  /** The machine that a member belongs to, or undefined if not yet known. A member never changes its machine. */
  readonly machineOf: (id: MemberId) => string | undefined
  readonly addresses: AddressBook
  /** See `timeScale` in `core/liveness/deadlines.ts`. The default is 1. */
  readonly timeScale?: () => number
  readonly handlers: Handlers
  /** A restricted worker was admitted without the right to become a member, so its consensus streams are refused. */
  readonly isRestrictedWorker: (peer: PeerIdentity) => boolean
  /** Takes over a consensus stream. */
  readonly onRaftStream: (handshake: HandshakeResult) => void
  /** Called when the peer has ended a call stream that it had opened; see `Stream.endedByPeer`. */
  readonly onPeerEnded?: (peer: PeerIdentity) => void
}

interface RecentFailure {
  readonly error: JangadaError
  /** When the next attempt may begin. */
  readonly retryAtMs: number
}

export class PeerConnections {
  readonly #options: PeerConnectionsOptions
  readonly #callStreams = new Map<string, Promise<CallStream>>()
  readonly #accepted = new Set<CallStream>()
  /** Attempts that failed within `attemptEveryMs` of their start. At most one per machine. */
  readonly #recentFailures = new Map<string, RecentFailure>()
  readonly #connectTimeouts = new ConnectTimeouts()
  readonly #slowPeers = new SlowPeers()
  #listener: StreamListener | undefined
  #closed = false

  constructor(options: PeerConnectionsOptions) {
    this.#options = options
  }

  async listen(address: StreamAddress): Promise<number> {
    this.#listener = await this.#listenOn(address, (stream) => {
      void acceptHello(stream, this.#options.clock, {
        timeoutMs: idleTimeoutsMs.accepted,
        createHello: (peerHello) =>
          this.#createHello(peerHello?.purpose ?? 'calls', peerHello?.memberId ?? 0),
        refusalOf: (peerHello, { peer }) =>
          peerHello.purpose !== 'calls' && this.#options.isRestrictedWorker(peer)
            ? 'the machine was admitted as a worker and may not run a member'
            : this.#refusalOf(peerHello),
      }).then(
        (handshake) => this.#acceptHandshake(handshake),
        (error: unknown) =>
          this.#options.log.debug('refused a stream of a peer', { cause: describeError(error) }),
      )
    })
    return this.#listener.port
  }

  async #listenOn(
    address: StreamAddress,
    accept: Parameters<Streams['listen']>[1],
  ): Promise<StreamListener> {
    try {
      return await this.#options.streams.listen(address, accept)
    } catch (error) {
      const addressText = `${address.host}:${address.port}`
      throw new JangadaError('JGD_PORT_TAKEN', `cannot listen on ${addressText}`, {
        hint: 'another program or node may use it: see "ss -ltnp"',
        cause: error,
      })
    }
  }

  /**
   * Returns the cached call stream to `machine`, or opens one. Rejects with JGD_UNREACHABLE. For
   * `attemptEveryMs` after the start of a failed attempt, it rejects with the error of that attempt.
   */
  callStreamTo(machine: string): Promise<CallStream> {
    this.#forgetOldFailures()
    const existing = this.#callStreams.get(machine)
    if (existing !== undefined) return this.#awake(machine, existing)
    const failure = this.#recentFailures.get(machine)
    if (failure !== undefined) return Promise.reject(failure.error)
    return this.#storeCallStream(machine, this.#connect(machine, 'calls', 0))
  }

  async #awake(machine: string, existing: Promise<CallStream>): Promise<CallStream> {
    const calls = await existing
    await calls.wake()
    if (!calls.closed) return calls
    // A machine that has rebooted resets the connection.
    if (calls.endedByPeer) return this.callStreamTo(machine)
    throw unreachableError(this.#addressText(machine), 'it has stopped answering')
  }

  /** Whether `callStreamTo` would need no new connection. */
  hasCallStreamTo(machine: string): boolean {
    return this.#callStreams.has(machine)
  }

  /**
   * Opens a call stream for one long transfer, so that no other call waits behind its data. The caller closes
   * it. Rejects with JGD_UNREACHABLE.
   */
  async openTransferTo(
    machine: string,
    idleTimeoutMs = idleTimeoutsMs.transfer,
  ): Promise<CallStream> {
    const { handlers, clock } = this.#options
    try {
      const handshake = await this.#connect(machine, 'calls', 0)
      return CallStream.start(handshake, { handlers, clock, idleTimeoutMs })
    } catch (error) {
      throw unreachableError(this.#addressText(machine), error)
    }
  }

  /**
   * Connects to whichever machine of this cluster is at `address`, so that both sides know each
   * other's address from then on. Resolves with the id of that machine. Rejects with JGD_UNREACHABLE.
   */
  async connectTo(address: StreamAddress): Promise<string> {
    try {
      const handshake = await this.#connectAt(address, 'calls', 0, undefined)
      const { machineId } = handshake.hello
      if (this.#callStreams.has(machineId)) handshake.stream.close()
      else void this.#storeCallStream(machineId, Promise.resolve(handshake)).catch(() => undefined)
      return machineId
    } catch (error) {
      throw unreachableError(formatAddress(address), error)
    }
  }

  /**
   * Checks whether `machine` answers at `host`. Resolves with undefined if it does, and otherwise with the reason.
   */
  async checkAddress(machine: string, host: string): Promise<string | undefined> {
    if (machine === this.#options.machineId) return undefined
    const address = { host, port: this.#options.addresses.port }
    try {
      const { stream } = await this.#connectAt(address, 'calls', 0, machine)
      stream.close()
      return undefined
    } catch (error) {
      return describeError(error)
    }
  }

  /**
   * Whether the kernel of `machine` answers at one of its addresses. Undefined if it does not answer and this node has
   * never reached the machine, because silence then proves nothing. A local error does not count as silence.
   */
  async probeKernel(machine: string): Promise<boolean | undefined> {
    const { addresses, streams } = this.#options
    const responses = addresses
      .addressesOf(machine)
      .map((address) => streams.answersTcp(address, kernelProbeTimeoutMs))
    const answers = await Promise.all(responses)
    if (answers.includes(true)) addresses.setReached(machine)
    return addresses.hasReached(machine) ? answers.some((answer) => answer !== false) : undefined
  }

  /**
   * Probes the machines that this node has never reached, one at a time, until `signal` aborts. Every member does so, and
   * can therefore tell a dead machine from one behind a firewall as soon as it leads.
   */
  async probeUnreached(readyMachines: () => readonly string[], signal: AbortSignal): Promise<void> {
    const { addresses, clock, machineId } = this.#options
    while (!signal.aborted) {
      for (const machine of readyMachines()) {
        if (machine !== machineId && !addresses.hasReached(machine) && !signal.aborted)
          await this.probeKernel(machine)
      }
      await sleep(clock, probeUnreachedEveryMs, signal)
    }
  }

  /**
   * Call this when the machine opens connections to this node but cannot be reached. From then on, an unanswered
   * `probeKernel` does not show that the machine is down.
   */
  setUnreachable(machine: string): void {
    this.#options.addresses.clearReached(machine)
  }

  /** A new consensus stream to the member `to` on `machine`. Rejects with a `StreamError`. */
  raftStreamTo(
    machine: string,
    purpose: 'control' | 'bulk',
    to: MemberId,
  ): Promise<HandshakeResult> {
    return this.#connect(machine, purpose, to)
  }

  /** Multiplies the time for which a stream to `machine` may be silent; see `SlowPeers`. */
  slownessOf(machine: string): number {
    return this.#slowPeers.factorOf(machine, this.#options.clock.monotonicMs())
  }

  /** Call this when a stream is closed because `machine` has not answered. Never rejects. */
  async checkWhetherSlow(machine: string): Promise<void> {
    if (await this.probeKernel(machine))
      this.#slowPeers.add(machine, this.#options.clock.monotonicMs())
  }

  #storeCallStream(machine: string, connecting: Promise<HandshakeResult>): Promise<CallStream> {
    const forget = (): void => {
      if (this.#callStreams.get(machine) === opening) this.#callStreams.delete(machine)
    }
    const { handlers, clock } = this.#options
    const options = {
      handlers,
      clock,
      idleTimeoutMs: idleTimeoutsMs.opened,
      unusedMsMax,
      timeScale: () => (this.#options.timeScale?.() ?? 1) * this.slownessOf(machine),
      onSilence: () => void this.checkWhetherSlow(machine),
      onClose: forget,
    }
    const retryAtMs = clock.monotonicMs() + attemptEveryMs
    const opening = connecting.then(
      (handshake) => CallStream.start(handshake, options),
      (cause: unknown) => {
        forget()
        const error = unreachableError(this.#addressText(machine), cause)
        this.#addFailure(machine, { error, retryAtMs })
        throw error
      },
    )
    this.#callStreams.set(machine, opening)
    return opening
  }

  #addFailure(machine: string, failure: RecentFailure): void {
    if (failure.retryAtMs > this.#options.clock.monotonicMs())
      this.#recentFailures.set(machine, failure)
  }

  /** The stack of an error keeps the objects of its callers alive. */
  #forgetOldFailures(): void {
    if (this.#recentFailures.size === 0) return
    const nowMs = this.#options.clock.monotonicMs()
    for (const [machine, { retryAtMs }] of this.#recentFailures) {
      if (retryAtMs <= nowMs) this.#recentFailures.delete(machine)
    }
  }

  /** The machine has proved its identity at `host`, on a connection from or to it. */
  #setSeenAt(machine: string, host: string): void {
    this.#options.addresses.setLastSeenAddress(machine, host)
    this.#recentFailures.delete(machine)
  }

  /**
   * The machine has just connected from `remoteAddress`. If the cached call stream goes to a different address, that
   * address may be gone, and this side would not notice until `idleTimeoutsMs.opened` has passed. So the next
   * call opens a new stream. The old one closes when its last request has ended.
   */
  async #replaceOutdatedStream(machine: string, remoteAddress: string): Promise<void> {
    const existing = this.#callStreams.get(machine)
    const calls = await existing?.catch(() => undefined)
    if (calls === undefined || calls.peer.remoteAddress === remoteAddress) return
    if (this.#callStreams.get(machine) === existing) this.#callStreams.delete(machine)
    calls.closeWhenIdle()
  }

  #addressText(machine: string): string {
    const known = this.#options.addresses.addressesOf(machine).map(formatAddress)
    return known.length === 0 ? `machine ${machine}` : known.join(' or ')
  }

  /**
   * Calls `CallStream.closeAfterResponses` on each accepted call stream whose peer matches `isRefused`. Returns
   * the underlying streams.
   */
  closeAfterResponses(
    isRefused: (peer: PeerIdentity) => boolean,
    finishedMethods: readonly string[],
  ): Set<Stream> {
    const refused = [...this.#accepted].filter(({ peer }) => isRefused(peer))
    return new Set(refused.map((calls) => calls.closeAfterResponses(finishedMethods)))
  }

  /** True after `close`: no connection is accepted or opened any more. */
  get isClosed(): boolean {
    return this.#closed
  }

  async close(): Promise<void> {
    this.#closed = true
    await this.#listener?.close()
    for (const calls of this.#accepted) calls.close()
    for (const opening of this.#callStreams.values()) {
      void opening.then(
        (calls) => calls.close(),
        () => undefined,
      )
    }
  }

  #connect(machine: string, purpose: Hello['purpose'], to: number): Promise<HandshakeResult> {
    const { addresses, clock } = this.#options
    const attempts = addresses
      .addressesOf(machine)
      .map((address) => () => this.#connectAt(address, purpose, to, machine))
    return firstToConnect(clock, attempts, ({ stream }) => stream.close())
  }

  /**
   * `to`: the member to reach, or 0 for a call stream. `machine` is undefined when any machine of the cluster
   * is accepted.
   */
  async #connectAt(
    address: StreamAddress,
    purpose: Hello['purpose'],
    to: number,
    machine: string | undefined,
  ): Promise<HandshakeResult> {
    if (this.#closed) throw new StreamError('closed', 'this node is stopping')
    const handshake = await this.#open(address, {
      createHello: () => this.#createHello(purpose, to),
      refusalOf: (peerHello) => {
        // The address may have passed from one machine to another.
        if (machine !== undefined && peerHello.machineId !== machine) {
          return `the address belongs to machine ${peerHello.machineId}, not to ${machine}`
        }
        return to !== 0 && peerHello.memberId !== to
          ? `the address belongs to member ${peerHello.memberId}, not to ${to}`
          : this.#refusalOf(peerHello)
      },
    })
    const { machineId } = handshake.hello
    this.#setSeenAt(machineId, address.host)
    this.#options.addresses.setReached(machineId)
    return handshake
  }

  /** Opens a stream and exchanges the hellos, within the time limit for the host. */
  async #open(
    address: StreamAddress,
    rules: Omit<HandshakeRules, 'timeoutMs'>,
  ): Promise<HandshakeResult> {
    const { streams, clock } = this.#options
    const timeoutMs = this.#connectTimeouts.timeoutMs(address.host)
    const startedMs = clock.monotonicMs()
    try {
      const stream = await streams.connect(address, {
        timeoutMs,
        handlers: { onData: () => undefined, onDrain: () => undefined, onClose: () => undefined },
      })
      const handshake = await offerHello(stream, clock, { ...rules, timeoutMs: 2 * timeoutMs })
      this.#connectTimeouts.recordHandshake(address.host, clock.monotonicMs() - startedMs)
      return handshake
    } catch (error) {
      if (error instanceof StreamError && error.reason === 'slow') {
        this.#connectTimeouts.recordHandshake(address.host, timeoutMs)
      }
      throw error
    }
  }

  #createHello(purpose: Hello['purpose'], toMemberId: number): Hello {
    const { clusterId, machineId, featureLevel } = this.#options
    const memberId = this.#options.memberId()
    return { format: wireFormat, clusterId, machineId, purpose, memberId, toMemberId, featureLevel }
  }

  #refusalOf(peerHello: Hello): string | undefined {
    const ownMemberId = this.#options.memberId()
    if (peerHello.clusterId !== this.#options.clusterId)
      return 'the peer belongs to another cluster'
    if (peerHello.purpose !== 'calls' && peerHello.toMemberId !== ownMemberId) {
      return `the peer wants to reach member ${peerHello.toMemberId}; this is member ${ownMemberId}`
    }
    // A machine must use only the member id that was assigned to it. If the member is not known here yet, this cannot
    // be checked: its record may be in the data that the peer is about to send.
    const senderId = peerHello.purpose === 'calls' ? 0 : peerHello.memberId
    const machine = senderId === 0 ? undefined : this.#options.machineOf(senderId as MemberId)
    if (machine !== undefined && machine !== peerHello.machineId) {
      return `member ${senderId} belongs to machine ${machine}, not to ${peerHello.machineId}`
    }
    if (this.#accepted.size >= maxAcceptedStreams) return 'this node has accepted too many streams'
    return undefined
  }

  #acceptHandshake(handshake: HandshakeResult): void {
    if (this.#closed) {
      handshake.stream.close()
      return
    }
    const { machineId } = handshake.hello
    const { remoteAddress } = handshake.stream.peer
    this.#setSeenAt(machineId, remoteAddress)
    void this.#replaceOutdatedStream(machineId, remoteAddress)
    if (handshake.hello.purpose !== 'calls') {
      this.#options.onRaftStream(handshake)
      return
    }
    const { stream } = handshake
    const { handlers, clock, onPeerEnded } = this.#options
    const calls = CallStream.start(handshake, {
      handlers,
      clock,
      idleTimeoutMs: idleTimeoutsMs.accepted,
      side: 'accepted',
      onClose: () => {
        this.#accepted.delete(calls)
        if (stream.endedByPeer) onPeerEnded?.(stream.peer)
      },
    })
    this.#accepted.add(calls)
  }
}

const unreachableError = (addressText: string, reason: unknown): JangadaError =>
  new JangadaError('JGD_UNREACHABLE', `cannot reach ${addressText}: ${describeError(reason)}`, {
    cause: reason,
  })
