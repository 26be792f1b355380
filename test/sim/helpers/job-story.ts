/**
 * A test scenario ("story"): a job runs once for each row of a table, in a simulated cluster whose machines lose power,
 * crash, are cut off, and come back.
 */
import { assert } from '../../../src/base/assert.ts'
import { SeededRandom } from '../../../src/base/random.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { votersOf } from './cluster-helpers.ts'
import {
  filesOf,
  jobFile,
  range,
  resultsOf,
  startCount,
  startJob,
  statusOf,
} from './job-helpers.ts'
import type { SimulatedMachine } from '../machine.ts'

export interface StoryOptions {
  readonly rows: number
  readonly parallel: number
  readonly seed: number
  readonly say?: (line: string) => void
}

const faultEveryMs = 2000
const outageMsMax = 8000
/** The story fails when no row has finished for this long. */
const stallMsMax = 120_000

/**
 * Each hundredth row fails its first attempt. Throws unless every row ends with exactly one result, containing its row
 * number.
 */
export async function runJobWithFaults(cluster: SimulatedCluster, options: StoryOptions) {
  const { rows, parallel, seed, say = () => undefined } = options
  const random = new SeededRandom(seed)
  for (const { engine } of cluster.machines) {
    engine.programOf = ({ Env = [] }) => {
      const row = Env.find((line) => line.startsWith('JANGADA_ROW='))?.slice(12) ?? ''
      const fails = Number(row) % 100 === 1 && Env.includes('JANGADA_ATTEMPT=1')
      return [
        { kind: 'sleep', ms: random.integer(0, 3000) },
        { kind: 'write', path: '/results/row', text: row },
        { kind: 'exit', code: fails ? 1 : 0 },
      ]
    }
  }
  const spec = { file: jobFile('true'), table: range(rows), parallel, attempts: 2 }
  await startJob(cluster, 'story', spec)
  const faults = new Faults(cluster, random)
  const startedMs = cluster.time.nowMs
  let progress = { done: 0, atMs: startedMs }
  for (let isRunning = true; isRunning;) {
    faults.hitOneMachine()
    await cluster.runFor(faultEveryMs)
    const { done = progress.done, state = 'running' } = (await statusOf(cluster, 'story')) ?? {}
    assert(done >= progress.done, 'a row that is done stays done')
    if (done > progress.done) progress = { done, atMs: cluster.time.nowMs }
    assert(cluster.time.nowMs - progress.atMs < stallMsMax, `the job continues after ${done} rows`)
    say(`${done} rows are done after ${faults.count} faults`)
    isRunning = state === 'running'
  }
  const tookMs = cluster.time.nowMs - startedMs
  await cluster.runFor(2 * outageMsMax)
  const results = await resultsOf(cluster, 'story')
  const resultsMatchRows = results.every(
    (each, at) => each.row === at + 1 && filesOf(each)['row'] === String(each.row),
  )
  assert(results.length === rows && resultsMatchRows, 'every row has its own result, once')
  const status = (await statusOf(cluster, 'story'))!
  return { status, tookMs, starts: startCount(cluster), faults: faults.count }
}

class Faults {
  count = 0
  readonly #cluster: SimulatedCluster
  readonly #random: SeededRandom
  readonly #down = new Set<SimulatedMachine>()

  constructor(cluster: SimulatedCluster, random: SeededRandom) {
    this.#cluster = cluster
    this.#random = random
  }

  /**
   * Injects a fault on the leader 25 % of the time, otherwise on a random machine. A voter gets a fault only while all
   * voters are up.
   */
  hitOneMachine(): void {
    const { machines, leader, time } = this.#cluster
    const voters = votersOf(this.#cluster)
    const random = this.#random
    const machine = leader && random.chance(0.25) ? leader.machine : random.pick(machines)
    const isVoterDown = voters.length === 0 || voters.some((each) => this.#down.has(each))
    if (this.#down.has(machine) || (voters.includes(machine) && isVoterDown)) return
    const undo = this.#begin(machine)
    this.count += 1
    this.#down.add(machine)
    time.after(random.integer(100, outageMsMax), () => {
      this.#down.delete(machine)
      undo()
    })
  }

  /** Returns the function that ends the fault. */
  #begin(machine: SimulatedMachine): () => void {
    const kind = this.#random.pick(['power', 'power', 'crash', 'pause', 'cable'] as const)
    if (kind === 'power') {
      machine.losePower()
      return () => machine.restorePower()
    }
    if (kind === 'crash') {
      machine.crash()
      return () => machine.startIfStopped()
    }
    if (kind === 'pause') {
      machine.pause()
      return () => machine.resume()
    }
    const { network, machines } = this.#cluster
    const others = machines.filter((each) => each !== machine).map(({ host }) => host)
    network.partition([machine.host], others)
    return () => network.healAll()
  }
}
