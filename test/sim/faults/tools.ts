/**
 * The tools that every fault uses: the cluster, random numbers, and a way to end the fault later.
 */
import type { SeededRandom } from '../../support/random.ts'
import type { SimulatedMachine } from '../machine.ts'
import type { MemberRiskLimit } from '../member-risk-limit.ts'
import type { SimulatedCluster } from '../cluster.ts'

export const secondMs = 1000

export class FaultTools {
  readonly cluster: SimulatedCluster
  readonly random: SeededRandom
  /** Limits how many members may lose data at a time. */
  readonly memberRiskLimit: MemberRiskLimit
  /** True after `Faults.healAll` has ended all faults. */
  isStopped = false

  constructor(cluster: SimulatedCluster, random: SeededRandom, memberRiskLimit: MemberRiskLimit) {
    this.cluster = cluster
    this.random = random
    this.memberRiskLimit = memberRiskLimit
  }

  log(machine: SimulatedMachine, what: string): void {
    this.cluster.timeline.addLine(machine.name, `FAULT ${what}`)
  }

  logNetwork(what: string): void {
    this.cluster.timeline.addLine('network', what)
  }

  /**
   * Calls `end` after 50 ms plus a random time of up to `msMax`, unless `Faults.healAll` has run by then.
   */
  healWithin(msMax: number, end: () => void): void {
    this.cluster.time.after(50 + this.random.fraction() ** 2 * msMax, () => {
      if (!this.isStopped) end()
    })
  }
}
