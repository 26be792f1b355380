/**
 * A reverse proxy on a worker finds the containers of all machines through `ClusterSocket=`, a read-only Docker API
 * socket for the whole cluster.
 */
import t from 'tap'
import * as keyspace from '../../../../src/core/records/keyspace.ts'
import { timeoutMs } from '../../../sim/helpers/cluster-helpers.ts'
import { SimulatedCluster } from '../../../sim/cluster.ts'
import { clusterInvariants } from '../../../sim/invariants/all.ts'
import {
  machinesRunning,
  request,
  startUnit,
  unitFile,
  waitUntilUnitsRunExactlyOnce,
} from '../../../sim/helpers/unit-helpers.ts'

async function countDescriptions(cluster: SimulatedCluster): Promise<number> {
  const store = cluster.leader?.store
  const listing =
    store?.range(keyspace.descriptions.range, 'local') ?? Promise.reject(new Error('no leader'))
  return (await cluster.time.runUntilSettled(listing, timeoutMs)).items.length
}

t.test(
  'the socket lists the containers of live machines, even after its node restarts',
  async (t) => {
    const shape = { machines: 5, voters: 3, workers: 2 } as const
    const cluster = new SimulatedCluster({ seed: 3, shape, invariants: clusterInvariants })
    t.ok(await cluster.start())
    const [worker, otherWorker] = cluster.machines.slice(3)
    if (worker === undefined || otherWorker === undefined) throw new Error('too few workers')
    const startWeb = (name: string, machine: string, route: string) =>
      startUnit(
        cluster,
        name,
        unitFile(`OverlayNetwork=edge\nMachineID=${machine}`, { flags: `--label route=${route}` }),
      )
    const routes = (): string | undefined => {
      const response = worker.socketServer.get('/containers/json')
      if (typeof response !== 'object' || response.status !== 200) return undefined
      const containers = response.body as { Labels: Record<string, string> }[]
      return containers
        .flatMap(({ Labels }) => Labels['route'] ?? [])
        .toSorted()
        .join()
    }
    const waitForRoutes = (wanted: string) =>
      cluster.runUntil(() => routes() === wanted, 4 * timeoutMs)

    await startWeb('a.service', otherWorker.id, 'a')
    await waitUntilUnitsRunExactlyOnce(cluster, 'a.service')
    const onOtherNetwork = unitFile('OverlayNetwork=private', { flags: '--label route=private' })
    await startUnit(cluster, 'private.service', onOtherNetwork)
    await waitUntilUnitsRunExactlyOnce(cluster, 'private.service')
    const rules = `OverlayNetwork=edge\nClusterSocket=/var/run/docker.sock\nMachineID=${worker.id}`
    await startUnit(cluster, 'proxy.service', unitFile(rules))
    t.ok(await waitForRoutes('a'), 'only the container on the same network is listed')
    await waitUntilUnitsRunExactlyOnce(cluster, 'proxy.service')
    t.same(machinesRunning(cluster, 'proxy.service'), [worker.name])
    t.equal(otherWorker.socketServer.get('/_ping'), undefined, 'other machines serve no socket')

    worker.socketServer.get('/events')
    await startWeb('b.service', cluster.machines[0]!.id, 'b')
    t.ok(await waitForRoutes('a,b'))
    otherWorker.losePower()
    t.ok(await waitForRoutes('b'))
    t.match(worker.socketServer.events.slice(-2), [{ Action: 'start' }, { Action: 'die' }])

    worker.crash()
    worker.start()
    const seen = new Set<string | undefined>()
    t.ok(await cluster.runUntil(() => seen.add(routes()).has('b'), 4 * timeoutMs))
    t.same([...seen], [undefined, 'b'], 'the restarted node never serves a partial list')

    t.ok((await countDescriptions(cluster)) > 0)
    await request(cluster, 'DELETE', '/v1/units/proxy.service')
    await cluster.runFor(5000)
    t.equal(
      await countDescriptions(cluster),
      0,
      'without a proxy, the store has no container descriptions',
    )
    t.equal(worker.socketServer.get('/_ping'), undefined)
  },
)
