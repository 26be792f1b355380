/** `doctor` found nothing wrong with a cluster whose data was in no backup. */
import t from 'tap'
import { addTarget } from '../../node/backups/fixture.ts'
import { startUnit } from '../../sim/helpers/unit-helpers.ts'
import { writerFile } from '../../sim/helpers/volume-helpers.ts'
import { jangada } from '../../tools/cli/simulated-environment.ts'
import * as f from './fixture.ts'

t.setTimeout(300_000)

const { cluster } = await f.startWithWorker()
const doctor = async (of = cluster) => (await jangada(of, 'doctor')).out

await t.test('a volume needs a backup that has it, or an exclusion', async (t) => {
  t.match(await doctor(), 'no current backup: data\n  next: jangada backup run')
  await f.backUp(cluster)
  t.notMatch(await doctor(), 'backup')
  await f.deployProject(cluster, 'shop', ['orders'])
  t.match(await doctor(), 'no current backup: orders\n')
  await addTarget(cluster, { excluded: ['orders'] })
  t.notMatch(await doctor(), 'backup')
})

await t.test('a restored cluster makes no backups', async (t) => {
  const next = await f.startNeighbour(cluster, 7)
  t.notMatch(await doctor(next), 'backup')
  t.match(await f.fromRepository(next, 'backup restore --volume data'), { code: 0 })
  t.match(await doctor(next), 'no current backup: data\n  next: jangada backup add')
})

await t.test('a host path is in no backup, and that is known without a quorum', async (t) => {
  await startUnit(cluster, 'wiki.service', writerFile('', ['/srv/wiki']))
  for (const machine of cluster.machines.slice(1)) machine.losePower()
  t.match(await doctor(), 'backups cannot have all data of wiki.service\n')
})

await t.test(
  'the site survives only with a backup that has all data, and was read back',
  async (t) => {
    const { cluster: site } = await f.startWithWorker()
    const whatIf = () => jangada(site, 'machine what-if --site')
    await f.backUp(site)
    t.match(await whatIf(), { code: 3, out: 'No backup has been read back' })
    t.match(await jangada(site, 'backup verify'), { code: 0 })
    t.match(await whatIf(), { code: 0 })
    await f.deployProject(site, 'shop', ['orders'])
    t.match(await whatIf(), { code: 3, out: 'lacks orders' })
  },
)
