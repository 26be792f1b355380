/** Displaced containers, whose machines lack a label that they or their groups need. */
import t from 'tap'
import type { SimulatedCluster } from '../../../sim/cluster.ts'
import { startWithOneVoter } from '../../../sim/helpers/cluster-helpers.ts'
import {
  machinesRunning,
  request,
  runningContainers,
  setMetadata,
  startUnit,
  unitFile,
  waitUntilUnitsRunExactlyOnce,
} from '../../../sim/helpers/unit-helpers.ts'

const displacedUnits = ({ records }: SimulatedCluster): string[] =>
  records.placements.values.flatMap(({ unit, displaced }) => (displaced ? unit : []))

t.test('a fenced unit and its group keep their containers if the label returns', async (t) => {
  const cluster = await startWithOneVoter(3)
  const machine = cluster.machines[1]!
  await setMetadata(cluster, machine, { rack: 'a' })
  const files = {
    'app.service': 'Group=shop',
    'db.service': 'Group=shop\nFencing=stop',
    'queue.service': 'Group=shop\nFencing=stop',
    'writer.service': 'Group=alone\nFencing=stop',
  }
  for (const [name, rules] of Object.entries(files))
    await startUnit(cluster, name, unitFile(`${rules}\nMachineMetadata=rack=a`))
  await waitUntilUnitsRunExactlyOnce(cluster, ...Object.keys(files))
  await cluster.runFor(2000)
  const before = runningContainers(cluster.machines)

  await setMetadata(cluster, machine, { rack: null })
  await cluster.runFor(3000)
  t.equal(displacedUnits(cluster).length, 4)
  await setMetadata(cluster, machine, { rack: 'a' })
  await cluster.runFor(5000)
  t.same(runningContainers(cluster.machines), before)
  t.same(displacedUnits(cluster), [])

  machine.crash()
  await cluster.runFor(12_000)
  t.same(machinesRunning(cluster, 'db.service'), [], 'it is still fenced')
})

t.test(
  'a displaced container stops when a restricted label of its file is withdrawn',
  async (t) => {
    const cluster = await startWithOneVoter(3)
    const machine = cluster.machines[1]!
    const labels = { rack: 'a', 'restricted.zone': 'secure', 'restricted.team': 'red' }
    await setMetadata(cluster, machine, labels)
    const file = (rules: string) => unitFile(`UpdateParallelism=1\n${rules}`)
    const zone = 'MachineMetadata=restricted.zone=secure'
    const units = ['fenced.service', 'public.service', 'updated.service']
    await startUnit(
      cluster,
      'fenced.service',
      file(`Fencing=stop\n${zone}\nMachineMetadata=rack=a`),
    )
    await startUnit(cluster, 'public.service', file('MachineMetadata=rack=a'))
    await startUnit(cluster, 'updated.service', file(zone))
    await waitUntilUnitsRunExactlyOnce(cluster, ...units)
    await cluster.runFor(7000)
    const before = runningContainers(cluster.machines)

    await request(cluster, 'PUT', '/v1/units/updated.service', {
      file: file('MachineMetadata=restricted.zone=new'),
      replace: true,
    })
    await setMetadata(cluster, machine, { rack: null, 'restricted.team': null })
    await cluster.runFor(3000)
    t.same(displacedUnits(cluster).toSorted(), units)
    t.same(
      runningContainers(cluster.machines),
      before,
      'the running files do not name these labels',
    )

    await setMetadata(cluster, machine, { 'restricted.zone': null })
    await cluster.runFor(3000)
    t.same(
      units.filter((unit) => machinesRunning(cluster, unit).length > 0),
      ['public.service'],
    )
  },
)

t.test('a fenced unit does not return to a machine that its group must leave', async (t) => {
  const cluster = await startWithOneVoter(2)
  await startUnit(cluster, 'db.service', unitFile('Group=shop\nFencing=stop'))
  await waitUntilUnitsRunExactlyOnce(cluster, 'db.service')
  await cluster.runFor(2000)
  const other = cluster.machines.find(({ engine }) => engine.running.length === 0)!
  await setMetadata(cluster, other, { rack: 'a' })
  await startUnit(cluster, 'web.service', unitFile('Group=shop\nMachineMetadata=rack=a'))
  await waitUntilUnitsRunExactlyOnce(cluster, 'db.service', 'web.service')
  t.same(machinesRunning(cluster, 'db.service'), [other.name])
})
