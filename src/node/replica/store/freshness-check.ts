/**
 * Checks whether this machine reads current records. The records come from the local replica or from the
 * other members.
 *
 * Heartbeats from the leader do not prove that a member's copy is current: the member receives them even
 * while it is waiting for a snapshot. `isUpToDate` therefore verifies the copy with a linearizable read, at most once
 * per `upToDateMs`.
 */
import { type Clock, sleep } from '../../../ports/clock.ts'

/** A copy that is behind by no more than this counts as current. */
export const upToDateMs = 1000

/** The source of the records: this machine's member, or the other members if this machine has no member. */
export interface RecordSource {
  /** Milliseconds since this source last heard from a leader. */
  readonly staleForMs: number
  /**
   * Resolves when this source has every write that was acknowledged before the call. Rejects while no member can
   * confirm that.
   */
  barrier(): Promise<unknown>
}

export interface FreshnessCheckOptions {
  readonly source: () => RecordSource
  readonly clock: Clock
  readonly signal: AbortSignal
  /** Called when the copy has caught up, before `onCaughtUp`. Reloads the data that was read from the stale copy. */
  readonly refresh: () => Promise<void>
  /**
   * Called when a copy that was behind has caught up. The caller then rechecks whatever it accepted while the copy
   * was stale.
   */
  readonly onCaughtUp: () => void
}

/** Invariant: at most one read is under way. */
export class FreshnessCheck {
  readonly #options: FreshnessCheckOptions
  #isBehind = false
  #isChecking = false
  #checkedAtMs = -Infinity

  constructor(options: FreshnessCheckOptions) {
    this.#options = options
  }

  /**
   * Returns the result of the last check. If a copy falls behind although its member gets heartbeats from the
   * leader, the check detects that within twice `upToDateMs`.
   */
  isUpToDate(): boolean {
    const source = this.#options.source()
    if (source.staleForMs >= upToDateMs) this.#isBehind = true
    const isDue = this.#isBehind || this.#nowMs() >= this.#checkedAtMs + upToDateMs
    if (!this.#isChecking && isDue) void this.#check()
    return !this.#isBehind
  }

  /** Reads until the copy has caught up, each time from the current source. Never rejects. */
  async #check(): Promise<void> {
    const { clock, signal, refresh, onCaughtUp } = this.#options
    this.#isChecking = true
    const timer = clock.after(upToDateMs, () => (this.#isBehind = true))
    while (!signal.aborted) {
      const isCurrent = await this.#options
        .source()
        .barrier()
        .then(() => (this.#isBehind ? refresh() : undefined))
        .then(
          () => true,
          () => false,
        )
      if (isCurrent) break
      this.#isBehind = true
      await sleep(clock, upToDateMs, signal)
    }
    timer.cancel()
    this.#isChecking = false
    this.#checkedAtMs = this.#nowMs()
    if (!this.#isBehind) return
    this.#isBehind = false
    if (!signal.aborted) onCaughtUp()
  }

  #nowMs(): number {
    return this.#options.clock.monotonicMs()
  }
}
