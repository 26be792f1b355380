/** What the cluster shows of a unit's run across a restart of its node or machine. */
import t from 'tap'
import { monitorUnitRow } from '../../../../src/node/api/rows.ts'
import { startWithOneVoter } from '../../../sim/helpers/cluster-helpers.ts'
import { startUnit, unitFile, unitRows } from '../../../sim/helpers/unit-helpers.ts'

async function startWithUnit(service = 'Restart=always') {
  const cluster = await startWithOneVoter(2)
  const machine = cluster.machines[1]!
  await startUnit(cluster, 'web.service', unitFile(`MachineID=${machine.id}`, { service }))
  await cluster.runFor(5000)
  const row = async () => (await unitRows(cluster, 'web.service'))[0]!
  return { cluster, machine, row }
}

for (const engine of ['answers', 'hangs']) {
  t.test(
    `a run keeps its id and its time if the node restarts while the engine ${engine}`,
    async (t) => {
      const { cluster, machine, row } = await startWithUnit()
      const { runId, sinceMs } = await row()
      machine.crash()
      if (engine === 'hangs') machine.engine.hang()
      machine.startIfStopped()
      await cluster.runFor(8000)
      t.has(await row(), { run: { state: 'running' }, runId, sinceMs })
    },
  )
}

t.test('a unit does not count as running after a reboot, before the engine answers', async (t) => {
  const { cluster, machine, row } = await startWithUnit()
  // The cluster waits for a node that has ended, so the machine keeps its placement.
  machine.crash()
  await cluster.runFor(50)
  machine.losePower()
  machine.restorePower()
  machine.engine.hang()
  await cluster.runFor(4000)
  t.same((await row()).run, { state: 'waiting', reason: 'engine' })
  machine.engine.resume()
  await cluster.runFor(15_000)
  t.same((await row()).run, { state: 'running' })
})

t.test('the scope `monitor` sees that a run has failed, but not its exit code', async (t) => {
  const { cluster, machine, row } = await startWithUnit('Restart=no')
  machine.engine.killContainer(machine.engine.running[0]!.id, 42)
  await cluster.runFor(2000)
  t.has((await row()).run, { code: 42 })
  t.same(monitorUnitRow(await row()).run, { state: 'exited', next: 'end', isFailure: true })
})
