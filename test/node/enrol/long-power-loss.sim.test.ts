/** A cluster that has no power for more than a year. */
import t from 'tap'
import { startCluster } from '../../sim/helpers/cluster-helpers.ts'
import {
  waitUntilUnitsRunExactlyOnce,
  startUnit,
  unitFile,
} from '../../sim/helpers/unit-helpers.ts'

t.test('a cluster runs its units again after 14 months without power', async (t) => {
  const cluster = await startCluster(3)
  const units = ['db.service', 'web.service']
  await startUnit(cluster, 'db.service', unitFile('', { flags: '-v data:/d' }))
  await startUnit(cluster, 'web.service', unitFile(''))
  await waitUntilUnitsRunExactlyOnce(cluster, ...units)
  for (const machine of cluster.machines) machine.losePower()
  await cluster.runFor(425 * 86_400_000)
  for (const machine of cluster.machines) {
    machine.restorePower()
    machine.startIfStopped()
  }
  await waitUntilUnitsRunExactlyOnce(cluster, ...units)
  await startUnit(cluster, 'new.service', unitFile(''))
  await waitUntilUnitsRunExactlyOnce(cluster, 'new.service')
  t.equal(cluster.machines.length, 3)
})
