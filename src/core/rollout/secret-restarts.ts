/** Decides which units restart when a secret gets a new value, and whether their restart has paused. */
import type { UpdateRule } from '../../base/units/placement-rules.ts'
import { serviceOf } from './permits.ts'

/** A launched unit that uses the secret, and is neither an instance of a job nor a one-off container. */
export interface SecretConsumer {
  readonly name: string
  readonly update: UpdateRule | undefined
  /** At the last change of a secret, the leader restarted the copies of the unit's service one at a time. */
  readonly restartsInTurn: boolean
  /** The unit is a replica of a Compose service with `mode: replicated-job` or `global-job`. */
  readonly hasJobMode: boolean
  /**
   * The update queue of each copy of the unit. Only a global unit has several copies. Within a service, only the copies
   * in the same queue wait for each other.
   */
  readonly queues: readonly string[]
  /** The unit has exited and does not restart. A global unit counts as ended if it has ended on any one machine. */
  readonly ended: 'completed' | 'failed' | undefined
  /** A healthy container runs. It may be the old container of an update. */
  readonly isServing: boolean
  /** The old container of an unfinished update runs. */
  readonly isUpdating: boolean
  /** Like `isUpdating`, but also true before the agent has seen the unit's hash. Lost machines do not count. */
  readonly runsOldContainer: boolean
  /** A container with the unit's current hash has exited, is unhealthy or cannot start. */
  readonly hasFailed: boolean
}

export interface SecretRestart {
  readonly name: string
  /**
   * The leader must restart the copies of the service one at a time, because their update settings would stop all of
   * them at once.
   */
  readonly isInTurn: boolean
}

/**
 * Units that are not serving are listed first. So if the caller needs several transactions, those units pause the
 * update before a healthy replica gets its turn.
 */
export const chooseUnitsToRestart = (
  consumers: readonly SecretConsumer[],
): readonly SecretRestart[] =>
  [...Map.groupBy(consumers, ({ name }) => serviceOf(name)).values()]
    .flatMap(chooseInService)
    .toSorted((a, b) => Number(a.isServing) - Number(b.isServing))
    .map(({ name, isInTurn }) => ({ name, isInTurn }))

function chooseInService(
  service: readonly SecretConsumer[],
): readonly (SecretConsumer & SecretRestart)[] {
  const hasOneCopy = service.flatMap(({ queues }) => queues).length === 1
  const isServing = service.some((each) => each.isServing)
  const isUpdating = service.some((each) => each.isUpdating)
  const isInTurn =
    !hasOneCopy &&
    (service.some(({ update }) => update === undefined) || !survivesWrongValue(service))
  return service
    .filter(({ update, restartsInTurn, hasJobMode, ended }) => {
      // A replica that finished its work while it waited for its turn would do the work again.
      if (hasJobMode && !hasOneCopy) return false
      if (ended === undefined) return true
      if (update === undefined && !restartsInTurn) return false
      // A wrong secret value may have ended this replica. The replica must try the new value first, or each wrong value
      // would stop one more replica. A finished job is not restarted, as none of its replicas is serving or updating.
      return ended === 'failed' ? isServing : isUpdating
    })
    .map((each) => ({ ...each, isInTurn }))
}

/**
 * The completed instances that still have `restartsInTurn` from an earlier restart. The caller must clear that field,
 * or the units in `restarts` would wait for these instances forever.
 */
export function findCompletedInstances(
  consumers: readonly SecretConsumer[],
  restarts: readonly SecretRestart[],
): readonly string[] {
  const names = new Set(restarts.map(({ name }) => name))
  const services = new Set(restarts.map(({ name }) => serviceOf(name)))
  return consumers
    .filter(({ restartsInTurn, ended }) => restartsInTurn && ended === 'completed')
    .map(({ name }) => name)
    .filter((name) => !names.has(name) && services.has(serviceOf(name)))
}

/** Whether a wrong secret value would pause the update while at least one copy is still serving. */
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

export type RestartProgress =
  | { readonly kind: 'running' | 'over' }
  /** Old containers wait for the replacement of `unit`. */
  | { readonly kind: 'paused'; readonly unit: string }

export function restartProgress(consumers: readonly SecretConsumer[]): RestartProgress {
  const unfinished = new Set(
    consumers.flatMap(({ name, runsOldContainer }) => (runsOldContainer ? serviceOf(name) : [])),
  )
  const inTurn = new Set(
    consumers.flatMap(({ name, restartsInTurn }) => (restartsInTurn ? serviceOf(name) : [])),
  )
  const takesTurns = ({ name, update, restartsInTurn }: SecretConsumer): boolean =>
    inTurn.has(serviceOf(name)) ? restartsInTurn : update !== undefined
  const failed = consumers.find(
    (each) => each.hasFailed && takesTurns(each) && unfinished.has(serviceOf(each.name)),
  )
  if (failed !== undefined) return { kind: 'paused', unit: failed.name }
  return { kind: unfinished.size > 0 ? 'running' : 'over' }
}
