/** Measures how far a follower is behind in time, from samples of the leader's commit index. */

/**
 * The number of samples kept. At ten samples a second, they cover one minute. For a follower that is further behind,
 * `isLowerBound` is true.
 */
const samplesMax = 600

export interface Lag {
  readonly ms: number
  /** The true value may be larger, because the samples do not reach further back. */
  readonly isLowerBound: boolean
}

/** Invariant: samples ascend in time and in index. */
export class CommitTimes {
  readonly #samples: { readonly atMs: number; readonly commit: number }[] = []

  /** Records that the commit index was `commit` at `atMs`. For each index, only the earliest time is kept. */
  record(atMs: number, commit: number): void {
    const last = this.#samples.at(-1)
    if (last !== undefined && commit <= last.commit) return
    this.#samples.push({ atMs, commit })
    if (this.#samples.length > samplesMax) this.#samples.shift()
  }

  /**
   * The time since the commit of the follower's oldest missing entry. `match`: the follower's last index.
   */
  behind(nowMs: number, match: number): Lag {
    const missing = this.#samples.findIndex(({ commit }) => commit > match)
    const sample = this.#samples[missing]
    if (sample === undefined) return { ms: 0, isLowerBound: false }
    return { ms: Math.max(0, nowMs - sample.atMs), isLowerBound: missing === 0 }
  }
}
