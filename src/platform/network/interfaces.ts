/**
 * Lists the network interfaces without blocking the event loop. `os.networkInterfaces` waits for a kernel lock (RTNL).
 * Every network change, in any namespace, takes that lock. While containers start and stop, a call can take tens of
 * milliseconds. So a node caches the list, and reads it again only after the kernel has announced a change
 * (rtnetlink(7)).
 */
import os from 'node:os'
import type * as Koffi from 'koffi'
import { loadKoffi } from '../koffi.ts'
import { loadSocketCalls, type SocketCalls } from '../sockets/socket-calls.ts'
import { openNetlink } from './netlink.ts'

type Interfaces = ReturnType<typeof os.networkInterfaces>

/** Linux's values, from `linux/netlink.h`, `linux/rtnetlink.h` and `linux/if.h`. */
const netlink = {
  NETLINK_ROUTE: 0,
  RTMGRP_LINK: 0x1,
  RTMGRP_IPV4_IFADDR: 0x10,
  RTM_NEWLINK: 16,
  RTM_DELLINK: 17,
  IFLA_ADDRESS: 1,
  IFLA_IFNAME: 3,
  IFF_UP: 0x1,
  IFF_RUNNING: 0x40,
} as const
const { EAGAIN, ENOBUFS } = os.constants.errno
/** Offsets in a message about a link: `struct nlmsghdr`, then `struct ifinfomsg`, then the attributes. */
const offsets = { type: 4, index: 20, flags: 24, attributes: 32 } as const
/** A longer message is cut off. The attributes that matter here come early. */
const messageBytesMax = 4096
/** Docker's names for both ends of a container's link, until Docker moves one end into the container. */
const containerLink = /^veth[0-9a-f]{7}$/

/** A list can be wrong if a link was deleted while the kernel produced it. So no list is kept for longer than this. */
const ageMsMax = 60_000
/** Without netlink, listeners must look for changes themselves. */
const pollEveryMs = 250
/** The time for which an old list stands in for one that could not be read. */
const retryMs = 1000

let cache: InterfaceCache | undefined
let lastList: Interfaces | undefined

/**
 * Like `os.networkInterfaces`. After `cacheNetworkInterfaces`, the IPv6 addresses and the links of containers may be
 * outdated. The caller must not change the result.
 */
export const networkInterfaces = (): Interfaces => cache?.read() ?? readList()

/** Reading needs a socket, so it fails while there are no file descriptors. The last list is then the best guess. */
function readList(onFailure?: () => void): Interfaces {
  try {
    lastList = os.networkInterfaces()
  } catch (error) {
    if (lastList === undefined) throw error
    onFailure?.()
  }
  return lastList
}

/**
 * Makes `networkInterfaces` cache its result. Throws like `loadKoffi`, or if the kernel refuses the socket;
 * `networkInterfaces` then works without a cache.
 */
export function cacheNetworkInterfaces(codeDirectory: string): void {
  cache ??= new InterfaceCache(codeDirectory)
}

/** Calls `listener` whenever `networkInterfaces` may have changed. Does not keep the process alive. */
export function watchNetworkInterfaces(listener: () => void): void {
  if (cache === undefined) setInterval(listener, pollEveryMs).unref()
  else cache.listeners.add(listener)
}

/**
 * Invariant: for every change that `#interfaces` does not reflect yet, a notification is queued on the socket, or the
 * socket reports an overflow.
 */
class InterfaceCache {
  readonly listeners = new Set<() => void>()
  /** The garbage collector would close a handle without a reference. */
  readonly #readable: Koffi.node.PollHandle
  readonly #calls: SocketCalls
  readonly #socket: number
  readonly #message = Buffer.alloc(messageBytesMax)
  /**
   * The last announced state of each existing link, by its index. It is used to ignore notifications that change
   * nothing: the kernel announces a bridge again for each of its containers.
   */
  readonly #links = new Map<number, string>()
  #interfaces: Interfaces | undefined

  constructor(codeDirectory: string) {
    this.#calls = loadSocketCalls(codeDirectory)
    const groups = netlink.RTMGRP_LINK | netlink.RTMGRP_IPV4_IFADDR
    this.#socket = openNetlink(this.#calls, netlink.NETLINK_ROUTE, groups)
    const onReadable = (): void => {
      this.#drain()
      // libuv stops watching a socket that reports an error, such as an overflow.
      this.#readable.start(onReadable)
    }
    this.#readable = loadKoffi(codeDirectory).node.poll(this.#socket, onReadable)
    this.#readable.unref()
    setInterval(() => this.#forgetList(), ageMsMax).unref()
  }

  read(): Interfaces {
    this.#drain()
    this.#interfaces ??= readList(() => setTimeout(() => this.#forgetList(), retryMs).unref())
    return this.#interfaces
  }

  /** Listeners are called later, because one may be reading now, and Node runs no promises after a callback of koffi. */
  #forgetList(): void {
    this.#interfaces = undefined
    for (const listener of this.listeners) setImmediate(listener)
  }

  #drain(): void {
    let errno = this.#readNotifications()
    if (errno === EAGAIN) return
    // Notifications were lost. Those that are still queued are older than the lost ones. So drain the queue first,
    // and then forget all link states.
    while (errno === ENOBUFS) errno = this.#readNotifications()
    this.#links.clear()
    this.#forgetList()
  }

  /** Reads until `recv` fails, and returns its error: EAGAIN if the queue is empty, ENOBUFS after an overflow. */
  #readNotifications(): number {
    for (;;) {
      const length = this.#calls.recv(this.#socket, this.#message, messageBytesMax, 0)
      if (length < 0) return this.#calls.errno()
      if (this.#isChange(this.#message.subarray(0, length))) this.#forgetList()
    }
  }

  #isChange(message: Buffer): boolean {
    const type = message.readUInt16LE(offsets.type)
    if (type !== netlink.RTM_NEWLINK && type !== netlink.RTM_DELLINK) return true
    const index = message.readInt32LE(offsets.index)
    const previous = this.#links.get(index)
    this.#links.delete(index)
    const name = attributeOf(message, netlink.IFLA_IFNAME)?.toString('latin1').replace(/\0$/, '')
    if (name !== undefined && containerLink.test(name)) return previous !== undefined
    if (type === netlink.RTM_DELLINK) return true
    const flags = message.readUInt32LE(offsets.flags) & (netlink.IFF_UP | netlink.IFF_RUNNING)
    const state = `${name} ${attributeOf(message, netlink.IFLA_ADDRESS)?.toString('hex')} ${flags}`
    this.#links.set(index, state)
    return state !== previous
  }
}

/** Each attribute has a length that includes its header, a type, and a value that is padded to four bytes. */
function attributeOf(message: Buffer, type: number): Buffer | undefined {
  for (let at = offsets.attributes; at + 4 <= message.length;) {
    const length = Math.max(4, message.readUInt16LE(at))
    if (message.readUInt16LE(at + 2) === type) return message.subarray(at + 4, at + length)
    at += Math.ceil(length / 4) * 4
  }
  return undefined
}
