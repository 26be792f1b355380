/**
 * Implements `ports/AddressProbe` with ARP. Node.js cannot send ARP requests, but the kernel sends one before it
 * sends a datagram to a host of its own subnet. The kernel's table then shows whether a host has answered. Stale
 * entries stay in the table for minutes or hours, and the kernel does not revalidate them at once. So an existing
 * entry is removed first.
 */
import { createSocket } from 'node:dgram'
import { setTimeout as sleep } from 'node:timers/promises'
import type { AddressProbe } from '../ports/address-probe.ts'
import { readTextIfExists } from './file-tree.ts'
import { removeArpEntry } from './link-sockets.ts'

/** Hosts on a wired link answer within a few milliseconds. */
const answerMs = 100
/** The port of the discard protocol. Hosts ignore anything sent to it. */
const discardPort = 9
/**
 * The kernel keeps the entry of an unanswered address for about three seconds. Its table has 1024 entries
 * by default, and this machine needs some of them for its own connections.
 */
const probesMax = 256
const entryMs = 3000

/** Removing an entry writes a temporary file to `codeDirectory`, which must not be mounted noexec. */
export function arpProbe(codeDirectory: string): AddressProbe {
  let probes = 0
  /** The table read in progress, shared by concurrent callers. */
  let tableRead: Promise<ReadonlyMap<string, ArpEntry>> | undefined
  const readTable = (): Promise<ReadonlyMap<string, ArpEntry>> =>
    (tableRead ??= readTextIfExists('/proc/net/arp')
      .then((text) => parseArpTable(text ?? ''))
      .catch(() => new Map<string, ArpEntry>())
      .finally(() => {
        tableRead = undefined
      }))
  return {
    userOf: async (address) => {
      if (probes >= probesMax) return undefined
      probes += 1
      setTimeout(() => {
        probes -= 1
      }, entryMs).unref()
      const earlier = (await readTable()).get(address)
      if (earlier?.isPermanent === true) return earlier.mac
      if (earlier !== undefined) removeArpEntry(codeDirectory, address)
      sendDatagram(address)
      await sleep(answerMs)
      return (await readTable()).get(address)?.mac
    },
  }
}

/**
 * Each datagram has its own socket. Datagrams that wait for an ARP answer use up the send buffer of their socket, and
 * would delay the next ones.
 */
function sendDatagram(address: string): void {
  const socket = createSocket('udp4')
  socket.on('error', () => {})
  socket.send(new Uint8Array(1), discardPort, address, () => socket.close())
}

/** The flag ATF_COM: the host has answered. */
const completeFlag = 2
/** The flag ATF_PERM: an administrator has made the entry. */
const permanentFlag = 4

export interface ArpEntry {
  readonly mac: string
  readonly isPermanent: boolean
}

/** Parses the text of `/proc/net/arp`. Returns the entry of each host that has answered, by IP address. */
export function parseArpTable(text: string): ReadonlyMap<string, ArpEntry> {
  const found = new Map<string, ArpEntry>()
  for (const line of text.split('\n').slice(1)) {
    const [address, , flags, mac] = line.split(/\s+/)
    const bits = parseInt(flags ?? '', 16)
    if (address === undefined || mac === undefined || (bits & completeFlag) === 0) continue
    found.set(address, { mac, isPermanent: (bits & permanentFlag) !== 0 })
  }
  return found
}
