/**
 * A test scenario: a job runs once for each row of a table, in a simulated cluster whose machines lose power,
 * crash, are cut off, are drained, and come back.
 */
import { assert } from '../../../src/base/assert.ts'
import { SeededRandom } from '../../support/random.ts'
import { machines as machineRecords } from '../../../src/core/records/keyspace.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import { unchanged } from '../../../src/node/cluster-state/record-access.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { clusterInvariants } from '../invariants/all.ts'
import { endedRows } from '../invariants/ended-rows.ts'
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

export interface JobWithFaultsOptions {
  readonly rows: number
  readonly parallel: number
  readonly seed: number
  readonly say?: (line: string) => void
}

export const jobInvariants = [...clusterInvariants, endedRows]

const faultEveryMs = 2000
const outageMsMax = 8000
/** The maximum durations of a short and a long drain. A short drain usually ends while units are still moving. */
const drainMsMax = [500, outageMsMax]
/** The story fails when no row has finished for this long. */
const stallMsMax = 120_000

/**
 * Runs a job while faults are injected. One row in a hundred fails its first attempt. Every row must end with exactly
 * one result, which contains the row number; otherwise this function throws.
 */
export async function runJobWithFaults(cluster: SimulatedCluster, options: JobWithFaultsOptions) {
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
   * voters are up. In half of the cases, the machine is also drained during the fault.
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
    const outageMs = random.integer(100, outageMsMax)
    time.after(outageMs, () => {
      this.#down.delete(machine)
      undo()
    })
    if (random.chance(0.5)) return
    const drain = { sinceMs: 0, [random.pick(['deadlineMs', 'jobsDeadlineMs'])]: 0 }
    time.after(random.integer(0, outageMs), () => {
      this.#setDrain(machine, drain)
      time.after(random.integer(0, random.pick(drainMsMax)), () => this.#undrain(machine))
    })
  }

  /** Ends the machine's drain, and retries until that write has succeeded. */
  #undrain(machine: SimulatedMachine): void {
    const { records, time } = this.#cluster
    this.#setDrain(machine, undefined)
    time.after(faultEveryMs, () => {
      const { drain } = records.machines.items.get(machineRecords.key(machine.id))?.value ?? {}
      if (drain !== undefined) this.#undrain(machine)
    })
  }

  /** Sets or clears the drain in the machine's record. A failed write is ignored. */
  #setDrain({ id }: SimulatedMachine, drain: MachineRecord['drain']): void {
    const { records, leader } = this.#cluster
    const stored = records.machines.items.get(machineRecords.key(id))
    if (stored === undefined || stored.value.drain === drain) return
    const { drain: _, ...rest } = stored.value
    const then = [machineRecords.put({ ...rest, ...(drain && { drain }) }, id)]
    const compare = [unchanged(stored.key, stored)]
    leader?.store.transact({ compare, then, otherwise: [] }).catch(() => undefined)
  }

  /** Starts a random fault, and returns a function that ends it. `none` lets a healthy machine be drained. */
  #begin(machine: SimulatedMachine): () => void {
    const kind = this.#random.pick(['power', 'power', 'crash', 'pause', 'cable', 'none'] as const)
    if (kind === 'none') return () => undefined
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
