/** Decides which units restart when a secret gets a new value. */
import { serviceOf } from './permits.ts'

/** A launched unit that uses the secret, and is neither an instance of a job nor a one-off container. */
export interface SecretConsumer {
  readonly name: string
  readonly hasRollingUpdate: boolean
  /** The number of machines that should run the unit: 1, unless the unit is global. */
  readonly copies: number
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
  const hasOneCopy = service.reduce((sum, { copies }) => sum + copies, 0) === 1
  const isServing = service.some((each) => each.isServing)
  const isUpdating = service.some((each) => each.isUpdating)
  return service.filter(({ hasRollingUpdate, ended }) => {
    // Without a rolling update, all copies would stop at once, and a wrong value would keep them all down.
    if (!hasRollingUpdate) return hasOneCopy && ended === undefined
    // An earlier wrong value may have ended this replica. It must try the new value first, or each wrong value would
    // cost another replica. A finished job is different: nothing serves beside it, or waits for its turn.
    return ended === undefined || (ended === 'failed' ? isServing : isUpdating)
  })
}
