/**
 * Listens on one of etcd's client ports. As in etcd, HTTP/1.1 (`http.ts`) and gRPC (`grpc.ts`) share
 * the port: with TLS, ALPN selects the protocol. Without TLS, the first bytes of the connection do.
 */
import { once } from 'node:events'
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net'
import { createServer as createTlsServer, Server as TlsServer } from 'node:tls'
import { describeError } from '../../base/errors.ts'
import type { MachineId } from '../../base/ids.ts'
import type { EtcdApi, EtcdClient, EtcdMode } from '../../node/api/etcd/exchange.ts'
import type { Log } from '../../ports/log.ts'
import type { Metrics } from '../../ports/metrics.ts'
import { reportLimits } from '../limits/client-limits.ts'
import { localConnectionLimits, tlsConnectionLimits } from '../limits/connection-limits.ts'
import { type EtcdConnection, requestTimeoutMs } from './connection.ts'
import { acceptGrpc } from './grpc.ts'
import { EtcdHttpServer } from './http.ts'
import { HeldBytes } from '../limits/held-bytes.ts'
import { LimitedServer, plainAddress } from '../limits/limited-server.ts'
import { type IdentityFiles, TlsIdentity } from '../tls/identity.ts'

export interface EtcdListenerOptions {
  readonly api: EtcdApi
  readonly mode: EtcdMode
  /** 0 chooses a free port. */
  readonly port: number
  readonly machineId: MachineId
  readonly identity: IdentityFiles
  readonly isMachineAddress: (address: string) => boolean
  readonly log: Log
  readonly metrics?: Metrics
}

const connectionLimits = { local: localConnectionLimits, tls: tlsConnectionLimits }
/** The memory limit for all open requests of the port (see `HeldBytes`). It allows at most 16,384 requests. */
const heldBytesMax = 134_217_728
/** TCP keepalive detects a watching client whose machine has lost power. */
const socketOptions = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 30_000 }
/** The start of HTTP/2's connection preface. No method of HTTP/1.1 starts with it. */
const http2Start = 'PRI'

export class EtcdListener {
  readonly #options: EtcdListenerOptions
  readonly #server: Server
  readonly #limitedServer: LimitedServer
  readonly #heldBytes: HeldBytes
  readonly #http: EtcdHttpServer
  readonly #sockets = new Set<Socket>()

  /** Resolves once the port accepts connections. Rejects with Node's error, such as EADDRINUSE. */
  static async open(options: EtcdListenerOptions): Promise<EtcdListener> {
    const listener = new EtcdListener(options)
    const { mode, port, log } = options
    const server = listener.#server.listen(port, mode === 'local' ? '127.0.0.1' : '0.0.0.0')
    try {
      await once(server, 'listening')
    } catch (error) {
      listener.close()
      throw error
    }
    server.on('error', (error) => {
      log.warn('cannot accept a connection', { listener: 'etcd', cause: describeError(error) })
    })
    return listener
  }

  private constructor(options: EtcdListenerOptions) {
    const { api, mode, isMachineAddress, log, metrics } = options
    const onLimit = reportLimits('etcd', log, metrics)
    this.#options = options
    this.#server = mode === 'local' ? this.#createPlainServer() : this.#createTlsServer()
    const limits = connectionLimits[mode]
    this.#limitedServer = new LimitedServer(this.#server, { limits, isMachineAddress, onLimit })
    this.#heldBytes = new HeldBytes(heldBytesMax, (address) => onLimit('unread-bytes', address))
    this.#http = new EtcdHttpServer(api)
    this.#server.on('connection', (socket) => {
      this.#sockets.add(socket)
      socket.once('close', () => this.#sockets.delete(socket))
    })
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port
  }

  /** Uses a renewed certificate for new connections. */
  replaceIdentity(files: IdentityFiles): void {
    if (!(this.#server instanceof TlsServer)) return
    new TlsIdentity(files).applyTo(this.#server)
  }

  /** Frees the port and cuts all connections. Clients of etcd then connect again and resume their watches. */
  close(): void {
    this.#server.close()
    this.#http.close()
    for (const socket of this.#sockets) socket.destroy()
  }

  #createPlainServer(): Server {
    return createServer(socketOptions, (socket) => {
      socket.on('error', () => socket.destroy())
      // Check the source address too. With `route_localnet`, which Docker may set, the kernel delivers a container's
      // packets to 127.0.0.1.
      if (!plainAddress(socket.remoteAddress).startsWith('127.')) socket.destroy()
      else peek(socket, http2Start.length, (start) => this.#accept(socket, start === http2Start))
    })
  }

  #createTlsServer(): Server {
    const options = {
      ...socketOptions,
      // Clients such as curl offer both protocols, and must get HTTP/1.1, because only gRPC is served over HTTP/2. So
      // HTTP/1.1 comes first.
      ALPNProtocols: ['http/1.1', 'h2'],
      handshakeTimeout: requestTimeoutMs,
    }
    const server = createTlsServer(options, (socket) => {
      socket.on('error', () => socket.destroy())
      try {
        this.#accept(socket, socket.alpnProtocol === 'h2')
      } catch (error) {
        // Anyone can connect, so an error here must not crash the process.
        const fields = { listener: 'etcd', cause: describeError(error) }
        this.#options.log.debug('cannot accept a connection', fields)
        socket.destroy()
      }
    }).on('tlsClientError', (_error, socket) => socket.destroy())
    return new TlsIdentity(this.#options.identity).applyTo(server)
  }

  #accept(socket: Socket, isHttp2: boolean): void {
    const client = this.#clientOf(socket)
    const connection: EtcdConnection = {
      client,
      beginRequest: this.#limitedServer.requestCounterOf(socket),
      openRequest: (close) => this.#heldBytes.open(client.address, close),
    }
    // A local client needs no credentials. Mark it as authenticated, so that its requests are not interrupted when the
    // port reaches its connection limit.
    if (client.mode === 'local') client.markAuthenticated?.()
    if (isHttp2) acceptGrpc(this.#options.api, socket, connection)
    else this.#http.accept(socket, connection)
  }

  #clientOf(socket: Socket): EtcdClient {
    const { mode, machineId } = this.#options
    const scheme = mode === 'tls' ? 'https' : 'http'
    let isVerified = false
    return {
      mode,
      machineId,
      address: plainAddress(socket.remoteAddress),
      url: `${scheme}://${plainAddress(socket.localAddress)}:${socket.localPort}`,
      markAuthenticated: () => {
        if (!isVerified) this.#limitedServer.setAuthenticated(socket)
        isVerified = true
      },
    }
  }
}

/** Calls `onStart` with the first `length` bytes of a connection, and leaves them to be read again. */
function peek(socket: Socket, length: number, onStart: (start: string) => void): void {
  const timer = setTimeout(() => socket.destroy(), requestTimeoutMs)
  socket.once('close', () => clearTimeout(timer))
  socket.on('readable', function read() {
    const start = socket.read(length) as Buffer | null
    if (start === null) return
    clearTimeout(timer)
    // `read` returns fewer bytes only if the connection has ended.
    if (start.length < length) socket.destroy()
    else {
      socket.off('readable', read).unshift(start)
      onStart(start.toString('latin1'))
    }
  })
}
