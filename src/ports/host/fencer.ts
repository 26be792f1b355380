/**
 * The fencer of this machine. It keeps a unit from running twice when the machine is partitioned from the cluster. It
 * is a separate process that stops containers when a deadline passes, even if the agent and the engine are dead.
 * `core/liveness/fencer.ts` has its rules and describes the fields of a request.
 */
export interface Fencer {
  /**
   * Finds the running fencer or starts one, and sends it the request. Times are on the caller's monotonic clock. Once
   * this has resolved, the fencer stops the guarded containers at their deadlines, even if the
   * caller has died. Only a later request can move them. Rejects with `JGD_FENCER_DOWN` when no
   * fencer answers; the next call tries again.
   */
  send(request: {
    readonly acknowledgedMs: number | undefined
    /** Adds containers that the fencer must stop at the deadline. It *guards* them from now on. */
    readonly guard: readonly {
      readonly id: string
      readonly unit: string
      readonly timeoutMs: number
      readonly graceMs: number
      readonly stopSignal?: string
    }[]
    /** The ids of containers that no longer need guarding. */
    readonly drop: readonly string[]
  }): Promise<{
    /** The number of guarded containers. */
    readonly guarded: number
    /** The containers that the fencer stops, or has stopped, because the deadline passed. */
    readonly fenced: readonly {
      readonly id: string
      readonly unit: string
      readonly lateMs: number
    }[]
  }>
  /** Moves the deadlines of a fencer that runs already, if there is one. It starts none, and never rejects. */
  extendIfRunning(acknowledgedMs: number): Promise<void>
}
