/** The peer listener checks that a machine connects only under the Raft member id that is assigned to it. */
import t from 'tap'
import { type MemberId, memberId } from '../../../src/base/ids.ts'
import { handlersOf } from '../../support/calls.ts'
import { SeededRandom } from '../../support/random.ts'
import { AddressBook } from '../../../src/node/wire/address-book.ts'
import { PeerConnections } from '../../../src/node/wire/peer-connections.ts'
import type { HandshakeResult } from '../../../src/node/wire/handshake.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'
import { simulatedCrypto } from '../../sim/ports/crypto.ts'
import { SimulatedNetwork } from '../../sim/ports/network/network.ts'
import { logTo } from '../../sim/ports/logs-and-metrics.ts'
import { SimulatedStreams, SimulatedEndpoints } from '../../sim/ports/network/streams.ts'

const a = 'a'.repeat(32)
const b = 'b'.repeat(32)
const address = { host: '10.0.0.1', port: 7382 }

/** Returns a function that creates the identity of a machine, signed by one new CA. */
async function makeCa(crypto: ReturnType<typeof simulatedCrypto>) {
  const clusterId = 'c'.repeat(32)
  const ca = await crypto.generateKey()
  const lifetime = { notBeforeMs: 0, notAfterMs: 4e12 }
  const caCertificatePem = await crypto.createCaCertificate(ca, { clusterId, ...lifetime })
  return async (machineId: string) => {
    const key = await crypto.generateKey()
    const certificatePem = await crypto.issueCertificate(
      { certificatePem: caCertificatePem, key: ca },
      {
        clusterId,
        machineId,
        roleCeiling: 'voter',
        publicKeySpki: key.publicKeySpki,
        alternativeNames: [],
        ...lifetime,
      },
    )
    return { clusterId, privateKeyPem: key.privateKeyPem, certificatePem, caCertificatePem }
  }
}

/** Machine `a` has the member id 1, and listens. Machine `b` connects, and claims to have the member id `claims`. */
async function connectPeers(options: {
  readonly claims: number
  /** The machine of each member, as known to machine `a`. */
  readonly known: ReadonlyMap<number, string>
  /** The same for machine `b`, which connects. */
  readonly knownToDialer?: ReadonlyMap<number, string>
}): Promise<{
  dial: () => Promise<HandshakeResult>
  acceptedStreams: HandshakeResult[]
  time: SimulatedTime
  client: PeerConnections
}> {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random.fork())
  const endpoints = new SimulatedEndpoints(new SimulatedNetwork(time, random.fork()))
  const crypto = simulatedCrypto(random.fork())
  const newIdentity = await makeCa(crypto)
  const acceptedStreams: HandshakeResult[] = []
  const createPeer = async (
    host: string,
    machineId: string,
    member: number,
    known: ReadonlyMap<number, string>,
  ): Promise<PeerConnections> => {
    const identity = await newIdentity(machineId)
    const clock = new SimulatedClock(time, random.fork())
    return new PeerConnections({
      streams: new SimulatedStreams(endpoints, {
        host,
        clock,
        identity,
        keyStatusOf: () => 'unknown',
      }),
      clock,
      log: logTo(() => undefined),
      clusterId: identity.clusterId,
      machineId,
      featureLevel: 1,
      memberId: () => member as MemberId,
      isRestrictedWorker: () => false,
      machineOf: (id) => known.get(id),
      addresses: new AddressBook({
        port: address.port,
        fromRecord: () => address.host,
        fromPeersFile: () => [],
      }),
      handlers: handlersOf([]),
      onRaftStream: (handshake) => acceptedStreams.push(handshake),
    })
  }
  const server = await createPeer(address.host, a, 1, options.known)
  const client = await createPeer('10.0.0.2', b, options.claims, options.knownToDialer ?? new Map())
  await time.runUntilSettled(server.listen(address), 100)
  const dial = (): Promise<HandshakeResult> =>
    time.runUntilSettled(client.raftStreamTo(a, 'control', memberId(1)), 5000)
  return { dial, acceptedStreams, time, client }
}

t.test('a machine may connect under the member id that is assigned to it', async (t) => {
  const { dial, acceptedStreams } = await connectPeers({ claims: 2, known: new Map([[2, b]]) })
  t.equal((await dial()).hello.memberId, 1)
  t.match(acceptedStreams, [{ hello: { memberId: 2, machineId: b } }])
})

t.test('a machine that claims the member id of another machine is refused', async (t) => {
  const { dial, acceptedStreams } = await connectPeers({
    claims: 3,
    known: new Map([[3, 'd'.repeat(32)]]),
  })
  await t.rejects(dial())
  t.equal(acceptedStreams.length, 0)
})

t.test(
  'the connecting side refuses a listener that claims the member id of another machine',
  async (t) => {
    const knownToDialer = new Map([[1, 'd'.repeat(32)]])
    const { dial } = await connectPeers({ claims: 2, known: new Map(), knownToDialer })
    await t.rejects(dial(), { message: /member 1 belongs to machine d+, not to a+/ })
  },
)

t.test('an unknown member is accepted, because its record may not have arrived yet', async (t) => {
  const { dial, acceptedStreams } = await connectPeers({ claims: 9, known: new Map([[1, a]]) })
  await dial()
  t.equal(acceptedStreams.length, 1)
})

t.test('a local error of a probe is neither silence nor an answer to remember', async (t) => {
  const { client } = await connectPeers({ claims: 2, known: new Map() })
  const responses = [undefined, false, true, undefined, false]
  t.capture(SimulatedStreams.prototype, 'answersTcp', async () => responses.shift())
  const results = []
  while (responses.length > 0) results.push(await client.probeKernel(a))
  t.strictSame(results, [undefined, undefined, true, true, false])
})
