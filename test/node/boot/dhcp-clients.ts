/**
 * Simulates new machines that boot over the network: `dhcp-clients.ts COUNT FIRST [WINDOW]`. FIRST is the number of
 * the first machine. Each machine's MAC address is derived from its number. Without WINDOW, all machines start within a
 * second, as when a rack is switched on. With WINDOW, a new machine starts as soon as fewer than WINDOW machines are
 * waiting for an address.
 *
 * Runs in a network namespace whose only interface has a default route but no address, so packets are sent from
 * 0.0.0.0. Prints a `ClientsResult` as JSON.
 */
import { createSocket } from 'node:dgram'
import { performance } from 'node:perf_hooks'
import { option } from '../../../src/core/netboot/dhcp/options.ts'
import { decodePacket } from '../../../src/core/netboot/dhcp/packet.ts'
import type { DhcpPacket } from '../../../src/core/netboot/dhcp/packet.ts'
import type { Mac } from '../../../src/core/netboot/hardware.ts'
import { formatIpv4 } from '../../../src/base/network/ipv4.ts'
import { biosRom, request, requestedIpOption } from '../../core/netboot/clients.ts'

export interface ClientsResult {
  readonly clients: number
  /** The machines that gave up. */
  readonly withoutAddress: number
  /** How often an address was assigned to a second machine. */
  readonly duplicates: number
  /** The time from the first packet to the last ACK. */
  readonly seconds: number
  /** The addresses that the machines received. */
  readonly addresses: readonly string[]
}

/**
 * iPXE sends a request at these times, and gives up at `giveUpMs`, when the next retry would be due. No other
 * firmware gives up earlier.
 */
const triesAtMs = [0, 1000, 3000, 7000]
const giveUpMs = 15_000

const [count = 1, first = 0, window] = process.argv.slice(2).map(Number)

interface Client {
  readonly xid: number
  readonly mac: Mac
  state: 'discover' | 'request' | 'done'
  timers: NodeJS.Timeout[]
}

const clients = new Map<number, Client>()
const addresses = new Set<string>()
let [started, finished, withoutAddress, duplicates, lastAckMs] = [0, 0, 0, 0, 0]

// All machines share this socket, so it gets many replies at the same time.
const socket = createSocket({ type: 'udp4', recvBufferSize: 4e6 })
socket.on('message', (bytes) => {
  const decoded = decodePacket(bytes)
  if (decoded.kind === 'packet') onReply(decoded.packet)
})
await new Promise<void>((resolve) => socket.bind(68, '0.0.0.0', resolve))
socket.setBroadcast(true)

/** Sends the packet now, and again at the times of `triesAtMs`. */
function sendRepeatedly(client: Client, bytes: Uint8Array): void {
  new DataView(bytes.buffer, bytes.byteOffset).setUint32(4, client.xid)
  // The client has no address yet, so it asks for broadcast replies.
  bytes[10] = 0x80
  for (const timer of client.timers) clearTimeout(timer)
  client.timers = triesAtMs.map((atMs) =>
    setTimeout(() => socket.send(bytes, 67, '255.255.255.255'), atMs),
  )
  client.timers.push(setTimeout(() => finish(client, false), giveUpMs))
}

function start(): void {
  const number = first + started
  // The MAC addresses of a rack are not in sequence. Multiplying by an odd number scatters them without collisions.
  const spread = Math.imul(number, 0x9e3779b1)
  started += 1
  const mac = `02:00:${[24, 16, 8, 0]
    .map((shift) => ((spread >>> shift) & 0xff).toString(16).padStart(2, '0'))
    .join(':')}` as Mac
  const client: Client = { xid: number + 1, mac, state: 'discover', timers: [] }
  clients.set(client.xid, client)
  discover(client)
}

function discover(client: Client): void {
  client.state = 'discover'
  sendRepeatedly(client, request({ type: 'discover', client: biosRom, mac: client.mac }))
}

function onReply(packet: DhcpPacket): void {
  const client = clients.get(packet.xid)
  if (client === undefined) return
  const server = packet.options.get(option.serverIdentifier) ?? new Uint8Array()
  const address = formatIpv4(packet.yiaddr)
  if (packet.messageType === 'offer' && client.state === 'discover') {
    client.state = 'request'
    const extraOptions = [requestedIpOption(address), [option.serverIdentifier, server] as const]
    sendRepeatedly(
      client,
      request({ type: 'request', client: biosRom, mac: client.mac, extraOptions }),
    )
  } else if (packet.messageType === 'nak' && client.state === 'request') {
    // dnsmasq may offer one address to several clients.
    discover(client)
  } else if (packet.messageType === 'ack' && client.state === 'request') {
    if (addresses.has(address)) duplicates += 1
    addresses.add(address)
    lastAckMs = performance.now()
    finish(client, true)
  }
}

function finish(client: Client, hasAddress: boolean): void {
  if (client.state === 'done') return
  client.state = 'done'
  for (const timer of client.timers) clearTimeout(timer)
  finished += 1
  if (!hasAddress) withoutAddress += 1
  if (window !== undefined && started < count) start()
  if (finished < count) return
  const seconds = (lastAckMs - startMs) / 1000
  const result: ClientsResult = {
    clients: count,
    withoutAddress,
    duplicates,
    seconds,
    addresses: [...addresses],
  }
  process.stdout.write(`${JSON.stringify(result)}\n`)
  socket.close()
}

const startMs = performance.now()
for (let at = 0; at < Math.min(count, window ?? count); at += 1) {
  setTimeout(start, window === undefined ? (at * 1000) / count : 0)
}
