/**
 * Implements `ports/AddressProbe` with ARP. Node.js cannot send ARP requests, but the kernel sends one before it
 * sends a datagram to a host of its own subnet. The kernel's ARP table then shows whether a host has answered. Stale
 * entries stay in the table for minutes or hours, and the kernel does not revalidate them at once. So an existing
 * entry is removed first.
 */
import { closeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { ConcurrencyLimit } from '../../base/concurrency/limit.ts'
import { toHex } from '../../base/encoding/bytes.ts'
import type { AddressProbe } from '../../ports/network/address-probe.ts'
import { LinkSocketError, openLinkSocket } from '../sockets/link-sockets.ts'
import {
  encodeSocketAddress,
  linux,
  loadSocketCalls,
  type SocketCalls,
} from '../sockets/socket-calls.ts'

/** Hosts on a wired link answer within a few milliseconds. */
const responseWaitMs = 100
/** The port of the discard protocol. Hosts ignore anything sent to it. */
const discardPort = 9
const payload = new Uint8Array(1)
/**
 * The maximum number of probes at the same time. Further probes wait. Each probe needs an entry of the ARP table, which
 * has 1024 entries by default, and this machine needs some for its own connections.
 */
export const probesMax = 256
/** A datagram that waits for an ARP response takes about 1 KiB of its socket's send buffer. */
const sendBufferBytes = probesMax * 2048

interface SharedSocket {
  readonly descriptor: number
  /** The number of probes that use the socket. The last of them closes it. */
  users: number
}

/** See `loadKoffi` for `codeDirectory`. */
export function arpProbe(codeDirectory: string): AddressProbe {
  const limit = new ConcurrencyLimit(probesMax)
  /** The socket that new probes of each interface use. */
  const sockets = new Map<string, SharedSocket>()
  const userOf = async (
    address: string,
    device: string,
    isRetry = false,
  ): Promise<string | undefined> => {
    const socket = sockets.get(device) ?? openSocket(codeDirectory, device)
    if (socket === undefined) return undefined
    sockets.set(device, socket)
    socket.users += 1
    try {
      const result = await probe(loadSocketCalls(codeDirectory), socket.descriptor, address, device)
      if (result !== 'not-sent') return result?.mac
      // The send buffer may be full, or the socket may belong to an interface that was replaced.
      if (sockets.get(device) === socket) sockets.delete(device)
      return isRetry ? undefined : await userOf(address, device, true)
    } finally {
      socket.users -= 1
      if (socket.users === 0) {
        if (sockets.get(device) === socket) sockets.delete(device)
        closeSync(socket.descriptor)
      }
    }
  }
  /** Callers share the probe of an address, because a second probe would remove the ARP entry of the first. */
  const pending = new Map<string, Promise<string | undefined>>()
  return {
    userOf: (address, device) => {
      const key = `${address} ${device}`
      const user =
        pending.get(key) ??
        limit.run(() => userOf(address, device)).finally(() => pending.delete(key))
      pending.set(key, user)
      return user
    },
  }
}

async function probe(
  calls: SocketCalls,
  socket: number,
  address: string,
  device: string,
): Promise<ArpEntry | 'not-sent' | undefined> {
  const peer = encodeSocketAddress(address, discardPort)
  const request = encodeArpRequest(peer, device)
  const earlier = readEntry(calls, socket, request)
  if (earlier?.isPermanent === true) return earlier
  if (earlier !== undefined) calls.ioctl(socket, linux.SIOCDARP, request)
  if (calls.sendto(socket, payload, payload.length, 0, peer, peer.length) === -1) return 'not-sent'
  await sleep(responseWaitMs)
  const entry = readEntry(calls, socket, request)
  // The kernel would keep the entry, and repeat an unanswered request for three seconds.
  if (entry?.isPermanent !== true) calls.ioctl(socket, linux.SIOCDARP, request)
  return entry
}

/** Returns undefined on failure, for example when the interface is gone. */
function openSocket(codeDirectory: string, device: string): SharedSocket | undefined {
  try {
    const options = { device, address: '0.0.0.0', port: 0, shared: false, sendBufferBytes }
    return { descriptor: openLinkSocket(codeDirectory, options), users: 0 }
  } catch (error) {
    if (error instanceof LinkSocketError) return undefined
    throw error
  }
}

/** The layout of `struct arpreq` (arp(7)). It begins with the IP address. */
const arpRequest = { bytes: 68, macAt: 18, flagsAt: 32, deviceAt: 52 } as const
/** The flag ATF_COM: the host has answered. */
const completeFlag = 2
/** The flag ATF_PERM: an administrator has made the entry. */
const permanentFlag = 4

function encodeArpRequest(socketAddress: Uint8Array, device: string): Buffer {
  const request = Buffer.allocUnsafe(arpRequest.bytes).fill(0)
  request.set(socketAddress)
  request.write(device, arpRequest.deviceAt)
  return request
}

interface ArpEntry {
  readonly mac: string
  readonly isPermanent: boolean
}

/** Undefined unless the host has answered. */
function readEntry(calls: SocketCalls, socket: number, request: Buffer): ArpEntry | undefined {
  const entry = Buffer.from(request)
  if (calls.ioctl(socket, linux.SIOCGARP, entry) === -1) return undefined
  const flags = entry.readUInt32LE(arpRequest.flagsAt)
  if ((flags & completeFlag) === 0) return undefined
  const mac = toHex(entry.subarray(arpRequest.macAt, arpRequest.macAt + 6), ':')
  return { mac, isPermanent: (flags & permanentFlag) !== 0 }
}
