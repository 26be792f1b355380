/**
 * Metrics of the agent: how often it compares units with containers, and which calls it makes to the engine.
 */
import type { Containers } from '../../ports/engine/containers.ts'
import type { Metrics } from '../../ports/metrics.ts'

/**
 * Why the agent compares the placed units with the containers:
 * - `placements`: the placements of this machine changed, or the file of a placed unit was read
 * - `engine`: the engine reported a change
 * - `work`: one of the agent's own actions made progress
 * - `fence`: the fencing state changed
 * - `clock`: the time for a unit's next step has come, such as the end of a restart delay; or the containers
 *   were checked again, which happens every ten seconds
 */
export type ReconcileCause = 'placements' | 'engine' | 'work' | 'fence' | 'clock'

export const countReconcile = (metrics: Metrics, cause: ReconcileCause): void =>
  metrics.count('jangada_agent_reconciles_total', { cause })

/** Wraps the engine so that each call is counted by its name. */
export function countEngineCalls(containers: Containers, metrics: Metrics): Containers {
  return new Proxy(containers, {
    get(target, name: keyof Containers) {
      const method: unknown = Reflect.get(target, name, target)
      if (typeof method !== 'function') return method
      return (...args: readonly unknown[]): unknown => {
        // `usage` reads from the kernel, so it is not a call to the engine.
        if (name !== 'usage') metrics.count('jangada_engine_calls_total', { call: name })
        return Reflect.apply(method, target, args)
      }
    },
  })
}
