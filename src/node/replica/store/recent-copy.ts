/**
 * Keeps access decisions from using stale records. A node reads its own copy of the store, which may be very old: a
 * follower may wait a long time for a snapshot, even though it keeps getting the leader's heartbeats. A linearizable
 * read confirms that the copy is current.
 */
import { clusterSettings } from '../../../core/records/keyspace.ts'
import { type Clock, sleep, waitAtMost } from '../../../ports/clock.ts'
import type { StoreAccess } from '../store-access.ts'

/** Without a quorum, a caller waits no longer than this. The copy is then used as it is. */
const waitMs = 1000
/** Strangers can cause `catchUp`, so it sends at most one read in this time. */
const catchUpEveryMs = 50

/** Simultaneous callers wait for the same read. */
export class RecentCopy {
  readonly #store: Pick<StoreAccess, 'range'>
  readonly #clock: Clock
  /** The copy has everything that was committed before this time. */
  #currentAtMs = -Infinity
  /** The time of the last failed attempt to confirm the copy. */
  #failedAtMs = -Infinity
  #reading: Promise<void> | undefined
  /** The read of `catchUp` that has not begun yet. */
  #nextRead: Promise<void> | undefined

  constructor(store: Pick<StoreAccess, 'range'>, clock: Clock) {
    this.#store = store
    this.#clock = clock
  }

  /**
   * Resolves when the copy is at most `maxAgeMs` out of date, or when no quorum can confirm that. After a failure the
   * next attempt is made `maxAgeMs` later. Never rejects.
   */
  async refresh(maxAgeMs: number): Promise<void> {
    const newestMs = Math.max(this.#currentAtMs, this.#failedAtMs)
    if (this.#clock.monotonicMs() < newestMs + maxAgeMs) return
    await this.#joinRead()
  }

  /**
   * Resolves when the copy has everything that was committed before this call, or when no quorum can confirm that. Never
   * rejects.
   */
  async catchUp(): Promise<void> {
    if (this.#clock.monotonicMs() < this.#failedAtMs + waitMs) return
    this.#nextRead ??= this.#readAfterPause()
    await this.#nextRead
  }

  /** A read that is under way may have begun before the write that the caller needs. */
  async #readAfterPause(): Promise<void> {
    await sleep(this.#clock, catchUpEveryMs)
    await this.#reading
    this.#nextRead = undefined
    await this.#joinRead()
  }

  #joinRead(): Promise<void> {
    this.#reading ??= this.#read().finally(() => (this.#reading = undefined))
    return this.#reading
  }

  async #read(): Promise<void> {
    const beganMs = this.#clock.monotonicMs()
    const read = this.#store
      .range({ key: clusterSettings.key('cluster'), keysOnly: true }, 'linearizable')
      .then(
        () => (this.#currentAtMs = Math.max(this.#currentAtMs, beganMs)),
        () => undefined,
      )
    await waitAtMost(this.#clock, waitMs, read)
    if (this.#currentAtMs < beganMs) this.#failedAtMs = this.#clock.monotonicMs()
  }
}
