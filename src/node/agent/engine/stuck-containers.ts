/**
 * Handles containers that have ended and that the engine cannot remove, for example because one of their files is
 * busy or the disk has an error. The agent ignores such a container, so that its unit can start in a new one. Each
 * stuck container is reported once, and its removal is retried with exponential backoff.
 */
import type { ContainerFacts } from '../../../base/units/engine-facts.ts'
import { describeError, isJangadaError } from '../../../base/errors.ts'
import type { UnitName } from '../../../base/ids.ts'
import type { EventRecord } from '../../../core/records/schemas/event.ts'
import { sleep, type Clock } from '../../../ports/clock.ts'
import type { Containers } from '../../../ports/engine/containers.ts'
import type { Log } from '../../../ports/log.ts'
import type { NewEvent } from '../../cluster-state/events.ts'

const firstPauseMs = 10_000
const pauseMsMax = 600_000
/** Maximum number of stuck containers to track. Containers beyond this limit are not treated as stuck. */
const stuckMax = 1024

export interface StuckContainersOptions {
  readonly containers: Pick<Containers, 'removeStopped'>
  readonly clock: Clock
  readonly log: Log
  /** Cancels all further removal attempts. */
  readonly signal: AbortSignal
  readonly onEvent: (event: NewEvent & Pick<EventRecord, 'unit'>) => void
  /** Called when a container is no longer stuck. */
  readonly onChange: () => void
}

export class StuckContainers {
  readonly #options: StuckContainersOptions
  readonly #ids = new Set<string>()
  /** The containers whose removal had failed before this process began. The engine marks them as `dead`. */
  #earlierIds: ReadonlySet<string> | undefined

  constructor(options: StuckContainersOptions) {
    this.#options = options
  }

  /** Marks the stopped container `id` as stuck. Call this when the engine has refused to remove it. */
  add(unit: UnitName, id: string, error: unknown): void {
    if (this.#ids.has(id) || this.#ids.size >= stuckMax) return
    this.#ids.add(id)
    const { log, onEvent } = this.#options
    const container = id.slice(0, 12)
    const cause = describeError(error)
    log.warn('cannot remove a container that has ended', { unit, container, cause })
    const message = `the container engine cannot remove the earlier container ${container} of ${unit}; the unit starts in a new container. Cause: ${cause}`
    if (this.#earlierIds?.has(id) !== true)
      onEvent({ kind: 'container.stuck', severity: 'warning', message, unit })
    void this.#removeLater(unit, id)
  }

  /**
   * Returns `containers` without the stuck ones. A stuck container that turns out to be running stays in the result.
   */
  excludeStuck(containers: readonly ContainerFacts[]): readonly ContainerFacts[] {
    this.#earlierIds ??= new Set(
      containers.flatMap(({ id, state }) => (state === 'dead' ? id : [])),
    )
    if (this.#ids.size === 0) return containers
    return containers.filter(({ id, state }) => !this.#ids.has(id) || state === 'running')
  }

  async #removeLater(unit: UnitName, id: string): Promise<void> {
    const { containers, clock, log, signal, onChange } = this.#options
    let isRemoved = false
    for (let pauseMs = firstPauseMs; ; pauseMs = Math.min(pauseMsMax, pauseMs * 2)) {
      await sleep(clock, pauseMs, signal)
      if (signal.aborted) return
      try {
        // If the container turns out to be running, it is kept and reconciled with its unit again.
        isRemoved = await containers.removeStopped(id)
        break
      } catch (error) {
        if (isJangadaError(error, 'JGD_ENGINE_DOWN')) continue
        log.debug('still cannot remove a container', { unit, cause: describeError(error) })
      }
    }
    this.#ids.delete(id)
    log.info(isRemoved ? 'a stuck container was removed' : 'a stuck container runs again', {
      unit,
      container: id.slice(0, 12),
    })
    onChange()
  }
}
