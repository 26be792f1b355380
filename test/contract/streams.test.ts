import t from 'tap'
import { SeededRandom } from '../support/random.ts'
import type { Crypto } from '../../src/ports/crypto.ts'
import type { KeyStatus } from '../../src/ports/network/streams.ts'
import { nodeCrypto } from '../../src/platform/crypto/crypto.ts'
import { tlsStreams } from '../../src/platform/tls/streams.ts'
import { SimulatedClock, SimulatedTime } from '../sim/ports/clock.ts'
import { simulatedCrypto } from '../sim/ports/crypto.ts'
import { SimulatedNetwork } from '../sim/ports/network/network.ts'
import { SimulatedStreams, SimulatedEndpoints } from '../sim/ports/network/streams.ts'
import { makeTestCluster, type TestIdentity } from '../platform/crypto/test-identities.ts'
import { silentServer } from '../platform/silent-server.ts'
import { streamsContract, type StreamsMachine, type StreamsFixture } from './streams.ts'

/** Returns a function that creates an identity in our cluster, or in a foreign cluster with the same cluster id. */
function identities(crypto: Crypto): (kind: 'ours' | 'foreign') => Promise<TestIdentity> {
  const ownCluster = makeTestCluster(crypto, 'c'.repeat(32))
  const foreignCluster = makeTestCluster(crypto, 'c'.repeat(32))
  let count = 0
  return async (kind) => {
    count += 1
    const machineId = count.toString(16).padStart(32, '0')
    if (kind === 'ours') return (await ownCluster).machine(machineId)
    const identity = await (await foreignCluster).machine(machineId)
    return { ...identity, caCertificatePem: (await ownCluster).ca.certificatePem }
  }
}

function machineOf(
  identity: TestIdentity,
  host: string,
  makeStreams: (
    keyStatusOf: (peer: { keyHash: string }) => KeyStatus,
  ) => StreamsMachine['streams'] & { setIdentity(identity: TestIdentity): void },
): StreamsMachine {
  const refusedKeys = new Set<string>()
  const streams = makeStreams(({ keyHash }) => (refusedKeys.has(keyHash) ? 'refused' : 'unknown'))
  return {
    streams,
    host,
    refusedKeys,
    machineId: identity.machineId,
    keyHash: identity.keyHash,
    renew: async () => {
      const renewed = await identity.renewed()
      streams.setIdentity(renewed)
      return renewed
    },
  }
}

t.test('TLS 1.3 on loopback', async (t) => {
  const makeIdentity = identities(nodeCrypto())
  streamsContract(t, (t): StreamsFixture => ({
    run: (promise) => promise,
    silenceReason: 'slow',
    silentAddress: () => silentServer(t),
    machine: async (kind) => {
      const identity = await makeIdentity(kind)
      return machineOf(identity, '127.0.0.1', (keyStatusOf) =>
        tlsStreams({ identity, keyStatusOf }),
      )
    },
  }))
})

t.test('simulated', async (t) => {
  const random = new SeededRandom(11)
  const makeIdentity = identities(simulatedCrypto(random))
  streamsContract(t, (): StreamsFixture => {
    const time = new SimulatedTime(random.fork())
    const endpoints = new SimulatedEndpoints(new SimulatedNetwork(time, random.fork()))
    const clock = new SimulatedClock(time, random.fork())
    let count = 0
    return {
      run: (promise) => time.runUntilSettled(promise, 60_000),
      silenceReason: 'timeout',
      silentAddress: async () => {
        endpoints.network.powerOff('host-without-power')
        return { host: 'host-without-power', port: 1 }
      },
      machine: async (kind) => {
        const identity = await makeIdentity(kind)
        count += 1
        const host = `host-${count}`
        return machineOf(identity, host, (keyStatusOf) => {
          return new SimulatedStreams(endpoints, { host, clock, identity, keyStatusOf })
        })
      },
    }
  })
})
