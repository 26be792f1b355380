/** Replacing the file of a start-first unit. The machine m2 has the label `disk=hdd`, and the others have `disk=ssd`. */
import t from 'tap'
import { SimulatedCluster } from '../../../sim/cluster.ts'
import {
  machinesRunning,
  request,
  setDesiredState,
  startUnit,
  unitFile,
} from '../../../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../../../sim/invariants/all.ts'

const on = (disk: string, rules: string): string =>
  unitFile(`${rules}\nMachineMetadata=disk=${disk}`)
const inTurn = 'UpdateOrder=start-first\nUpdateDelay=1s'

async function start(files: Readonly<Record<string, string>>) {
  const cluster = new SimulatedCluster({
    seed: 3,
    shape: { machines: 3, voters: 3 },
    invariants: clusterInvariants,
  })
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  for (const [name, file] of Object.entries(files)) await startUnit(cluster, name, file)
  await cluster.runFor(2000)
  const replace = (file: string) =>
    request(cluster, 'PUT', '/v1/units/web.service', { file, desired: 'launched', replace: true })
  return { cluster, replace }
}

for (const [what, before, after, other = ''] of [
  ['is in a group', `${inTurn}\nGroup=shop`, `${inTurn}\nGroup=shop`],
  ['had Fencing=stop', 'Fencing=stop', inTurn],
  [
    'follows another unit',
    inTurn,
    `${inTurn}\nMachineOf=other.service`,
    'MachineMetadata=disk=hdd',
  ],
  ['is followed by another unit', inTurn, inTurn, 'MachineOf=web.service'],
] as const) {
  t.test(`a file that moves a start-first unit is refused if the unit ${what}`, async (t) => {
    const files = { 'web.service': on('ssd', before), 'other.service': unitFile(other) }
    const { cluster, replace } = await start(files)
    await t.rejects(
      replace(on('hdd', after)),
      /409.*web\.service:7: web\.service has start-first.*jangada stop web\.service/,
    )
    await setDesiredState(cluster, 'web.service', 'loaded')
    await replace(on('hdd', after))
    t.ok(await cluster.runUntil(() => machinesRunning(cluster, 'web.service')[0] === 'm2', 10_000))
  })
}

t.test('a file is accepted if the unit can move with start-first, or need not move', async (t) => {
  const { cluster, replace } = await start({ 'web.service': on('ssd', inTurn) })
  await t.resolves(replace(on('hdd', inTurn)))
  await cluster.runFor(5000)
  await t.resolves(replace(on('hdd', `${inTurn}\nGroup=shop`)))
})
