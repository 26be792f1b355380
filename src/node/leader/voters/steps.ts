/**
 * Carries out one step that `core/voters` has decided on, such as adding a learner or transferring leadership. Writes
 * an event that says what was done and why.
 */
import { JangadaError } from '../../../base/errors.ts'
import { type MachineId, machineId, type MemberId, memberId } from '../../../base/ids.ts'
import type { EventKind } from '../../../core/records/event-kinds.ts'
import { members } from '../../../core/records/keyspace.ts'
import type { MemberRecord } from '../../../core/records/schemas/cluster.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { VotersStep } from '../../../core/voters/view.ts'
import type { MemberStep } from '../../../core/raft/types.ts'
import { pollUntil, sleep } from '../../../ports/clock.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { unchanged } from '../../cluster-state/record-access.ts'
import type { RecordView } from '../../cluster-state/record-view.ts'
import { prepareMemberCall } from '../../replica/local-replica.ts'
import { formatAddress } from '../../wire/address-book.ts'
import type { ResponseOf } from '../../wire/calls.ts'
import { assertStillLeading } from '../context.ts'
import type { ReachabilityOptions } from '../liveness/reachability.ts'

/** The leader waits at most this long for the machine in each step, because no other voter can change meanwhile. */
const prepareWaitMs = 5000
/**
 * A response is used for at most this long. The next attempt begins five seconds after a step has stopped waiting, and
 * a member that is not added shuts down after ten (`leaveWhenRemoved`).
 */
const responseValidMs = 7500
/**
 * A little longer than an election timeout. If the chosen voter is not the leader by then, the transfer is retried
 * later.
 */
const transferWaitMs = 400
const pollMs = 10

export interface VotersOptions extends ReachabilityOptions {
  /** The highest feature level of this machine's own binary. */
  readonly featureLevel: number
  /**
   * The id of the member that runs on the machine according to its heartbeats; 0 for none. Undefined while
   * that is uncertain; see `LivenessController.reportedMember`.
   */
  readonly reportedMember: (machine: MachineId) => number | undefined
  readonly forgetReportedMember: (machine: MachineId) => void
  /** Encrypts the CA's key and the nonce key for a machine that is about to become a voter. */
  readonly sealKeysForNewVoter: (machine: MachineId) => Promise<void>
}

type Step<Kind extends VotersStep['kind']> = Extract<VotersStep, { kind: Kind }>

/** A `member.prepare` call. */
interface Preparation {
  readonly id: MemberId
  readonly response: Promise<ResponseOf<typeof prepareMemberCall>>
  /** When the call ended, on the monotonic clock. Infinity while it is in progress. */
  endedMs: number
}

export class VotersSteps {
  /**
   * The calls whose response no step has used yet, at most one for each machine. The next attempt waits for the same
   * call. A new call would make a slow machine discard its new log, again and again.
   */
  readonly #preparations = new Map<MachineId, Preparation>()
  readonly #options: VotersOptions
  readonly #machines: RecordView<MachineRecord, [string]>
  readonly #members: RecordView<MemberRecord, [string]>
  #isChangingVoters = false

  constructor(
    options: VotersOptions,
    machines: RecordView<MachineRecord, [string]>,
    memberRecords: RecordView<MemberRecord, [string]>,
  ) {
    this.#options = options
    this.#machines = machines
    this.#members = memberRecords
  }

  /** The machine creates the member's log first, so that every member in the configuration has a log. */
  async addLearner({ machine, why }: Step<'addLearner'>): Promise<void> {
    const { context, peerPort, leaderTerm } = this.#options
    const record = this.#machines.get(machine)
    if (record === undefined) return
    const { id, response } = await this.#awaitPreparation(machine)
    this.#options.forgetReportedMember(machine)
    const member: MemberRecord = {
      v: 1,
      memberId: id,
      machineId: machine,
      address: formatAddress({ host: record.value.address, port: peerPort }),
      incarnation: response.incarnation,
      addedMs: context.clock.wallMs(),
    }
    const message = `${record.value.name} is now member ${id}: ${why}`
    await context.store.transact({
      compare: [],
      then: [
        members.put(member, String(id)),
        putEvent(context, { kind: 'member.added', severity: 'info', message, machine }),
      ],
      otherwise: [],
      term: leaderTerm.term,
    })
    await context.store.member.changeMembers({
      kind: 'simple',
      steps: [{ kind: 'addLearner', id }],
    })
  }

  /** Rejects if the machine needs longer than `prepareWaitMs`. The call then continues. */
  async #awaitPreparation(
    machine: MachineId,
  ): Promise<{ id: MemberId; response: ResponseOf<typeof prepareMemberCall> }> {
    const { clock } = this.#options.context
    for (const [each, { endedMs }] of this.#preparations) {
      if (clock.monotonicMs() - endedMs >= responseValidMs) this.#preparations.delete(each)
    }
    const preparation = this.#preparations.get(machine) ?? (await this.#startPreparation(machine))
    const { id, response } = preparation
    this.#preparations.delete(machine)
    const ended = new AbortController()
    const end = (): void => ended.abort()
    response.then(end, end)
    await sleep(clock, prepareWaitMs, ended.signal)
    if (ended.signal.aborted) return { id, response: await response }
    this.#preparations.set(machine, preparation)
    throw new Error(`the machine is still creating the log of member ${id}`)
  }

  async #startPreparation(machine: MachineId): Promise<Preparation> {
    const { context, connections, leaderTerm } = this.#options
    // The index of a new log entry serves as the member id, because no two entries share an index.
    const { index } = await context.store.member.proposeEmpty()
    const id = memberId(index)
    const calls = await connections.callStreamTo(machine)
    assertStillLeading(leaderTerm)
    const response = calls.call(prepareMemberCall, { memberId: id })
    const preparation = { id, response, endedMs: Infinity }
    const end = (): void => {
      preparation.endedMs = context.clock.monotonicMs()
    }
    response.then(end, end)
    return preparation
  }

  /** Stays true after this member has applied a change, until the others could elect a leader with it. */
  get isChangingVoters(): boolean {
    return this.#isChangingVoters
  }

  async change({ add, demote, remove, why }: Step<'change'>): Promise<void> {
    const { context, sealKeysForNewVoter, leaderTerm } = this.#options
    for (const id of add) {
      const machine = this.#members.get(String(id))?.value.machineId
      if (machine !== undefined) await sealKeysForNewVoter(machineId(machine))
    }
    const steps: MemberStep[] = [
      ...add.map((id) => ({ kind: 'addVoter', id }) as const),
      ...demote.map((id) => ({ kind: 'addLearner', id }) as const),
      ...remove.map((id) => ({ kind: 'remove', id }) as const),
    ]
    // Unlike a transaction, a membership change carries no term. If this machine was re-elected, it must not make a
    // change that it decided on in its previous term.
    assertStillLeading(leaderTerm)
    const { member } = context.store
    const { voters } = member.status().config
    this.#isChangingVoters = add.length > 0 || steps.some(({ id }) => voters.includes(id))
    try {
      const isSimple = steps.length === 1
      await member.changeMembers(
        isSimple ? { kind: 'simple', steps } : { kind: 'enterJoint', steps, autoLeave: true },
      )
      context.log.info('changing the voters', { add, demote, remove, why })
      const hasLeftJoint = (): boolean => member.status().config.outgoing.length === 0
      const wait = { clock: context.clock, signal: leaderTerm.signal }
      await pollUntil(wait, hasLeftJoint, { everyMs: pollMs })
      // A member stores the leader's commit index with each entry. So once the event is committed, a majority knows
      // that the change is committed.
      await this.writeEvent('voters.changed', why, [...add, ...demote, ...remove][0])
    } finally {
      this.#isChangingVoters = false
    }
  }

  /** Resolves when another member leads, or when the time for the transfer is over. */
  async transfer({ to, why }: Step<'transfer'>): Promise<void> {
    const { context, leaderTerm } = this.#options
    const { member } = context.store
    await this.writeEvent('leader.transfer', `leadership moves to ${this.#nameOf(to)}: ${why}`, to)
    assertStillLeading(leaderTerm)
    member.transferTo(to)
    const untilMs = context.clock.monotonicMs() + transferWaitMs
    while (!leaderTerm.signal.aborted && context.clock.monotonicMs() < untilMs) {
      await sleep(context.clock, pollMs, leaderTerm.signal)
    }
  }

  async deleteRecord(id: MemberId): Promise<void> {
    const { context, leaderTerm } = this.#options
    const stored = this.#members.get(String(id))
    if (stored === undefined) return
    await context.store.transact({
      compare: [unchanged(stored.key, stored)],
      then: [
        { kind: 'delete', key: stored.key },
        putEvent(context, {
          kind: 'member.removed',
          severity: 'info',
          message: `${this.#nameOf(id)} is no longer member ${id}`,
          machine: stored.value.machineId,
        }),
      ],
      otherwise: [],
      term: leaderTerm.term,
    })
  }

  /** Writes an event. The event is lost if the membership change itself ends this term. */
  async writeEvent(kind: EventKind, message: string, about: MemberId | undefined): Promise<void> {
    const { context, leaderTerm } = this.#options
    const machine = this.#members.get(String(about))?.value.machineId ?? ''
    try {
      await context.store.transact({
        compare: [],
        then: [putEvent(context, { kind, severity: 'info', message, machine })],
        otherwise: [],
        term: leaderTerm.term,
      })
    } catch (error) {
      if (!(error instanceof JangadaError)) throw error
      context.log.info('cannot write an event', { kind, message, code: error.code })
    }
  }

  #nameOf(id: MemberId): string {
    const machine = this.#members.get(String(id))?.value.machineId
    const name = machine === undefined ? undefined : this.#machines.get(machine)?.value.name
    return name ?? `member ${id}`
  }
}
