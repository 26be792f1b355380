/** Tests a simulated cluster with a registry that stalls in the middle of a layer. */
import t from 'tap'
import { startCluster, timeoutMs } from '../../../sim/helpers/cluster-helpers.ts'
import {
  runningContainers,
  waitUntilUnitsRunExactlyOnce,
  startUnit,
  request,
  unitFile,
} from '../../../sim/helpers/unit-helpers.ts'
import { editedFile, pulledImage, pulledUnit, unitFiles } from '../../../sim/actors/unit-files.ts'

t.test(
  'while the pull of a new image stalls, the unit keeps its old container, and other units start',
  async (t) => {
    const cluster = await startCluster(3)
    const file = unitFiles(cluster.machines[0]!.id).find(({ name }) => name === pulledUnit)!
    await startUnit(cluster, pulledUnit, file.file)
    await waitUntilUnitsRunExactlyOnce(cluster, pulledUnit)
    const before = runningContainers(cluster.machines)
    for (const { engine } of cluster.machines) {
      engine.publish(pulledImage)
      engine.stallPulls(pulledImage)
    }
    const replace = { file: editedFile(file, 1).file, replace: true, desired: 'launched' }
    await request(cluster, 'PUT', `/v1/units/${pulledUnit}`, replace)
    await cluster.runFor(timeoutMs)
    t.same(runningContainers(cluster.machines), before)
    await startUnit(cluster, 'other.service', unitFile(''))
    await waitUntilUnitsRunExactlyOnce(cluster, 'other.service')
    for (const { engine } of cluster.machines) engine.resumePulls()
    const isStopped = (): boolean =>
      !runningContainers(cluster.machines).some((each) => before.includes(each))
    t.ok(await cluster.runUntil(isStopped, timeoutMs), 'the old container is replaced')
    await waitUntilUnitsRunExactlyOnce(cluster, pulledUnit)
  },
)
