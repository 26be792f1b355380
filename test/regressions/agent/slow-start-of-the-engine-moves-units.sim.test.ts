/** After a power cut, the units of a site piled up on the machines whose engines had started first. */
import t from 'tap'
import { engineStartMsMax } from '../../../src/core/conditions/engine-ready.ts'
import { startWithOneVoter } from '../../sim/helpers/cluster-helpers.ts'
import {
  machinesRunning,
  setMetadata,
  startUnit,
  unitFile,
  waitUntilUnitsRunExactlyOnce,
} from '../../sim/helpers/unit-helpers.ts'

/** m2 has `b.service`, and its engine does not start after the power cut. */
async function startAfterPowerCut() {
  const cluster = await startWithOneVoter(2)
  for (const unit of ['a.service', 'b.service']) await startUnit(cluster, unit, unitFile(''))
  await waitUntilUnitsRunExactlyOnce(cluster, 'a.service', 'b.service')
  await cluster.runFor(2000)
  t.same(machinesRunning(cluster, 'b.service'), ['m2'])
  for (const machine of cluster.machines) machine.losePower()
  for (const machine of cluster.machines) machine.restorePower()
  const { engine } = cluster.machines[1]!
  engine.crash()
  return { cluster, engine }
}

t.test("a machine's units wait for an engine that starts late, but new units do not", async (t) => {
  const { cluster, engine } = await startAfterPowerCut()
  await cluster.runFor(3000)
  await setMetadata(cluster, cluster.machines[1]!, { disk: 'ssd' })
  await startUnit(cluster, 'new.service', unitFile('Prefer=disk=ssd:50'))
  await cluster.runFor(25_000)
  t.same(machinesRunning(cluster, 'new.service'), ['m1'])
  engine.restart()
  await cluster.runFor(5000)
  t.same(machinesRunning(cluster, 'b.service'), ['m2'])
})

t.test('they move if the engine does not start', async (t) => {
  const { cluster } = await startAfterPowerCut()
  await cluster.runFor(engineStartMsMax + 20_000)
  t.same(machinesRunning(cluster, 'b.service'), ['m1'])
})

t.test('they also move if the clock is set back meanwhile', async (t) => {
  const { cluster } = await startAfterPowerCut()
  await cluster.runFor(20_000)
  for (const machine of cluster.machines) machine.stepWallClock(-3_600_000)
  await cluster.runFor(engineStartMsMax)
  t.same(machinesRunning(cluster, 'b.service'), ['m1'])
})
