/**
 * The bug: in a handshake, a node parsed and verified every certificate that a stranger sent, on the thread that also
 * runs Raft. The chains here are valid, and only padded with copies of the CA's certificate.
 */
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { connect, createServer } from 'node:tls'
import t, { type Test } from 'tap'
import { openListener } from '../../../src/platform/http/server.ts'
import { chainBytesMax, enableChainLimits } from '../../../src/platform/tls/chain-limits.ts'
import { TlsIdentity } from '../../../src/platform/tls/identity.ts'
import { tlsStreams } from '../../../src/platform/tls/streams.ts'
import { listeningNode } from '../../node/api/etcd/listening-node.ts'
import { makeNode, silentLog } from '../../node/api/fixture.ts'

enableChainLimits(t.testdir())
const node = await makeNode()
const { files } = node.init

/** A certificate of the CA has more than 300 bytes. */
const credentials = (copies: number) => ({
  key: files.privateKeyPem,
  cert: [files.certificatePem, ...Array<string>(copies).fill(files.caCertificatePem)].join('\n'),
})
const usual = credentials(6)
const padded = credentials(Math.ceil(chainBytesMax / 300))

/** Whether the server completes the handshake. With TLS 1.3, the client learns that from the server's next message. */
function isAccepted(port: number, options: object): Promise<boolean> {
  const socket = connect({ host: '127.0.0.1', port, rejectUnauthorized: false, ...options })
  return new Promise<boolean>((resolve) => {
    socket.once('session', () => resolve(true)).on('error', () => resolve(false))
    socket.once('close', () => resolve(false)).resume()
  }).finally(() => socket.destroy())
}

/** A client learns the server's signature algorithms only from that request. */
async function asksForCertificate(port: number): Promise<boolean> {
  const socket = connect({ host: '127.0.0.1', port, rejectUnauthorized: false, ...usual })
  await once(socket, 'secureConnect')
  const algorithms = socket.getSharedSigalgs()
  socket.destroy()
  return algorithms.length > 0
}

async function checkPort(t: Test, port: number): Promise<void> {
  t.ok(await asksForCertificate(port))
  t.ok(await isAccepted(port, usual))
  t.notOk(await isAccepted(port, padded))
}

t.test('the port of the API refuses a long chain, also with a renewed certificate', async (t) => {
  const address = { kind: 'tls', host: '127.0.0.1', port: 0, identity: files } as const
  const listener = await openListener(node.api, address, silentLog)
  t.teardown(() => listener.close())
  await checkPort(t, listener.port!)
  listener.replaceIdentity(files)
  await checkPort(t, listener.port!)
})

t.test("etcd's port asks for no certificate, so it reads no chain", async (t) => {
  t.notOk(await asksForCertificate((await listeningNode(t, 'tls')).port))
})

t.test('the peer port refuses a long chain', async (t) => {
  const streams = tlsStreams({ identity: files, keyStatusOf: () => 'refused' })
  const listener = await streams.listen({ host: '127.0.0.1', port: 0 }, () => undefined)
  t.teardown(() => listener.close())
  await checkPort(t, listener.port)
})

t.test('a node that connects to a stranger refuses a long chain', async (t) => {
  const server = createServer(padded).listen(0, '127.0.0.1')
  t.teardown(() => void server.close())
  await once(server, 'listening')
  const { clientContext: secureContext } = new TlsIdentity(files)
  t.notOk(await isAccepted((server.address() as AddressInfo).port, { secureContext }))
})
