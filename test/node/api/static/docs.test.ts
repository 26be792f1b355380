import { gunzipSync, zstdCompressSync } from 'node:zlib'
import t, { type Test } from 'tap'
import { get } from 'node:http'
import { buffer } from 'node:stream/consumers'
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import { openListener } from '../../../../src/platform/http/server.ts'
import { embeddedStaticFiles } from '../../../../src/platform/static-files.ts'
import { makeNode, silentLog } from '../fixture.ts'

const pages = ['index.html', 'units.html', 'decisions/index.html']

/** Starts a node that serves `pages`. Each page contains its own path. `reads` lists the assets that the node read. */
async function serve(t: Test) {
  const reads: string[] = []
  const content = pages.join('')
  const index = pages.map((page) => {
    const start = content.indexOf(page)
    return [page, { type: 'text/html', digest: `of-${page}`, start, end: start + page.length }]
  })
  const staticFiles = embeddedStaticFiles((name) => {
    reads.push(name)
    return name === 'static/docs/index.json'
      ? utf8(JSON.stringify(Object.fromEntries(index)))
      : zstdCompressSync(content)
  })
  const { api } = await makeNode({ staticFiles })
  const listener = await openListener(api, { kind: 'plain', host: '127.0.0.1', port: 0 }, silentLog)
  t.teardown(() => listener.close())
  async function ask(path: string, headers: Record<string, string> = {}) {
    const request = get({ host: '127.0.0.1', port: listener.port, path, headers, agent: false })
    const [response] = (await once(request, 'response')) as [IncomingMessage]
    const body = await buffer(response)
    return { status: response.statusCode, headers: response.headers, body, text: String(body) }
  }
  return { ask, reads }
}

t.test(
  'a node reads the site only when a client asks for a page, and unpacks it once',
  async (t) => {
    const { ask, reads } = await serve(t)
    t.same(reads, [])
    for (const _ of [1, 2]) t.equal((await ask('/docs/units.html')).text, 'units.html')
    t.same(reads, ['static/docs/index.json', 'static/docs/content.zst'])
  },
)

t.test('short URLs lead to their pages, and no URL leads out of the site', async (t) => {
  const { ask } = await serve(t)
  t.match(await ask('/docs'), { status: 302, headers: { location: '/docs/' } })
  t.equal((await ask('/docs/')).text, 'index.html')
  t.equal((await ask('/docs/units?q=1')).text, 'units.html')
  t.equal((await ask('/docs/decisions/')).text, 'decisions/index.html')
  for (const path of ['nosuch', '../../main.cjs', '..%2Findex.json', 'index.json', '__proto__']) {
    t.match(await ask(`/docs/${path}`), { status: 404, text: /lists all pages/ }, path)
  }
})

t.test('a browser gets a compressed page, and 304 if its copy is current', async (t) => {
  const { ask } = await serve(t)
  const { headers, body } = await ask('/docs/', { 'accept-encoding': 'br, gzip;q=0.5' })
  t.match(headers, { 'content-encoding': 'gzip', 'content-security-policy': "default-src 'none'" })
  t.equal(String(gunzipSync(body)), 'index.html')
  t.equal((await ask('/docs/', { 'accept-encoding': 'gzip; q=0' })).text, 'index.html')
  const known = { 'if-none-match': headers.etag ?? '' }
  t.has(await ask('/docs/', known), { status: 304, text: '' })
  t.equal((await ask('/docs/units', known)).status, 200)
})
