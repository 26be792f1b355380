/**
 * Implements `ports/PeerStreams` with TLS 1.3. Both sides have a certificate of the cluster's CA. Node's own
 * check (`rejectUnauthorized`) is off, because it also checks dates and host names, and here the key is the
 * identity. Our check runs in the callback of the handshake, before any byte is passed on.
 *
 * After the handshake the server sends one byte: accepted, or the reason for the refusal. In TLS 1.3 a client
 * can finish the handshake before the server has seen its certificate. Without that byte, `connect` would
 * resolve for a client that the server is about to refuse.
 */
import { createServer, connect as tlsConnect, type TLSSocket } from 'node:tls'
import type { Server } from 'node:tls'
import { assert } from '../../base/assert.ts'
import { StreamError } from '../../ports/network/streams.ts'
import type {
  ConnectOptions,
  KeyStatus,
  PeerIdentity,
  PeerStreams,
  Stream,
  StreamAddress,
  StreamListener,
} from '../../ports/network/streams.ts'
import type { OnLimit } from '../limits/client-limits.ts'
import type { ConnectionLimits } from '../limits/connection-limits.ts'
import { probeKernel } from './kernel-probe.ts'
import { LimitedServer } from '../limits/limited-server.ts'
import { TlsStream } from './stream.ts'
import { checkPeer, TlsIdentity, type IdentityFiles, type PeerCheck } from './identity.ts'

export interface TlsStreamsOptions {
  readonly identity: IdentityFiles
  /** Called in each handshake and by `closeDisallowedPeers`. */
  readonly keyStatusOf: (peer: PeerIdentity) => KeyStatus
  /** Called for each refused peer, so it must limit how much it logs. */
  readonly onRefused?: (refusal: StreamRefusal) => void
  /**
   * True when a machine of the cluster has this address. Part of the limit on concurrent handshakes is reserved for
   * these machines.
   */
  readonly isMachineAddress?: (address: string) => boolean
  readonly onLimit?: OnLimit
}

export interface StreamRefusal {
  readonly code: 'JGD_WRONG_CLUSTER' | 'JGD_KEY_UNKNOWN'
  readonly message: string
  readonly remoteAddress: string
}

export interface TlsStreams extends PeerStreams {
  /** Uses a new identity from the next handshake on, for example after a renewal. Open streams stay open. */
  setIdentity(identity: IdentityFiles): void
  /**
   * Closes every stream and stops every attempt to connect, including connections that no caller has received yet.
   * Called when the process stops: an open connection would keep it running.
   */
  close(): void
}

/** A peer that has not finished its handshake in this time is disconnected. */
const handshakeTimeoutMs = 5_000
/** More than the largest cluster needs, with two streams for each peer. */
const streamsPerListenerMax = 16_384
/** A machine needs two or three streams, but briefly has more after a network interruption. */
const streamsPerMachineMax = 64
/**
 * Limits on the number of connections that have not finished their handshake. `outside` applies to addresses that
 * belong to no machine of the cluster. docs/reference/files-and-ports.md lists these limits.
 */
const handshakeLimits: ConnectionLimits = {
  total: 1024,
  outside: 768,
  perAddress: 128,
  unauthenticated: 768,
  unauthenticatedPerAddress: 128,
}
/** The maximum number of unsent bytes in all streams together. */
const bufferedBytesMax = 268_435_456
/** When `bufferedBytesMax` is exceeded, a stream is closed only if it has been blocked for at least this long. */
const blockedMsMin = 5000

const acceptedByte = 0x41
const refusalBytes = { JGD_WRONG_CLUSTER: 0x57, JGD_KEY_UNKNOWN: 0x4b } as const
const protocol = 'jangada-peer/1'

export function tlsStreams(options: TlsStreamsOptions): TlsStreams {
  return new NodeTlsStreams(options)
}

class NodeTlsStreams implements TlsStreams {
  readonly listeners = new Set<() => void>()
  readonly #options: TlsStreamsOptions
  readonly #servers = new Set<Server>()
  readonly #streams = new Set<TlsStream>()
  /** The streams that peers have opened, oldest first. */
  readonly #accepted = new Set<TlsStream>()
  /** The connections that are being opened, each with the function that ends it. */
  readonly #opening = new Map<TLSSocket, (error: StreamError) => void>()
  #identity: TlsIdentity

  constructor(options: TlsStreamsOptions) {
    this.#options = options
    this.#identity = new TlsIdentity(options.identity)
  }

  setIdentity(identity: IdentityFiles): void {
    this.#identity = new TlsIdentity(identity)
    for (const server of this.#servers) this.#identity.applyTo(server)
  }

  close(): void {
    for (const stream of this.#streams) stream.close()
    for (const fail of [...this.#opening.values()]) {
      fail(new StreamError('closed', 'this node is stopping'))
    }
  }

  closeDisallowedPeers(except?: ReadonlySet<Stream>): number {
    const disallowed = [...this.#streams].filter(
      (stream) => this.#options.keyStatusOf(stream.peer) === 'refused' && !except?.has(stream),
    )
    for (const stream of disallowed) {
      stream.fail(new StreamError('refused', 'the cluster no longer knows the key of the peer'))
    }
    return disallowed.length
  }

  localAddresses(): readonly string[] {
    const streamsByAddress = new Map<string, number>()
    for (const { localAddress } of this.#streams) {
      streamsByAddress.set(localAddress, (streamsByAddress.get(localAddress) ?? 0) + 1)
    }
    return [...streamsByAddress].toSorted(([, a], [, b]) => b - a).map(([address]) => address)
  }

  closeUnlessLocalAddressIn(addresses: ReadonlySet<string>): void {
    const isRemoved = (address: string | undefined): boolean =>
      address !== undefined && address !== '' && !addresses.has(address)
    const addressLostError = (address = ''): StreamError =>
      new StreamError('closed', `this machine no longer has the address ${address}`)
    for (const stream of [...this.#streams]) {
      if (isRemoved(stream.localAddress)) stream.fail(addressLostError(stream.localAddress))
    }
    for (const [{ localAddress }, fail] of [...this.#opening]) {
      if (isRemoved(localAddress)) fail(addressLostError(localAddress))
    }
  }

  connect(to: StreamAddress, options: ConnectOptions): Promise<Stream> {
    return new Promise((resolve, reject) => {
      const identity = this.#identity
      const socket = tlsConnect({
        secureContext: identity.clientContext,
        host: to.host,
        port: to.port,
        rejectUnauthorized: false,
        checkServerIdentity: () => undefined,
        ALPNProtocols: [protocol],
      })
      const fail = (error: StreamError): void => {
        clearTimeout(timer)
        this.#opening.delete(socket)
        socket.destroy()
        reject(error)
      }
      for (const listener of this.listeners) listener()
      this.#opening.set(socket, fail)
      const timer = setTimeout(() => {
        const address = `${to.host}:${to.port}`
        if (socket.connecting) fail(new StreamError('timeout', `${address} did not answer`))
        else fail(new StreamError('slow', `${address} did not finish the handshake in time`))
      }, options.timeoutMs)
      const onError = (error: Error): void => fail(toStreamError(error, to))
      const onClose = (): void => {
        fail(
          new StreamError(
            'closed',
            `${to.host}:${to.port} closed the connection during the handshake`,
          ),
        )
      }
      socket.on('error', onError).on('close', onClose)
      socket.once('secureConnect', () => {
        const check = this.#checkPeer(socket, identity)
        if (check.kind === 'refused') {
          fail(new StreamError('untrusted', check.message))
          return
        }
        readResponseByte(socket, (refusal) => {
          if (refusal !== undefined) {
            fail(refusal)
            return
          }
          clearTimeout(timer)
          this.#opening.delete(socket)
          const stream = this.#addStream(socket, check.peer)
          socket.off('error', onError).off('close', onClose)
          stream.handlers = options.handlers
          resolve(stream)
        })
      })
    })
  }

  listen(address: StreamAddress, onStream: (stream: Stream) => void): Promise<StreamListener> {
    const server = createServer({
      requestCert: true,
      rejectUnauthorized: false,
      handshakeTimeout: handshakeTimeoutMs,
      ALPNProtocols: [protocol],
    })
    this.#identity.applyTo(server)
    server.maxConnections = streamsPerListenerMax
    const handshakes = new LimitedServer(server, {
      limits: handshakeLimits,
      isMachineAddress: this.#options.isMachineAddress ?? (() => false),
      onLimit: this.#onLimit,
    })
    server.on('secureConnection', (socket) => {
      if (this.#acceptSocket(socket, onStream)) handshakes.release(socket)
    })
    // Port scanners and half-open connections end here. They have no identity to report.
    server.on('tlsClientError', (_error, socket) => socket.destroy())
    return new Promise((resolve, reject) => {
      server.on('error', (error) => {
        reject(new StreamError('unreachable', `cannot listen on ${address.host}`, error))
      })
      server.listen({ host: address.host, port: address.port }, () => {
        this.#servers.add(server)
        const bound = server.address()
        assert(bound !== null && typeof bound === 'object', 'a TCP server has a port')
        resolve({ port: bound.port, close: () => this.#stop(server) })
      })
    })
  }

  answersTcp(to: StreamAddress, timeoutMs: number): Promise<boolean | undefined> {
    return probeKernel(to, timeoutMs)
  }

  /** Stops listening. Open streams stay open; their owners close them. */
  #stop(server: Server): Promise<void> {
    this.#servers.delete(server)
    server.close()
    return Promise.resolve()
  }

  /** Returns whether the peer is accepted. */
  #acceptSocket(socket: TLSSocket, onStream: (stream: Stream) => void): boolean {
    const check = this.#checkPeer(socket, this.#identity)
    if (check.kind === 'refused') {
      socket.on('error', () => socket.destroy())
      socket.end(Uint8Array.of(refusalBytes[check.code]))
      setTimeout(() => socket.destroy(), handshakeTimeoutMs).unref()
      return false
    }
    socket.write(Uint8Array.of(acceptedByte))
    const stream = this.#addStream(socket, check.peer)
    this.#accepted.add(stream)
    this.#limitMachine(check.peer)
    onStream(stream)
    assert(stream.hasHandlers, 'the handlers of a stream are set immediately')
    return true
  }

  /** Closes the oldest stream of a machine that has opened too many. */
  #limitMachine({ machineId, remoteAddress }: PeerIdentity): void {
    const streams = [...this.#accepted].filter(({ peer }) => peer.machineId === machineId)
    if (streams.length <= streamsPerMachineMax) return
    this.#onLimit('connections', remoteAddress)
    streams[0]?.fail(new StreamError('refused', 'the peer has opened too many connections'))
  }

  /** If all streams together buffer too many bytes, closes the blocked stream with the largest buffer. */
  #limitBuffers(): void {
    let bytes = 0
    let longest: TlsStream | undefined
    for (const stream of this.#streams) {
      bytes += stream.bufferedBytes
      if (stream.blockedMs < blockedMsMin) continue
      if (stream.bufferedBytes > (longest?.bufferedBytes ?? 0)) longest = stream
    }
    if (bytes <= bufferedBytesMax || longest === undefined) return
    this.#onLimit('unread-bytes', longest.peer.remoteAddress)
    longest.fail(new StreamError('closed', 'the peer reads too slowly'))
  }

  readonly #onLimit: OnLimit = (limit, address) => this.#options.onLimit?.(limit, address)

  #checkPeer(socket: TLSSocket, identity: TlsIdentity): PeerCheck {
    const check = checkPeer(socket, identity, this.#options.keyStatusOf)
    if (check.kind === 'refused') this.#options.onRefused?.(check)
    return check
  }

  #addStream(socket: TLSSocket, peer: PeerIdentity): TlsStream {
    const stream = new TlsStream(socket, peer, {
      onSocketClosed: () => {
        this.#streams.delete(stream)
        this.#accepted.delete(stream)
        for (const listener of this.listeners) listener()
      },
      onStalled: () => this.#onLimit('no-progress', peer.remoteAddress),
      onLongBuffer: () => this.#limitBuffers(),
    })
    this.#streams.add(stream)
    for (const listener of this.listeners) listener()
    return stream
  }
}

/**
 * Waits for the byte with which the server accepts or refuses the connection. Bytes after it stay in the socket for the
 * stream's handlers.
 */
function readResponseByte(
  socket: TLSSocket,
  done: (refusal: StreamError | undefined) => void,
): void {
  const readByte = (): void => {
    const byte = socket.read(1) as Uint8Array | null
    if (byte === null) return
    socket.removeListener('readable', readByte)
    done(byte[0] === acceptedByte ? undefined : refusalOf(byte[0]))
  }
  socket.on('readable', readByte)
}

function refusalOf(byte: number | undefined): StreamError {
  const isKeyRefused = byte === refusalBytes.JGD_KEY_UNKNOWN
  const reason = isKeyRefused
    ? 'JGD_KEY_UNKNOWN: the cluster does not know this key'
    : 'JGD_WRONG_CLUSTER: this certificate belongs to another cluster'
  return new StreamError(
    isKeyRefused ? 'key-refused' : 'refused',
    `the peer refused the connection (${reason})`,
  )
}

function toStreamError(error: Error, to: StreamAddress): StreamError {
  const code = 'code' in error ? String(error.code) : ''
  const reason = code.startsWith('ERR_SSL') || code === 'EPROTO' ? 'untrusted' : 'unreachable'
  return new StreamError(reason, `${to.host}:${to.port}: ${error.message}`, error)
}
