/**
 * `failure_action: rollback`: decides whether an update has failed or is complete. As in Swarm, a single failure of a
 * new container counts, until that container has been ready for the monitoring time.
 */
import type { UnitStateRecord } from '../records/schemas.ts'
import { isReady } from './permits.ts'

export interface UpdatedUnit {
  readonly name: string
  readonly hash: string
  /** The unit's states on machines that are not lost. */
  readonly states: readonly UnitStateRecord[]
}

export type UpdateOutcome =
  | { readonly kind: 'running' | 'complete' }
  | { readonly kind: 'failed'; readonly unit: string; readonly reason: string }

export class UpdateWatch {
  readonly #monitorMs: number
  /** By machine and unit: the restarts at the first report of the new file, and since when the container is ready. */
  readonly #seen = new Map<string, { readonly restarts: number; readonly readySinceMs?: number }>()
  /** The keys of `#seen` that have been ready for long enough. Their later failures are not the update's. */
  readonly #passed = new Set<string>()

  constructor(monitorMs: number) {
    this.#monitorMs = monitorMs
  }

  /** `units`: the launched units that the update has replaced. */
  observe(units: readonly UpdatedUnit[], nowMs: number): UpdateOutcome {
    let isComplete = true
    for (const { name, hash, states } of units) {
      if (states.length === 0) isComplete = false
      for (const state of states) {
        const key = `${state.machine}/${name}`
        const reason = state.hash === hash ? this.#observeOne(key, state, nowMs) : undefined
        if (reason !== undefined) return { kind: 'failed', unit: name, reason }
        isComplete &&= this.#passed.has(key)
      }
    }
    return { kind: isComplete ? 'complete' : 'running' }
  }

  /** Returns the reason if the container has failed. */
  #observeOne(key: string, state: UnitStateRecord, nowMs: number): string | undefined {
    if (this.#passed.has(key)) return undefined
    const { active, sub, load, health, message, final } = state
    const { restarts, readySinceMs = nowMs } = this.#seen.get(key) ?? { restarts: state.restarts }
    const cannotRun = load === 'error' || sub === 'auto-restart' || sub === 'image-pull-backoff'
    if (cannotRun || active === 'failed' || health === 'unhealthy') return message
    if (state.restarts > restarts) return 'its container has ended and was started again'
    const isUp = isReady(state, state.hash)
    const hasCompleted = active === 'inactive' && (final === true || state.containerId !== '')
    if (hasCompleted || (isUp && nowMs - readySinceMs >= this.#monitorMs)) this.#passed.add(key)
    this.#seen.set(key, { restarts, ...(isUp && { readySinceMs }) })
    return undefined
  }
}
