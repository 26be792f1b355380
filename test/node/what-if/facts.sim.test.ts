/** What the generated clusters of `test/sim/what-if.sim.test.ts` lack. */
import t from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import type { WhatIfResponse } from '../../../src/node/api/machines/response-schemas.ts'
import { readLossFacts } from '../../../src/node/what-if/facts.ts'
import { Predictor } from '../../../src/node/what-if/predictor.ts'
import type { LossFacts } from '../../../src/core/what-if/types.ts'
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
  const calls = {
    blobs: { findOnlyOn: async () => new Set(['new']) },
    askMachine: async () => [true],
  }
  const predict = (changed: LossFacts) =>
    settled(
      cluster,
      new Predictor({ ...context, ...calls }, changed, new TimeSlices(clock)).predict({
        machines: new Set([m1!]),
      }),
    )
  const startNeedsOf = () => ({ neighbours: [], blobs: ['new'], files: [] })
  t.match((await predict({ ...facts, startNeedsOf })).services, [
    { outcome: 'down', reason: /its files/ },
  ])
  const machines = facts.snapshot.machines.map((each) =>
    each.id === m3 ? ({ ...each, status: 'lost', power: 'off' } as const) : each,
  )
  const withSpare = { ...facts, voters: [m2!], snapshot: { ...facts.snapshot, machines } }
  t.match(await predict(withSpare), { survives: true, woken: ['m3'] })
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

/** `app.service` runs on m1, and can go only to m3. The image is on m1 and m2. */
async function startWithLoadedImage(flags: string) {
  const cluster = await startVolumeCluster()
  const [m1, m2] = cluster.machines
  const image = 'own:1'
  for (const each of [m1, m2]) each!.engine.imageStore.add(image)
  await startUnit(cluster, 'app.service', unitFile('MachineMetadata=disk=ssd', { image, flags }))
  await cluster.runFor(2000)
  return cluster
}

for (const [title, flags, isUsed, outcome] of [
  ['an image that lies unused on a third machine does not help', '', false, 'down'],
  ['an image is copied from a third machine that runs it', '', true, 'restarts'],
  ['an image is not copied for a unit with --pull=never', '--pull=never', true, 'down'],
] as const) {
  t.test(title, async (t) => {
    const cluster = await startWithLoadedImage(flags)
    const other = unitFile('MachineMetadata=disk=hdd', { image: 'own:1' })
    if (isUsed) await startUnit(cluster, 'other.service', other)
    await cluster.runFor(2000)
    t.same(machinesRunning(cluster, 'app.service'), ['m1'])
    t.match((await whatIf(cluster, 'm1'))?.services, [{ outcome }])
    cluster.machines[0]!.losePower()
    await cluster.runFor(20_000)
    t.same(machinesRunning(cluster, 'app.service'), outcome === 'down' ? [] : ['m3'])
  })
}

t.test('a machine that does not answer is not said to lack an image', async (t) => {
  const cluster = await startWithLoadedImage('')
  const { engine } = cluster.machines[2]!
  const imageId = engine.imageId.bind(engine)
  const askWhileSilent = async () => {
    engine.imageId = () => Promise.reject(new JangadaError('JGD_ENGINE_DOWN', 'no answer'))
    const loss = await whatIf(cluster, 'm1')
    engine.imageId = imageId
    return loss?.services
  }
  t.match(await askWhileSilent(), [{ reason: /^m3 does not answer/, hint: undefined }])
  const there = `MachineID=${cluster.machines[2]!.id}`
  await startUnit(cluster, 'other.service', unitFile(there, { image: 'own:1' }))
  await cluster.runFor(3000)
  t.match(await askWhileSilent(), [{ outcome: 'restarts' }], 'its container proves the image')
})

t.test('a service stays down if only its machine has its environment file', async (t) => {
  const cluster = await startWithOneVoter(2)
  const [m1, m2] = cluster.machines
  const units = {
    flag: { flags: '--env-file /etc/app.env' },
    key: { service: 'EnvironmentFile=/etc/app.env' },
    optional: { service: 'EnvironmentFile=-/etc/app.env\nEnvironmentFile=/etc/environment' },
  }
  m2!.process!.hostFiles.set('/etc/app.env', 'PASSWORD=1')
  for (const [name, options] of Object.entries(units))
    await startUnit(cluster, `${name}.service`, unitFile('Prefer=disk=hdd', options))
  await cluster.runFor(2000)
  m1!.process!.hostFiles.set('/etc/app.env', 'PASSWORD=1')
  t.match(await whatIf(cluster, 'm2'), { survives: true })
  m1!.process!.hostFiles.clear()
  const down = { outcome: 'down', reason: 'its new machine m1 lacks the file /etc/app.env' }
  t.match((await whatIf(cluster, 'm2'))?.services, [down, down, { outcome: 'restarts' }])
  m2!.losePower()
  await cluster.runFor(5000)
  t.same(
    Object.keys(units).map((name) => machinesRunning(cluster, `${name}.service`)),
    [[], [], ['m1']],
  )
})

t.test('a service does not "keep serving" while its database fails over', async (t) => {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, 'VolumeFailoverAfter=30s')
  const [standby] = await untilCopied(cluster)
  const rules = `MachineID=${standby!.id}\nDependsOn=db.service:started\nOrderScope=cluster`
  await startUnit(cluster, 'web.service', unitFile(rules))
  await cluster.runFor(2000)
  t.match((await whatIf(cluster, owner.name))?.services, [
    { outcome: 'fails-over' },
    { stopped: 0, awaits: 'db.service' },
  ])
})

t.test('the only voter takes fenced units along, and a standby the last copy', async (t) => {
  const cluster = await startWithOneVoter(3)
  const [m1, m2, m3] = cluster.machines
  await setMetadata(cluster, m3!, { disk: 'hdd' })
  const owner = await startWriter(cluster, 'MachineMetadata=disk=hdd\nVolumeFailoverAfter=30s')
  await untilCopied(cluster)
  t.match((await whatIf(cluster, `${m1!.name}&drain=copied`))?.services, [
    { outcome: 'down', reason: /fencing stops it/ },
  ])
  t.match(await whatIf(cluster, `${m1!.name}&drain=all&leaves=true`), { survives: true })
  owner.losePower()
  await cluster.runFor(5000)
  t.match(await whatIf(cluster, (owner === m2 ? m3 : m2)!.name), {
    survives: false,
    services: [{ outcome: 'down', reason: /no complete copy/ }],
  })
})
