/**
 * For half an hour, sends 20 requests a second to shop.test, a third of them to `/cart`. Also receives alerts on port 9000,
 * where GET lists them.
 */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { Agent, get } from 'node:https'
import { json } from 'node:stream/consumers'
import type { alertmanagerPayload } from '../../../src/core/alerts/formats.ts'

export interface ReceivedAlert {
  readonly atMs: number
  /** `STATUS SEVERITY NAME: DESCRIPTION` */
  readonly text: string
}

const received: ReceivedAlert[] = []

async function answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
  if (request.method === 'POST') {
    const { alerts } = (await json(request)) as ReturnType<typeof alertmanagerPayload>
    for (const { status, labels, annotations } of alerts) {
      const text = `${status} ${labels.severity} ${labels.alertname}: ${annotations.description}`
      received.push({ atMs: Date.now(), text })
    }
  }
  response.end(JSON.stringify(received))
}

createServer((request, response) => void answer(request, response)).listen(9000)

const agent = new Agent({ keepAlive: true, rejectUnauthorized: false })
setInterval(() => {
  // A fixed order would fall into step with the proxy's round robin.
  const url = `https://shop.test/${Math.random() < 1 / 3 ? 'cart' : ''}`
  const options = { agent, signal: AbortSignal.timeout(10_000) }
  get(url, options, (response) => response.resume()).on('error', () => undefined)
}, 50)
setTimeout(() => process.exit(), 1_800_000)
