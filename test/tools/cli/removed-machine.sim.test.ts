import t from 'tap'
import { startVolumeCluster } from '../../sim/helpers/volume-helpers.ts'
import { jangada, simulatedEnvironment } from './simulated-environment.ts'

t.setTimeout(300_000)

t.test('the status on a removed machine says so, whether or not it could vote', async (t) => {
  const cluster = await startVolumeCluster(5, 1)
  for (const machine of cluster.machines.slice(3)) {
    const asRoot = simulatedEnvironment(cluster, machine, {})
    t.has(await jangada(cluster, 'status', asRoot), { code: 0 })
    t.has(await jangada(cluster, `machine rm ${machine.name}`), { code: 0 })
    await cluster.runFor(10_000)
    t.match(await jangada(cluster, 'status', asRoot), { code: 1, err: /next: .*removed/ })
  }
})
