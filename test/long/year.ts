/**
 * 400 days of a simulated cluster (test/sim/year). Nothing may be larger than after day 60, apart from what is kept on
 * purpose. No certificate may lapse, and no schedule may skip or double a run. With `VERBOSE=1`, prints each event.
 *
 *     npm run test:long -- year [--days 400] [--seed 1]
 */
import { parseArgs } from 'node:util'
import { showSkippedTime } from '../sim/year/skipped-time.ts'
import type { Sizes } from '../sim/year/kept.ts'

showSkippedTime()
const { calmDays, Year } = await import('../sim/year/year.ts')
const { findGrowth, measure } = await import('../sim/year/sizes.ts')

const { values } = parseArgs({
  options: { days: { type: 'string', default: '400' }, seed: { type: 'string', default: '1' } },
})
const days = Number(values.days)
const baselineDay = 60
/** After the calm days, upgrades restart every node. */
const comparedDays = [calmDays.last, days].filter((day) => day > baselineDay)
const say = (line: string): void => void process.stdout.write(`${line}\n`)

const year = new Year(Number(values.seed), process.env['VERBOSE'] === '1' ? say : undefined)
let baseline: Sizes | undefined
try {
  await year.start()
  while (year.day < days) {
    await year.liveDay()
    if (year.day % 10 === 0 || year.day === days) {
      year.checkRuns()
      const { user, system } = process.cpuUsage()
      const simulated = Math.round(year.cluster.time.nowMs / 1000)
      say(`day ${year.day}: ${simulated} s simulated in ${Math.round((user + system) / 1e6)} s`)
    }
    if (year.day !== baselineDay && !comparedDays.includes(year.day)) continue
    await year.rest()
    const sizes = await measure(year.cluster)
    baseline ??= sizes
    for (const line of findGrowth(baseline, sizes)) {
      say(`day ${year.day}: ${line}`)
      process.exitCode = 1
    }
  }
} catch (error) {
  for (const line of year.cluster.timeline.tail(40)) say(line)
  say(`seed ${values.seed} has failed on day ${year.day}`)
  throw error
}
