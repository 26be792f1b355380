/**
 * `node steady-requests.ts RATE STOP_FILE URL…` sends RATE requests per second until STOP_FILE exists. It uses the
 * URLs in turn, and a new connection for each request. While it runs, `STOP_FILE.responses` holds the number of
 * distinct response bodies. At the end it prints a `RequestsReport` as JSON.
 */
import { existsSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'

export interface RequestsReport {
  readonly sent: number
  /** The number of responses, by body. */
  readonly responses: Readonly<Record<string, number>>
  /** `sentMs` is on the wall clock. */
  readonly failures: readonly {
    readonly url: string
    readonly sentMs: number
    readonly cause: string
  }[]
}

const requestsMax = 100_000
const durationMsMax = 900_000
/** The timeout is long because a busy computer delays responses without losing them. */
const timeoutMs = 20_000

const [rate = '', stopFile = '', ...urls] = process.argv.slice(2)
const responses: Record<string, number> = {}
const failures: RequestsReport['failures'][number][] = []

async function request(url: string): Promise<void> {
  const sentMs = Date.now()
  try {
    const body = await new Promise<string>((resolve, reject) => {
      get(url, { agent: false, signal: AbortSignal.timeout(timeoutMs) }, (response) => {
        if (response.statusCode === 200) resolve(text(response))
        else reject(new Error(`status ${response.resume().statusCode}`))
      }).on('error', reject)
    })
    const count = (responses[body.trim()] ?? 0) + 1
    responses[body.trim()] = count
    if (count === 1) writeFileSync(`${stopFile}.responses`, String(Object.keys(responses).length))
  } catch (error) {
    failures.push({ url, sentMs, cause: String(error) })
  }
}

const requests: Promise<void>[] = []
const startMs = performance.now()
while (
  !existsSync(stopFile) &&
  requests.length < requestsMax &&
  performance.now() - startMs < durationMsMax
) {
  requests.push(request(urls[requests.length % urls.length] ?? ''))
  await sleep(Math.max(0, startMs + (requests.length * 1000) / Number(rate) - performance.now()))
}
await Promise.all(requests)
process.stdout.write(
  JSON.stringify({ sent: requests.length, responses, failures } satisfies RequestsReport),
)
