/** Secrets in simulated clusters: which machines can read them, and what a partition changes. */
import t from 'tap'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { isJangadaError } from '../../../src/base/errors.ts'
import { startCluster, timeoutMs, votersOf } from '../../sim/helpers/cluster-helpers.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import { machinesRunning, request, startUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'

const unit = 'db.service'

/** The content of the file that the unit's container has mounted on this machine. */
function mountedSecret({ engine, secretFiles }: SimulatedMachine): string | undefined {
  const mounts = engine.running.flatMap(({ id }) => engine.specOf(id)?.HostConfig?.Mounts ?? [])
  const source = mounts.find(({ Target }) => Target === '/run/secrets/password')?.Source
  return source === undefined ? undefined : secretFiles.contentAt(source)
}

async function machineOfUnit(cluster: SimulatedCluster): Promise<SimulatedMachine> {
  await cluster.runUntil(() => machinesRunning(cluster, unit).length === 1, timeoutMs)
  const machine = cluster.machineNamed(machinesRunning(cluster, unit)[0] ?? '')
  if (machine === undefined) throw new Error('the unit does not run')
  return machine
}

/** Requests the secret from a voter, even if the agent of this machine would not request it. */
async function requestSecret(
  cluster: SimulatedCluster,
  machine: SimulatedMachine,
  name = 'password',
): Promise<string> {
  const core = machine.process?.core
  const voter = votersOf(cluster).find((each) => each !== machine)
  if (core === undefined || voter === undefined) throw new Error('a machine is down')
  const asking = core.connections
    .callStreamTo(voter.id)
    // A forged sender: the request claims to come from the voter itself. The voter must use the identity that
    // the connection has verified.
    .then((calls) => calls.call('secret.open', { unit, name, machineId: voter.id }, timeoutMs))
  const response = asking.then(
    (value) => fromUtf8(value as Uint8Array),
    (error: unknown) => (isJangadaError(error) ? error.code : String(error)),
  )
  return cluster.time.runUntilSettled(response, timeoutMs)
}

t.test('only the machine that runs the unit can read its secret', async (t) => {
  const cluster = await startCluster(5)
  await request(cluster, 'PUT', '/v1/secrets/password', { value: 'hunter2' })
  await request(cluster, 'PUT', '/v1/secrets/other', { value: 'unused' })
  await startUnit(cluster, unit, unitFile('', { flags: '--secret password' }))
  const first = await machineOfUnit(cluster)
  t.equal(mountedSecret(first), 'hunter2')
  for (const machine of cluster.machines) {
    const expected = machine === first ? 'hunter2' : 'JGD_FORBIDDEN'
    t.equal(await requestSecret(cluster, machine), expected, machine.name)
    t.equal(
      await requestSecret(cluster, machine, 'other'),
      'JGD_FORBIDDEN',
      'no unit uses this secret',
    )
  }

  first.losePower()
  const second = await machineOfUnit(cluster)
  t.not(second, first)
  t.equal(mountedSecret(second), 'hunter2', 'the secret follows the unit')
  t.same(await first.secretFiles.units(), [], 'nothing is left on the machine')
  first.restorePower()
  await cluster.runFor(timeoutMs)
  t.equal(await requestSecret(cluster, first), 'JGD_FORBIDDEN')
})

t.test('without a quorum, containers with secrets keep running, and can restart', async (t) => {
  const cluster = await startCluster(5)
  await request(cluster, 'PUT', '/v1/secrets/password', { value: 'hunter2' })
  await startUnit(cluster, unit, unitFile('', { flags: '--secret password' }))
  const machine = await machineOfUnit(cluster)
  for (const other of cluster.machines) if (other !== machine) other.losePower()
  const [before] = machine.engine.running
  await cluster.runFor(5_000)
  t.equal(machine.engine.running[0]?.id, before?.id)
  machine.engine.killContainer(before?.id ?? '')
  const runsAgain = (): boolean => machine.engine.running.length === 1
  t.ok(await cluster.runUntil(runsAgain, timeoutMs))
  t.equal(mountedSecret(machine), 'hunter2')
})

t.test(
  'a machine that the new file forbids cannot read its secret during the update',
  async (t) => {
    const cluster = await startCluster(5)
    await request(cluster, 'PUT', '/v1/secrets/password', { value: 'hunter2' })
    const rules = 'OrderScope=cluster\nUpdateOrder=start-first'
    await startUnit(cluster, unit, unitFile(rules))
    const machine = await machineOfUnit(cluster)
    const file = unitFile(`${rules}\nMachineMetadata=trusted=yes`, { flags: '--secret password' })
    await request(cluster, 'PUT', `/v1/units/${unit}`, { file, replace: true })
    await cluster.runFor(2000)
    t.same(machinesRunning(cluster, unit), [machine.name])
    t.equal(await requestSecret(cluster, machine), 'JGD_FORBIDDEN')
  },
)
