/**
 * Measures how long machines have been idle, on the leader's monotonic clock. A new leader starts from zero, so an
 * election can delay the shutdown of an idle machine, but never causes an early one.
 */

/** After a failed attempt to switch a machine off, the machine is treated as in use for this long. */
export const failureBackoffMs = 3_600_000

export class IdleTimes {
  /** Keyed by machine: when it was last in use. During a backoff, this time is in the future. */
  readonly #usedMs = new Map<string, number>()

  /**
   * Restarts the idle time. Call it when a placement on the machine has changed, or the machine has another reason to
   * stay on.
   */
  markUsed(machine: string, nowMs: number): void {
    const usedMs = this.#usedMs.get(machine)
    if (usedMs !== undefined) this.#usedMs.set(machine, Math.max(usedMs, nowMs))
  }

  backOff(machine: string, nowMs: number): void {
    this.#usedMs.set(machine, nowMs + failureBackoffMs)
  }

  /**
   * Returns the machines in `running` that have been unused for `idleMs`, the longest idle first. If a machine was
   * not running at the last call, its idle time starts now. So a woken machine stays on for at least `idleMs`.
   */
  idleMachines(running: readonly string[], idleMs: number, nowMs: number): string[] {
    const ids = new Set(running)
    for (const [id, usedMs] of this.#usedMs) {
      if (!ids.has(id) && usedMs <= nowMs) this.#usedMs.delete(id)
    }
    for (const id of ids) if (!this.#usedMs.has(id)) this.#usedMs.set(id, nowMs)
    const idleForMs = (id: string): number => nowMs - (this.#usedMs.get(id) ?? nowMs)
    return running
      .filter((id) => idleForMs(id) >= idleMs)
      .toSorted((a, b) => idleForMs(b) - idleForMs(a))
  }
}
