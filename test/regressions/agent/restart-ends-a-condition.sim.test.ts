/** A restarted node began with a healthy machine, so its conditions ended, and their alerts were resolved. */
import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { alerts, serviceStatuses } from '../../../src/core/records/keyspace.ts'
import { replaceFile } from '../../../src/ports/files/disk.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import { eventMessages, startWithOneVoter } from '../../sim/helpers/cluster-helpers.ts'
import { startUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'

t.setTimeout(240_000)

async function startPair(lines = '') {
  const cluster = await startWithOneVoter(2)
  const machine = cluster.machines[1]!
  await startUnit(cluster, 'web.service', unitFile(`MachineID=${machine.id}\n${lines}`))
  await cluster.runFor(5000)
  const types = (): string =>
    (cluster.records.machines.values.find(({ id }) => id === machine.id)?.conditions ?? [])
      .map(({ type }) => type)
      .join(' ')
  const gets = (expected: string) => cluster.runUntil(() => types() === expected, 120_000)
  return { cluster, machine, gets }
}

const itemsUnder = ({ records }: SimulatedCluster, { prefix }: { prefix: string }) =>
  [...records.items.values()].filter(({ key }) => key.startsWith(prefix))

/** Each change of a condition adds an event, and each change of an alert or of a service's counts a revision. */
const changesOf = async (cluster: SimulatedCluster): Promise<string[]> => [
  ...(await eventMessages(cluster, 'machine.condition')),
  ...[alerts, serviceStatuses]
    .flatMap((kind) => itemsUnder(cluster, kind))
    .map(({ key, modRevision }) => `${key} ${modRevision}`),
]

/** Restarts the leader, and then the worker. */
async function changesByRestarts(cluster: SimulatedCluster, waitMs: number): Promise<string[]> {
  const before = new Set(await changesOf(cluster))
  for (const machine of cluster.machines) {
    machine.crash()
    machine.start()
    await cluster.runFor(6000)
  }
  await cluster.runFor(waitMs)
  return [...before.symmetricDifference(new Set(await changesOf(cluster)))]
}

function setUsage(machine: SimulatedMachine, percent: number): void {
  const { imageStore } = machine.engine
  imageStore.otherBytes = (imageStore.totalBytes * percent) / 100
  machine.kernelResources = [{ kind: 'processes', used: percent, max: 100 }]
  machine.memory = { totalBytes: 100, availableBytes: 95 - percent, stalledPercent: 0 }
}

t.test('restarts change no condition, alert or count while usage is just below 90 %', async (t) => {
  const { cluster, machine, gets } = await startPair()
  setUsage(machine, 91)
  machine.hasEngineRules = false
  t.ok(await gets('DiskFillingUp MemoryPressure PIDPressure NetworkUnavailable'))
  t.ok(await cluster.runUntil(() => itemsUnder(cluster, alerts).length === 2, 120_000))
  setUsage(machine, 88)
  t.same(await changesByRestarts(cluster, 80_000), [])
  setUsage(machine, 10)
  machine.hasEngineRules = true
  t.ok(await gets(''))
})

t.test('the conditions of a disk stay while the engine cannot measure it', async (t) => {
  const { cluster, machine, gets } = await startPair()
  const { imageStore } = machine.engine
  imageStore.otherBytes = imageStore.totalBytes
  imageStore.isReadOnly = true
  t.ok(await gets('ReadonlyFilesystem DiskPressure'))
  machine.engine.hang()
  t.ok(await gets('EngineReady ReadonlyFilesystem DiskPressure'))
  t.notMatch((await changesByRestarts(cluster, 30_000)).join(), 'no longer')
  imageStore.otherBytes = 0
  imageStore.isReadOnly = false
  machine.engine.resume()
  t.ok(await gets(''))
})

t.test('an engine stays unready while only its listings hang', async (t) => {
  const { cluster, machine, gets } = await startPair()
  machine.engine.hang('inspections')
  t.ok(await gets('EngineReady'))
  t.notMatch((await changesByRestarts(cluster, 10_000)).join(), 'no longer')
  machine.engine.resume()
  t.ok(await gets(''))
})

t.test('a blocked overlay stays reported until its peers answer', async (t) => {
  const { cluster, machine, gets } = await startPair('OverlayNetwork=shop')
  machine.overlay.isPortBlocked = true
  t.ok(await gets('OverlayUnreachable'))
  t.notMatch((await changesByRestarts(cluster, 10_000)).join(), 'no longer')
  machine.overlay.isPortBlocked = false
  t.ok(await gets(''))
})

t.test('an overloaded machine says so across restarts, and still gets units', async (t) => {
  const { cluster, machine, gets } = await startPair()
  const stalledPercent = { processor: 99, memory: 30, disk: 0 }
  machine.pressure = { load: 50, cpus: 2, stalledPercent }
  await cluster.runFor(30_000)
  t.ok(await gets('Overloaded'))
  t.match(await eventMessages(cluster, 'machine.condition'), [/the most: web\.service \(/])
  machine.pressure = { load: 20, cpus: 2, stalledPercent: undefined }
  t.same(await changesByRestarts(cluster, 10_000), [])
  for (const name of ['a', 'b', 'c']) await startUnit(cluster, `${name}.service`, unitFile(''))
  t.ok(await cluster.runUntil(() => machine.engine.running.length === 2, 20_000))
  machine.pressure = { ...machine.pressure, load: 4 }
  t.ok(await gets(''))
})

t.test('the wait for an engine that fails again and again grows across restarts', async (t) => {
  const { cluster, machine, gets } = await startPair()
  const restart = async () => {
    await cluster.runFor(1000)
    machine.crash()
    machine.start()
    await cluster.runFor(1000)
  }
  machine.engine.hang()
  t.ok(await gets('EngineReady'))
  machine.engine.resume()
  t.ok(await gets(''))
  await restart()
  machine.engine.hang()
  t.ok(await gets('EngineReady'))
  machine.engine.resume()
  await restart()
  const isOnTrial = () =>
    JSON.stringify(cluster.records.machines.values).includes('has answered for 20 s')
  t.ok(await cluster.runUntil(isOnTrial, 30_000))
  t.ok(await gets(''))
})

t.test('an outdated file of failures brings no condition back', async (t) => {
  const { cluster, machine, gets } = await startPair()
  const path = 'engine-failures.json'
  machine.engine.hang()
  t.ok(await gets('EngineReady'))
  await cluster.runFor(1000)
  const outdated = machine.disk.contentOf(path).slice()
  machine.engine.resume()
  t.ok(await gets(''))
  const before = await eventMessages(cluster, 'machine.condition')
  machine.crash()
  await cluster.time.runUntilSettled(replaceFile(machine.disk.mount(), path, outdated), 1000)
  machine.start()
  await cluster.runFor(8000)
  t.same(await eventMessages(cluster, 'machine.condition'), before)
})

t.test('a foreign DHCP server stays reported until the boot link is open', async (t) => {
  const cluster = await startWithOneVoter(1)
  const machine = cluster.machines[0]!
  const isReported = () => cluster.records.machines.values[0]?.conditions?.length === 1
  machine.foreignDhcpServer = { server: '10.0.0.99', subnet: '10.0.0.0/24' }
  t.ok(await cluster.runUntil(isReported, 30_000))
  machine.crash()
  // From now on, the node's own network boot looks for the server, and will find none.
  machine.bootBinary = utf8('jangada')
  machine.isBootLinkUp = false
  machine.start()
  t.notOk(await cluster.runUntil(() => !isReported(), 30_000))
  machine.isBootLinkUp = true
  t.ok(await cluster.runUntil(() => !isReported(), 30_000))
})
