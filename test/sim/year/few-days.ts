/** Lives three days, plants one defect for each check, and prints what the checks find. `year.sim.test.ts` runs it. */
import { showSkippedTime } from './skipped-time.ts'

showSkippedTime()
const { Year } = await import('./year.ts')
const { findGrowth, measure } = await import('./sizes.ts')
const { findLapsedCertificates } = await import('./certificates.ts')
const { shopHost } = await import('./applications.ts')
const { putKey, write } = await import('../helpers/cluster-helpers.ts')
const { settled } = await import('../helpers/volume-helpers.ts')

const year = new Year(1)
const { cluster } = year
await year.start()
while (year.day < 3) await year.liveDay()
year.checkRuns()

const before = await measure(cluster)
const { core, disk } = cluster.machines[0]!.process!
for (let number = 0; number < 1000; number += 1) core!.machines.listeners.add(() => undefined)
for (let number = 0; number < 10; number += 1) {
  await write(cluster, putKey(`/jangada/planted/${number}`, ''))
  await settled(cluster, disk.open(`planted-${number}`, { create: true }))
}
const grown = findGrowth(before, await measure(cluster))

cluster.time.skip(100 * 86_400_000)
const lapsed = findLapsedCertificates(cluster, shopHost)
process.stdout.write(JSON.stringify({ grown, lapsed }))
