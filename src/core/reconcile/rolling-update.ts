/**
 * `UpdateParallelism=`: the changed instances of a template on this machine are replaced a few at a time. An instance
 * keeps its old container while too many others are unavailable. So an update pauses by itself when the new
 * containers fail, and it needs no state of its own. Source: `maxUnavailable` of a Deployment in Kubernetes.
 */
import type { UpdateRule } from '../../base/units/placement-rules.ts'
import { type LocalUnits, launchedUnitsMatching } from './dependencies.ts'
import { awaitsTurn, type UnitView } from './history.ts'

export interface UpdateWait {
  /** The instance that has to become available first. */
  readonly unit: string
  /**
   * The next time at which a healthy updated instance will have run for `delayMs`. Undefined if no instance is waiting
   * for that delay to pass.
   */
  readonly reconcileAtMs: number | undefined
}

/** The launched instances of the unit's template, including the unit itself. */
const instancesOfSameTemplate = ({ name }: UnitView, localUnits: LocalUnits): readonly UnitView[] =>
  launchedUnitsMatching(name.replace(/@.*/s, '@.service'), localUnits)

/**
 * Whether this failing unit is holding back the update of other instances on this machine. If so, the unit must stay
 * here: moving it away would let the faulty update continue.
 */
export function pausesUpdate(view: UnitView, localUnits: LocalUnits): boolean {
  const { update, orderScope } = localUnits.rules.get(view.name) ?? {}
  if (update === undefined || orderScope === 'cluster') return false
  return instancesOfSameTemplate(view, localUnits).some(awaitsTurn)
}

/** Call only if `awaitsTurn` is true for the unit. Returns undefined when its update may begin now. */
export function waitForTurn(
  view: UnitView,
  { parallelism, delayMs }: UpdateRule,
  localUnits: LocalUnits,
  nowMs: number,
): UpdateWait | undefined {
  const instances = instancesOfSameTemplate(view, localUnits)
  const outdated = instances.filter(awaitsTurn)
  const unavailable = instances
    .filter((each) => !outdated.includes(each))
    .map((each) => ({ name: each.name, atMs: healthyContainerStartMs(each) + delayMs }))
    .filter(({ atMs }) => atMs > nowMs)
  const ahead = [...unavailable, ...outdated.slice(0, Math.max(0, outdated.indexOf(view)))]
  if (ahead[0] === undefined || ahead.length < parallelism) return undefined
  const atMs = Math.min(...unavailable.map((each) => each.atMs))
  return { unit: ahead[0].name, reconcileAtMs: atMs === Infinity ? undefined : atMs }
}

/** The start time of the instance's healthy container. Infinity if there is none, even if the unit has completed. */
export function healthyContainerStartMs({ current, history }: UnitView): number {
  const isHealthy = current !== undefined && (current.health?.status ?? 'healthy') === 'healthy'
  return isHealthy ? (history?.running?.sinceMs ?? Infinity) : Infinity
}
