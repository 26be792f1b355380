/** What a restore creates does not act on the state from before the restore. */
import t from 'tap'
import { jobs } from '../../../src/core/records/keyspace.ts'
import { parseCalendar } from '../../../src/node/workloads/schedules/calendar.ts'
import * as f from '../../node/backups/fixture.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import { request, runningContainers, unitFile } from '../../sim/helpers/unit-helpers.ts'
import * as volumes from '../../sim/helpers/volume-helpers.ts'

t.setTimeout(300_000)

// Load the cron library now: the import takes real time, and the simulation would not wait for it.
await parseCalendar({ cron: '@daily', timeZone: 'UTC' })

const replaceShop = { kind: 'restore', project: 'shop', existing: 'replace' }

/** Backs up a project, lets it write on, and removes it. Its volume stays. */
async function backUpAndRemove(rules: string): Promise<SimulatedCluster> {
  const cluster = await volumes.startVolumeCluster()
  const services = [{ name: 'db', file: volumes.writerFile(rules), replicas: 1, ports: [] }]
  await request(cluster, 'PUT', '/v1/projects/shop', { services, start: ['db'], basedOn: 0 })
  await volumes.untilWritten(cluster)
  if (rules !== '') await volumes.untilCopied(cluster)
  await f.addTarget(cluster)
  await f.backUp(cluster)
  await volumes.untilWritten(cluster)
  await request(cluster, 'DELETE', '/v1/projects/shop')
  await volumes.until(cluster, 'db stops', () => runningContainers(cluster.machines).length === 0)
  await cluster.runFor(5000)
  return cluster
}

for (const rules of ['', 'VolumeCopies=2']) {
  await t.test(
    `a removed project writes nothing to the data that is replaced ${rules}`,
    async (t) => {
      const cluster = await backUpAndRemove(rules)
      const disk = volumes.ownerOf(cluster)!.engine.volumes
      const old = [...disk.read('data')!]
      cluster.repositories.callMs = 3000
      t.match(await f.runTask(cluster, replaceShop), { error: undefined, restored: ['data'] })
      await volumes.untilWritten(cluster)
      t.strictSame(disk.readAside('data').at(-1), old)
      t.notOk(disk.read('data')?.includes(old.at(-1)!), 'it runs with the data of the backup')
    },
  )
}

await t.test('a removed project stays removed if its data cannot be replaced', async (t) => {
  const cluster = await backUpAndRemove('')
  const { snapshot } = f.newestManifest(cluster).parts['data.tar']!
  const { chunks } = f.snapshotsIn(cluster).find((each) => each.id === snapshot)!
  const tail = chunks.pop()!
  const { error } = await f.runTask(cluster, replaceShop)
  t.match(error, { code: 'JGD_BACKUP_DAMAGED', hint: /--existing replace.*--existing keep/ })
  await cluster.runFor(10_000)
  t.same(runningContainers(cluster.machines), [])

  chunks.push(tail)
  await f.runTask(cluster, { kind: 'restore', volume: 'data', existing: 'replace' })
  await f.runTask(cluster, { ...replaceShop, existing: 'keep' })
  t.ok(await volumes.untilWritten(cluster), 'the steps of the hint bring it back')
})

await t.test('a restored schedule does not repeat a run', async (t) => {
  const cluster = await volumes.startVolumeCluster()
  const created: string[] = []
  cluster.records.onRevision(({ events }) => {
    for (const event of events) {
      if (
        event.kind === 'put' &&
        event.item.key.startsWith(jobs.prefix) &&
        event.item.version === 1
      )
        created.push(event.item.key)
    }
  })
  await f.addTarget(cluster)
  const job = { file: unitFile('', { command: 'true' }) }
  await request(cluster, 'PUT', '/v1/schedules/bill', { cron: '* * * * *', job })
  await volumes.until(cluster, 'it runs', () => created.length > 0, 120_000)
  await f.backUp(cluster)
  await request(cluster, 'DELETE', '/v1/schedules/bill')
  await request(cluster, 'DELETE', `/v1/jobs/${jobs.partsOf(created[0]!)[0]}`)
  await cluster.runFor(5000)
  t.equal((await f.runTask(cluster, { kind: 'restore' })).error, undefined)
  await volumes.until(cluster, 'it runs again', () => created.length > 1, 120_000)
  t.not(created[1], created[0])
})
