/** The bug: each short return of a machine reset all timers. So its volume stayed, no alert fired, and it got new units. */
import t from 'tap'
import { steadyAfterMs } from '../../../src/base/machines/losses.ts'
import type { AlertsResponse } from '../../../src/node/api/alerts/response-schemas.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import { eventMessages } from '../../sim/helpers/cluster-helpers.ts'
import { machinesRunning, request, startUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'
import {
  isolate,
  ownerOf,
  startVolumeCluster,
  startWriter,
  until,
  untilCopied,
  untilWritten,
} from '../../sim/helpers/volume-helpers.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'

t.setTimeout(240_000)

async function start() {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, 'VolumeFailoverAfter=30s')
  await untilCopied(cluster)
  return { cluster, owner }
}

/** Down for 20 s and up for 6 s, until `isOver`, and at most seven times. */
async function flap(
  cluster: SimulatedCluster,
  machine: SimulatedMachine,
  what: 'link' | 'power',
  isOver: () => boolean,
): Promise<void> {
  for (let round = 0; round < 7 && !isOver(); round += 1) {
    if (what === 'link') isolate(cluster, machine)
    else machine.losePower()
    await cluster.runFor(20_000)
    if (what === 'link') cluster.network.healAll()
    else machine.restorePower()
    await cluster.runUntil(isOver, 6000)
  }
}

const isMoveIn = ({ records }: SimulatedCluster, phase: string): boolean =>
  records.volumeOperations.values.some((each) => each.kind === 'move' && each.phase === phase)

async function alertsOf(cluster: SimulatedCluster): Promise<string> {
  const { alerts } = await request<AlertsResponse>(cluster, 'GET', '/v1/alerts')
  return alerts.map(({ summary }) => summary).join()
}

async function place(cluster: SimulatedCluster, unit: string, rules = ''): Promise<string> {
  await startUnit(cluster, unit, unitFile(rules))
  return until(cluster, `${unit} runs`, () => machinesRunning(cluster, unit)[0])
}

t.test('a machine whose link flaps hands its volume over, and is the last resort', async (t) => {
  const { cluster, owner } = await start()
  await flap(cluster, owner, 'link', () => isMoveIn(cluster, 'copying'))
  // The next loss hits the last round.
  await flap(cluster, owner, 'link', () => ownerOf(cluster) !== owner)
  t.not((await untilWritten(cluster)).name, owner.name)
  t.same(await eventMessages(cluster, 'volume.failed'), [])
  t.same(await eventMessages(cluster, 'volume.failed-over'), [], 'no write is lost')
  await cluster.runFor(15_000)
  t.match(await alertsOf(cluster), `${owner.name} is lost again and again`)
  for (const unit of ['a', 'b', 'c', 'd'])
    t.not(await place(cluster, `${unit}.service`), owner.name)
  t.equal(await place(cluster, 'tied.service', `MachineID=${owner.id}`), owner.name)

  for (const machine of cluster.machines) machine.stepWallClock(steadyAfterMs)
  await cluster.runFor(2000)
  t.equal(await place(cluster, 'later.service'), owner.name)
})

t.test('a machine whose power flaps hands its volume over too', async (t) => {
  const { cluster, owner } = await start()
  await flap(cluster, owner, 'power', () => ownerOf(cluster) !== owner)
  t.not((await untilWritten(cluster)).name, owner.name)
  await cluster.runFor(30_000)
  t.match(await alertsOf(cluster), `${owner.name} is lost again and again`)
})

t.test('the volume fails over if its owner stays away during the move', async (t) => {
  const { cluster, owner } = await start()
  await flap(cluster, owner, 'link', () => isMoveIn(cluster, 'stopping'))
  t.ok(isMoveIn(cluster, 'stopping'))
  isolate(cluster, owner)
  await until(cluster, 'it has failed over', () => ownerOf(cluster) !== owner)
  t.not((await untilWritten(cluster)).name, owner.name)
})
