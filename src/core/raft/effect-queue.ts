/**
 * Collects the effects that follow from changes of the Raft state: the sends, writes and applies that the driver must
 * carry out (like `Ready` in etcd). Each write to the disk has a token, a sequence number. The votes and
 * acknowledgements that this member gives to itself wait here until the write that they depend on is durable.
 */
import { assert } from '../../base/assert.ts'
import { flushReads } from './reads.ts'
import type { RaftState } from './state.ts'
import type { AppendEffect, AppendToken, Effect, HardState, Message } from './types.ts'

export class EffectQueue {
  readonly #state: RaftState
  #reported: Pick<RaftState, 'role' | 'leader' | 'term'>
  /** The hard state that was last given to the driver for writing, or that was restored from disk. */
  #hardState: HardState
  #lastToken = 0 as AppendToken
  /** The newest token reported durable. Invariant: <= `#lastToken`. */
  #durableToken = 0 as AppendToken
  /** This member's messages to itself, oldest first. Each waits until its token is durable. */
  #ownMessages: { readonly token: AppendToken; readonly messages: readonly Message[] }[] = []

  /** `hardState` is the hard state on disk. */
  constructor(state: RaftState, hardState: HardState) {
    this.#state = state
    this.#hardState = hardState
    const { role, leader, term } = state
    this.#reported = { role, leader, term }
  }

  takeEffects(): readonly Effect[] {
    const state = this.#state
    flushReads(state)
    const effects: Effect[] = []
    this.#reportRole(effects)
    if (state.otherEffects.length > 0) {
      effects.push(...state.otherEffects)
      state.otherEffects = []
    }
    if (state.outbox.length > 0) {
      for (const item of state.outbox) {
        if ('snapshotMessage' in item)
          effects.push({ kind: 'sendSnapshot', message: item.snapshotMessage })
        else effects.push({ kind: 'send', message: item })
      }
      state.outbox = []
    }
    const append = this.#takeAppend()
    if (append !== undefined) effects.push(append)
    const entries = state.log.takeCommitted()
    if (entries.length > 0) effects.push({ kind: 'apply', entries })
    return effects
  }

  /**
   * Marks `token` and all earlier tokens as durable. Returns the self-addressed messages that were waiting for these
   * tokens.
   */
  markDurable(token: AppendToken): readonly Message[] {
    assert(token > this.#durableToken, 'durability is reported in order and once')
    assert(token <= this.#lastToken, 'only entries that were given to the log become durable')
    this.#durableToken = token
    const released: Message[] = []
    for (let next = this.#ownMessages[0]; next !== undefined; next = this.#ownMessages[0]) {
      if (next.token > token) break
      this.#ownMessages.shift()
      released.push(...next.messages)
    }
    return released
  }

  #reportRole(effects: Effect[]): void {
    const { role, leader, term } = this.#state
    const reported = this.#reported
    if (reported.role === role && reported.leader === leader && reported.term === term) return
    this.#reported = { role, leader, term }
    effects.push({ kind: 'roleChanged', role, leader, term })
  }

  #takeAppend(): AppendEffect | undefined {
    const state = this.#state
    const previous = this.#hardState
    const hasNewTermOrVote = state.term !== previous.term || state.vote !== previous.vote
    const hasNewHardState = hasNewTermOrVote || state.log.committed !== previous.commit
    if (!hasNewHardState && !state.log.hasUnwritten && state.afterAppend.length === 0)
      return undefined
    const { hardState } = state
    assert(
      hardState.term >= previous.term && hardState.commit >= previous.commit,
      'the hard state never goes back',
    )
    this.#lastToken = (this.#lastToken + 1) as AppendToken
    const token = this.#lastToken
    const { truncateFrom, entries, snapshot } = state.log.takeUnwritten(token)
    const waiting = state.afterAppend
    state.afterAppend = []
    this.#hardState = hardState
    const ownMessages = waiting.filter((message) => message.to === state.id)
    if (ownMessages.length > 0) this.#ownMessages.push({ token, messages: ownMessages })
    return {
      kind: 'append',
      token,
      entries,
      mustSync: hasNewTermOrVote || entries.length > 0 || snapshot !== undefined,
      whenDurable: waiting.filter((message) => message.to !== state.id),
      ...(hasNewHardState && { hardState }),
      ...(truncateFrom !== undefined && { truncateFrom }),
      ...(snapshot !== undefined && { snapshot }),
    }
  }
}
