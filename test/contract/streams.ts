/** Tests that every implementation of `ports/Streams` must pass. */
import type { Test } from 'tap'
import { concat, fromUtf8, utf8 } from '../../src/base/encoding/bytes.ts'
import type { PeerStreams, Stream, StreamHandlers } from '../../src/ports/network/streams.ts'

/** One machine with an identity. `streams` is the implementation under test: real or simulated. */
export interface StreamsMachine {
  readonly streams: PeerStreams
  /** The address at which other machines reach this machine. */
  readonly host: string
  readonly machineId: string
  readonly keyHash: string
  /** The hashes of keys that this machine refuses. */
  readonly refusedKeys: Set<string>
  /** Gives the same machine a new key and certificate, used from the next handshake on. */
  renew(): Promise<{ keyHash: string }>
}

export interface StreamsFixture {
  /**
   * `ours`: a machine with a certificate of the cluster. `foreign`: a machine with a certificate of
   * another cluster's CA.
   */
  machine(identity: 'ours' | 'foreign'): Promise<StreamsMachine>
  /** `slow` if the silent address accepts connections, and `timeout` if its machine is off. */
  readonly silenceReason: 'slow' | 'timeout'
  /** An address that never answers. */
  silentAddress(): Promise<{ host: string; port: number }>
  /**
   * Resolves like `promise`. With simulated streams, it also advances the simulated time until
   * then.
   */
  run<T>(promise: Promise<T>): Promise<T>
}

const timeoutMs = 30_000
const ignoringHandlers: StreamHandlers = {
  onData: () => undefined,
  onDrain: () => undefined,
  onClose: () => undefined,
}

/** Handlers that collect what arrives, and let a test wait for a condition. */
class Collector implements StreamHandlers {
  readonly parts: Uint8Array[] = []
  closes: (Error | undefined)[] = []
  drains = 0
  #conditions: { readonly holds: () => boolean; readonly resolve: () => void }[] = []

  get text(): string {
    return fromUtf8(concat(this.parts))
  }

  get bytes(): number {
    return this.parts.reduce((sum, part) => sum + part.length, 0)
  }

  until(holds: () => boolean): Promise<void> {
    return new Promise((resolve) => {
      if (holds()) resolve()
      else this.#conditions.push({ holds, resolve })
    })
  }

  onData(bytes: Uint8Array): void {
    this.parts.push(bytes.slice())
    this.#checkConditions()
  }

  onDrain(): void {
    this.drains += 1
    this.#checkConditions()
  }

  onClose(cause: Error | undefined): void {
    this.closes.push(cause)
    this.#checkConditions()
  }

  #checkConditions(): void {
    for (const { holds, resolve } of this.#conditions) if (holds()) resolve()
    this.#conditions = this.#conditions.filter(({ holds }) => !holds())
  }
}

interface Pair {
  readonly server: StreamsMachine
  readonly client: StreamsMachine
  readonly clientStream: Stream
  readonly serverStream: Stream
  readonly clientHandlers: Collector
  readonly serverHandlers: Collector
}

async function connectPair(t: Test, fixture: StreamsFixture): Promise<Pair> {
  const server = await fixture.machine('ours')
  const client = await fixture.machine('ours')
  const serverHandlers = new Collector()
  let serverStream: Stream | undefined
  const listener = await server.streams.listen({ host: server.host, port: 0 }, (stream) => {
    serverStream = stream
    stream.handlers = serverHandlers
  })
  t.teardown(() => listener.close())
  const clientHandlers = new Collector()
  const address = { host: server.host, port: listener.port }
  const clientStream = await fixture.run(
    client.streams.connect(address, { timeoutMs, handlers: clientHandlers }),
  )
  t.teardown(() => clientStream.close())
  if (serverStream === undefined)
    throw new Error('connect resolved before the listener got its stream')
  return { server, client, clientStream, serverStream, clientHandlers, serverHandlers }
}

export function streamsContract(t: Test, makeFixture: (t: Test) => StreamsFixture): void {
  t.test('both ends learn the identity of the other, and bytes keep their order', (t) =>
    testBothDirections(t, makeFixture(t)),
  )
  t.test('bytes that the listener sends before `connect` has resolved are not lost', (t) =>
    losesNoFirstBytes(t, makeFixture(t)),
  )
  t.test('`bufferedBytes` counts unsent bytes, and `onDrain` is called when they are sent', (t) =>
    reportsBufferedBytes(t, makeFixture(t)),
  )
  t.test('bytes written before a close arrive, and `onClose` is called once on each side', (t) =>
    closesOnce(t, makeFixture(t)),
  )
  t.test('a connection without a certificate of the cluster is refused', (t) =>
    refusesForeignCertificates(t, makeFixture(t)),
  )
  t.test('when the key of a peer is refused, its streams are closed and it cannot reconnect', (t) =>
    closesStreamsOfRefusedKeys(t, makeFixture(t)),
  )
  t.test('streams end when this machine loses their local address', (t) =>
    closesStreamsOfLostAddresses(t, makeFixture(t)),
  )
  t.test('a renewed identity is used from the next handshake on', (t) => renews(t, makeFixture(t)))
  t.test('a refused connection and a timeout give different errors', (t) =>
    testUnreachable(t, makeFixture(t)),
  )
  t.test('`answersTcp` succeeds with or without a listener', (t) => answersTcp(t, makeFixture(t)))
}

async function testBothDirections(t: Test, fixture: StreamsFixture): Promise<void> {
  const { server, client, clientStream, serverStream, clientHandlers, serverHandlers } =
    await connectPair(t, fixture)
  t.equal(clientStream.peer.machineId, server.machineId)
  t.equal(clientStream.peer.keyHash, server.keyHash)
  t.equal(serverStream.peer.machineId, client.machineId)
  t.equal(serverStream.peer.keyHash, client.keyHash)
  t.equal(serverStream.peer.clusterId, clientStream.peer.clusterId)
  let sent = ''
  for (let i = 0; i < 200; i += 1) {
    clientStream.write(utf8(`${i};`))
    sent += `${i};`
  }
  serverStream.write(utf8('and back'))
  await fixture.run(serverHandlers.until(() => serverHandlers.bytes >= sent.length))
  await fixture.run(clientHandlers.until(() => clientHandlers.bytes >= 8))
  t.equal(serverHandlers.text, sent)
  t.equal(clientHandlers.text, 'and back')
}

async function losesNoFirstBytes(t: Test, fixture: StreamsFixture): Promise<void> {
  const server = await fixture.machine('ours')
  const client = await fixture.machine('ours')
  const listener = await server.streams.listen({ host: server.host, port: 0 }, (stream) => {
    stream.handlers = ignoringHandlers
    stream.write(utf8('welcome'))
    stream.close()
  })
  t.teardown(() => listener.close())
  const collector = new Collector()
  const connectLate = async (): Promise<void> => {
    const address = { host: server.host, port: listener.port }
    const stream = await client.streams.connect(address, { timeoutMs, handlers: ignoringHandlers })
    stream.handlers = collector
    await collector.until(() => collector.closes.length > 0)
  }
  await fixture.run(connectLate())
  t.equal(collector.text, 'welcome')
}

async function reportsBufferedBytes(t: Test, fixture: StreamsFixture): Promise<void> {
  const { clientStream, clientHandlers, serverHandlers } = await connectPair(t, fixture)
  const piece = new Uint8Array(262_144)
  for (let i = 0; i < 32; i += 1) clientStream.write(piece)
  t.ok(clientStream.bufferedBytes > 1_000_000, 'most of the 8 MiB is still buffered')
  await fixture.run(clientHandlers.until(() => clientHandlers.drains > 0))
  t.equal(clientStream.bufferedBytes, 0)
  await fixture.run(serverHandlers.until(() => serverHandlers.bytes === 32 * piece.length))
  t.equal(clientHandlers.drains, 1)
}

async function closesOnce(t: Test, fixture: StreamsFixture): Promise<void> {
  const { clientStream, serverStream, clientHandlers, serverHandlers } = await connectPair(
    t,
    fixture,
  )
  clientStream.write(utf8('last words'))
  clientStream.close()
  clientStream.close()
  clientStream.write(utf8('too late'))
  await fixture.run(serverHandlers.until(() => serverHandlers.closes.length > 0))
  await fixture.run(clientHandlers.until(() => clientHandlers.closes.length > 0))
  t.equal(serverHandlers.text, 'last words')
  serverStream.write(utf8('after the close'))
  serverStream.close()
  t.same([clientHandlers.closes, serverHandlers.closes], [[undefined], [undefined]])
  t.same(
    [clientStream.endedByPeer, serverStream.endedByPeer],
    [false, true],
    'only the server sees the stream as closed by its peer',
  )
  t.equal(clientHandlers.text, '')
}

async function refusesForeignCertificates(t: Test, fixture: StreamsFixture): Promise<void> {
  const ours = await fixture.machine('ours')
  const foreign = await fixture.machine('foreign')
  let accepted = 0
  const count = (stream: Stream): void => {
    accepted += 1
    stream.handlers = ignoringHandlers
  }
  const listener = await ours.streams.listen({ host: ours.host, port: 0 }, count)
  const foreignListener = await foreign.streams.listen({ host: foreign.host, port: 0 }, count)
  t.teardown(() => listener.close())
  t.teardown(() => foreignListener.close())
  const fromForeign = foreign.streams.connect(
    { host: ours.host, port: listener.port },
    { timeoutMs, handlers: ignoringHandlers },
  )
  await t.rejects(fixture.run(fromForeign), { name: 'StreamError', reason: 'refused' })
  const toForeign = ours.streams.connect(
    { host: foreign.host, port: foreignListener.port },
    { timeoutMs, handlers: ignoringHandlers },
  )
  await t.rejects(fixture.run(toForeign), { name: 'StreamError', reason: 'untrusted' })
  t.equal(accepted, 0)
}

async function closesStreamsOfRefusedKeys(t: Test, fixture: StreamsFixture): Promise<void> {
  const { server, client, clientStream, serverStream, clientHandlers, serverHandlers } =
    await connectPair(t, fixture)
  t.equal(server.streams.closeDisallowedPeers(), 0)
  server.refusedKeys.add(client.keyHash)
  t.equal(server.streams.closeDisallowedPeers(new Set([serverStream])), 0)
  t.equal(server.streams.closeDisallowedPeers(), 1)
  await fixture.run(clientHandlers.until(() => clientHandlers.closes.length > 0))
  await fixture.run(serverHandlers.until(() => serverHandlers.closes.length > 0))
  t.same(
    [clientStream.endedByPeer, serverStream.endedByPeer],
    [true, false],
    'the server has closed the stream',
  )
  clientStream.close()
  const listener = await server.streams.listen({ host: server.host, port: 0 }, () => {
    t.fail('no stream may be accepted')
  })
  t.teardown(() => listener.close())
  const address = { host: server.host, port: listener.port }
  const secondConnection = client.streams.connect(address, {
    timeoutMs,
    handlers: ignoringHandlers,
  })
  await t.rejects(fixture.run(secondConnection), { name: 'StreamError', reason: 'key-refused' })
}

async function closesStreamsOfLostAddresses(t: Test, fixture: StreamsFixture): Promise<void> {
  const { client, clientHandlers } = await connectPair(t, fixture)
  const addresses = client.streams.localAddresses()
  t.same(addresses, [client.host])
  client.streams.closeUnlessLocalAddressIn(new Set(addresses))
  t.same(client.streams.localAddresses(), addresses, 'the machine still has the address')
  const changed = new Promise<void>((resolve) => client.streams.listeners.add(resolve))
  client.streams.closeUnlessLocalAddressIn(new Set(['192.0.2.1']))
  await fixture.run(clientHandlers.until(() => clientHandlers.closes.length > 0))
  await fixture.run(changed)
  t.same(client.streams.localAddresses(), [])
}

async function renews(t: Test, fixture: StreamsFixture): Promise<void> {
  const { server, client, clientStream, serverHandlers } = await connectPair(t, fixture)
  const renewed = await client.renew()
  clientStream.write(utf8('still here'))
  await fixture.run(serverHandlers.until(() => serverHandlers.text === 'still here'))
  const keyHashes: string[] = []
  const listener = await server.streams.listen({ host: server.host, port: 0 }, (stream) => {
    keyHashes.push(stream.peer.keyHash)
    stream.handlers = ignoringHandlers
  })
  t.teardown(() => listener.close())
  const address = { host: server.host, port: listener.port }
  const stream = await fixture.run(
    client.streams.connect(address, { timeoutMs, handlers: ignoringHandlers }),
  )
  t.same(keyHashes, [renewed.keyHash])
  t.not(renewed.keyHash, client.keyHash)
  stream.close()
}

async function testUnreachable(t: Test, fixture: StreamsFixture): Promise<void> {
  const first = await fixture.machine('ours')
  const other = await fixture.machine('ours')
  const listener = await other.streams.listen({ host: other.host, port: 0 }, () => undefined)
  await listener.close()
  const unreachable = first.streams.connect(
    { host: other.host, port: listener.port },
    { timeoutMs, handlers: ignoringHandlers },
  )
  await t.rejects(fixture.run(unreachable), { name: 'StreamError', reason: 'unreachable' })
  // The timeout must be long enough to establish the TCP connection. Otherwise the reason is `timeout`, not `slow`.
  const silent = first.streams.connect(await fixture.silentAddress(), {
    timeoutMs: 2000,
    handlers: ignoringHandlers,
  })
  await t.rejects(fixture.run(silent), { name: 'StreamError', reason: fixture.silenceReason })
}

async function answersTcp(t: Test, fixture: StreamsFixture): Promise<void> {
  const first = await fixture.machine('ours')
  const other = await fixture.machine('ours')
  const listener = await other.streams.listen({ host: other.host, port: 0 }, (stream) => {
    stream.handlers = ignoringHandlers
  })
  const to = { host: other.host, port: listener.port }
  t.ok(await fixture.run(first.streams.answersTcp(to, timeoutMs)))
  await listener.close()
  t.ok(await fixture.run(first.streams.answersTcp(to, timeoutMs)), 'a refusal is a response too')
}
