/**
 * Logs containers that have the labels of a unit but were not created by an agent of this cluster. Such a
 * container belongs to another cluster, or a user started it from an image that was committed from a unit's
 * container. Each is logged once.
 */
import type { Log } from '../../../ports/log.ts'
import type { Metrics } from '../../../ports/metrics.ts'

export class ForeignContainers {
  readonly #options: { readonly log: Log; readonly metrics: Metrics }
  #logged = new Set<string>()

  constructor(options: { readonly log: Log; readonly metrics: Metrics }) {
    this.#options = options
  }

  report(ids: readonly string[]): void {
    const { log, metrics } = this.#options
    metrics.gauge('jangada_agent_foreign_containers', ids.length)
    for (const id of ids) {
      if (this.#logged.has(id)) continue
      log.warn(
        'ignoring a container that has the labels of a unit but was not created by this cluster',
        {
          container: id.slice(0, 12),
        },
      )
    }
    this.#logged = new Set(ids)
  }
}
