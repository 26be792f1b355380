/** A restarted node counted the failures of its units from zero, and also their restarts if they had no container. */
import t from 'tap'
import { alerts, alertTimers, states } from '../../../src/core/records/keyspace.ts'
import { startCluster, startWithOneVoter, timeoutMs } from '../../sim/helpers/cluster-helpers.ts'
import { jobFile, startJob, uploadTable, waitForJob } from '../../sim/helpers/job-helpers.ts'
import { startUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'
import { changesBy } from '../../sim/invariants/restart-changes-nothing.ts'

t.setTimeout(240_000)

t.test('no restart or new leader changes a condition, an alert or a count', async (t) => {
  const cluster = await startCluster(4)
  const { records } = cluster
  const machine = cluster.machines[3]!
  const { engine } = machine
  const countOf = ({ prefix }: { prefix: string }) =>
    [...records.items.keys()].filter((key) => key.startsWith(prefix)).length
  const stateOf = (unit: string) => {
    const item = records.get(states.key(machine.id, unit))
    return item && states.read(item)?.value
  }
  const containerOf = async (unit: string, restarts: number) => {
    const isRunning = () =>
      stateOf(unit)?.run.state === 'running' && stateOf(unit)?.restarts === restarts
    t.ok(await cluster.runUntil(isRunning, timeoutMs))
    return stateOf(unit)!.containerId
  }
  const file = unitFile(`MachineID=${machine.id}`, { service: 'Restart=on-failure' })
  for (const unit of ['web.service', 'pruned.service']) {
    await startUnit(cluster, unit, file)
    engine.runOutOfMemory(await containerOf(unit, 0), 'main')
  }
  const pruned = await containerOf('pruned.service', 1)
  engine.killContainer(pruned, 0)
  await startUnit(cluster, 'nowhere.service', unitFile('MachineMetadata=disk=tape'))
  const table = await uploadTable(cluster, [['S'], ['0'], ['9000'], ['9000'], ['9000']])
  await startJob(cluster, 'load', { file: jobFile('sleep ${S}'), table, parallel: 2 })
  await waitForJob(cluster, 'load', ({ done, running }) => done === 1 && running === 2)
  machine.kernelResources = [{ kind: 'processes', used: 95, max: 100 }]
  await cluster.runFor(80_000)
  engine.removeContainer(pruned)
  await cluster.runFor(50_000)
  t.same([countOf(alerts), countOf(alertTimers)], [2, 0])

  for (const each of cluster.machines) {
    const restart = () => {
      each.crash()
      each.start()
    }
    t.same(await changesBy(cluster, restart), [], each.name)
  }
  const transfer = () => void cluster.leader!.machine.process!.core!.transferLeadership()
  t.same(await changesBy(cluster, transfer), [])
  t.equal(countOf(alertTimers), 0, 'no alert is about to fire or to end')
})

t.test('a restart in the pause between two runs keeps the failures', async (t) => {
  const cluster = await startWithOneVoter(2)
  const machine = cluster.machines[1]!
  const options = { service: 'Restart=always\nRestartSec=5', command: 'sh -c "exit 1"' }
  await startUnit(cluster, 'web.service', unitFile(`MachineID=${machine.id}`, options))
  t.ok(await cluster.runUntil(() => machine.engine.starts === 3, 30_000))
  await cluster.runFor(2000)
  const restart = () => {
    machine.crash()
    machine.start()
  }
  t.same(await changesBy(cluster, restart), [])
})
