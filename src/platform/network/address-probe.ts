/**
 * Implements `ports/AddressProbe` with ARP. Node.js cannot send ARP requests, but the kernel sends one before it
 * sends a datagram to a host of its own subnet. The kernel's ARP table then shows whether a host has answered. Stale
 * entries stay in the table for minutes or hours, and the kernel does not revalidate them at once. So an existing
 * entry is removed first.
 */
import { closeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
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
 * The maximum number of probes within `arpEntryLifetimeMs`. The kernel keeps the entry of an unanswered address for
 * about three seconds. The ARP table has 1024 entries by default, and this machine needs some for its own connections.
 */
const probesMax = 256
const arpEntryLifetimeMs = 3000

/** The first probe may write a temporary file to `codeDirectory`, which must not be mounted noexec. */
export function arpProbe(codeDirectory: string): AddressProbe {
  let probes = 0
  return {
    userOf: async (address, device) => {
      if (probes >= probesMax) return undefined
      probes += 1
      setTimeout(() => {
        probes -= 1
      }, arpEntryLifetimeMs).unref()
      const socket = connectTo(codeDirectory, address, device)
      if (socket === undefined) return undefined
      try {
        const calls = loadSocketCalls(codeDirectory)
        const request = encodeArpRequest(address, device)
        const earlier = readEntry(calls, socket, request)
        if (earlier?.isPermanent === true) return earlier.mac
        if (earlier !== undefined) calls.ioctl(socket, linux.SIOCDARP, request)
        calls.send(socket, payload, payload.length, 0)
        await sleep(responseWaitMs)
        return readEntry(calls, socket, request)?.mac
      } finally {
        closeSync(socket)
      }
    },
  }
}

/**
 * Each probe has its own socket. Datagrams that wait for an ARP response use up the send buffer of their socket, and
 * would delay the next ones. Returns undefined on failure, for example when the interface is gone.
 */
function connectTo(codeDirectory: string, address: string, device: string): number | undefined {
  const peer = { address, port: discardPort }
  try {
    return openLinkSocket(codeDirectory, {
      device,
      address: '0.0.0.0',
      port: 0,
      shared: false,
      peer,
    })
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

function encodeArpRequest(address: string, device: string): Buffer {
  const request = Buffer.allocUnsafe(arpRequest.bytes).fill(0)
  request.set(encodeSocketAddress(address, 0))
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
