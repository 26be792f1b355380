/**
 * Decides whether a fault may destroy a member's data. The cluster survives the loss of one voter at a time, so a
 * fault may hit the next voter only after the previous one has recovered or was replaced.
 */
import type { MemberId } from '../../src/base/ids.ts'
import type { SimulatedMachine } from './machine.ts'
import type { SimulatedCluster } from './cluster.ts'

export class MemberRiskLimit {
  readonly #cluster: SimulatedCluster
  readonly #atRisk = new Set<MemberId>()
  /** The most recent member id of each machine. */
  readonly #lastMembers = new Map<SimulatedMachine, MemberId>()

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster
  }

  /** Whether the cluster can lose this machine's member now. */
  canLose(machine: SimulatedMachine): boolean {
    this.#update()
    const leader = this.#cluster.leader
    if (leader === undefined || !machine.hasPower) return false
    // A new member on a failing disk would be lost too.
    if (this.#isDiskFailing) return false
    const { voters, outgoing } = leader.store.member.status().config
    if (outgoing.length > 0 || voters.length < 3) return false
    if (voters.some((id) => this.#atRisk.has(id))) return false
    // If no machine has a voter's id any more, that voter might already be lost, so allow no further loss.
    const knownMembers = new Set(this.#lastMembers.values())
    return voters.every((id) => knownMembers.has(id))
  }

  /** Records that a fault may destroy this machine's member. */
  markAtRisk(machine: SimulatedMachine): void {
    const id = this.#lastMembers.get(machine)
    if (id !== undefined) this.#atRisk.add(id)
  }

  #update(): void {
    for (const machine of this.#cluster.machines) {
      const id = machine.process?.core?.memberId
      if (id === undefined || id === 0) continue
      this.#lastMembers.set(machine, id)
    }
    for (const id of this.#atRisk) {
      // The member counts as recovered only when it runs. While it reads its log, the log may still turn out
      // to be damaged.
      const isRunningAgain =
        this.#cluster.machineOfMember(id)?.process?.core?.memberStore !== undefined
      if (isRunningAgain && !this.#isDiskFailing) this.#atRisk.delete(id)
    }
  }

  get #isDiskFailing(): boolean {
    return this.#cluster.machines.some(
      ({ disk }) =>
        disk.faultProbabilities.failedSync > 0 ||
        disk.capacityBytes < Infinity ||
        disk.capacityInodes < Infinity,
    )
  }
}
