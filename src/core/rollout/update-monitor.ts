/**
 * `failure_action: rollback`: decides whether an update has failed or is complete. As in Swarm, a single failure of a
 * new container fails the update. A container *passes* once it has been ready for the monitoring time.
 */
import type { UnitStateRecord } from '../records/schemas/unit.ts'
import { isReady } from './permits.ts'

export interface UpdatedUnit {
  readonly name: string
  readonly hash: string
  /** The unit's states on the machines where it is placed, except lost ones. */
  readonly states: readonly UnitStateRecord[]
  /** Whether the unit ran before the update. If so, it must keep running: even an exit with 0 fails the update. */
  readonly wasRunning?: boolean
}

export type UpdateOutcome =
  | { readonly kind: 'running' | 'complete' | 'stalled' }
  | { readonly kind: 'failed'; readonly unit: string; readonly reason: string }

/**
 * An update has stalled when no container has passed for this long. Monitoring then ends, so that a much later failure
 * does not roll the update back.
 */
const stallMs = 3_600_000

export class UpdateMonitor {
  readonly #monitorMs: number
  /**
   * Keyed by machine and unit. Holds the restart count from the first report of the new file, and the time at which the
   * container became ready.
   */
  readonly #seen = new Map<string, { readonly restarts: number; readonly readySinceMs?: number }>()
  /** The keys of `#seen` whose containers have passed. A later failure does not fail the update. */
  readonly #passed = new Set<string>()

  /** The units whose containers have all passed. They are not monitored again after a move. */
  readonly #finishedUnits = new Set<string>()
  #progress: { readonly count: number; readonly atMs: number } | undefined

  constructor(monitorMs: number) {
    this.#monitorMs = monitorMs
  }

  get finishedUnits(): ReadonlySet<string> {
    return this.#finishedUnits
  }

  /** `units`: the launched units that the update has replaced. */
  observe(units: readonly UpdatedUnit[], nowMs: number): UpdateOutcome {
    const unfinished = units.filter(({ name }) => !this.#finishedUnits.has(name))
    for (const { name, hash, states, wasRunning = false } of unfinished) {
      const keyOf = ({ machine }: UnitStateRecord): string => `${machine}/${name}`
      for (const state of states.filter((each) => each.hash === hash)) {
        const reason = this.#observeOne(keyOf(state), state, wasRunning, nowMs)
        if (reason !== undefined) return { kind: 'failed', unit: name, reason }
      }
      if (states.length > 0 && states.every((state) => this.#passed.has(keyOf(state))))
        this.#finishedUnits.add(name)
    }
    if (unfinished.every(({ name }) => this.#finishedUnits.has(name))) return { kind: 'complete' }
    if (this.#progress?.count !== this.#passed.size)
      this.#progress = { count: this.#passed.size, atMs: nowMs }
    return { kind: nowMs - this.#progress.atMs > this.#monitorMs + stallMs ? 'stalled' : 'running' }
  }

  /** Returns the reason if the container has failed. */
  #observeOne(
    key: string,
    state: UnitStateRecord,
    wasRunning: boolean,
    nowMs: number,
  ): string | undefined {
    if (this.#passed.has(key)) return undefined
    const { active, sub, load, health, message, final } = state
    const { restarts, readySinceMs = nowMs } = this.#seen.get(key) ?? { restarts: state.restarts }
    const cannotRun = load === 'error' || sub === 'auto-restart' || sub === 'image-pull-backoff'
    if (
      cannotRun ||
      state.isUpdateBlocked === true ||
      active === 'failed' ||
      health === 'unhealthy'
    )
      return message
    if (state.restarts > restarts)
      return `its container has ended and was started again (jangada logs --previous ${state.unit})`
    const isUp = isReady(state, state.hash)
    const hasCompleted = active === 'inactive' && (final === true || state.containerId !== '')
    if (hasCompleted && wasRunning)
      return `its container has exited with 0 (jangada logs ${state.unit})`
    if (hasCompleted || (isUp && nowMs - readySinceMs >= this.#monitorMs)) this.#passed.add(key)
    this.#seen.set(key, { restarts, ...(isUp && { readySinceMs }) })
    return undefined
  }
}
