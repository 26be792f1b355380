/**
 * Linearizable reads by ReadIndex. A round is one ReadIndex request, which a quorum confirms. All reads that are
 * waiting when a round begins share that round. No read joins a round that began before the read was requested. A read
 * is served when the state machine has reached the index that its round confirmed.
 *
 * Invariant: at most one round is in progress. A round that has timed out still counts if it is confirmed later.
 */
import type { JangadaError } from '../../../base/errors.ts'
import type { Index } from '../../../base/ids.ts'
import type { ReadId } from '../../../core/raft/types.ts'
import type { Clock, Timer } from '../../../ports/clock.ts'
import { noQuorumError } from '../errors.ts'

/** A read that finds no quorum in this time fails. */
export const readTimeoutMs = 3000
/** A round that is not confirmed within this time is repeated, because its messages may have been lost. */
const roundTimeoutMs = 400
/** The pause between a failed round and the next one. */
const retryMs = 20

/** The latest start of a read's round: at the end of this event loop turn (`now`), or with the next Raft tick. */
export type ReadStart = 'now' | 'next-tick'

interface WaitingRead {
  readonly resolve: () => void
  readonly reject: (error: JangadaError) => void
  readonly timer: Timer
  /** False if the confirmation of its round is enough. */
  readonly needsState: boolean
  /** This round and all later ones began after the read was requested. Infinity until the read is in a round. */
  firstRound: number
  done: boolean
}

interface ConfirmedRound {
  readonly index: Index
  readonly waiting: readonly WaitingRead[]
}

export class Reads {
  readonly #clock: Clock
  /** Starts a round in the Raft core, which later answers with `onReady` or `onFailed`. */
  readonly #begin: (id: ReadId) => void
  readonly #appliedIndex: () => Index
  readonly #hasLeader: () => boolean
  #queue: WaitingRead[] = []
  /**
   * The reads of one turn of the event loop share this promise. Invariant: its `WaitingRead` is in `#queue`, and has
   * never been in a round.
   */
  #barrierOfThisTurn: Promise<void> | undefined
  #round: { readonly id: ReadId; readonly waiting: WaitingRead[] } | undefined
  #confirmed: ConfirmedRound[] = []
  #roundTimer: Timer | undefined
  #nextId = 1

  constructor(
    clock: Clock,
    begin: (id: ReadId) => void,
    appliedIndex: () => Index,
    hasLeader: () => boolean,
  ) {
    this.#clock = clock
    this.#begin = begin
    this.#appliedIndex = appliedIndex
    this.#hasLeader = hasLeader
  }

  /** Resolves when the state machine has applied every write acknowledged before the call. */
  barrier(): Promise<void> {
    this.#barrierOfThisTurn ??= this.#enqueue('now', true)
    return this.#barrierOfThisTurn
  }

  /** Resolves when a quorum has confirmed the leader after the call. Unlike `barrier`, it waits for no disk. */
  confirmLeader(start: ReadStart): Promise<void> {
    return this.#enqueue(start, false)
  }

  #enqueue(start: ReadStart, needsState: boolean): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    const timer = this.#clock.after(readTimeoutMs, () => {
      // After a stall of the process, this timer may fire before the end of the turn.
      if (this.#barrierOfThisTurn === promise) this.#barrierOfThisTurn = undefined
      waiting.done = true
      reject(noQuorumError())
    })
    const waiting: WaitingRead = {
      resolve,
      reject,
      timer,
      needsState,
      firstRound: Infinity,
      done: false,
    }
    this.#queue.push(waiting)
    // The round's messages would not be sent before the end of the turn anyway.
    if (start === 'now') this.#clock.atEndOfLoopTurn(() => this.#startRound())
    return promise
  }

  /**
   * Call this before each tick of the Raft core, so that the messages of a new round also serve as the heartbeats of
   * that tick.
   */
  onTick(): void {
    if (this.#queue.length > 0 && this.#hasLeader()) this.#startRound()
  }

  onReady(id: ReadId, index: Index): void {
    const open = [...(this.#round?.waiting ?? []), ...this.#queue]
    const confirmed = open.filter(({ firstRound }) => firstRound <= id)
    for (const each of confirmed) if (!each.needsState) settle(each, each.resolve)
    const waiting = confirmed.filter(({ done }) => !done)
    if (waiting.length > 0) this.#confirmed.push({ index, waiting })
    if (this.#round?.id === id) {
      this.#roundTimer?.cancel()
      this.#round = undefined
    }
    this.onApplied()
    if (this.#queue.length > 0) this.#clock.atEndOfLoopTurn(() => this.#startRound())
  }

  onFailed(id: ReadId): void {
    if (this.#round?.id !== id) return
    this.#roundTimer?.cancel()
    this.#queue = [...this.#round.waiting.filter(({ done }) => !done), ...this.#queue]
    this.#round = undefined
    // Without a leader, the next round begins in `onLeaderKnown`.
    if (this.#queue.length > 0 && this.#hasLeader())
      this.#clock.after(retryMs, () => this.#startRound())
  }

  /** Call this when this member has learned of a leader. */
  onLeaderKnown(): void {
    this.#startRound()
  }

  /** Call this after the state machine has applied entries. */
  onApplied(): void {
    const appliedIndex = this.#appliedIndex()
    const remaining: ConfirmedRound[] = []
    for (const confirmed of this.#confirmed) {
      if (confirmed.index > appliedIndex) remaining.push(confirmed)
      else for (const waiting of confirmed.waiting) settle(waiting, () => waiting.resolve())
    }
    this.#confirmed = remaining
  }

  failAll(error: JangadaError): void {
    const confirmed = this.#confirmed.flatMap(({ waiting }) => waiting)
    const all = [...this.#queue, ...(this.#round?.waiting ?? []), ...confirmed]
    this.#roundTimer?.cancel()
    this.#queue = []
    this.#round = undefined
    this.#barrierOfThisTurn = undefined
    this.#confirmed = []
    for (const waiting of all) settle(waiting, () => waiting.reject(error))
  }

  #startRound(): void {
    this.#barrierOfThisTurn = undefined
    if (this.#round !== undefined) return
    this.#queue = this.#queue.filter(({ done }) => !done)
    if (this.#queue.length === 0) return
    const id = this.#nextId as ReadId
    this.#nextId += 1
    for (const each of this.#queue) each.firstRound = Math.min(each.firstRound, id)
    this.#round = { id, waiting: this.#queue }
    this.#queue = []
    this.#roundTimer = this.#clock.after(roundTimeoutMs, () => this.onFailed(id))
    this.#begin(id)
  }
}

function settle(waiting: WaitingRead, callback: () => void): void {
  if (waiting.done) return
  waiting.done = true
  waiting.timer.cancel()
  callback()
}
