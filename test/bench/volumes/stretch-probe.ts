/**
 * A node loads this file through `NODE_OPTIONS`. While a client is connected to the socket, it measures the stretches
 * of the main thread. When the client has sent something, it responds with the longest one, in milliseconds.
 */
import { rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { StretchMeter } from '../schedule/stretch-meter.ts'

const socket = process.env['STRETCH_SOCKET']
// The programs that the node starts must not answer in its place.
delete process.env['NODE_OPTIONS']

if (socket !== undefined) {
  rmSync(socket, { force: true })
  const server = createServer((client) => {
    const meter = new StretchMeter()
    client.once('data', () => client.end(String(meter.takeLongestMs())))
    client.on('close', () => meter.stop()).on('error', () => {})
  })
  server.listen(socket).unref()
}
