/** A backup can fill another volume, and no hint leads to the loss of data that the operator has not named. */
import t from 'tap'
import { addTarget } from '../../node/backups/fixture.ts'
import { setMetadata } from '../../sim/helpers/unit-helpers.ts'
import * as volumes from '../../sim/helpers/volume-helpers.ts'
import { jangada } from '../../tools/cli/simulated-environment.ts'
import * as f from './fixture.ts'

t.setTimeout(300_000)

const cluster = await volumes.startVolumeCluster()
await f.deployProject(cluster, 'shop', ['shop_db'])
await f.deployProject(cluster, 'reports', ['shop_db', 'reports_db'], 'export')
f.mark(cluster, 'yesterday', 'shop_db')
await addTarget(cluster)
await f.backUp(cluster)
await f.deployProject(cluster, 'staging', ['staging_db'])
f.mark(cluster, 'today', 'shop_db')
const restore = (options: string) => jangada(cluster, `backup restore ${options}`)

await t.test('the hints lead to --as', async (t) => {
  t.match(await restore('--volume staging_db'), { code: 1, err: '--as staging_db' })
  t.match(await restore('--volume shop_db'), { code: 1, err: /next: [^;]*--as/ })
  for (const options of ['--all', '--project shop']) {
    const { code, err } = await restore(options)
    t.equal(code, 1)
    t.notMatch(err, 'replace', options)
  }
  t.not((await restore('--project shop --as staging_db')).code, 0)
  t.not((await restore('--volume shop_db --as ../staging')).code, 0)
})

await t.test('a volume is restored under another name', async (t) => {
  const refused = await restore('--volume shop_db --as staging_db')
  t.match(refused, { code: 1, err: 'JGD_VOLUME_EXISTS' })
  t.notMatch(refused.err, 'shop_db')
  t.match(await restore('--volume shop_db --as staging_db --existing replace'), { code: 0 })
  t.match(await restore('--volume shop_db --as drill'), { code: 0 })
  for (const name of ['staging_db', 'drill']) {
    t.ok(f.linesOf(cluster, name).includes('yesterday'), name)
    t.notOk(f.linesOf(cluster, name).includes('today'), name)
  }
  await volumes.untilWritten(cluster, 'staging_db')
  t.ok(f.linesOf(cluster, 'shop_db').includes('today'))
})

await t.test('a project does not replace the volume of another one', async (t) => {
  t.match(await restore('--project reports --existing replace'), { code: 1, err: 'shop_db' })
  t.ok(f.linesOf(cluster, 'shop_db').includes('today'))
})

await t.test('the hint after a failed replacement does not keep the old data', async (t) => {
  cluster.repositories.failure = (call, _machine, file) =>
    call === 'read' && file === 'shop_db.tar' ? 'JGD_BACKUP_DAMAGED' : undefined
  for (const options of ['--volume shop_db', '--all']) {
    const { code, err } = await restore(`${options} --existing replace`)
    t.equal(code, 1)
    t.notMatch(err, '--existing keep', options)
  }
})

await t.test('another name does not free the data from its restricted labels', async (t) => {
  const vault = cluster.machines[2]!
  await setMetadata(cluster, vault, { 'restricted.zone': 'vault' })
  await volumes.startWriter(cluster, 'MachineMetadata=restricted.zone=vault')
  await cluster.runFor(3000)
  await f.backUp(cluster)
  await setMetadata(cluster, vault, { 'restricted.zone': null })
  t.match(await restore('--volume data --as copy'), { code: 1, err: 'restricted.zone' })
  await setMetadata(cluster, vault, { 'restricted.zone': 'vault' })
  t.match(await restore('--volume data --as copy'), { code: 0 })
  t.equal(volumes.ownerOf(cluster, 'copy')?.name, vault.name)
})
