/** Requests that a node may forward to a voter, tested with and without a reachable voter. */
import t from 'tap'
import { JangadaError } from '../../src/base/errors.ts'
import { machineId } from '../../src/base/ids.ts'
import { makeNonce, type NonceRequest } from '../../src/core/netboot/nonce.ts'
import { NodeCalls, type NodeCallsOptions } from '../../src/daemon/node-calls.ts'
import { encodeNonceRequest } from '../../src/node/enrol/boot-nonce.ts'
import { Forwarder } from '../../src/node/wire/forwarder.ts'
import type { PeerIdentity } from '../../src/ports/network/streams.ts'
import { ip, mac, uuid } from '../core/netboot/clients.ts'

t.test(
  'an image is pulled without stored credentials while the cluster is unreachable',
  async (t) => {
    const range = (): Promise<never> =>
      Promise.reject(new JangadaError('JGD_UNREACHABLE', 'no member answers'))
    const options = { core: () => ({ store: { range } }), machineId: machineId('1'.repeat(32)) }
    const calls = new NodeCalls(options as unknown as NodeCallsOptions)
    const credentials = calls.registryCredentials('docker.io', new AbortController().signal)
    t.equal(await credentials, undefined, 'most images need no credentials')
  },
)

t.test('a boot node without the nonce key asks the voters in turn for a nonce', async (t) => {
  const address = ip('10.77.0.150')
  const machine: NonceRequest = { mac, uuid, address, hasForeignAddress: false }
  const nonce = makeNonce({ hmacSha256: () => new Uint8Array(32) }, new Uint8Array(), machine, 1)
  const askedVoters: string[] = []
  const connect = async (voter: string) => ({
    streamingCall: async function* () {},
    call: async (method: string, body: unknown): Promise<unknown> => {
      askedVoters.push(voter)
      t.same([method, body], ['boot.nonce', encodeNonceRequest(machine)])
      if (voter === 'old') throw new JangadaError('JGD_NOT_LEADER', 'this machine has no key')
      return nonce
    },
  })
  const core = () => ({ enrol: { clusterKeys: { nonceKey: async () => undefined } }, forwarder })
  const calls = new NodeCalls({ core } as unknown as NodeCallsOptions)
  const forwarder: Forwarder = new Forwarder({
    identity: { machineId: 'boot node' } as PeerIdentity,
    methods: calls.methods(),
    connect,
    leaderMachine: async () => 'good',
    members: () => ['old', 'good', 'third'],
  })
  t.equal(await calls.bootNonce(machine), nonce)
  t.same(askedVoters, ['old', 'good'])
})
