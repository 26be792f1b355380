/** A test harness with one real Raft member. The test simulates all other members, message by message. */
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import type { Index, MemberId, Term } from '../../../src/base/ids.ts'
import { SeededRandom } from '../../support/random.ts'
import type {
  Effect,
  Entry,
  Message,
  MessageKind,
  RaftConfig,
  ReadId,
  RestoredState,
  Session,
} from '../../../src/core/raft/types.ts'
import { restoredWithVoters } from './cluster.ts'
import { TestMember } from './member.ts'
import { raftOptions } from './options.ts'

export const id = (value: number): MemberId => value as MemberId
export const logIndex = (value: number): Index => value as Index
export const term = (value: number): Term => value as Term
export const session = (value: number): Session => value as Session
export const readId = (value: number): ReadId => value as ReadId

/** The commit fields in a vote message from a member that knows of no committed entry. */
export const noCommit = { commit: logIndex(0), commitTerm: term(0) }

export const entry = (inTerm: number, index: number, word = `${inTerm}/${index}`): Entry => ({
  kind: 'normal',
  index: logIndex(index),
  term: term(inTerm),
  data: utf8(word),
})

/** A group in the middle of a membership change. `outgoing` are the old voters, and `voters` are the new ones. */
export function joint(voters: readonly number[], outgoing: readonly number[]): RestoredState {
  const restored = restoredWithVoters(...voters)
  const config = { ...restored.snapshot.config, outgoing: outgoing.map(id) }
  return { ...restored, snapshot: { ...restored.snapshot, config } }
}

type WithoutAddressee<M> = M extends Message ? Omit<M, 'to'> : never

export class MemberWithScriptedPeers {
  readonly member: TestMember
  /** The messages that the member sent, oldest first. */
  sent: Message[] = []
  effects: Effect[] = []
  nowMs = 0

  /**
   * Creates member 1. By default, the voters are 1, 2 and 3, and the member has a snapshot at index 1.
   * `restored` overrides this state.
   */
  constructor(
    restored: RestoredState = restoredWithVoters(1, 2, 3),
    options: Partial<RaftConfig> = {},
  ) {
    const watcher = {
      recordSent: (_: TestMember, message: Message) => void this.sent.push(message),
      recordApplied: () => undefined,
      recordEffect: (_: TestMember, effect: Effect) => void this.effects.push(effect),
    }
    const config = raftOptions({ preVote: false, ...options, id: id(1) })
    this.member = new TestMember(config, restored, new SeededRandom(1), watcher)
  }

  get status() {
    return this.member.raft.status()
  }

  /** Delivers `message` to member 1, and completes the writes that it causes. */
  receive(message: WithoutAddressee<Message>): void {
    const completeMessage = { ...message, to: id(1) } as Message
    this.member.step({ kind: 'receive', message: completeMessage, nowMs: this.nowMs })
    this.member.syncAll()
  }

  /** Starts an election and delivers the votes of the members `votesFrom`. */
  campaign({ votesFrom = [] }: { readonly votesFrom?: readonly number[] } = {}): void {
    this.member.step({ kind: 'campaign' })
    this.member.syncAll()
    for (const voter of votesFrom) {
      const from = id(voter)
      this.receive({
        kind: 'voteResponse',
        from,
        term: this.status.term,
        granted: true,
        ...noCommit,
      })
    }
  }

  /** Returns the last message of this kind that was sent to member `to`. */
  last<K extends MessageKind>(kind: K, to: number): Extract<Message, { kind: K }> | undefined {
    return this.sent.findLast(
      (message): message is Extract<Message, { kind: K }> =>
        message.kind === kind && message.to === to,
    )
  }

  /** Member `from` acknowledges all entries up to `match`. */
  receiveAccepted({ from, match }: { readonly from: number; readonly match: number }): void {
    const sent = this.last('append', from)
    if (sent === undefined) throw new Error(`nothing was sent to ${from}`)
    const { session: sentSession, term: sentTerm } = sent
    this.receive({
      kind: 'appendAccepted',
      from: id(from),
      term: sentTerm,
      session: sentSession,
      match: logIndex(match),
    })
  }
}
