/** Sockets on which the kernel announces changes (netlink(7)). */
import { closeSync } from 'node:fs'
import { linux, type SocketCalls } from '../sockets/socket-calls.ts'

const AF_NETLINK = 16

/** Opens a socket that does not block. `groups` is a bit mask. Throws if the kernel refuses. */
export function openNetlink(calls: SocketCalls, protocol: number, groups: number): number {
  const type = linux.SOCK_DGRAM | linux.SOCK_NONBLOCK | linux.SOCK_CLOEXEC
  const socket = calls.socket(AF_NETLINK, type, protocol)
  if (socket < 0) throw new Error(`cannot open a netlink socket: errno ${calls.errno()}`)
  // This is a `struct sockaddr_nl`: the family, a port id of 0, and the groups.
  const address = Buffer.alloc(12)
  address.writeUInt16LE(AF_NETLINK, 0)
  address.writeUInt32LE(groups, 8)
  if (calls.bind(socket, address, address.length) === 0) return socket
  const errno = calls.errno()
  closeSync(socket)
  throw new Error(`cannot subscribe to changes of the network: errno ${errno}`)
}
