/** A standby on which the failover would not succeed gives way to a machine on which it would. */
import t from 'tap'
import type { SimulatedCluster } from '../../../sim/cluster.ts'
import { startWithOneVoter } from '../../../sim/helpers/cluster-helpers.ts'
import { destroyUnit, setMetadata, startUnit, unitFile } from '../../../sim/helpers/unit-helpers.ts'
import {
  deployWriter,
  setOf,
  startVolumeCluster,
  startWriter,
  until,
  untilCopied,
  untilWritten,
  writerFile,
} from '../../../sim/helpers/volume-helpers.ts'
import type { SimulatedMachine } from '../../../sim/machine.ts'
import { byPolicy, fullCopies } from './fixture.ts'

t.setTimeout(300_000)

/** A machine has room for one such unit. It prefers the second machine, which is not the only voter. */
const large = 'VolumeFailoverAfter=2s\nMemory=1400m\nPrefer=disk=hdd'

async function startCopied(cluster: SimulatedCluster, rules: string) {
  const owner = await startWriter(cluster, rules)
  const standby = (await untilCopied(cluster))[0]!
  const spare = cluster.machines.find((each) => each !== owner && each !== standby)!
  return { cluster, owner, standby, spare }
}

const fill = (cluster: SimulatedCluster, { id, name }: SimulatedMachine) =>
  startUnit(cluster, `${name}.service`, unitFile(`MachineID=${id}\nMemory=1400m`))

const untilChosen = (cluster: SimulatedCluster, { id }: SimulatedMachine, limitMs = 200_000) =>
  until(cluster, 'it is a standby', () => setOf(cluster)?.standbys.includes(id), limitMs)

t.test('a standby that another project has filled is replaced, once that helps', async (t) => {
  const { cluster, owner, standby, spare } = await startCopied(await startWithOneVoter(3), large)
  await fill(cluster, standby)
  await fill(cluster, spare)
  await cluster.runFor(100_000)
  t.same(setOf(cluster)?.standbys, [standby.id], 'no machine is better')
  await destroyUnit(cluster, `${spare.name}.service`)
  await cluster.runFor(45_000)
  t.same(setOf(cluster)?.standbys, [standby.id], 'the room may be taken only for a moment')
  await untilChosen(cluster, spare)
  t.same(setOf(cluster)?.standbys, [spare.id, standby.id])
  await untilCopied(cluster)
  t.equal(fullCopies(cluster), 2)
  owner.losePower()
  t.equal((await untilWritten(cluster)).name, spare.name)
})

t.test('two databases do not share a standby that has room for one', async (t) => {
  const cluster = await startWithOneVoter(3)
  const [first, owner, spare] = cluster.machines
  await startUnit(cluster, 'other.service', unitFile(`MachineID=${first!.id}\nMemory=700m`))
  await fill(cluster, spare!)
  const volumes = ['data', 'wiki']
  for (const name of volumes) {
    await startUnit(cluster, `${name}.service`, writerFile(large.replace('1400', '700'), [name]))
    t.equal((await untilCopied(cluster, name))[0]?.name, first?.name)
  }
  await destroyUnit(cluster, `${spare!.name}.service`)
  await cluster.runFor(160_000)
  t.equal(fullCopies(cluster), 3, 'only one of them gets another standby')
  owner!.losePower()
  t.not((await untilWritten(cluster)).name, (await untilWritten(cluster, 'wiki')).name)
})

t.test('two failovers at once do not choose a standby that has room for one', async (t) => {
  const cluster = await startWithOneVoter(3)
  const [first, owner, spare] = cluster.machines
  for (const { id, name } of [first!, spare!])
    await startUnit(cluster, `${name}.service`, unitFile(`MachineID=${id}\nMemory=700m`))
  const rules = `${large.replace('1400', '700')}\nVolumeCopies=3`
  for (const name of ['data', 'wiki']) {
    await startUnit(cluster, `${name}.service`, writerFile(rules, [name]))
    await untilCopied(cluster, name)
  }
  // So the first machine has the newest copy of both.
  cluster.network.partition([owner!.host], [spare!.host])
  await cluster.runFor(12_000)
  owner!.losePower()
  t.not((await untilWritten(cluster)).name, (await untilWritten(cluster, 'wiki')).name)
})

t.test('a standby is replaced if the other units of the owner would take its room', async (t) => {
  const rules = large.replace('1400', '700')
  const { cluster, owner, standby, spare } = await startCopied(await startWithOneVoter(3), rules)
  await startUnit(cluster, 'other.service', unitFile(`MachineID=${standby.id}\nMemory=700m`))
  await startUnit(
    cluster,
    'web.service',
    unitFile(`ExcludeMachineID=${spare.id}\nMemory=700m\nPrefer=disk=hdd`),
  )
  await untilChosen(cluster, spare)
  await untilCopied(cluster)
  owner.losePower()
  t.equal((await untilWritten(cluster)).name, spare.name)
})

t.test('a standby without room asks seldom, and stays until another has the copy', async (t) => {
  const { cluster, owner, standby, spare } = await startCopied(await startWithOneVoter(3), large)
  for (const { engine } of [standby, spare])
    engine.volumes.capacityBytes = engine.volumes.usedBytes + 1
  const { sent } = owner.engine.volumeTools
  const before = sent.length
  await untilChosen(cluster, spare)
  t.ok(sent.length - before <= 7)
  await cluster.runFor(20_000)
  t.match(setOf(cluster), { standbys: [standby.id, spare.id], shortage: /no room/ })
  spare.engine.volumes.capacityBytes = 2 ** 40
  t.equal((await untilCopied(cluster))[0]?.name, spare.name)
})

t.test('after a failover, a free machine gets the copy in place of the lost owner', async (t) => {
  const { cluster, owner, spare } = await startCopied(await startVolumeCluster(), byPolicy)
  owner.losePower()
  await untilWritten(cluster)
  t.equal((await untilCopied(cluster, 'data', 10_000))[0]?.name, spare.name)
})

t.test('a misspelt restricted label drops no standby', async (t) => {
  const cluster = await startWithOneVoter(2)
  for (const each of cluster.machines) await setMetadata(cluster, each, { 'restricted.zone': 'a' })
  const { standby } = await startCopied(cluster, `${byPolicy}\nMachineMetadata=restricted.zone=a`)
  await deployWriter(cluster, `${byPolicy}\nMachineMetadata=restricted.zoen=a`)
  await cluster.runFor(10_000)
  t.same(setOf(cluster)?.standbys, [standby.id])
  t.ok(standby.engine.volumes.snapshots.size > 0)
})
