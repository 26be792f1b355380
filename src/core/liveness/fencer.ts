/**
 * The state of a fencer. The fencer is a small process beside the agent. It stops the units that must never
 * run twice (`Fencing=stop`) when the agent has had no acknowledged heartbeat for too long.
 *
 * The fencer guards each such container until its deadline: its own timeout after the last acknowledged heartbeat. Then the
 * container is fenced: it gets its stop signal, and is killed after its grace period.
 *
 * Invariant: a container stays fenced as long as it can still run. A later deadline does not revoke this, so
 * a container that the engine starts late is killed too.
 */
import type { FencingTimes } from '../../base/units/fencing-times.ts'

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

export interface GuardedContainer extends FencingTimes {
  /** The container id. */
  readonly id: string
  readonly unit: string
  /** For the main process. Without it, all processes get SIGTERM, as those of a host unit do. */
  readonly stopSignal?: string
}

export interface FencerRequest {
  /** When the agent sent its last acknowledged heartbeat. If undefined, no deadline changes. */
  readonly acknowledgedMs: number | undefined
  readonly guard: readonly GuardedContainer[]
  /** Containers that no longer exist, or will never run again. */
  readonly drop: readonly string[]
}

export interface FencedContainer {
  readonly id: string
  readonly unit: string
  /** How long after the end of the grace period the fencer noticed that end; usually about 0. */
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
  readonly terminate: readonly GuardedContainer[]
  /** Containers to kill. The kill is repeated, so that it also reaches a container that starts late. */
  readonly kill: readonly string[]
}

interface PendingKill extends FencedContainer, GuardedContainer {
  killAtMs: number
  lateMs: number
  /** Once this is set, `lateMs` is final. */
  isGraceOver: boolean
  hasStopSignal: boolean
}

/** All times are on one monotonic clock of the machine. */
export class FencerState {
  /** `-Infinity` at startup: the deadlines of an earlier fencer are not known. */
  #acknowledgedMs = -Infinity
  readonly #guarded = new Map<string, GuardedContainer>()
  readonly #fenced = new Map<string, PendingKill>()

  handle({ acknowledgedMs, guard, drop }: FencerRequest, nowMs: number): FencerResponse {
    this.#fenceIfExpired(nowMs)
    const dropped = drop.flatMap((id) => this.#fenced.get(id) ?? [])
    for (const id of drop) {
      this.#guarded.delete(id)
      this.#fenced.delete(id)
    }
    if (acknowledgedMs !== undefined)
      this.#acknowledgedMs = Math.max(this.#acknowledgedMs, acknowledgedMs)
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
   * Moves the deadlines earlier by `forMs`, the time for which the machine was suspended. The monotonic clock did not
   * advance meanwhile.
   */
  addSuspendedTime(forMs: number): void {
    this.#acknowledgedMs -= forMs
    for (const pending of this.#fenced.values()) pending.killAtMs -= forMs
  }

  takeActions(nowMs: number): FencerActions {
    this.#fenceIfExpired(nowMs)
    const terminate: GuardedContainer[] = []
    const kill: string[] = []
    for (const pending of this.#fenced.values()) {
      if (pending.isGraceOver) kill.push(pending.id)
      else if (!pending.hasStopSignal) terminate.push(pending)
      pending.hasStopSignal = true
    }
    return { terminate, kill }
  }

  /** When to call `takeActions` next; undefined while no container is guarded or fenced. */
  nextActionMs(nowMs: number): number | undefined {
    const timesMs = [...this.#guarded.values()].map((each) => this.#acknowledgedMs + each.timeoutMs)
    if (this.#fenced.size > 0) timesMs.push(nowMs + killEveryMs)
    return timesMs.length === 0 ? undefined : Math.min(...timesMs)
  }

  #fenceIfExpired(nowMs: number): void {
    for (const container of this.#guarded.values()) {
      const { id, timeoutMs, graceMs } = container
      const deadlineMs =
        this.#acknowledgedMs === -Infinity ? nowMs : this.#acknowledgedMs + timeoutMs
      if (nowMs < deadlineMs) continue
      const killAtMs = deadlineMs + graceMs
      this.#guarded.delete(id)
      this.#fenced.set(id, {
        ...container,
        lateMs: 0,
        killAtMs,
        isGraceOver: false,
        hasStopSignal: false,
      })
    }
    for (const pending of this.#fenced.values()) {
      if (pending.isGraceOver || nowMs < pending.killAtMs) continue
      pending.isGraceOver = true
      pending.lateMs = Math.round(nowMs - pending.killAtMs)
    }
  }
}
