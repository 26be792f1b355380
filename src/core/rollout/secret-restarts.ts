/** Decides which units restart when a secret gets a new value. */
import type { UpdateRule } from '../../base/units/placement-rules.ts'
import { serviceOf } from './permits.ts'

/** A launched unit that uses the secret, and is neither an instance of a job nor a one-off container. */
export interface SecretConsumer {
  readonly name: string
  readonly update: UpdateRule | undefined
  /**
   * The update queue of each copy of the unit. Only a global unit has several copies. Within a service, only the copies
   * in the same queue wait for each other.
   */
  readonly queues: readonly string[]
  /** The unit has exited and does not restart. For a global unit, one machine is enough. */
  readonly ended: 'completed' | 'failed' | undefined
  /** A healthy container runs. It may be the old container of an update. */
  readonly isServing: boolean
  /** The old container of an unfinished update runs. */
  readonly isUpdating: boolean
}

/**
 * Units that do not serve come first. If the caller needs several transactions, those units pause the update before a
 * healthy replica gets its turn.
 */
export const chooseUnitsToRestart = (consumers: readonly SecretConsumer[]): readonly string[] =>
  [...Map.groupBy(consumers, ({ name }) => serviceOf(name)).values()]
    .flatMap(chooseInService)
    .toSorted((a, b) => Number(a.isServing) - Number(b.isServing))
    .map(({ name }) => name)

function chooseInService(service: readonly SecretConsumer[]): readonly SecretConsumer[] {
  const hasOneCopy = service.flatMap(({ queues }) => queues).length === 1
  const isServing = service.some((each) => each.isServing)
  const isUpdating = service.some((each) => each.isUpdating)
  if (!hasOneCopy && isServing && !survivesWrongValue(service)) return []
  return service.filter(({ update, ended }) => {
    // Without a rolling update, all copies would stop at once, and a wrong value would keep them all down.
    if (update === undefined) return hasOneCopy && ended === undefined
    // An earlier wrong value may have ended this replica. It must try the new value first, or each wrong value would
    // cost another replica. A finished job is different: nothing serves beside it, or waits for its turn.
    return ended === undefined || (ended === 'failed' ? isServing : isUpdating)
  })
}

/** Whether the update would pause while a serving copy still runs. */
function survivesWrongValue(service: readonly SecretConsumer[]): boolean {
  const copiesByQueue = Map.groupBy(
    service.flatMap(({ queues }) => queues),
    (queue) => queue,
  )
  return service.some(({ isServing, update, queues }) => {
    if (!isServing || update === undefined) return false
    const isLong = (queue: string): boolean =>
      (copiesByQueue.get(queue)?.length ?? 0) > update.parallelism
    return update.startsFirst || queues.some(isLong)
  })
}
