/**
 * `node netboot-sender.ts ADDRESS COUNT SEED` sends COUNT damaged packets to port 67 (DHCP) and to
 * port 69 (TFTP).
 */
import { createSocket } from 'node:dgram'
import { setImmediate } from 'node:timers/promises'
import { SeededRandom } from '../support/random.ts'
import { dhcpSamples, mutateSample, tftpSamples } from './netboot.ts'

const [address = '127.0.0.1', count = '1000', seed = '1'] = process.argv.slice(2)
const random = new SeededRandom(Number(seed))
/** The number of packets sent back to back, small enough for the receive buffer. */
const burst = 16

const socket = createSocket('udp4')
await new Promise<void>((resolve) => socket.bind(0, resolve))
const send = (bytes: Uint8Array, port: number): Promise<unknown> =>
  new Promise((resolve) => socket.send(bytes, port, address, resolve))

for (let sent = 0; sent < Number(count); sent += burst) {
  const pendingSends = Array.from({ length: Math.min(burst, Number(count) - sent) }, () => [
    send(mutateSample(random, dhcpSamples), 67),
    send(mutateSample(random, tftpSamples), 69),
  ])
  await Promise.all(pendingSends.flat())
  await setImmediate()
}
socket.close()
process.stdout.write(`sent ${count} to each port\n`)
