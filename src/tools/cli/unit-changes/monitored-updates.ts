/** Follows the services of replaced units. The leader may pause their updates, or roll them back. */
import { isJangadaError } from '../../../base/errors.ts'
import { serviceOf } from '../../../base/units/services.ts'
import type { UnitChangeResponse } from '../../../node/api/response-schemas.ts'
import type {
  ServiceRow,
  UnitRevisionsResponse,
} from '../../../node/api/services/response-schemas.ts'
import type { NodeClient } from '../node-client.ts'
import type { CheckOutcome } from './outcomes.ts'

export class MonitoredUpdates {
  readonly #node: NodeClient
  /** By unit: the revision that it was asked to get, if its file has changed. */
  readonly #revisions: ReadonlyMap<string, string | undefined>
  readonly #histories = new Map<string, UnitRevisionsResponse>()
  #statuses: readonly ServiceRow[] = []
  /** By service: the container at which it had paused at the first poll. That pause may be older than the request. */
  #earlierPauses: ReadonlyMap<string, string | undefined> | undefined

  /** `changed`: the units that were replaced or restarted. */
  constructor(node: NodeClient, changed: readonly UnitChangeResponse[]) {
    this.#node = node
    this.#revisions = new Map(
      changed.map(({ name, replaced, revision }) => [name, replaced ? revision : undefined]),
    )
  }

  /** Call this before each use of `checkOutcome`. */
  async refresh(): Promise<void> {
    if (this.#revisions.size === 0) return
    this.#statuses = (await this.#node.listServices()).services.filter(
      ({ phase }) => phase === 'paused',
    )
    this.#earlierPauses ??= new Map(
      this.#statuses.map(({ name, waitsFor }) => [name, waitsFor?.hash]),
    )
    this.#histories.clear()
    const replaced = this.#revisions
      .entries()
      .flatMap(([name, revision]) => (revision ? [serviceOf(name)] : []))
    for (const service of new Set(replaced)) {
      try {
        this.#histories.set(service, await this.#node.listUnitRevisions(service))
      } catch (error) {
        // An instance may have no template, or one that the caller may not see.
        if (!isJangadaError(error, 'JGD_UNIT_UNKNOWN') && !isJangadaError(error, 'JGD_FORBIDDEN'))
          throw error
      }
    }
  }

  /** Like `check`, but waits for the unit's turn, and for as long as a rollback is possible. */
  checkOutcome(check: CheckOutcome): CheckOutcome {
    return (rows, unchangedMs, name, all = []) => {
      if (!this.#revisions.has(name)) return check(rows, unchangedMs, name)
      const service = serviceOf(name)
      const { revisions = [], isWatched = false } = { ...this.#histories.get(service) }
      const [failed, cause] = [revisions.at(-2)?.hash, revisions.at(-1)?.rollbackCause]
      if (cause !== undefined && failed === this.#revisions.get(name))
        return { ok: false, text: `Unit ${name} is rolled back, because ${cause}` }
      const outcome =
        isWatched || rows.some((row) => row.isOutdated) ? undefined : check(rows, unchangedMs, name)
      const { waitsFor } = { ...this.#statuses.find((each) => each.name === service) }
      if (waitsFor?.kind !== 'failure') return outcome
      const isCurrent =
        waitsFor.hash !== this.#earlierPauses?.get(service) ||
        all.some(
          (row) =>
            this.#revisions.has(row.name) &&
            row.name === waitsFor.unit &&
            row.hash === waitsFor.hash &&
            !row.isOutdated,
        )
      // An unhealthy container runs, so `check` takes it for a success.
      const isOverruled = outcome === undefined || (outcome.ok && waitsFor.unit === name)
      if (!isCurrent || !isOverruled) return outcome
      return {
        ok: false,
        text: `Unit ${name} is not ready: the update has paused at ${waitsFor.unit}: ${waitsFor.reason}`,
      }
    }
  }
}
