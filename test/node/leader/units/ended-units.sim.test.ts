/** The leader destroys a unit with `AutoRemove=true` when its container has exited, and destroys nothing else. */
import t from 'tap'
import { units } from '../../../../src/core/records/keyspace.ts'
import type { SimulatedCluster } from '../../../sim/cluster.ts'
import {
  eventMessages,
  startCluster,
  startWithOneVoter,
  timeoutMs,
  write,
} from '../../../sim/helpers/cluster-helpers.ts'
import {
  machinesRunning,
  setDesiredState,
  startUnit,
  submitUnit,
  unitFile,
  unitRows,
  waitUntilUnitsRunExactlyOnce,
} from '../../../sim/helpers/unit-helpers.ts'
import type { SimulatedMachine } from '../../../sim/machine.ts'

t.setTimeout(300_000)

const oneOff = (rules = 'AutoRemove=true'): string =>
  unitFile(`WaitForAttach=true\n${rules}`, { service: 'Restart=no' })

const unitNames = ({ records }: SimulatedCluster): string[] =>
  records.units.values.map(({ name }) => name).toSorted()

/** Starts the unit's container as `compose run -d` does, and resolves with its machine. */
async function attach(cluster: SimulatedCluster, unit: string): Promise<SimulatedMachine> {
  await cluster.runFor(3000)
  const [row] = await unitRows(cluster, unit)
  if (row?.sub !== 'waiting-for-client') throw new Error(`${unit} does not wait for a client`)
  const machine = cluster.machines.find(({ id }) => id === row.machine)!
  const body = { unit, session: 's'.repeat(32), isDetached: true as const }
  void machine.process!.agent!.exec.run(body, new AbortController().signal).next()
  await waitUntilUnitsRunExactlyOnce(cluster, unit)
  return machine
}

function exit({ engine }: SimulatedMachine, unit: string, code: number): void {
  engine.killContainer(
    engine.running.find(({ labels }) => labels['jangada.unit'] === unit)!.id,
    code,
  )
}

t.test('only the unit that has exited is destroyed, with its container', async (t) => {
  const cluster = await startCluster(3)
  await submitUnit(cluster, 'task@.service', oneOff())
  for (const unit of ['task@1.service', 'task@10.service']) await startUnit(cluster, unit)
  await startUnit(cluster, 'kept.service', oneOff(''))
  await attach(cluster, 'task@10.service')
  for (const unit of ['task@1.service', 'kept.service']) exit(await attach(cluster, unit), unit, 3)
  await cluster.runFor(20_000)
  t.same(unitNames(cluster), ['kept.service', 'task@.service', 'task@10.service'])
  t.equal(machinesRunning(cluster, 'task@10.service').length, 1)
  const containers = cluster.machines.flatMap(({ engine }) => engine.all)
  t.notMatch(containers.map(({ labels }) => labels['jangada.unit']).join(), 'task@1.service')
  t.match(await eventMessages(cluster, 'unit.destroyed'), [/^task@1.service .*exit code 3/])
})

t.test('a unit stays if a user stops it, or if its command has not started', async (t) => {
  const cluster = await startWithOneVoter(3)
  await startUnit(cluster, 'unattached.service', oneOff())
  await startUnit(cluster, 'stopped.service', oneOff())
  await attach(cluster, 'stopped.service')
  await setDesiredState(cluster, 'stopped.service', 'loaded')
  await cluster.runFor(110_000)
  t.same(unitNames(cluster), ['stopped.service', 'unattached.service'])
  await cluster.runFor(30_000)
  t.same(unitNames(cluster), ['stopped.service'], 'but no client comes after two minutes')
})

const interruptions = {
  'its machine is lost': (machine: SimulatedMachine) => machine.losePower(),
  'its engine restarts': ({ engine }: SimulatedMachine) => {
    engine.shutDown()
    engine.restart()
  },
}
for (const [what, interrupt] of Object.entries(interruptions)) {
  t.test(`a unit is destroyed, and does not run again, if ${what}`, async (t) => {
    const cluster = await startWithOneVoter(3)
    const rules = `AutoRemove=true\nExcludeMachineID=${cluster.leader!.machine.id}`
    await startUnit(cluster, 'task.service', oneOff(rules))
    interrupt(await attach(cluster, 'task.service'))
    t.ok(await cluster.runUntil(() => unitNames(cluster).length === 0, 180_000))
    t.same(
      cluster.machines.map(({ engine }) => engine.starts).toSorted((a, b) => a - b),
      [0, 0, 1],
    )
  })
}

t.test('a new leader destroys a unit that exited during the election', async (t) => {
  const cluster = await startCluster(3)
  const leader = cluster.leader!.machine
  const other = cluster.machines.find((each) => each !== leader)!
  await startUnit(cluster, 'task.service', oneOff(`AutoRemove=true\nMachineID=${other.id}`))
  exit(await attach(cluster, 'task.service'), 'task.service', 0)
  leader.losePower()
  t.ok(await cluster.runUntil(() => unitNames(cluster).length === 0, timeoutMs))
})

t.test('the exit of a destroyed unit does not destroy its successor', async (t) => {
  const cluster = await startCluster(3)
  await startUnit(cluster, 'task.service', oneOff())
  exit(await attach(cluster, 'task.service'), 'task.service', 0)
  await cluster.runFor(1000)
  // The scheduler does not see that the unit was gone, so the new unit inherits the placement.
  const record = cluster.records.units.values[0]!
  await Promise.all([
    write(cluster, { kind: 'delete', key: units.key(record.name) }),
    write(cluster, units.put(record, record.name)),
  ])
  await cluster.runFor(20_000)
  t.same(unitNames(cluster), ['task.service'])
  t.match(
    await unitRows(cluster, 'task.service'),
    [{ run: { step: 'client' } }],
    'it gets its own run',
  )
})

for (const delayMs of [1000, 10_000]) {
  t.test(
    `a unit that is submitted again ${delayMs} ms after its exit runs once more`,
    async (t) => {
      const cluster = await startWithOneVoter(3)
      await startUnit(cluster, 'task.service', oneOff(''))
      const machine = await attach(cluster, 'task.service')
      const record = cluster.records.units.values[0]!
      exit(machine, 'task.service', 3)
      await cluster.runFor(delayMs)
      await Promise.all([
        write(cluster, { kind: 'delete', key: units.key(record.name) }),
        write(cluster, units.put(record, record.name)),
      ])
      exit(await attach(cluster, 'task.service'), 'task.service', 4)
      await cluster.runFor(10_000)
      t.match(await unitRows(cluster, 'task.service'), [
        { ended: true, run: { state: 'exited', code: 4 } },
      ])
    },
  )
}
