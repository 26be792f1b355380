/**
 * Derives the state of each member and machine from a `VotersView`: which are alive, which are gone, and which could
 * become voters.
 */
import type { MachineId, MemberId } from '../../base/ids.ts'
import {
  learnerReplaceAfterMs,
  type VoterMachine,
  type VoterMember,
  voterReplaceAfterMs,
  type VotersView,
} from './view.ts'

export class MemberStates {
  readonly view: VotersView
  /** The machines that an operator has promoted, that is, asked to be voters. */
  readonly promoted: readonly VoterMachine[]
  readonly #machines: ReadonlyMap<MachineId, VoterMachine>
  readonly #members: ReadonlyMap<MemberId, VoterMember>

  constructor(view: VotersView) {
    this.view = view
    this.promoted = view.machines.filter(({ preference }) => preference === 'voter')
    this.#machines = new Map(view.machines.map((machine) => [machine.id, machine]))
    this.#members = new Map(view.members.map((member) => [member.id, member]))
  }

  member(id: MemberId): VoterMember | undefined {
    return this.#members.get(id)
  }

  machineOf(id: MemberId): VoterMachine | undefined {
    const machine = this.#members.get(id)?.machine
    return machine === undefined ? undefined : this.#machines.get(machine)
  }

  nameOf(id: MemberId): string {
    return this.machineOf(id)?.name ?? `member ${id}`
  }

  joinNames(ids: readonly MemberId[]): string {
    return ids.map((id) => this.nameOf(id)).join(' and ')
  }

  /** The machine is `ready` and still runs the member. The leader always counts as alive. */
  isAlive(id: MemberId): boolean {
    return (
      id === this.view.self || (this.machineOf(id)?.status === 'ready' && !this.hasLostDisk(id))
    )
  }

  /** The machine is `ready` and reports that it does not run this member, because its disk was lost. */
  hasLostDisk(id: MemberId): boolean {
    const machine = this.machineOf(id)
    return (
      machine?.status === 'ready' &&
      machine.reportedMemberId !== undefined &&
      machine.reportedMemberId !== id
    )
  }

  /** The machine will not come back as this member. */
  isGone(id: MemberId): boolean {
    if (id === this.view.self) return false
    const machine = this.machineOf(id)
    return machine === undefined || machine.status === 'left' || this.hasLostDisk(id)
  }

  /** An operator has demoted the machine, that is, asked that it not vote. */
  isDemoted(id: MemberId): boolean {
    return this.machineOf(id)?.preference === 'worker'
  }

  /** The voter has been silent for longer than a restart takes. Another member may take its place. */
  isLostForLong(id: MemberId): boolean {
    return id !== this.view.self && !this.isGone(id) && this.#lostForMs(id) >= voterReplaceAfterMs
  }

  mayVote(id: MemberId): boolean {
    return this.machineOf(id)?.mayVote === true
  }

  /** The learner will not become a voter, or not soon, so the leader does not wait for it. */
  shouldDropLearner(id: MemberId): boolean {
    if (this.isGone(id) || this.isDemoted(id) || !this.mayVote(id)) return true
    const isStalled = this.#members.get(id)?.stalled === true
    return isStalled || this.#lostForMs(id) >= learnerReplaceAfterMs
  }

  #lostForMs(id: MemberId): number {
    const machine = this.machineOf(id)
    return machine?.status === 'lost' ? this.view.nowMs - machine.sinceMs : 0
  }

  /** Learners that may become voters. */
  get learners(): MemberId[] {
    return this.view.learners.filter((id) => this.isAlive(id) && !this.shouldDropLearner(id))
  }

  isAliveAndCaughtUp(id: MemberId): boolean {
    return this.isAlive(id) && this.#members.get(id)?.caughtUp === true
  }

  /** Machines that run no Raft member and could start one now. */
  get candidates(): VoterMachine[] {
    return this.possibleCandidates.filter(
      ({ status, inBackoff }) => status === 'ready' && !inBackoff,
    )
  }

  /**
   * The candidates, and the machines that may become candidates soon. The wanted number of voters depends on
   * this list, so that no voter is removed only because another machine restarts.
   */
  get possibleCandidates(): VoterMachine[] {
    const machinesWithMember = new Set(
      this.view.members.filter(({ id }) => !this.hasLostDisk(id)).map(({ machine }) => machine),
    )
    return this.view.machines.filter((machine) => {
      const { id, status, sinceMs, mayVote, canStartMember, preference } = machine
      if (!mayVote || !canStartMember || preference === 'worker') return false
      if (machinesWithMember.has(id) || status === 'left') return false
      return status === 'ready' || this.view.nowMs - sinceMs < voterReplaceAfterMs
    })
  }
}

/**
 * Rates a set of voters. Lower is better, and the numbers are compared in this order:
 * - `forbidden`: the number of voters that may no longer vote.
 * - `unmet`: the number of promoted machines that do not vote.
 * - `diskless`: the number of voters without a disk.
 * - `flapping`: the number of voters that are lost again and again.
 * - `sharedDomains`: the number of voters in each failure domain, squared and summed. An even spread minimizes it.
 */
export type Cost = readonly [
  forbidden: number,
  unmet: number,
  diskless: number,
  flapping: number,
  sharedDomains: number,
]

/** `machines` must include all promoted machines. Any other machines in that list are ignored. */
export function costOf(voters: readonly VoterMachine[], machines: readonly VoterMachine[]): Cost {
  const voting = new Set(voters.map(({ id }) => id))
  const forbidden = voters.filter(({ mayVote }) => !mayVote).length
  const unmet = machines.filter(
    ({ id, preference }) => preference === 'voter' && !voting.has(id),
  ).length
  const diskless = voters.filter(({ durable }) => !durable).length
  const flapping = voters.filter(({ flaps }) => flaps).length
  const domains = Map.groupBy(voters, ({ domain }) => domain)
  const sharedDomains = [...domains.values()].reduce((sum, { length }) => sum + length * length, 0)
  return [forbidden, unmet, diskless, flapping, sharedDomains]
}

export function compareCosts(a: Cost, b: Cost): number {
  return a[0] - b[0] || a[1] - b[1] || a[2] - b[2] || a[3] - b[3] || a[4] - b[4]
}
