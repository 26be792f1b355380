/** `jangada unit rebalance` moves units that would fit better on another machine. */
import t from 'tap'
import type { RebalanceResponse } from '../../../../src/node/api/operation-response-schemas.ts'
import { startCluster, timeoutMs } from '../../../sim/helpers/cluster-helpers.ts'
import {
  nonLeaders,
  machinesRunning,
  waitUntilUnitsRunExactlyOnce,
  startUnit,
  request,
  unitFile,
  unitsOn,
} from '../../../sim/helpers/unit-helpers.ts'

const names = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10].map((number) => `job-${number}.service`)

t.test('units move back to a restarted machine, and keep running while they move', async (t) => {
  const cluster = await startCluster(5)
  for (const name of names) await startUnit(cluster, name, unitFile(''))
  await waitUntilUnitsRunExactlyOnce(cluster, ...names)
  const [victim] = nonLeaders(cluster)
  victim!.losePower()
  await waitUntilUnitsRunExactlyOnce(cluster, ...names)
  victim!.restorePower()
  const areAllReady = (): boolean =>
    cluster.records.machines.values.every(({ status }) => status === 'ready')
  t.ok(await cluster.runUntil(areAllReady, timeoutMs))
  await cluster.runFor(20_000)
  t.same(unitsOn(victim!), [], 'no unit moves back by itself')

  const { moves } = await request<RebalanceResponse>(cluster, 'GET', '/v1/rebalance')
  t.same(
    moves.map(({ to }) => to.id),
    [victim!.id, victim!.id],
  )
  const unitsWithGaps = new Set<string>()
  for (const { unit } of moves) {
    await request(cluster, 'POST', `/v1/units/${unit}/move`)
    await t.rejects(
      request(cluster, 'POST', `/v1/units/${unit}/move`),
      /409/,
      'a unit that is already moving cannot be moved again',
    )
    const hasMovedBack = (): boolean => {
      const places = machinesRunning(cluster, unit)
      if (places.length === 0) unitsWithGaps.add(unit)
      return places.join() === victim!.name
    }
    t.ok(await cluster.runUntil(hasMovedBack, timeoutMs), unit)
  }
  t.same([...unitsWithGaps], [], 'no unit had any downtime')
  await waitUntilUnitsRunExactlyOnce(cluster, ...names)
  t.equal(unitsOn(victim!).length, 2)
  t.same((await request<RebalanceResponse>(cluster, 'GET', '/v1/rebalance')).moves, [])
  await cluster.runFor(10_000)
  await waitUntilUnitsRunExactlyOnce(cluster, ...names)
})
