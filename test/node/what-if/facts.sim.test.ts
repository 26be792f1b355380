/** What the generated clusters of `test/sim/what-if.sim.test.ts` lack. */
import t from 'tap'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import { predictLoss } from '../../../src/core/what-if/predict.ts'
import type { WhatIfResponse } from '../../../src/node/api/machines/response-schemas.ts'
import { readLoss, readLossFacts } from '../../../src/node/what-if/facts.ts'
import { TimeSlices } from '../../../src/ports/time-slices.ts'
import { logTo } from '../../sim/ports/logs-and-metrics.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import { startWithOneVoter } from '../../sim/helpers/cluster-helpers.ts'
import {
  machinesRunning,
  request,
  setMetadata,
  startUnit,
  unitFile,
} from '../../sim/helpers/unit-helpers.ts'
import {
  settled,
  startVolumeCluster,
  startWriter,
  untilCopied,
} from '../../sim/helpers/volume-helpers.ts'

t.setTimeout(240_000)

const whatIf = async (cluster: SimulatedCluster, machine: string) =>
  (await request<WhatIfResponse>(cluster, 'GET', `/v1/what-if?machine=${machine}`)).losses[0]

t.test('a service stays down if only its machine has its image', async (t) => {
  const cluster = await startWithOneVoter(2)
  const [m1, m2] = cluster.machines
  m2!.engine.imageStore.add('own:1')
  await startUnit(cluster, 'app.service', unitFile('Prefer=disk=hdd', { image: 'own:1' }))
  await cluster.runFor(2000)
  t.match((await whatIf(cluster, 'm2'))?.services, [{ outcome: 'down', reason: /image own:1/ }])
  m1!.engine.imageStore.add('own:1')
  t.match((await whatIf(cluster, 'm2'))?.services, [{ outcome: 'restarts', to: ['m1'] }])
})

t.test('a failover that was added later holds, until its standby no longer fits', async (t) => {
  const cluster = await startVolumeCluster()
  await startWriter(cluster, 'MachineMetadata=disk=ssd\nVolumeCopies=2')
  const [standby] = await untilCopied(cluster)
  const owner = await startWriter(cluster, 'MachineMetadata=disk=ssd\nVolumeFailoverAfter=30s')
  await cluster.runFor(3000)
  t.match(await whatIf(cluster, owner.name), {
    survives: true,
    services: [{ outcome: 'fails-over', to: [standby?.name] }],
  })
  await setMetadata(cluster, standby!, { disk: 'hdd' })
  t.match(await whatIf(cluster, owner.name), {
    survives: false,
    services: [{ outcome: 'down', brokenPromise: 'failover', reason: /disk/ }],
  })
})

t.test('files on one member, and a spare machine that is off', async (t) => {
  const cluster = await startVolumeCluster()
  await startUnit(cluster, 'app.service', unitFile('MachineMetadata=disk=ssd'))
  await cluster.runFor(1000)
  const { clock, core } = cluster.leader!.machine.process!
  const context = { clock, store: core!.store, log: logTo(() => undefined) }
  const facts = await settled(cluster, readLossFacts(context, new TimeSlices(clock)))
  const [m1, m2, m3] = cluster.machines.map(({ id }) => id)
  const loss = await readLoss({ findOnlyOn: async () => new Set(['new']) }, facts, new Set([m1!]))
  const startNeedsOf = () => ({ neighbours: [], blobs: ['new'] })
  t.match(runWithoutYielding(predictLoss({ ...facts, startNeedsOf }, loss)).services, [
    { outcome: 'down', reason: /its files/ },
  ])
  const machines = facts.snapshot.machines.map((each) =>
    each.id === m3 ? ({ ...each, status: 'lost', power: 'off' } as const) : each,
  )
  const withSpare = { ...facts, voters: [m2!], snapshot: { ...facts.snapshot, machines } }
  t.match(runWithoutYielding(predictLoss(withSpare, loss)), { survives: true, woken: ['m3'] })
})

t.test('a unit stays down if it needs a neighbour that cannot follow', async (t) => {
  const cluster = await startWithOneVoter(2)
  await startUnit(cluster, 'db.service', unitFile('MachineMetadata=disk=hdd'))
  await startUnit(cluster, 'app.service', unitFile('Prefer=disk=hdd\nDependsOn=db.service:started'))
  await cluster.runFor(2000)
  t.same(machinesRunning(cluster, 'app.service'), ['m2'])
  t.match((await whatIf(cluster, 'm2'))?.services[0], { outcome: 'down', reason: /needs db/ })
  cluster.machines[1]!.losePower()
  await cluster.runFor(5000)
  t.same(machinesRunning(cluster, 'app.service'), [])
})
