/**
 * `DependsOn=` between services: what a unit waits for before it starts, and the reverse order in which a project stops.
 * Source: `depends_on` in the Compose specification. `core/reconcile/start-conditions.ts` keeps the order on one
 * machine without a leader, as after a reboot.
 */
import { describeData } from '../../base/units/resources.ts'
import type { StartCondition } from '../../base/units/placement-rules.ts'
import { replicaNames, serviceOf } from '../../base/units/services.ts'
import { type Rows, UnitTable } from '../../base/units/unit-table.ts'
import { conditionWait } from '../../base/units/waits.ts'
import { isLaunched, isServing, isUp, type Replica, unitNameOf } from './replicas.ts'
import type { RolloutRules, ServiceSituation } from './types.ts'

export interface DependencyWait {
  /** For example `waits until db@1.service is healthy`. */
  readonly reason: string
  /** The unit that does not meet its condition. Absent if none is launched. */
  readonly awaited?: string
  /** Only a user can end the wait. */
  readonly needsUser: boolean
}

export type Purpose = 'update' | 'start' | 'serve'

export type DependencyWaitOf = Dependencies['waitOf']

type ServiceRequest = Pick<ServiceSituation, 'record' | 'status'>

/** Checks conditions against one state of the cluster, and caches each result. */
export class Dependencies {
  readonly #replicasOf: (service: string) => Rows<Replica>
  readonly #requestOf: (service: string) => ServiceRequest
  readonly #results = new Map<string, DependencyWait | undefined>()

  constructor(
    replicasOf: (service: string) => Rows<Replica>,
    requestOf: (service: string) => ServiceRequest,
  ) {
    this.#requestOf = requestOf
    this.#replicasOf = replicasOf
  }

  /**
   * The first unmet condition. An `update` waits for the new version of each dependency. A first `start` accepts the old
   * version of a dependency that is in the middle of a rolling update, because that update may be paused. To `serve`, a unit
   * needs one replica of each dependency that does its job.
   */
  waitOf(rules: RolloutRules, purpose: Purpose): DependencyWait | undefined {
    for (const condition of rules.startConditions) {
      const key = `${condition.unit} ${condition.kind} ${purpose} ${rules.isOrderedAcrossMachines}`
      if (!this.#results.has(key)) this.#results.set(key, this.#check(condition, rules, purpose))
      const wait = this.#results.get(key)
      if (wait !== undefined) return wait
    }
    return undefined
  }

  #check(
    { unit: name, kind }: StartCondition,
    { isOrderedAcrossMachines }: RolloutRules,
    purpose: Purpose,
  ): DependencyWait | undefined {
    const service = serviceOf(name)
    const all = this.#replicasOf(service)
    if (purpose === 'serve') {
      const isDown = kind !== 'completed' && name === service && all.where(isUp).length === 0
      return isDown ? { reason: `needs ${name}, which is down`, needsUser: false } : undefined
    }
    const others = name === service ? all : only(name, all)
    if (others.where(isLaunched).length === 0)
      return launchWait(name, kind, this.#requestOf(service))
    const isRolling =
      others.where(isNewInTurn).length > 0 && others.where(servesOutdated).length > 0
    if (purpose === 'start' && kind !== 'completed' && isRolling) return undefined
    // Units on one machine lose it together, so there an exit counts before the store has recorded it.
    const isUnmet = unmetTests[kind === 'completed' && !isOrderedAcrossMachines ? 'exited' : kind]
    let met: string | undefined
    for (const replica of others.where(isUnmet)) {
      const unit = replica.unit.name
      // A global unit meets a condition if it does so on any machine.
      if (unit !== met && others.of(unit).every(isUnmet)) return waitFor(replica, kind)
      met = unit
    }
    return undefined
  }
}

/** A request reaches each service in its own step, so a dependency may be about to be launched. */
function launchWait(
  name: string,
  kind: StartCondition['kind'],
  { record, status }: ServiceRequest,
): DependencyWait {
  const isRequested =
    record?.kind === 'counted' &&
    record.desired === 'launched' &&
    record.request !== status?.applied
  const [awaited] = isRequested && record.name === name ? replicaNames(name, record.replicas) : []
  if (awaited === undefined)
    return { reason: `needs ${name}, which is not launched`, needsUser: true }
  return { reason: conditionWait(awaited, kind).message, awaited, needsUser: false }
}

function only(unit: string, replicas: Rows<Replica>): Rows<Replica> {
  const table = new UnitTable(unitNameOf)
  table.set(unit, replicas.of(unit))
  return table
}

const isNewInTurn = (replica: Replica): boolean =>
  isLaunched(replica) && replica.turn !== undefined && replica.change === undefined

const servesOutdated = (replica: Replica): boolean =>
  isLaunched(replica) && replica.change !== undefined && isServing(replica)

type Stage = StartCondition['kind'] | 'exited'

const isShortOf = (stage: Stage) => (replica: Replica) =>
  isLaunched(replica) && !hasReached(replica, stage)

const unmetTests = {
  started: isShortOf('started'),
  healthy: isShortOf('healthy'),
  exited: isShortOf('exited'),
  completed: isShortOf('completed'),
}

function hasReached(
  { change, condition, unit, restartedMs, rules }: Replica,
  stage: Stage,
): boolean {
  if (change !== undefined) return false
  if (stage === 'healthy') return condition.kind === 'ready' && condition.hasHealthCheck
  if (stage !== 'started') return condition.kind === 'completed' || condition.kind === stage
  // A run that has ended may have ended before its hooks.
  if (rules.hasStartHooks && condition.kind === 'crashing') return false
  const hasRun = !rules.hasStartHooks && (unit.ended !== undefined || restartedMs !== undefined)
  if (condition.kind === 'starting') return hasRun || condition.isRunning === true
  return hasRun || (condition.kind !== 'unplaced' && condition.kind !== 'failed')
}

function waitFor(
  { unit, condition, change }: Replica,
  kind: StartCondition['kind'],
): DependencyWait {
  const wait = (obstacle?: 'ended' | 'no-health-check'): DependencyWait => ({
    reason: conditionWait(unit.name, kind, obstacle).message,
    awaited: unit.name,
    needsUser: obstacle !== undefined,
  })
  if (change !== undefined) return wait()
  if (unit.ended !== undefined) return wait('ended')
  return kind === 'healthy' && condition.kind === 'ready' ? wait('no-health-check') : wait()
}

/** A service of the same project. */
export interface Sibling {
  readonly name: string
  readonly startConditions: readonly StartCondition[]
  /** It was asked to stop, and may still have a container. */
  readonly isStopping: boolean
  /** If it was removed from the project: the volumes and host paths that it writes to. */
  readonly abandonedData?: readonly string[]
}

/** A renamed service must not write to its data before the container with the old name has stopped. */
export function removedWriterWait(
  written: readonly string[],
  siblings: readonly Sibling[],
): DependencyWait | undefined {
  for (const { name, isStopping, abandonedData = [] } of siblings) {
    const data = abandonedData.find((each) => written.includes(each))
    if (isStopping && data !== undefined)
      return {
        reason: `waits until ${name} has stopped using ${describeData(data)}`,
        needsUser: false,
      }
  }
  return undefined
}

/** The services that must stop before `name`, because they depend on `name`, directly or through other services. */
export function findStoppingDependents(
  name: string,
  siblings: readonly Sibling[],
): readonly string[] {
  const dependents = dependentsOf(name, siblings)
  return (
    siblings
      .filter((each) => each.isStopping && dependents.has(each.name))
      .map((each) => each.name)
      // A Compose file has no cycle, but updating its services one at a time can create one.
      .filter((each) => !dependentsOf(each, siblings).has(name))
  )
}

/** Includes `name` itself. */
function dependentsOf(name: string, siblings: readonly Sibling[]): ReadonlySet<string> {
  const found = new Set([name])
  // The loop also visits the services that it adds.
  for (const service of found) {
    for (const each of siblings)
      if (each.startConditions.some(({ unit }) => serviceOf(unit) === service)) found.add(each.name)
  }
  return found
}
