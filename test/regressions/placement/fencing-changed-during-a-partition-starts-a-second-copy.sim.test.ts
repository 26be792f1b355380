/**
 * With `Fencing=stop`, a partitioned machine stops the unit, so that it never runs twice. A unit file changed while the
 * machine was partitioned, and the leader updated that machine's placement to the new file. The leader then relied on
 * the fencing rules of the new file, which that machine had never received, and the unit ran twice.
 *
 * A second bug: a unit became global, but was still fenced on its old machine while a plan placed the other copies. The
 * plan verifier refused this plan, and nothing was placed any more.
 */
import t from 'tap'
import type { SimulatedMachine } from '../../sim/machine.ts'
import { startCluster, timeoutMs } from '../../sim/helpers/cluster-helpers.ts'
import {
  requestFrom,
  nonLeaders,
  setMetadata,
  machinesRunning,
  waitUntilUnitsRunExactlyOnce,
  startUnit,
  request,
  unitFile,
} from '../../sim/helpers/unit-helpers.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'

const unit = 'alone.service'

/** A unit file whose container takes 20 s to stop. */
const slowToStop = (rules: string): string =>
  `[Service]\nRestart=always\nTimeoutStopSec=20\nExecStart=/usr/bin/docker run --pull never busybox:jangada\n\n[X-Fleet]\n${rules}\n`

const partition = (cluster: SimulatedCluster, machine: SimulatedMachine): void => {
  const others = cluster.machines.flatMap((each) => (each === machine ? [] : [each.host]))
  cluster.network.partition([machine.host], others)
}

async function replace(
  cluster: SimulatedCluster,
  partitioned: SimulatedMachine,
  file: string,
): Promise<void> {
  const observer = cluster.machines.find((each) => each !== partitioned) as SimulatedMachine
  await requestFrom(cluster, observer, 'PUT', `/v1/units/${unit}`, {
    file,
    desired: 'launched',
    replace: true,
  })
}

const machineOf = (cluster: SimulatedCluster, name: string): SimulatedMachine =>
  cluster.machines.find(
    (each) => each.name === machinesRunning(cluster, name)[0],
  ) as SimulatedMachine

t.test(
  'the leader uses the last FencingGrace that a partitioned machine has received',
  async (t) => {
    const cluster = await startCluster(3)
    await startUnit(cluster, unit, slowToStop('Fencing=stop\nFencingTimeout=2s\nFencingGrace=20s'))
    await waitUntilUnitsRunExactlyOnce(cluster, unit)
    const partitioned = machineOf(cluster, unit)
    partition(cluster, partitioned)
    await cluster.runFor(4000)
    await replace(
      cluster,
      partitioned,
      slowToStop('Fencing=stop\nFencingTimeout=2s\nFencingGrace=0'),
    )
    const ranTwice = await cluster.runUntil(() => machinesRunning(cluster, unit).length > 1, 60_000)
    t.notOk(ranTwice, 'no second copy starts while the old one may run')
    cluster.network.healAll()
    await waitUntilUnitsRunExactlyOnce(cluster, unit)
  },
)

t.test(
  'the leader does not rely on Fencing=stop if a partitioned machine has not received it',
  async (t) => {
    const cluster = await startCluster(3)
    const partitioned = nonLeaders(cluster)[0] as SimulatedMachine
    await setMetadata(cluster, partitioned, { chosen: 'yes' })
    await startUnit(cluster, unit, unitFile('MachineMetadata=chosen=yes'))
    await waitUntilUnitsRunExactlyOnce(cluster, unit)
    partition(cluster, partitioned)
    await cluster.runFor(8000)
    await replace(cluster, partitioned, unitFile('Fencing=stop\nFencingTimeout=2s'))
    const ranTwice = await cluster.runUntil(
      () => machinesRunning(cluster, unit).length > 1,
      timeoutMs,
    )
    t.notOk(ranTwice, 'no second copy starts while the old one may run')
    cluster.network.healAll()
    await waitUntilUnitsRunExactlyOnce(cluster, unit)
  },
)

t.test('Fencing=stop applies once the machine has received the new file', async (t) => {
  const cluster = await startCluster(3)
  const partitioned = nonLeaders(cluster)[0] as SimulatedMachine
  await setMetadata(cluster, partitioned, { chosen: 'yes' })
  await startUnit(cluster, unit, unitFile('Prefer=chosen=yes:50'))
  await waitUntilUnitsRunExactlyOnce(cluster, unit)
  await replace(
    cluster,
    partitioned,
    unitFile('Fencing=stop\nFencingTimeout=2s\nPrefer=chosen=yes:50'),
  )
  await cluster.runFor(5000)
  await waitUntilUnitsRunExactlyOnce(cluster, unit)
  t.same(machinesRunning(cluster, unit), [partitioned.name])
  partition(cluster, partitioned)
  const runsElsewhere = (): boolean =>
    machinesRunning(cluster, unit).some((name) => name !== partitioned.name)
  t.ok(
    await cluster.runUntil(runsElsewhere, timeoutMs),
    'a replacement starts during the partition',
  )
})

t.test('other units are still placed after a fenced unit becomes global', async (t) => {
  const cluster = await startCluster(3)
  await startUnit(cluster, unit, unitFile('Fencing=stop\nFencingTimeout=2s'))
  await startUnit(cluster, 'job.service', unitFile(''))
  await waitUntilUnitsRunExactlyOnce(cluster, unit, 'job.service')
  await request(cluster, 'PUT', `/v1/units/${unit}`, {
    file: unitFile('Global=true'),
    desired: 'launched',
    replace: true,
  })
  const runsEverywhere = (): boolean => machinesRunning(cluster, unit).length === 3
  t.ok(await cluster.runUntil(runsEverywhere, timeoutMs), 'the unit runs on all machines')
  await startUnit(cluster, 'after.service', unitFile(''))
  machineOf(cluster, 'job.service').losePower()
  const runs = (): boolean => machinesRunning(cluster, 'after.service').length === 1
  t.ok(await cluster.runUntil(runs, timeoutMs), 'a new unit starts')
})

t.test('a shorter timeout does not count while the old container still runs', async (t) => {
  const cluster = await startCluster(3)
  await startUnit(cluster, unit, unitFile('Fencing=stop\nFencingTimeout=1min'))
  await waitUntilUnitsRunExactlyOnce(cluster, unit)
  const partitioned = machineOf(cluster, unit)
  for (const each of cluster.machines) if (each !== partitioned) each.engine.publish('new:1')
  await replace(
    cluster,
    partitioned,
    unitFile('Fencing=stop\nFencingTimeout=2s', { image: 'new:1' }),
  )
  await cluster.runFor(2000)
  partition(cluster, partitioned)
  await cluster.runFor(15_000)
  t.same(machinesRunning(cluster, unit), [partitioned.name])
})
