/** Waits for updates with `UpdateFailureAction=rollback`. The cluster rolls these updates back if they fail. */
import { isJangadaError } from '../../../base/errors.ts'
import { parseUnitName } from '../../../core/units/names.ts'
import type { UnitChangeResponse } from '../../../node/api/response-schemas.ts'
import type { UnitRevisionsResponse } from '../../../node/api/units/revisions/response-schemas.ts'
import type { NodeClient } from '../node-client.ts'
import type { CheckOutcome } from './outcomes.ts'

/** For an instance, returns the name of its template. For any other unit, returns the unit's own name. */
export function serviceOf(name: string): string {
  const parsed = parseUnitName(name)
  return (parsed.ok ? parsed.name.templateName : undefined) ?? name
}

export class MonitoredUpdates {
  readonly #node: NodeClient
  /** By unit: the revision that it was updated to. */
  readonly #revisions: ReadonlyMap<string, number>
  /** By service: the latest response. */
  readonly #histories = new Map<string, UnitRevisionsResponse>()

  constructor(node: NodeClient, changed: readonly UnitChangeResponse[]) {
    this.#node = node
    this.#revisions = new Map(
      changed.flatMap(({ name, watchedRevision }) =>
        watchedRevision === undefined ? [] : [[name, watchedRevision]],
      ),
    )
  }

  /** Call this before each use of `checkOutcome`. */
  async refresh(): Promise<void> {
    this.#histories.clear()
    for (const service of new Set(this.#revisions.keys().map(serviceOf))) {
      try {
        this.#histories.set(service, await this.#node.listUnitRevisions(service))
      } catch (error) {
        if (!isJangadaError(error, 'JGD_UNIT_UNKNOWN')) throw error
      }
    }
  }

  /** Like `check`, but a unit fails if it was rolled back, and has no outcome while a rollback is still possible. */
  checkOutcome(check: CheckOutcome): CheckOutcome {
    return (rows, unchangedMs, name) => {
      const [revision, history] = [this.#revisions.get(name), this.#histories.get(serviceOf(name))]
      if (revision === undefined || history === undefined) return check(rows, unchangedMs, name)
      const cause = history.revisions.find(({ number }) => number === revision + 1)?.rollbackCause
      if (cause !== undefined)
        return { ok: false, text: `Unit ${name} is rolled back, because ${cause}` }
      return history.watchedUnits.includes(name) ? undefined : check(rows, unchangedMs, name)
    }
  }
}
