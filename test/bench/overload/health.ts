/**
 * Requests `/health` of a node at an even rate, each time on a new connection, as a load balancer does. This
 * runs as a process of its own: `node health.ts HOST LOCAL_ADDRESS SECONDS`. Prints a JSON array with each request's
 * latency in milliseconds, or the reason why it failed.
 */
import { get } from 'node:http'
import { setTimeout as pause } from 'node:timers/promises'
import { ports } from './load-request.ts'

const everyMs = 100
const timeoutMs = 2000

const [host = '', localAddress = '', seconds = ''] = process.argv.slice(2)

function requestHealth(): Promise<number | string> {
  const startMs = performance.now()
  return new Promise((resolve) => {
    const options = { host, port: ports.plain, path: '/health', localAddress, agent: false }
    const request = get({ ...options, timeout: timeoutMs }, (response) => {
      response.resume()
      response.once('end', () => {
        const { statusCode } = response
        resolve(statusCode === 200 ? performance.now() - startMs : `status ${statusCode}`)
      })
    })
    request.once('timeout', () => request.destroy(new Error('timeout')))
    request.on('error', ({ message }) => resolve(message))
  })
}

const responses: Promise<number | string>[] = []
const startMs = performance.now()
for (let count = 0; count < (Number(seconds) * 1000) / everyMs; count += 1) {
  await pause(Math.max(0, startMs + count * everyMs - performance.now()))
  responses.push(requestHealth())
}
process.stdout.write(`${JSON.stringify(await Promise.all(responses))}\n`, () => process.exit())
