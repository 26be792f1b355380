/**
 * Same as host-losses.ts, but on a simulated cluster, checking all invariants: every 30 s one of five machines
 * loses its power or its network for 15 s. At the end each of two hundred units must run exactly once.
 *
 *     npm run test:long -- host-losses-simulated [--units 200] [--minutes 10] [--seed N]
 */
import { parseArgs } from 'node:util'
import { SeededRandom } from '../../support/random.ts'
import { startCluster, eventMessages } from '../../sim/helpers/cluster-helpers.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import {
  machinesRunning,
  runningContainers,
  startUnit,
  unitFile,
  unitsOn,
} from '../../sim/helpers/unit-helpers.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'

const { values: options } = parseArgs({
  options: {
    units: { type: 'string', default: '200' },
    minutes: { type: 'string', default: '10' },
    seed: { type: 'string', default: '1' },
  },
})
const random = new SeededRandom(Number(options.seed))

const lossIntervalMs = 30_000
const outageMs = 15_000
const settleMsMax = 300_000
const stableMs = 20_000

const say = (line: string): void => void process.stdout.write(`${line}\n`)
const seconds = (ms: number): string => (ms / 1000).toFixed(1)

/** Waits until each of `units` runs exactly once. Resolves with the time that this took. */
async function waitForOneCopyEach(
  cluster: SimulatedCluster,
  units: readonly string[],
): Promise<number> {
  const startedMs = cluster.time.nowMs
  let checkedMs = -Infinity
  const eachRunsOnce = (): boolean => {
    // This function is called after each event, and the check is slow.
    if (cluster.time.nowMs < checkedMs + 100) return false
    checkedMs = cluster.time.nowMs
    return units.every((unit) => machinesRunning(cluster, unit).length === 1)
  }
  if (!(await cluster.runUntil(eachRunsOnce, settleMsMax)))
    throw new Error('some units do not run exactly once')
  return cluster.time.nowMs - startedMs
}

/**
 * Partitions or powers off one of the three machines with the most units. Returns the number of its units.
 */
async function loseMachine(cluster: SimulatedCluster): Promise<number> {
  const byLoad = (a: SimulatedMachine, b: SimulatedMachine): number =>
    b.engine.running.length - a.engine.running.length
  const target = random.pick(cluster.machines.toSorted(byLoad).slice(0, 3))
  const isPowerLoss = random.chance(0.5)
  const units = unitsOn(target).length
  const others = cluster.machines.filter((each) => each !== target).map(({ host }) => host)
  if (isPowerLoss) target.losePower()
  else cluster.network.partition([target.host], others)
  await cluster.runFor(outageMs)
  if (isPowerLoss) target.restorePower()
  else cluster.network.healAll()
  say(`${target.name}, ${isPowerLoss ? 'power' : 'cable'}: ${units} units`)
  return units
}

const cluster = await startCluster(5)
const units = Array.from({ length: Number(options.units) }, (_, at) => `job-${at + 1}.service`)
for (const name of units) await startUnit(cluster, name, unitFile(''))
say(`${units.length} units run after ${seconds(await waitForOneCopyEach(cluster, units))} s`)
let lostUnits = 0
let losses = 0
const endMs = cluster.time.nowMs + Number(options.minutes) * 60_000
for (let nextMs = cluster.time.nowMs; nextMs < endMs; nextMs += lossIntervalMs) {
  await cluster.runFor(Math.max(0, nextMs - cluster.time.nowMs))
  lostUnits += await loseMachine(cluster)
  losses += 1
}
const settledMs = await waitForOneCopyEach(cluster, units)
const before = runningContainers(cluster.machines)
await cluster.runFor(stableMs)
if (runningContainers(cluster.machines).join() !== before.join())
  throw new Error('a unit moved without a fault')
const stuckMessages = await eventMessages(cluster, 'placement.stuck')
if (stuckMessages.length > 0) throw new Error(stuckMessages.join('\n'))
say(
  `seed ${options.seed}: ${losses} machines lost with ${lostUnits} units; each unit had one running copy ${seconds(settledMs)} s after ` +
    `the last outage; no unit moved in ${stableMs / 1000} s without a fault; no invariant was violated`,
)
