/**
 * TLS handshakes, including those with clients other than Jangada. Simulated streams have no handshakes, so these
 * tests use real connections.
 */
import { once } from 'node:events'
import { type Socket, connect as tcpConnect } from 'node:net'
import { connect as tlsConnect, type ConnectionOptions, type TLSSocket } from 'node:tls'
import t, { type Test } from 'tap'
import { fromUtf8, utf8 } from '../../../src/base/encoding/bytes.ts'
import { nodeCrypto } from '../../../src/platform/crypto/crypto.ts'
import { tlsStreams, type StreamRefusal } from '../../../src/platform/tls/streams.ts'
import type {
  KeyStatus,
  PeerIdentity,
  Stream,
  StreamHandlers,
} from '../../../src/ports/network/streams.ts'
import { silentServer } from '../silent-server.ts'
import { makeTestCluster, type TestIdentity } from '../crypto/test-identities.ts'

const crypto = nodeCrypto()
const cluster = await makeTestCluster(crypto, 'c'.repeat(32))
/** The first byte that a listener sends to a client. */
const acceptedByte = 'A'
const wrongClusterByte = 'W'
const unknownKeyByte = 'K'
const ignoringHandlers: StreamHandlers = {
  onData: () => undefined,
  onDrain: () => undefined,
  onClose: () => undefined,
}

async function startListener(
  t: Test,
  keyStatusOf: (peer: PeerIdentity) => KeyStatus = () => 'unknown',
) {
  const identity = await cluster.machine('1'.repeat(32))
  const refusals: StreamRefusal[] = []
  const limits: unknown[] = []
  const streams = tlsStreams({
    identity,
    keyStatusOf,
    onRefused: (refusal) => refusals.push(refusal),
    onLimit: (...limit) => limits.push(limit),
  })
  const accepted: Stream[] = []
  const listener = await streams.listen({ host: '127.0.0.1', port: 0 }, (stream) => {
    accepted.push(stream)
    stream.handlers = { ...ignoringHandlers, onData: (bytes) => stream.write(bytes) }
  })
  t.teardown(async () => {
    for (const stream of accepted) stream.close()
    await listener.close()
  })
  return { streams, refusals, limits, accepted, port: listener.port, identity }
}

/**
 * Connects a client. Resolves to the first byte from the listener, or to how the connection ended.
 */
function firstResponse(port: number, options: ConnectionOptions): Promise<string> {
  return new Promise((resolve) => {
    const socket = tlsConnect({
      host: '127.0.0.1',
      port,
      rejectUnauthorized: false,
      ALPNProtocols: ['jangada-peer/1'],
      ...options,
    })
    socket.once('data', (bytes: Uint8Array) => {
      resolve(fromUtf8(bytes))
      socket.destroy()
    })
    socket.once('error', () => resolve('error'))
    socket.once('close', () => resolve('closed'))
  })
}

const clientOptions = (identity: TestIdentity): ConnectionOptions => ({
  key: identity.privateKeyPem,
  cert: identity.certificatePem,
})

t.test('a client without a certificate, or with an older TLS, is refused', async (t) => {
  const server = await startListener(t)
  const machine = await cluster.machine('2'.repeat(32))
  t.equal(await firstResponse(server.port, {}), wrongClusterByte, 'no certificate')
  t.equal(
    await firstResponse(server.port, { ...clientOptions(machine), maxVersion: 'TLSv1.2' }),
    'error',
  )
  t.equal(
    await firstResponse(server.port, { ...clientOptions(machine), ALPNProtocols: ['http/1.1'] }),
    'error',
  )
  t.equal(
    await firstResponse(server.port, clientOptions(machine)),
    acceptedByte,
    'a machine of the cluster is accepted',
  )
  t.equal(server.accepted.length, 1)
  t.match(server.refusals, [{ code: 'JGD_WRONG_CLUSTER', remoteAddress: '127.0.0.1' }])
})

t.test('a client may not present the CA certificate, or one signed by a machine', async (t) => {
  const server = await startListener(t)
  const { key, certificatePem } = cluster.ca
  t.equal(
    await firstResponse(server.port, { key: key.privateKeyPem, cert: certificatePem }),
    wrongClusterByte,
  )
  const leaf = await cluster.machine('3'.repeat(32))
  const child = await crypto.generateKey()
  const grandchild = await crypto.issueCertificate(
    { key: await crypto.importKey(leaf.privateKeyPem), certificatePem: leaf.certificatePem },
    {
      clusterId: leaf.clusterId,
      machineId: '4'.repeat(32),
      roleCeiling: 'worker',
      publicKeySpki: child.publicKeySpki,
      notBeforeMs: Date.UTC(2026, 0, 1),
      notAfterMs: Date.UTC(2046, 0, 1),
      alternativeNames: [],
    },
  )
  const cert = grandchild + leaf.certificatePem
  t.equal(await firstResponse(server.port, { key: child.privateKeyPem, cert }), wrongClusterByte)
  t.equal(server.accepted.length, 0)
})

t.test('the CA is checked only for a key that the records do not list yet', async (t) => {
  // The same cluster id with another CA: the server trusts only the CA of `cluster`.
  const previous = await makeTestCluster(crypto, 'c'.repeat(32))
  const member = await previous.machine('2'.repeat(32))
  const attacker = await previous.machine('2'.repeat(32))
  const records = { areOld: false }
  const server = await startListener(t, ({ machineId, keyHash }) => {
    if (machineId === member.machineId && keyHash === member.keyHash) return 'listed'
    return records.areOld ? 'unknown' : 'refused'
  })
  t.equal(
    await firstResponse(server.port, clientOptions(member)),
    acceptedByte,
    'a key in the records is accepted',
  )
  t.equal(
    await firstResponse(server.port, clientOptions(attacker)),
    unknownKeyByte,
    'another key for the same machine is refused while the records are up to date',
  )
  records.areOld = true
  t.equal(
    await firstResponse(server.port, clientOptions(attacker)),
    wrongClusterByte,
    'the records may lack the key, so the CA decides',
  )
  const unknown = await cluster.machine('3'.repeat(32))
  t.equal(
    await firstResponse(server.port, clientOptions(unknown)),
    acceptedByte,
    'an unknown key with a certificate from the CA is accepted, because its machine may have just joined',
  )
  const borrowed = {
    ...clientOptions(attacker),
    cert: attacker.certificatePem + member.certificatePem,
  }
  t.equal(
    await firstResponse(server.port, borrowed),
    wrongClusterByte,
    'appending a listed certificate to the chain does not vouch for the key',
  )
})

t.test('an expired certificate does not lock its machine out', async (t) => {
  const server = await startListener(t)
  const expired = { notBeforeMs: Date.UTC(2020, 0, 1), notAfterMs: Date.UTC(2020, 3, 1) }
  const identity = await cluster.machine('5'.repeat(32), expired)
  const client = tlsStreams({ identity, keyStatusOf: () => 'unknown' })
  const address = { host: '127.0.0.1', port: server.port }
  const stream = await client.connect(address, { timeoutMs: 60_000, handlers: ignoringHandlers })
  t.equal(stream.peer.machineId, server.identity.machineId)
  stream.close()
})

t.test('no session is resumed: each connection proves its key', async (t) => {
  const server = await startListener(t)
  const identity = await cluster.machine('6'.repeat(32))
  const sessions: Buffer[] = []
  const connectAgain = (session: Buffer | undefined): Promise<boolean> =>
    new Promise((resolve, reject) => {
      const socket: TLSSocket = tlsConnect({
        host: '127.0.0.1',
        port: server.port,
        rejectUnauthorized: false,
        ALPNProtocols: ['jangada-peer/1'],
        ...clientOptions(identity),
        ...(session === undefined ? {} : { session }),
      })
      socket.on('session', (offered: Buffer) => sessions.push(offered))
      socket.on('error', reject)
      let text = ''
      socket.on('data', (bytes: Uint8Array) => {
        text += fromUtf8(bytes)
        if (text === acceptedByte) socket.write(utf8('echo'))
        if (text !== `${acceptedByte}echo`) return
        resolve(socket.isSessionReused())
        socket.destroy()
      })
    })
  t.equal(await connectAgain(undefined), false)
  t.equal(await connectAgain(sessions.at(-1)), false)
  t.equal(server.accepted.length, 2)
})

t.test('a connection attempt ends when its local address is removed', async (t) => {
  const identity = await cluster.machine('7'.repeat(32))
  const client = tlsStreams({ identity, keyStatusOf: () => 'unknown' })
  const server = await silentServer(t)
  const opening = client.connect(server, { timeoutMs: 60_000, handlers: ignoringHandlers })
  await server.firstConnection
  client.closeUnlessLocalAddressIn(new Set(['127.0.0.1']))
  client.closeUnlessLocalAddressIn(new Set(['10.77.0.101']))
  await t.rejects(opening, { message: 'this machine no longer has the address 127.0.0.1' })
})

t.test('invalid bytes end only their own connection', async (t) => {
  const server = await startListener(t)
  for (const invalidBytes of [
    'GET / HTTP/1.1\r\n\r\n',
    '\x16\x03\x01\xff\xff',
    '\0'.repeat(5000),
  ]) {
    await new Promise<void>((resolve) => {
      const socket = tcpConnect(server.port, '127.0.0.1', () => socket.end(invalidBytes, 'latin1'))
      socket.on('error', () => undefined)
      socket.on('close', () => resolve())
      socket.resume()
    })
  }
  t.equal(
    await firstResponse(server.port, clientOptions(await cluster.machine('7'.repeat(32)))),
    acceptedByte,
  )
})

t.test('idle connections of one address do not keep machines out', async (t) => {
  const server = await startListener(t)
  const idle: Socket[] = []
  for (let count = 0; count < 200; count += 1) {
    const socket = tcpConnect({ host: '127.0.0.1', port: server.port, localAddress: '127.0.0.2' })
    t.teardown(() => socket.destroy())
    socket.on('error', () => undefined).resume()
    await once(socket, 'connect')
    idle.push(socket)
  }
  const machine = clientOptions(await cluster.machine('9'.repeat(32)))
  t.equal(await firstResponse(server.port, machine), acceptedByte)
  t.ok(server.limits.length > 0)
  t.match(server.limits[0], ['connections', '127.0.0.2'])
  t.ok(idle.filter(({ closed }) => !closed).length < 200, 'some idle connections were closed')
})

t.test('a machine that opens too many connections loses the oldest one', async (t) => {
  const server = await startListener(t)
  const identity = await cluster.machine('a'.repeat(32))
  const client = tlsStreams({ identity, keyStatusOf: () => 'unknown' })
  t.teardown(() => client.close())
  const closed: number[] = []
  const firstClosed = Promise.withResolvers<void>()
  // One connection more than the limit for a machine.
  for (let number = 0; number < 65; number += 1) {
    const onClose = (): void => {
      closed.push(number)
      firstClosed.resolve()
    }
    await client.connect(
      { host: '127.0.0.1', port: server.port },
      { timeoutMs: 60_000, handlers: { ...ignoringHandlers, onClose } },
    )
  }
  await firstClosed.promise
  t.same(closed, [0])
})

t.test('an unreadable CA is reported as damage to the state directory', async (t) => {
  const identity = await cluster.machine('8'.repeat(32))
  const make = () =>
    tlsStreams({
      identity: { ...identity, caCertificatePem: 'torn' },
      keyStatusOf: () => 'unknown',
    })
  t.throws(make, { code: 'JGD_STATE_DIR' })
})

t.test('shutting down closes open streams and aborts connection attempts', async (t) => {
  const server = await startListener(t)
  const silent = await silentServer(t)
  const identity = await cluster.machine('6'.repeat(32))
  const client = tlsStreams({ identity, keyStatusOf: () => 'unknown' })
  const closed = Promise.withResolvers<void>()
  const handlers = { ...ignoringHandlers, onClose: () => closed.resolve() }
  const timeoutMs = 60_000
  await client.connect({ host: '127.0.0.1', port: server.port }, { timeoutMs, handlers })
  const opening = client.connect(silent, { timeoutMs, handlers: ignoringHandlers })
  await silent.firstConnection
  client.close()
  const error: unknown = await opening.catch((reason: unknown) => reason)
  t.match(error, { reason: 'closed' })
  await closed.promise
})
