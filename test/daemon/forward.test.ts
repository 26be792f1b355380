/** Requests that a node may forward to a voter, tested with and without a reachable voter. */
import t from 'tap'
import { JangadaError } from '../../src/base/errors.ts'
import { machineId } from '../../src/base/ids.ts'
import { makeNonce, type NonceRequest } from '../../src/core/netboot/nonce.ts'
import { NodeForwarder, type NodeForwarderOptions } from '../../src/daemon/forward.ts'
import { encodeNonceRequest } from '../../src/node/enrol/boot-nonce.ts'
import { ip, mac, uuid } from '../core/netboot/clients.ts'

t.test(
  'an image is pulled without stored credentials while the cluster is unreachable',
  async (t) => {
    const range = (): Promise<never> =>
      Promise.reject(new JangadaError('JGD_UNREACHABLE', 'no member answers'))
    const options = { core: () => ({ store: { range } }), machineId: machineId('1'.repeat(32)) }
    const forwarder = new NodeForwarder(options as unknown as NodeForwarderOptions)
    const credentials = forwarder.registryCredentials('docker.io', new AbortController().signal)
    t.equal(await credentials, undefined, 'most images need no credentials')
  },
)

t.test('a boot node without the nonce key asks the voters in turn for a nonce', async (t) => {
  const address = ip('10.77.0.150')
  const machine: NonceRequest = { mac, uuid, address, hasForeignAddress: false }
  const nonce = makeNonce({ hmacSha256: () => new Uint8Array(32) }, new Uint8Array(), machine, 1)
  const askedVoters: string[] = []
  const callStreamTo = async (voter: string) => ({
    call: async (method: string, body: unknown): Promise<unknown> => {
      askedVoters.push(voter)
      t.same([method, body], ['boot.nonce', encodeNonceRequest(machine)])
      if (voter === 'old') throw new JangadaError('JGD_NOT_LEADER', 'this machine has no key')
      return nonce
    },
  })
  const core = {
    memberId: 0,
    enrol: { clusterKeys: { nonceKey: async () => undefined } },
    knownMembers: () =>
      ['old', 'good', 'third'].map((each, at) => ({ id: at + 1, machineId: each })),
    connections: { callStreamTo },
  }
  const forwarder = new NodeForwarder({ core: () => core } as unknown as NodeForwarderOptions)
  t.equal(await forwarder.bootNonce(machine), nonce)
  t.same(askedVoters, ['old', 'good'])
})
