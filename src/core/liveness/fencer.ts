/**
 * The state of a fencer. The fencer is a small process beside the agent. It stops the units that must never
 * run twice (`Fencing=stop`) when the agent has had no acknowledged heartbeat for too long.
 *
 * Until the deadline, the fencer guards the containers of these units. When the deadline passes, they are
 * fenced: stopped, and killed after their grace time.
 *
 * Invariant: a container stays fenced as long as it can still run. A later deadline does not revoke this, so
 * a container that the engine starts late is killed too.
 */

/**
 * The maximum number of containers that the fencer guards; no machine is expected to run that many. A unit beyond
 * this limit is not guarded, and therefore not started.
 */
export const guardedMax = 4096
/**
 * Time between two kills of the fenced containers. The kill is repeated because a container might have forked, or might
 * only be starting now.
 */
const killEveryMs = 50

export interface GuardedContainer {
  /** The container id. */
  readonly id: string
  readonly unit: string
  /** Time from the stop signal until the container is killed. */
  readonly graceMs: number
}

export interface FencerRequest {
  /** The deadline: the fencer stops nothing before it. If undefined, the deadline does not change. */
  readonly deadlineMs: number | undefined
  readonly guard: readonly GuardedContainer[]
  /** Containers that no longer exist, or will never run again. */
  readonly drop: readonly string[]
}

export interface FencedContainer {
  readonly id: string
  readonly unit: string
  /** How late the fencer noticed that the deadline had passed; 0 when there was no deadline. */
  readonly lateMs: number
}

export interface FencerResponse {
  /** How many containers the fencer guards. */
  readonly guarded: number
  /** All fenced containers. Those in the request's `drop` list are reported one last time. */
  readonly fenced: readonly FencedContainer[]
}

export interface FencerActions {
  /** Containers that get the stop signal. Each container gets it once. */
  readonly terminate: readonly string[]
  /** Containers to kill. The kill is repeated, so that it also reaches a container that starts late. */
  readonly kill: readonly string[]
}

interface PendingKill extends FencedContainer {
  readonly killAtMs: number
  hasStopSignal: boolean
}

/** All times are on one monotonic clock of the machine. */
export class FencerState {
  /** `-Infinity` at startup: the deadline of an earlier fencer is not known. */
  #deadlineMs = -Infinity
  readonly #guarded = new Map<string, GuardedContainer>()
  readonly #fenced = new Map<string, PendingKill>()

  handle({ deadlineMs, guard, drop }: FencerRequest, nowMs: number): FencerResponse {
    this.#fenceIfExpired(nowMs)
    const dropped = drop.flatMap((id) => this.#fenced.get(id) ?? [])
    for (const id of drop) {
      this.#guarded.delete(id)
      this.#fenced.delete(id)
    }
    if (deadlineMs !== undefined) this.#deadlineMs = Math.max(this.#deadlineMs, deadlineMs)
    for (const container of guard) {
      if (this.#fenced.has(container.id)) continue
      const isFull = this.#guarded.size + this.#fenced.size >= guardedMax
      if (!isFull || this.#guarded.has(container.id)) this.#guarded.set(container.id, container)
    }
    this.#fenceIfExpired(nowMs)
    const fenced = [...dropped, ...this.#fenced.values()].map(({ id, unit, lateMs }) => {
      return { id, unit, lateMs }
    })
    return { guarded: this.#guarded.size, fenced }
  }

  /**
   * Moves the deadline earlier by `forMs`, the time for which the machine was suspended. The monotonic clock did not
   * advance meanwhile.
   */
  addSuspendedTime(forMs: number): void {
    this.#deadlineMs -= forMs
  }

  takeActions(nowMs: number): FencerActions {
    this.#fenceIfExpired(nowMs)
    const terminate: string[] = []
    const kill: string[] = []
    for (const pending of this.#fenced.values()) {
      if (pending.killAtMs <= nowMs) kill.push(pending.id)
      else if (!pending.hasStopSignal) terminate.push(pending.id)
      pending.hasStopSignal = true
    }
    return { terminate, kill }
  }

  /** When to call `takeActions` next; undefined while no container is guarded or fenced. */
  nextActionMs(nowMs: number): number | undefined {
    if (this.#fenced.size > 0) return nowMs + killEveryMs
    return this.#guarded.size > 0 ? this.#deadlineMs : undefined
  }

  #fenceIfExpired(nowMs: number): void {
    if (nowMs < this.#deadlineMs) return
    const isDeadlineUnknown = this.#deadlineMs === -Infinity
    for (const { id, unit, graceMs } of this.#guarded.values()) {
      const lateMs = isDeadlineUnknown ? 0 : Math.round(nowMs - this.#deadlineMs)
      const killAtMs = isDeadlineUnknown ? nowMs + graceMs : this.#deadlineMs + graceMs
      this.#fenced.set(id, { id, unit, lateMs, killAtMs, hasStopSignal: false })
    }
    this.#guarded.clear()
  }
}
