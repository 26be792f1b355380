/**
 * A whole Raft group in memory, with a network that loses, repeats, delays and reorders messages,
 * and disks that forget unsynced writes. The same seed always produces the same run. `Safety` checks every step.
 */
import { assert } from '../../../src/base/assert.ts'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import type { Index, MemberId, Term } from '../../../src/base/ids.ts'
import type { SeededRandom } from '../../support/random.ts'
import { configOfVoters } from '../../../src/core/raft/config.ts'
import { emptyRestoredState } from '../../../src/core/raft/raft.ts'
import type {
  Effect,
  Entry,
  Message,
  ProposalId,
  RaftConfig,
  ReadId,
  RestoredState,
} from '../../../src/core/raft/types.ts'
import { TestMember, type Watcher } from './member.ts'
import { raftOptions } from './options.ts'
import { Safety } from './safety.ts'

interface Packet {
  readonly message: Message
  /** The state machine's contents if the message is a snapshot, otherwise undefined. */
  readonly appliedTexts: readonly string[] | undefined
}

/**
 * The initial disk state of a member in a new group with these voters: a snapshot at index 1, which
 * contains the configuration, and no entries after it.
 */
export const restoredWithVoters = (...voters: readonly number[]): RestoredState => ({
  hardState: { term: 1 as Term, vote: 0 as MemberId, commit: 1 as Index },
  snapshot: {
    index: 1 as Index,
    term: 1 as Term,
    config: configOfVoters(...voters.map((id) => id as MemberId)),
  },
  entries: [],
})

export class Cluster implements Watcher {
  readonly members = new Map<MemberId, TestMember>()
  readonly safety = new Safety()
  readonly random: SeededRandom
  readonly #options: Partial<RaftConfig>
  nowMs = 0
  wire: Packet[] = []
  /** The links that drop all messages, each written as `from>to`. */
  cutLinks = new Set<string>()
  #nextProposal = 1
  #nextRead = 1
  /** The latest effects of all members, newest last, for tests that read them. */
  readonly effects: { readonly id: MemberId; readonly effect: Effect }[] = []

  constructor(random: SeededRandom, size: number, options: Partial<RaftConfig> = {}) {
    this.random = random
    this.#options = options
    const ids = Array.from({ length: size }, (_, i) => i + 1)
    for (const id of ids) this.add(id as MemberId, restoredWithVoters(...ids))
  }

  add(id: MemberId, restored = emptyRestoredState): TestMember {
    assert(!this.members.has(id), 'an id is used once')
    const options = raftOptions({ ...this.#options, id })
    const member = new TestMember(options, restored, this.random.fork(), this, this.nowMs)
    this.members.set(id, member)
    return member
  }

  member(id: number): TestMember {
    const member = this.members.get(id as MemberId)
    assert(member !== undefined, `member ${id} exists`)
    return member
  }

  get ids(): readonly MemberId[] {
    return [...this.members.keys()]
  }

  /** The leader of the latest term, if any. */
  get leader(): TestMember | undefined {
    return [...this.members.values()]
      .filter((member) => member.raft.status().role === 'leader')
      .toSorted((a, b) => b.raft.status().term - a.raft.status().term)[0]
  }

  // ---- Watcher

  recordSent(from: TestMember, message: Message, appliedTexts?: readonly string[]): void {
    assert(message.from === from.id, 'a member sends only its own messages')
    this.wire.push({ message, appliedTexts })
  }

  recordApplied(member: TestMember, entry: Entry): void {
    this.safety.recordApplied(member, entry)
  }

  recordEffect(member: TestMember, effect: Effect): void {
    this.effects.push({ id: member.id, effect })
    if (this.effects.length > 10_000) this.effects.splice(0, 5_000)
    if (effect.kind === 'roleChanged') this.safety.roleChanged(member, effect)
    if (effect.kind === 'readReady') this.safety.readReady(effect.readId, effect.index)
    if (effect.kind === 'append') this.safety.logChanged(member)
  }

  recordStep(member: TestMember): void {
    this.safety.recordCommitIndex(member)
  }

  // ---- network, disks and time

  /** Takes packet `at` off the wire and delivers it, unless its link is cut. */
  deliver(at: number): void {
    const [packet] = this.wire.splice(at, 1)
    if (packet !== undefined) this.deliverPacket(packet)
  }

  /**
   * Drops packet `at`. The sender of a snapshot is told of the loss; senders of other messages are
   * not.
   */
  lose(at: number): void {
    const [packet] = this.wire.splice(at, 1)
    if (packet?.message.kind !== 'snapshot') return
    const { from, to } = packet.message
    this.members.get(from)?.step({ kind: 'snapshotSent', to, ok: false })
  }

  deliverPacket({ message, appliedTexts }: Packet): void {
    const to = this.members.get(message.to)
    const arrives = to !== undefined && !this.cutLinks.has(`${message.from}>${message.to}`)
    if (arrives) {
      if (message.kind === 'snapshot')
        to.receivedSnapshots.set(message.snapshot.index, appliedTexts ?? [])
      to.step({ kind: 'receive', message, nowMs: this.nowMs })
    }
    if (message.kind !== 'snapshot') return
    const from = this.members.get(message.from)
    from?.step({ kind: 'snapshotSent', to: message.to, ok: arrives })
  }

  tick(byMs: number): void {
    this.nowMs += byMs
    for (const member of this.members.values()) member.step({ kind: 'tick', nowMs: this.nowMs })
  }

  /**
   * Delivers all messages and completes all disk writes, in order, until none is left. The clock does not
   * advance.
   */
  settle(): void {
    for (let hasMoved = true; hasMoved;) {
      hasMoved = false
      for (const member of this.members.values()) {
        member.run()
        hasMoved ||= member.unwritten.length > 0
        member.syncAll()
      }
      hasMoved ||= this.wire.length > 0
      for (const packet of this.wire.splice(0)) this.deliverPacket(packet)
    }
  }

  /** Runs the group for `ms` without faults. */
  runFor(ms: number): void {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs;) {
      this.tick(10)
      this.settle()
    }
  }

  /** Runs without faults until a member leads and has committed in its term. Throws after 10 s. */
  elect(): TestMember {
    for (let waited = 0; waited < 10_000; waited += 10) {
      this.tick(10)
      this.settle()
      const { leader } = this
      if (leader !== undefined && leader.raft.appliedRef()?.term === leader.raft.status().term) {
        return leader
      }
    }
    throw new Error('no leader was elected within 10 s without faults')
  }

  /** Member `id` starts an election now. All messages arrive. */
  campaign(id: number): TestMember {
    const member = this.member(id)
    member.step({ kind: 'campaign' })
    this.settle()
    return member
  }

  propose(member: TestMember, ...words: readonly string[]): readonly ProposalId[] {
    const proposals = words.map((word) => {
      const proposalId = this.#nextProposal as ProposalId
      this.#nextProposal += 1
      return { proposalId, data: utf8(word) }
    })
    member.step({ kind: 'propose', proposals })
    return proposals.map(({ proposalId }) => proposalId)
  }

  nextProposalId(): ProposalId {
    this.#nextProposal += 1
    return (this.#nextProposal - 1) as ProposalId
  }

  read(member: TestMember): ReadId {
    const readId = this.#nextRead as ReadId
    this.#nextRead += 1
    this.safety.readBegan(readId)
    member.step({ kind: 'readIndex', readId })
    return readId
  }

  /** Cuts all links between `group` and the other members. */
  partition(...group: readonly number[]): void {
    this.cutLinks.clear()
    for (const a of this.ids) {
      for (const b of this.ids) {
        if (group.includes(a) !== group.includes(b)) this.cutLinks.add(`${a}>${b}`)
      }
    }
  }

  heal(): void {
    this.cutLinks.clear()
  }
}
