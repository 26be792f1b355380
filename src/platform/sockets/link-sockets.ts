/**
 * Opens UDP sockets that belong to one network interface. Node.js cannot set the socket option for this
 * (SO_BINDTODEVICE), so koffi calls the C library. Afterwards `node:dgram` takes over the socket.
 */
import { closeSync } from 'node:fs'
import { getSystemErrorName } from 'node:util'
import type { Endpoint } from '../../ports/network/datagrams.ts'
import { encodeSocketAddress, linux, loadSocketCalls } from './socket-calls.ts'

/**
 * This receive buffer holds the DHCP requests of 3,000 machines. The default buffer holds only 127, so when several
 * server racks are switched on at once, the remaining machines would have to retry seconds later.
 */
const receiveBufferBytes = 2 * 1024 * 1024

export interface LinkSocketOptions {
  /**
   * The name of the interface. The socket receives packets only from there, and sends them only there. Empty for all.
   */
  readonly device: string
  /** `0.0.0.0` also receives broadcasts. */
  readonly address: string
  readonly port: number
  /** Whether other sockets may use the port too. All sockets on the port must set this option. */
  readonly shared: boolean
  /** Connects the socket, so that it exchanges datagrams only with this peer. */
  readonly peer?: Endpoint | undefined
  readonly sendBufferBytes?: number
}

/** The failed call and the name of its error, such as EADDRINUSE. */
export class LinkSocketError extends Error {
  readonly code: string

  constructor(call: string, errno: number) {
    const code = getSystemErrorName(-errno)
    super(`${call}: ${code}`)
    this.code = code
  }
}

/** Returns the descriptor of a bound socket. Throws a `LinkSocketError`. See `loadKoffi` for `codeDirectory`. */
export function openLinkSocket(codeDirectory: string, options: LinkSocketOptions): number {
  const { device, address, port, shared, peer, sendBufferBytes } = options
  const library = loadSocketCalls(codeDirectory)
  const check = (call: string, result: number): number => {
    if (result === -1) throw new LinkSocketError(call, library.errno())
    return result
  }
  const type = linux.SOCK_DGRAM | linux.SOCK_NONBLOCK | linux.SOCK_CLOEXEC
  const socket = check('socket', library.socket(linux.AF_INET, type, 0))
  try {
    const name = Buffer.from(`${device}\0`)
    const { SOL_SOCKET, SO_BINDTODEVICE } = linux
    check('setsockopt', library.setsockopt(socket, SOL_SOCKET, SO_BINDTODEVICE, name, name.length))
    // This fails without CAP_NET_ADMIN, which leaves the default size.
    const setBufferSize = (option: number, bytes: number): void =>
      void library.setsockopt(socket, SOL_SOCKET, option, Uint32Array.of(bytes), 4)
    if (peer === undefined) setBufferSize(linux.SO_RCVBUFFORCE, receiveBufferBytes)
    if (sendBufferBytes !== undefined) setBufferSize(linux.SO_SNDBUFFORCE, sendBufferBytes)
    setShared(codeDirectory, socket, shared)
    const socketAddress = encodeSocketAddress(address, port)
    check('bind', library.bind(socket, socketAddress, socketAddress.length))
    if (peer !== undefined) {
      const peerAddress = encodeSocketAddress(peer.address, peer.port)
      check('connect', library.connect(socket, peerAddress, peerAddress.length))
    }
    return socket
  } catch (error) {
    closeSync(socket)
    throw error
  }
}

/** Sets SO_REUSEADDR: whether later sockets may bind to the same port. Those sockets must set it too. */
export function setShared(codeDirectory: string, socket: number, shared: boolean): void {
  const library = loadSocketCalls(codeDirectory)
  const value = new Uint8Array([shared ? 1 : 0, 0, 0, 0])
  const { SOL_SOCKET, SO_REUSEADDR } = linux
  const result = library.setsockopt(socket, SOL_SOCKET, SO_REUSEADDR, value, value.length)
  if (result === -1) throw new LinkSocketError('setsockopt', library.errno())
}
