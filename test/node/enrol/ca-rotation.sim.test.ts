/** CA rotations in simulated clusters, while machines fail. */
import t from 'tap'

import type { CaResponse, CaRotated } from '../../../src/node/api/response-schemas.ts'

import { SeededRandom } from '../../support/random.ts'
import { issueCertificate } from '../../../src/node/enrol/issue.ts'
import type { StreamError } from '../../../src/ports/network/streams.ts'
import { SimulatedClock } from '../../sim/ports/clock.ts'
import { startCluster, timeoutMs, votersOf } from '../../sim/helpers/cluster-helpers.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import { peerPort } from '../../sim/process.ts'
import { SimulatedStreams } from '../../sim/ports/network/streams.ts'
import { machinesRunning, request, startUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'

const unit = 'db.service'
const pollEveryMs = 500

const rotate = (cluster: SimulatedCluster, force = false): Promise<CaRotated> =>
  request<CaRotated>(cluster, 'POST', '/v1/ca/rotation', { force })

async function waitUntilRotated(cluster: SimulatedCluster): Promise<CaResponse> {
  for (let waitedMs = 0; waitedMs < timeoutMs; waitedMs += pollEveryMs) {
    const response = await request<CaResponse>(cluster, 'GET', '/v1/ca')
    if (!response.isRotating) return response
    await cluster.runFor(pollEveryMs)
  }
  throw new Error('the rotation does not end')
}

/** The content of the file that the unit's container has mounted. */
function mountedSecret({ engine, secretFiles }: SimulatedMachine): string | undefined {
  const mounts = engine.running.flatMap(({ id }) => engine.specOf(id)?.HostConfig?.Mounts ?? [])
  const source = mounts.find(({ Target }) => Target === '/run/secrets/password')?.Source
  return source === undefined ? undefined : secretFiles.contentAt(source)
}

t.test('all machines get new certificates, even if they were off, and nothing stops', async (t) => {
  const shape = { machines: 5, voters: 3, workers: 1 } as const
  const cluster = new SimulatedCluster({ seed: 4, shape, invariants: clusterInvariants })
  t.ok(await cluster.start())
  await request(cluster, 'PUT', '/v1/secrets/password', { value: 'hunter2' })
  await startUnit(cluster, unit, unitFile('Global=true', { flags: '--secret password' }))
  const runsOn = (count: number) => () => machinesRunning(cluster, unit).length === count
  t.ok(await cluster.runUntil(runsOn(5), timeoutMs))
  const worker = cluster.machines.at(-1)!
  worker.losePower()
  const containers = (): string[] =>
    cluster.machines.flatMap(({ engine }) => engine.running.map(({ id }) => id))
  const before = containers()

  const first = await request<CaResponse>(cluster, 'GET', '/v1/ca')
  t.match(first, { isRotating: false, earlierKeyHashes: [] })
  const { isNewRotation, keyHash } = await rotate(cluster)
  t.ok(isNewRotation)
  t.not(keyHash, first.keyHash)
  const rotated = await waitUntilRotated(cluster)
  t.same(rotated.earlierKeyHashes, [first.keyHash])
  const withoutNewCertificate = rotated.machines.filter(
    ({ hasNewCertificate }) => !hasNewCertificate,
  )
  t.match(withoutNewCertificate, [{ id: worker.id, isReady: false }])
  t.same(containers(), before, 'no container has stopped')

  worker.restorePower()
  t.ok(
    await cluster.runUntil(runsOn(5), timeoutMs),
    'the unit runs even on the machine that knows only the old CA',
  )
  t.equal(mountedSecret(worker), 'hunter2')
  const allHaveNewCa = (): boolean =>
    cluster.records.machines.values.every(({ caKeyHash }) => caKeyHash === keyHash)
  t.ok(await cluster.runUntil(allHaveNewCa, timeoutMs))
})

t.test(
  'a rotation survives the loss of leaders, and must finish before the next one begins',
  async (t) => {
    const cluster = await startCluster(5)
    await request(cluster, 'PUT', '/v1/secrets/password', { value: 'hunter2' })
    const { keyHash } = await rotate(cluster)
    const leader = cluster.leader!.machine
    leader.crash()
    const secondRotation = await rotate(cluster)
    t.match(secondRotation, { isNewRotation: false, keyHash }, 'the first rotation goes on')
    leader.startIfStopped()
    for (const voter of votersOf(cluster)) {
      voter.crash()
      await cluster.runFor(1000)
      voter.startIfStopped()
    }
    t.equal((await waitUntilRotated(cluster)).keyHash, keyHash)
    t.equal((await rotate(cluster)).isNewRotation, true)
    await waitUntilRotated(cluster)
    await startUnit(cluster, unit, unitFile('', { flags: '--secret password' }))
    const machineOfUnit = (): SimulatedMachine | undefined =>
      cluster.machineNamed(machinesRunning(cluster, unit)[0] ?? '')
    t.ok(await cluster.runUntil(() => machineOfUnit() !== undefined, timeoutMs))
    t.equal(
      mountedSecret(machineOfUnit()!),
      'hunter2',
      'the secret is readable after two rotations',
    )
  },
)

t.test('an attacker with the key of a retired CA cannot connect as a machine', async (t) => {
  const cluster = await startCluster(5)
  const core = cluster.leader!.machine.process!.core!
  const { crypto, clusterKeys, clusterId } = core.enrol
  const stolenCa = await cluster.time.runUntilSettled(clusterKeys.requireCa(), timeoutMs)
  const victim = cluster.machines.at(-1)!
  const key = await crypto.generateKey()
  const holder = { clusterId, machineId: victim.id, roleCeiling: 'voter', addresses: [] } as const
  const { publicKeySpki, privateKeyPem } = key
  const forged = { ...holder, publicKeySpki }
  const certificatePem = await issueCertificate(
    crypto,
    stolenCa,
    cluster.machines[0]!.wallMs,
    forged,
  )
  const thief = new SimulatedStreams(cluster.endpoints, {
    host: 'thief',
    clock: new SimulatedClock(cluster.time, new SeededRandom(1)),
    identity: {
      clusterId,
      privateKeyPem,
      certificatePem,
      caCertificatePem: stolenCa.certificatePem,
    },
    keyStatusOf: () => 'listed',
  })
  const connect = async ({ host }: SimulatedMachine): Promise<string> => {
    const handlers = { onData: () => undefined, onDrain: () => undefined, onClose: () => undefined }
    const connecting = thief.connect({ host, port: peerPort }, { timeoutMs: 5000, handlers })
    const outcome = connecting.then(
      () => 'accepted',
      ({ reason }: StreamError) => reason,
    )
    return cluster.time.runUntilSettled(outcome, timeoutMs)
  }
  await rotate(cluster)
  await waitUntilRotated(cluster)
  for (const machine of cluster.machines)
    t.equal(await connect(machine), 'key-refused', machine.name)
  // A node that has just started has not read the admitted keys yet, so it checks only that the current CA has signed
  // the certificate.
  victim.crash()
  victim.start()
  const listens = (): boolean => cluster.endpoints.listeners.has(`${victim.host}:${peerPort}`)
  t.ok(await cluster.runUntil(listens, timeoutMs))
  t.equal(await connect(victim), 'refused')
})
