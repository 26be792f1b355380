/**
 * Floods one UDP port of a node. `node datagrams.ts HOST PORT SECONDS` runs as a separate process, in a network
 * namespace of the rack. Each datagram is an ordinary request for that port, padded with zeros to one of several sizes.
 * The script prints the number of responses, and the rate that it reached, as JSON.
 */
import { createSocket } from 'node:dgram'
import { setTimeout as pause } from 'node:timers/promises'
import dns from 'dns-packet'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { nameServerPort } from '../../../src/base/network/overlay.ts'
import { bootServerPort, serverPort } from '../../../src/core/netboot/dhcp/reply.ts'
import { ovmf, request } from '../../core/netboot/clients.ts'
import { datagramsPerSecond } from './load-request.ts'

/** In bytes. 0 leaves the request as it is, and 65,507 is the most that UDP over IPv4 can carry. */
const sizes = [0, 512, 0, 1472, 0, 4096, 512, 16_384, 1472, 65_507]

const [host = '', ...numbers] = process.argv.slice(2)
const [port = 0, seconds = 0] = numbers.map(Number)

const requests: Readonly<Record<number, Uint8Array>> = {
  [serverPort]: request({ type: 'discover', client: ovmf }),
  [bootServerPort]: request({ type: 'request', client: ovmf }),
  69: utf8('\0\x01undionly.kpxe\0octet\0'),
  [nameServerPort]: dns.encode({ type: 'query', questions: [{ type: 'A', name: 'web' }] }),
}
const message = requests[port] ?? utf8(`jangada-call 1 ${'0'.repeat(32)} ${'0'.repeat(32)}`)
const datagrams = sizes.map((size) => Buffer.concat([message], Math.max(size, message.length)))

let responses = 0
const socket = createSocket('udp4').on('message', () => (responses += 1))
// DHCP servers answer only packets from the port of DHCP clients.
socket.bind(port === serverPort || port === bootServerPort ? 68 : 0)
const startMs = performance.now()
for (let sent = 0; sent < seconds * datagramsPerSecond; sent += 1) {
  const earlyMs = startMs + (sent / datagramsPerSecond) * 1000 - performance.now()
  if (earlyMs >= 1) await pause(earlyMs)
  await new Promise((resolve) => socket.send(datagrams[sent % sizes.length]!, port, host, resolve))
}
socket.close()
console.log(
  JSON.stringify({
    responses,
    perSecond: (seconds * datagramsPerSecond * 1000) / (performance.now() - startMs),
  }),
)
