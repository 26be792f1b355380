/** The C library's calls for sockets, for the things that `node:dgram` cannot do. */
import { assertPresent } from '../../base/assert.ts'
import { parseIpv4 } from '../../base/network/ipv4.ts'
import { loadKoffi } from '../koffi.ts'

/** The calls return -1 on failure. */
export interface SocketCalls {
  readonly socket: (domain: number, type: number, protocol: number) => number
  readonly setsockopt: (
    socket: number,
    level: number,
    option: number,
    value: Uint8Array | Uint32Array,
    length: number,
  ) => number
  readonly bind: (socket: number, address: Uint8Array, length: number) => number
  readonly connect: (socket: number, address: Uint8Array, length: number) => number
  readonly send: (socket: number, bytes: Uint8Array, length: number, flags: number) => number
  readonly sendto: (
    socket: number,
    bytes: Uint8Array,
    length: number,
    flags: number,
    address: Uint8Array,
    addressLength: number,
  ) => number
  readonly recv: (socket: number, into: Uint8Array, length: number, flags: number) => number
  readonly poll: (entries: Uint8Array, count: number, timeoutMs: number) => number
  readonly ioctl: (socket: number, request: number, argument: Uint8Array) => number
  readonly errno: () => number
}

/** Linux's values on x86-64 and ARM64. Both are little-endian. */
export const linux = {
  AF_INET: 2,
  SOCK_DGRAM: 2,
  SOCK_NONBLOCK: 0o4000,
  SOCK_CLOEXEC: 0o2000000,
  SOL_SOCKET: 1,
  SO_REUSEADDR: 2,
  SO_BINDTODEVICE: 25,
  SO_SNDBUFFORCE: 32,
  SO_RCVBUFFORCE: 33,
  SO_MARK: 36,
  SOL_UDP: 17,
  UDP_SEGMENT: 103,
  POLLIN: 1,
  SIOCDARP: 0x8953,
  SIOCGARP: 0x8954,
} as const

/** `struct sockaddr_in`: the port and the address are in network order, the family is not. */
export function encodeSocketAddress(address: string, port: number): Uint8Array {
  const bytes = Buffer.allocUnsafe(16).fill(0)
  bytes.writeUInt16LE(linux.AF_INET, 0)
  bytes.writeUInt16BE(port, 2)
  bytes.writeUInt32BE(assertPresent(parseIpv4(address), 'an IPv4 address'), 4)
  return bytes
}

let loaded: SocketCalls | undefined

/** See `loadKoffi` for `codeDirectory`. */
export function loadSocketCalls(codeDirectory: string): SocketCalls {
  if (loaded !== undefined) return loaded
  const koffi = loadKoffi(codeDirectory)
  const library = koffi.load(null)
  loaded = {
    socket: library.func('int socket(int, int, int)'),
    setsockopt: library.func('int setsockopt(int, int, int, const void *, uint32_t)'),
    bind: library.func('int bind(int, const void *, uint32_t)'),
    connect: library.func('int connect(int, const void *, uint32_t)'),
    send: library.func('long send(int, const void *, size_t, int)'),
    sendto: library.func('long sendto(int, const void *, size_t, int, const void *, uint32_t)'),
    recv: library.func('long recv(int, void *, size_t, int)'),
    poll: library.func('int poll(void *, unsigned long, int)'),
    ioctl: library.func('int ioctl(int, unsigned long, void *)'),
    errno: () => koffi.errno(),
  }
  return loaded
}
