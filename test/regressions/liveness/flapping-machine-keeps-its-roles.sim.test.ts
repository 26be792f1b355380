/** The bug: a machine that returned before each deadline kept its vote for ever, although a steady one was free. */
import t from 'tap'
import { votersOf } from '../../sim/helpers/cluster-helpers.ts'
import { request } from '../../sim/helpers/unit-helpers.ts'
import { isolate, startVolumeCluster } from '../../sim/helpers/volume-helpers.ts'

t.setTimeout(240_000)

const address = '10.0.0.50'
const cluster = await startVolumeCluster(4)
const machine = votersOf(cluster).at(-1)!
const others = cluster.machines.filter((each) => each !== machine)

async function flap(rounds: number): Promise<void> {
  for (let round = 0; round < rounds; round += 1) {
    isolate(cluster, machine)
    await cluster.runFor(22_000)
    cluster.network.healAll()
    await cluster.runFor(6000)
  }
}

await t.test('a floating address does not stay on a machine that flaps', async (t) => {
  const holds = ({ floating }: typeof machine): boolean => floating.addresses.has(address)
  for (const { floating } of others) floating.setSubnets(['10.9.0.0/24'])
  await flap(3)
  await request(cluster, 'PUT', `/v1/addresses/${address}`)
  t.ok(await cluster.runUntil(() => holds(machine), 10_000), 'it is the last resort')
  for (const { floating } of others) floating.setSubnets(undefined)
  t.ok(await cluster.runUntil(() => !holds(machine) && others.some(holds), 10_000))
})

await t.test('a voter that keeps flapping does not keep its vote', async (t) => {
  t.ok(votersOf(cluster).includes(machine), 'three losses change nothing')
  for (let round = 0; round < 6 && votersOf(cluster).includes(machine); round += 1) await flap(1)
  t.notOk(votersOf(cluster).includes(machine))
  t.equal(votersOf(cluster).length, 3)
})
