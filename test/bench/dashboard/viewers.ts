/**
 * `node viewers.ts ORIGIN TOKEN COUNT URL…` opens the connections of many dashboards, without running a browser for
 * each. It prints `open` when every connection has received its first view. When its standard input ends, it prints the
 * number of `delta` events received.
 */
import { once } from 'node:events'
import http from 'node:http'
import https from 'node:https'
import { pagePaths } from '../../../src/node/api/dashboard/views.ts'

const [origin = '', token = '', count = '', ...pages] = process.argv.slice(2)
const options = { headers: { authorization: `Bearer ${token}` }, rejectUnauthorized: false }
let deltas = 0

function open(path: string): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const client = origin.startsWith('https') ? https : http
    const request = client.get(`${origin}${path}`, options, (response) => {
      if (response.statusCode !== 200) reject(new Error(`${path}: ${response.statusCode}`))
      response.on('data', (chunk: Buffer) => {
        deltas += chunk.toString().split('event: delta').length - 1
        resolve(undefined)
      })
    })
    request.on('error', reject)
  })
}

for (let at = 0; at < Number(count); at += 1) {
  const { pathname, searchParams } = new URL(pages[at % pages.length] ?? '', origin)
  const [view] = Object.entries(pagePaths).find(([, path]) => path === pathname) ?? []
  await open(`/live?view=${view}&${searchParams.toString()}`)
  // The page of a unit also follows its log.
  const unit = view === 'unit' ? searchParams.get('name')?.replace('@.', '@*.') : undefined
  if (unit !== undefined) await open(`/v1/logs?unit=${unit}&follow=true&tail=100`)
}
process.stdout.write('open\n')
await once(process.stdin.resume(), 'end')
process.stdout.write(`${deltas}\n`, () => process.exit())
