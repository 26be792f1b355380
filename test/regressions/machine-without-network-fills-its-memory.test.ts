/**
 * A worker that had lost its network tried to connect to its voter hundreds of times per second, each time with
 * a new TLS context. After 20 minutes it used 700 MB of memory and a tenth of a processor.
 */
import { once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import tls from 'node:tls'
import t from 'tap'
import { nodeCrypto } from '../../src/platform/crypto/crypto.ts'
import { tlsStreams } from '../../src/platform/tls/streams.ts'
import { makeTestCluster } from '../platform/crypto/test-identities.ts'
import { SimulatedCluster } from '../sim/cluster.ts'
import { stateMachineSafety } from '../sim/invariants/state-machine-safety.ts'

const seconds = 20
/** Allows ten attempts per second for requests, plus a few for a voter's Raft streams. */
const attemptsPerSecondMax = 15

t.test(
  'a machine without a network limits its connection attempts, and recovers later',
  async (t) => {
    const shape = { machines: 4, voters: 3, workers: 1 } as const
    const cluster = new SimulatedCluster({ seed: 1, shape, invariants: [stateMachineSafety] })
    t.ok(await cluster.start())
    const leader = cluster.leader!
    const { voters } = leader.store.member.status().config
    const voterHosts = voters.map((id) => cluster.machineOfMember(id)!.host)
    const hosts = cluster.machines.map(({ host }) => host)
    const worker = hosts.find((host) => !voterHosts.includes(host))!
    const follower = voterHosts.find((host) => host !== leader.machine.host)!
    for (const host of [worker, follower]) {
      const others = hosts.filter((other) => other !== host)
      cluster.network.partition([host], others)
      cluster.endpoints.attemptsWithoutInterface.set(host, 0)
      await cluster.runFor(seconds * 1000)
      t.equal(cluster.leader!.machine.process!.core!.machineCount, others.length)
      const attempts = cluster.endpoints.attemptsWithoutInterface.get(host)!
      t.ok(attempts > 0, 'the machine tries to connect')
      const perMachine = attempts / seconds / others.length
      t.ok(
        perMachine <= attemptsPerSecondMax,
        `${perMachine} attempts per second to each other machine`,
      )
      cluster.endpoints.attemptsWithoutInterface.delete(host)
      cluster.network.healAll()
      const isReadyAgain = (): boolean =>
        cluster.leader?.machine.process?.core?.machineCount === hosts.length
      t.ok(await cluster.runUntil(isReadyAgain, 10_000), 'the machine comes back')
    }
  },
)

t.test('all attempts to connect share one TLS context', async (t) => {
  const cluster = await makeTestCluster(nodeCrypto(), 'c'.repeat(32))
  const streams = tlsStreams({
    identity: await cluster.machine('1'.repeat(32)),
    keyStatusOf: () => 'unknown',
  })
  const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
  t.teardown(() => server.close())
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  // `tls.connect` calls this function when it gets no context.
  const created = t.capture(tls, 'createSecureContext', tls.createSecureContext)
  const handlers = { onData: () => undefined, onDrain: () => undefined, onClose: () => undefined }
  for (let attempt = 0; attempt < 5; attempt += 1) {
    await t.rejects(streams.connect({ host: '127.0.0.1', port }, { timeoutMs: 5000, handlers }))
  }
  t.equal(created().length, 0)
  tls.connect({ host: '127.0.0.1', port }).on('error', () => undefined)
  t.equal(created().length, 1, 'new contexts are counted')
})
