/** Injects one fault after another. The seed decides which, when and where. */
import type { SeededRandom } from '../support/random.ts'
import { rejoinAsNewMachine } from './faults/disk-faults.ts'
import { type FaultKind, faultKinds, faults } from './faults/kinds.ts'
import { FaultTools } from './faults/tools.ts'
import { MemberRiskLimit } from './member-risk-limit.ts'
import type { SimulatedCluster } from './cluster.ts'

/** Each seed uses only some kinds of faults, so that rare combinations become more frequent. */
const kindsPerSeed = { min: 4, max: faultKinds.length }
/** The longest time from one fault to the next. */
const pauseMsMax = 2500

export class Faults {
  readonly counts = Object.fromEntries(faultKinds.map((kind) => [kind, 0])) as Record<
    FaultKind,
    number
  >
  readonly #cluster: SimulatedCluster
  readonly #random: SeededRandom
  readonly #kinds: readonly FaultKind[]
  readonly #tools: FaultTools

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster
    this.#random = cluster.random.fork()
    this.#tools = new FaultTools(cluster, this.#random, new MemberRiskLimit(cluster))
    const count = this.#random.integer(kindsPerSeed.min, kindsPerSeed.max)
    this.#kinds = this.#random.shuffle(faultKinds).slice(0, count)
  }

  start(): void {
    this.#cluster.timeline.addLine('faults', `of this seed: ${this.#kinds.join(', ')}`)
    this.#scheduleNext()
  }

  /** Ends all faults and starts no new ones. */
  healAll(): void {
    const { machines, network, timeline } = this.#cluster
    this.#tools.isStopped = true
    timeline.addLine('faults', 'all faults end')
    network.healAll()
    for (const machine of machines) {
      machine.disk.faultProbabilities.stalledSync = 0
      machine.disk.faultProbabilities.failedSync = 0
      machine.disk.capacityBytes = Infinity
      machine.disk.capacityInodes = Infinity
      machine.setClockRate(machine.spec.clockRate)
      machine.correctDate()
      machine.resume()
      machine.engine.restart()
      machine.engine.resumePulls()
      machine.engine.imageStore.otherInodes = 0
      // Does nothing unless the machine's disk is a copy of another machine's disk.
      rejoinAsNewMachine(this.#tools, machine)
      if (!machine.hasPower) machine.restorePower()
      machine.startIfStopped()
    }
  }

  #scheduleNext(): void {
    this.#cluster.time.after(this.#random.fraction() * pauseMsMax, () => {
      if (this.#tools.isStopped) return
      const kind = this.#random.pick(this.#kinds)
      const machine = this.#random.pick(this.#cluster.machines)
      if (faults[kind](this.#tools, machine)) this.counts[kind] += 1
      this.#scheduleNext()
    })
  }
}
