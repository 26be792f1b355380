import t from 'tap'
import { streamingWindow } from '../../../src/node/wire/calls.ts'
import { type CallContext, handle, handleStreaming } from '../../../src/node/wire/handlers.ts'
import type { KeyStatus, StreamHandlers } from '../../../src/ports/network/streams.ts'
import { concat, utf8 } from '../../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../../src/base/errors.ts'
import { memberId } from '../../../src/base/ids.ts'
import { anyCall, anyStreamingCall, handlersOf } from '../../support/calls.ts'
import { SeededRandom } from '../../support/random.ts'
import { AddressBook } from '../../../src/node/wire/address-book.ts'
import { CallStream } from '../../../src/node/wire/call-stream.ts'
import {
  bytesSchema,
  defineCall,
  defineStreamingCall,
  noRequest,
} from '../../../src/node/wire/calls.ts'
import { PeerConnections } from '../../../src/node/wire/peer-connections.ts'
import { encodeFrame, FrameReader, maxFrameBytes } from '../../../src/node/wire/frames.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'
import { simulatedCrypto } from '../../sim/ports/crypto.ts'
import { SimulatedNetwork } from '../../sim/ports/network/network.ts'
import { logTo } from '../../sim/ports/logs-and-metrics.ts'
import { SimulatedStreams, SimulatedEndpoints } from '../../sim/ports/network/streams.ts'

t.test('frames are read completely, however the bytes are split', (t) => {
  const random = new SeededRandom(3)
  const frames = [0, 1, 5, 70_000, 3].map((length, index) => ({
    kind: index,
    payload: random.bytes(length),
  }))
  const bytes = concat(frames.map(({ kind, payload }) => encodeFrame(kind, payload)))
  for (let round = 0; round < 50; round += 1) {
    const reader = new FrameReader()
    const readFrames: { kind: number; payload: Uint8Array }[] = []
    for (let at = 0; at < bytes.length;) {
      const length = random.integer(1, random.chance(0.5) ? 7 : 40_000)
      readFrames.push(
        ...(reader.push(bytes.subarray(at, at + length)) ??
          (t.fail('a valid frame was refused') as never)),
      )
      at += length
    }
    t.same(
      readFrames.map(({ kind, payload }) => [kind, payload.length]),
      frames.map(({ kind, payload }) => [kind, payload.length]),
    )
  }
  t.equal(new FrameReader().push(utf8('GET / HTTP/1.1')), undefined, 'another protocol is refused')
  const long = new Uint8Array(4)
  new DataView(long.buffer).setUint32(0, maxFrameBytes + 1)
  t.equal(
    new FrameReader().push(concat([long, new Uint8Array(1)])),
    undefined,
    'a frame that is too long is refused',
  )
  t.end()
})

/** Handlers by the names of their calls. */
interface CallMethods {
  readonly calls: ReadonlyMap<string, (body: unknown, context: CallContext) => Promise<unknown>>
  readonly streamingCalls: ReadonlyMap<
    string,
    (body: unknown, context: CallContext, signal: AbortSignal) => AsyncIterable<unknown>
  >
}

const handlersFor = ({ calls, streamingCalls }: CallMethods) =>
  handlersOf([
    ...[...calls].map(([name, respond]) => handle(anyCall(name), respond)),
    ...[...streamingCalls].map(([name, respond]) =>
      handleStreaming(anyStreamingCall(name), respond),
    ),
  ])

const noMethods: CallMethods = { calls: new Map(), streamingCalls: new Map() }

const keyStatusOf = (): KeyStatus => 'unknown'

const lifetime = { notBeforeMs: 0, notAfterMs: 4e12 }

async function connectedPeers(methods: CallMethods) {
  const random = new SeededRandom(11)
  const time = new SimulatedTime(random.fork())
  const network = new SimulatedNetwork(time, random.fork())
  const endpoints = new SimulatedEndpoints(network)
  const crypto = simulatedCrypto(random.fork())
  const clusterId = 'c'.repeat(32)
  const caKey = await crypto.generateKey()
  const caCertificatePem = await crypto.createCaCertificate(caKey, { clusterId, ...lifetime })
  const clocks = new Map<string, SimulatedClock>()
  const make = async (
    host: string,
    machineId: string,
    servedMethods: CallMethods,
  ): Promise<PeerConnections> => {
    const key = await crypto.generateKey()
    const clock = new SimulatedClock(time, random.fork())
    clocks.set(host, clock)
    const certificatePem = await crypto.issueCertificate(
      { certificatePem: caCertificatePem, key: caKey },
      {
        clusterId,
        machineId,
        roleCeiling: 'voter',
        publicKeySpki: key.publicKeySpki,
        alternativeNames: [],
        ...lifetime,
      },
    )
    const identity = {
      clusterId,
      privateKeyPem: key.privateKeyPem,
      certificatePem,
      caCertificatePem,
    }
    return new PeerConnections({
      streams: new SimulatedStreams(endpoints, { host, clock, identity, keyStatusOf }),
      clock,
      log: logTo(() => undefined),
      clusterId,
      machineId,
      featureLevel: 1,
      memberId: () => memberId(0),
      isRestrictedWorker: () => false,
      machineOf: () => undefined,
      addresses: new AddressBook({
        port: 7382,
        fromRecord: () => '10.0.0.1',
        fromPeersFile: () => [],
      }),
      handlers: handlersFor(servedMethods),
      onRaftStream: (handshake) => handshake.stream.close(),
    })
  }
  const server = await make('10.0.0.1', 'a'.repeat(32), methods)
  const client = await make('10.0.0.2', 'b'.repeat(32), noMethods)
  await time.runUntilSettled(server.listen({ host: '10.0.0.1', port: 7382 }), 100)
  const calls = await time.runUntilSettled(client.callStreamTo('a'.repeat(32)), 5000)
  return { time, network, calls, client, server, clocks }
}

/** Stalls the process on `host` for `ms`: its timers do not fire, and it does not read its sockets. */
async function stall(
  { time, network, clocks }: Awaited<ReturnType<typeof connectedPeers>>,
  host: string,
  ms: number,
): Promise<void> {
  clocks.get(host)?.pause()
  network.pauseHost(host)
  await time.runFor(ms)
  clocks.get(host)?.resume()
  network.resumeHost(host)
  await time.runFor(1000)
}

t.test('a body may have keys such as `constructor` and `toJSON`', async (t) => {
  const { time, calls } = await connectedPeers({
    calls: new Map([['echo', async (body: unknown) => body]]),
    streamingCalls: new Map(),
  })
  const body = { labels: { constructor: 'a', toJSON: 'b', hasOwnProperty: 'c' } }
  const echo = await time.runUntilSettled(calls.call(anyCall('echo'), body, 1000), 1000)
  t.equal(JSON.stringify(echo), JSON.stringify(body))
})

t.test('the caller refuses a response or an item that does not match its schema', async (t) => {
  async function* items(): AsyncGenerator {
    yield Uint8Array.of(1)
    yield { length: 1 }
  }
  const { time, calls } = await connectedPeers({
    calls: new Map([['one', async () => 'text']]),
    streamingCalls: new Map([['many', items]]),
  })
  const declaration = { callers: 'all', request: noRequest, timeoutMs: 1000 } as const
  const one = defineCall({ ...declaration, name: 'one', response: bytesSchema })
  const many = defineStreamingCall({ ...declaration, name: 'many', item: bytesSchema })
  const refused = { code: 'JGD_BAD_REQUEST' }
  await t.rejects(time.runUntilSettled(calls.call(one, {}), 1000), refused)
  const received = calls.streamingCall(many, {}, new AbortController().signal)
  t.equal((await time.runUntilSettled(received.next(), 1000)).done, false)
  await t.rejects(time.runUntilSettled(received.next(), 1000), refused)
})

t.test('a peer that is being disconnected gets only its pending responses', async (t) => {
  const { promise: refusal, resolve: refuse } = Promise.withResolvers<void>()
  const executed: unknown[] = []
  const write = (body: unknown): Promise<unknown> => refusal.then(() => executed.push(body))
  async function* items(): AsyncGenerator<string> {
    yield 'before'
    await refusal
    yield 'after'
  }
  const { time, calls, server } = await connectedPeers({
    calls: new Map([['write', write]]),
    streamingCalls: new Map(['watch', 'request'].map((method) => [method, items])),
  })
  const received: string[] = []
  const read = async (method: string): Promise<void> => {
    for await (const item of calls.streamingCall(
      anyStreamingCall(method),
      {},
      new AbortController().signal,
    )) {
      received.push(`${method} ${String(item)}`)
    }
  }
  const earlier = Promise.allSettled([
    calls.call(anyCall('write'), 1, 9000),
    read('request'),
    read('watch'),
  ])
  await time.runFor(100)
  server.closeAfterResponses(() => true, ['request'])
  refuse()
  await t.rejects(
    time.runUntilSettled(calls.call(anyCall('write'), 2, 9000), 5000),
    /connection broke/,
  )
  t.match(await earlier, [{ value: 1 }, { status: 'fulfilled' }, { status: 'rejected' }])
  t.same(executed, [1])
  t.same(received.toSorted(), ['request after', 'request before', 'watch before'])
})

t.test('a call is answered, or fails with the error code of the other side', async (t) => {
  const { time, calls } = await connectedPeers({
    calls: new Map<string, (body: unknown) => Promise<unknown>>([
      ['echo', async (body) => body],
      [
        'no',
        async () => Promise.reject(new JangadaError('JGD_CONFLICT', 'not that', { hint: 'this' })),
      ],
    ]),
    streamingCalls: new Map(),
  })
  const echoed = await time.runUntilSettled(
    calls.call(anyCall('echo'), { a: [1, 'x'] }, 1000),
    5000,
  )
  t.same(echoed, { a: [1, 'x'] })
  const refused = calls.call(anyCall('no'), {}, 1000)
  await t.rejects(time.runUntilSettled(refused, 5000), { code: 'JGD_CONFLICT', hint: 'this' })
  const unknown = calls.call(anyCall('what'), {}, 1000)
  await t.rejects(time.runUntilSettled(unknown, 5000), { code: 'JGD_BAD_REQUEST' })
})

t.test(
  'a response too large for a frame fails only its own call, with an unknown outcome',
  async (t) => {
    const { time, calls } = await connectedPeers({
      calls: new Map<string, () => Promise<unknown>>([
        ['long', async () => new Uint8Array(maxFrameBytes)],
        ['short', async () => 'done'],
      ]),
      streamingCalls: new Map(),
    })
    const long = calls.call(anyCall('long'), {}, 1000)
    await t.rejects(time.runUntilSettled(long, 5000), { code: 'JGD_OUTCOME_UNKNOWN' })
    t.equal(await time.runUntilSettled(calls.call(anyCall('short'), {}, 1000), 5000), 'done')
  },
)

t.test('a stream that is no longer needed closes after its last response', async (t) => {
  const response = Promise.withResolvers<string>()
  const { time, calls } = await connectedPeers({
    calls: new Map([['slow', () => response.promise]]),
    streamingCalls: new Map(),
  })
  const slowCall = calls.call(anyCall('slow'), {}, 10_000)
  calls.closeWhenIdle()
  await time.runFor(5000)
  t.notOk(calls.closed)
  response.resolve('done')
  t.equal(await time.runUntilSettled(slowCall, 1000), 'done')
  await time.runFor(1000)
  t.ok(calls.closed)
})

t.test('a slow reader slows a streaming call down, and memory stays bounded', async (t) => {
  let produced = 0
  const { time, calls } = await connectedPeers({
    calls: new Map(),
    streamingCalls: new Map([
      [
        'count',
        async function* () {
          for (let n = 0; n < 1000; n += 1) {
            produced += 1
            yield n
          }
        },
      ],
    ]),
  })
  const items = calls.streamingCall(anyStreamingCall('count'), {}, new AbortController().signal)
  const first = await time.runUntilSettled(items.next(), 5000)
  t.equal(first.value, 0)
  await time.runFor(1000)
  t.ok(produced <= 2 * streamingWindow + 1, `at most two windows ahead: ${produced}`)
  const received = [0]
  const rest = (async () => {
    for await (const n of items) received.push(n as number)
  })()
  await time.runUntilSettled(rest, 5000)
  t.same(
    received,
    Array.from({ length: 1000 }, (_, n) => n),
    'nothing lost, nothing repeated',
  )
})

t.test(
  'if a peer loses power and sends no FIN, pending calls have an unknown outcome',
  async (t) => {
    const { time, network, calls } = await connectedPeers({
      calls: new Map([['hang', () => new Promise(() => undefined)]]),
      streamingCalls: new Map(),
    })
    const hanging = calls.call(anyCall('hang'), {}, 60_000)
    hanging.catch(() => undefined)
    await time.runFor(100)
    network.powerOff('10.0.0.1')
    await t.rejects(time.runUntilSettled(hanging, 10_000), { code: 'JGD_OUTCOME_UNKNOWN' })
    t.equal(calls.closed, true)
  },
)

t.test('a machine that stalls for seconds keeps the connection that it has opened', async (t) => {
  const peers = await connectedPeers(noMethods)
  await stall(peers, '10.0.0.2', 5000)
  t.notOk(peers.calls.closed)
})

t.test('a transfer continues after its source has stalled for seconds', async (t) => {
  const peers = await connectedPeers(noMethods)
  const { time, network, calls, client } = peers
  const transfer = await time.runUntilSettled(client.openTransferTo('a'.repeat(32)), 5000)
  calls.call(anyCall('any'), {}, 10_000).catch(() => undefined)
  await stall(peers, '10.0.0.1', 5000)
  t.notOk(transfer.closed)
  t.ok(calls.closed, 'other calls fail over to the next machine')
  network.powerOff('10.0.0.1')
  await time.runFor(20_000)
  t.ok(transfer.closed, 'the transfer does end when its source loses power')
})

t.test(
  'a connection that has rested is checked, so that no call to a dead peer has an unknown outcome',
  async (t) => {
    const { time, network, calls, client } = await connectedPeers(noMethods)
    const reuse = () => time.runUntilSettled(client.callStreamTo('a'.repeat(32)), 1500)
    await time.runFor(30_000)
    t.equal(await reuse(), calls)
    network.powerOff('10.0.0.1')
    await time.runFor(3000)
    t.notOk(calls.closed, 'it has sent no ping')
    await t.rejects(reuse(), { code: 'JGD_UNREACHABLE' })
  },
)

t.test('a connection stays open while it is used, and is closed when it is not', async (t) => {
  const { time, calls, client } = await connectedPeers({
    calls: new Map([['echo', async (body: unknown) => body]]),
    streamingCalls: new Map(),
  })
  for (let round = 0; round < 4; round += 1) {
    await time.runFor(30_000)
    t.equal(await time.runUntilSettled(calls.call(anyCall('echo'), round, 1000), 1000), round)
  }
  await time.runFor(60_000)
  t.ok(calls.closed)
  t.notOk(client.hasCallStreamTo('a'.repeat(32)))
})

for (const side of ['opened', 'accepted'] as const)
  t.test(
    `the side that has ${side} a stream sends pings while it receives a long frame`,
    async (t) => {
      const random = new SeededRandom(12)
      const time = new SimulatedTime(random.fork())
      const clock = new SimulatedClock(time, random.fork())
      const writtenMs = [clock.monotonicMs()]
      let handlers: StreamHandlers | undefined
      const stream = {
        peer: { keyHash: '', machineId: 'a', clusterId: 'c' },
        handlers: {},
        write: () => void writtenMs.push(clock.monotonicMs()),
        bufferedBytes: 0,
        endedByPeer: false,
        close: () => undefined,
      }
      const attach = (given: StreamHandlers): void => {
        handlers = given
      }
      const handshake = { stream, hello: {}, attach } as unknown as Parameters<
        typeof CallStream.start
      >[0]
      const calls = CallStream.start(handshake, {
        handlers: handlersOf([]),
        clock,
        idleTimeoutMs: 1200,
        side,
      })
      // Part of a frame arrives every 50 ms. The peer's pings are queued behind this frame.
      const frame = encodeFrame(0, new Uint8Array(100_000))
      for (let part = 0; part < 40; part += 1) {
        handlers?.onData(frame.subarray(part * 100, part * 100 + 100))
        await time.runFor(50)
      }
      t.notOk(calls.closed)
      const gapsMs = writtenMs.map((ms, at) => (writtenMs[at + 1] ?? clock.monotonicMs()) - ms)
      t.ok(Math.max(...gapsMs) < 600, 'it is never silent for half of the timeout')
    },
  )
