/**
 * A shop for `site-health`. Every page asks the service `db`, and is a 500 without it. So is `/cart` in a version whose name
 * begins with `broken`. `/alive` asks nothing.
 *
 *     node health-app.ts VERSION
 */
import { createServer, get, type IncomingMessage, type ServerResponse } from 'node:http'

const [version = ''] = process.argv.slice(2)

const hasDatabase = (): Promise<boolean> =>
  new Promise((resolve) => {
    const options = { agent: false, signal: AbortSignal.timeout(3000) }
    get('http://db/', options, (response) => resolve(Boolean(response.resume()))).on('error', () =>
      resolve(false),
    )
  })

async function answer({ url }: IncomingMessage, response: ServerResponse): Promise<void> {
  const isBroken = url === '/cart' && version.startsWith('broken')
  const works = url === '/alive' || (!isBroken && (await hasDatabase()))
  response.writeHead(works ? 200 : 500).end(version)
}

const server = createServer((request, response) => void answer(request, response))
// Like a real application, it takes a moment to start.
setTimeout(() => server.listen(8000), version === 'slow' ? 4000 : 0)
process.on('SIGTERM', () => server.close())
