/** Sends webhooks and mail to real servers. */
import { once } from 'node:events'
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

t.test('a webhook result says whether to retry, and omits the URL and the body', async (t) => {
  const { url, requests } = await startWebhook(t, [503, 429, 404, 302, 0, 204])
  const post = () =>
    notifier.post({ url: url.replace('//', '//user:p%40ss@'), body: { a: 1 }, id: 'x' })
  t.same(await post(), { kind: 'unavailable', reason: 'HTTP 503' })
  t.same(await post(), { kind: 'unavailable', reason: 'HTTP 429' })
  t.same(await post(), { kind: 'refused', reason: 'HTTP 404' })
  t.same(await post(), { kind: 'refused', reason: 'HTTP 302' })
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
  t.same(await notifier.mail(wrong, mail), { kind: 'refused', reason: 'SMTP 535 (EAUTH)' })
})

t.test('a mail server that does not listen is unavailable', async (t) => {
  t.same(await notifier.mail({ url: 'smtp://127.0.0.1:1' }, mail), {
    kind: 'unavailable',
    reason: 'ECONNREFUSED',
  })
})
