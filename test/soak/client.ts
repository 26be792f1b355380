/**
 * Runs outside the cluster. Sends two numbered rows a second to the shop, and receives alerts on port 9000.
 *
 *     node client.ts HISTORY_FILE
 */
import { once } from 'node:events'
import { createServer, type IncomingMessage } from 'node:http'
import { Agent, request } from 'node:https'
import { json } from 'node:stream/consumers'
import { setInterval } from 'node:timers/promises'
import type { alertmanagerPayload } from '../../src/core/alerts/formats.ts'
import { append } from './history.ts'

const file = process.argv[2]!
const agent = new Agent({ keepAlive: true })

async function write(row: number): Promise<void> {
  const fact = { kind: 'write', sinceMs: Date.now(), row } as const
  const sent = request(`https://shop.example.com/rows/${row}`, {
    method: 'POST',
    // Every tenth request opens a new connection.
    agent: row % 10 !== 0 && agent,
    rejectUnauthorized: false,
    signal: AbortSignal.timeout(5000),
  })
  try {
    sent.on('error', () => undefined).end()
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    const { statusCode } = response.resume()
    append(file, statusCode === 201 ? fact : { ...fact, error: String(statusCode) })
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    append(file, {
      ...fact,
      error: `${code} on a ${sent.reusedSocket ? 'kept' : 'new'} connection`,
    })
  }
}

async function receive(notification: IncomingMessage): Promise<void> {
  const { alerts } = (await json(notification)) as ReturnType<typeof alertmanagerPayload>
  for (const { status, labels, annotations, startsAt, fingerprint } of alerts)
    append(file, {
      kind: 'alert',
      sinceMs: Date.parse(startsAt),
      id: fingerprint,
      rule: labels['alertname']!,
      isFiring: status === 'firing',
      isCritical: labels['severity'] === 'critical',
      machine: labels['machine'],
      text: annotations.description,
    })
}

createServer((notification, response) => {
  receive(notification).then(
    () => response.end(),
    () => response.destroy(),
  )
}).listen(9000)

let row = 0
for await (const step of setInterval(500, 1)) {
  row += step
  void write(row)
}
