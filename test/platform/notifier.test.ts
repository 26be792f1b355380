/** Sends webhooks and mail to real servers. */
import { once } from 'node:events'
import { createServer as createHttpServer } from 'node:http'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import tls from 'node:tls'
import t from 'tap'
import { networkNotifier } from '../../src/platform/notifier.ts'
import { makeNode } from '../node/api/fixture.ts'
import { mailPassword, startMailServer, startWebhook } from '../support/alert-receivers.ts'

const notifier = networkNotifier()
const mail = {
  from: 'jangada@example.com',
  to: ['ops@example.com'],
  subject: 's',
  text: 't',
  id: '1',
}
const login = { username: 'jangada', password: mailPassword }

t.test('a webhook result says whether to retry, and masks the URL in the response', async (t) => {
  const { url, requests } = await startWebhook(t, [503, 429, 404, 302, 0, 204])
  const response = '/****/***********'
  const post = () =>
    notifier.post({ url: url.replace('//', '//user:p%40ss@'), body: { a: 1 }, id: 'x' })
  t.same(await post(), { kind: 'unavailable', reason: 'HTTP 503', response })
  t.same(await post(), { kind: 'unavailable', reason: 'HTTP 429', response })
  t.same(await post(), { kind: 'refused', reason: 'HTTP 404', response })
  t.same(await post(), { kind: 'refused', reason: 'HTTP 302', response })
  t.same(await post(), { kind: 'unavailable', reason: 'ECONNRESET' })
  t.same(await post(), { kind: 'accepted' })
  t.match(requests[5], {
    body: '{"a":1}',
    headers: {
      'content-type': 'application/json',
      'idempotency-key': 'x',
      authorization: `Basic ${btoa('user:p@ss')}`,
    },
  })
})

t.test('a refusal quotes one short line, even if the body is endless or stalls', async (t) => {
  const server = createHttpServer(({ url, headers }, response) => {
    response
      .writeHead(400)
      .write(`\u001b too\n large ${decodeURIComponent(url!)} ${headers.authorization}`)
    if (url!.includes('flood')) response.write('x'.repeat(100_000))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  const url = `http://ada:s3cr3t@127.0.0.1:${(server.address() as AddressInfo).port}/?t=s3%2Bcr3t`
  t.same(await notifier.post({ url, body: {}, id: 'x' }), {
    kind: 'refused',
    reason: 'HTTP 400',
    response: String.raw`\u001b too large /?t=******* Basic ****************`,
  })
  const flooded = await notifier.post({ url: `${url}&flood`, body: {}, id: 'x' })
  t.match(flooded, { reason: 'HTTP 400', response: /^.{200,210}…$/ })
})

t.test('a mail that misses one recipient does not count as delivered', async (t) => {
  const { url, messages } = await startMailServer(t, [], {
    onRcptTo: ({ address }, _session, done) =>
      done(address.startsWith('ops') ? null : new Error('unknown')),
  })
  t.same(await notifier.mail({ url }, { ...mail, to: [...mail.to, 'gone@example.com'] }), {
    kind: 'partial',
    reason: 'SMTP 550 for 1 of 2 recipients',
    response: '550 unknown',
  })
  t.same(messages[0]?.to, mail.to)
})

t.test('the connection is closed if the server never answers', async (t) => {
  const server = createServer()
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`
  const impatient = networkNotifier(500)
  const sends = [
    () => impatient.post({ url: `http://${address}/`, body: {}, id: 'x' }),
    () => impatient.mail({ url: `smtp://${address}` }, mail),
  ]
  for (const send of sends) {
    const sockets: Socket[] = []
    server.once('connection', (socket) => sockets.push(socket.resume()))
    t.same(await send(), { kind: 'unavailable', reason: 'no response in 0.5 s' })
    for (const socket of sockets) if (!socket.closed) await once(socket, 'close')
  }
})

t.test('a password is sent only over TLS, to a server with a valid certificate', async (t) => {
  const { files } = (await makeNode()).init
  const identity = { key: files.privateKeyPem, cert: files.certificatePem }
  const plain = await startMailServer(t, [], { disabledCommands: ['STARTTLS'] })
  const startTls = await startMailServer(t, [], identity)
  const implicitTls = await startMailServer(t, [], { ...identity, secure: true })
  const untrusted = /^the server's certificate is not valid$/
  for (const [{ url, passwords }, reason] of [
    [plain, /ETLS/],
    [startTls, untrusted],
    [implicitTls, untrusted],
  ] as const) {
    t.match(await notifier.mail({ url, login }, mail), { reason })
    t.same(passwords, [])
  }
  for (const { url } of [plain, startTls]) {
    t.same(
      await notifier.mail({ url }, mail),
      { kind: 'accepted' },
      'a relay without a login needs no certificate',
    )
  }
  const trusted = tls.getCACertificates()
  t.teardown(() => tls.setDefaultCACertificates(trusted))
  tls.setDefaultCACertificates([files.caCertificatePem])
  for (const { url, messages } of [startTls, implicitTls]) {
    t.same(await notifier.mail({ url, login }, mail), { kind: 'accepted' })
    const text = /^Message-ID: <1@jangada\.invalid>/m
    t.match(messages.at(-1), { to: mail.to, isSecure: true, text })
  }
  const wrong = { url: startTls.url, login: { ...login, password: 'other' } }
  t.same(await notifier.mail(wrong, mail), {
    kind: 'refused',
    reason: 'SMTP 535 (EAUTH)',
    response: '535 ***** is wrong',
  })
})

t.test('a mail server that does not listen is unavailable', async (t) => {
  t.same(await notifier.mail({ url: 'smtp://127.0.0.1:1' }, mail), {
    kind: 'unavailable',
    reason: 'ECONNREFUSED',
  })
})
