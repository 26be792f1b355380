/** The URL reader against a real HTTP server on loopback. */
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import t, { type Test } from 'tap'
import { networkUrlReader } from '../../../src/platform/http/url-reader.ts'

async function serve(t: Test, listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => server.close().closeAllConnections())
  return `localhost:${(server.address() as AddressInfo).port}`
}

const reader = networkUrlReader()

t.test('a password in the URL is sent as basic authentication', async (t) => {
  const host = await serve(t, ({ url, headers }, response) =>
    response.end(`${url} ${headers.authorization}`),
  )
  t.same(await reader.read(`http://ann:secret@${host}/queue?name=a`), {
    kind: 'body',
    text: `/queue?name=a Basic ${btoa('ann:secret')}`,
  })
})

t.test('a redirect is not followed', async (t) => {
  const host = await serve(t, ({ url }, response) =>
    url === '/' ? response.writeHead(302, { location: '/other' }).end() : response.end('1'),
  )
  t.same(await reader.read(`http://${host}/`), { kind: 'failed', reason: 'HTTP 302' })
})

t.test('a large body is refused before it ends', async (t) => {
  const host = await serve(t, (_, response) => response.write('1'.repeat(100_000)))
  t.match(await reader.read(`http://${host}/`), { reason: /more than 65536 bytes/ })
})

t.test('an incomplete body is a failure, even if it looks like a number', async (t) => {
  const host = await serve(t, ({ url, socket }) => {
    if (url === '/cut') socket.end('HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n1')
    else socket.write('HTTP/1.0 200 OK\r\n\r\n1')
  })
  t.same(await reader.read(`http://${host}/cut`), { kind: 'failed', reason: 'ECONNRESET' })
  t.match(await networkUrlReader(200).read(`http://${host}/slow`), {
    reason: 'no response in 0.2 s',
  })
})

t.test('a request fails instead of hanging if the server switches protocols', async (t) => {
  const upgrade = 'HTTP/1.1 101 Switching\r\nConnection: upgrade\r\nUpgrade: other\r\n\r\n'
  const host = await serve(t, ({ socket }) => socket.write(upgrade))
  t.match(await reader.read(`http://${host}/`), { kind: 'failed' })
})

t.test('a failure does not quote the URL', async (t) => {
  const result = await reader.read('http://ann:secret@127.0.0.1:1/secret')
  t.same(result, { kind: 'failed', reason: 'ECONNREFUSED' })
})
