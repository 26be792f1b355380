/**
 * `OrderScope=cluster`: decides which units may start, based on the states of units on all machines. Each decision is a
 * permit record: it allows the start, or gives the reason to wait in `wait`. A unit waits for its `DependsOn=`, and
 * then for its turn in a rolling update. `core/reconcile` has the same rules for units on one machine.
 */
import { assertNever } from '../../base/assert.ts'
import type { StartCondition, UpdateRule } from '../../base/units/placement-rules.ts'
import type { UnitStateRecord } from '../records/schemas/unit.ts'
import type { PermitRecord } from '../records/schemas/service.ts'

/** A unit whose desired state is `launched`. */
export interface LaunchedUnit {
  readonly name: string
  readonly hash: string
  /** The placements of the unit on machines that are not lost. */
  readonly instances: readonly Instance[]
  /** The unit has ended permanently, with this result. */
  readonly ended: 'completed' | 'failed' | undefined
}

export interface Instance {
  readonly machine: string
  readonly state: UnitStateRecord | undefined
  /** How long the caller has observed `isReady` to be true. Undefined while it is false. */
  readonly readyForMs: number | undefined
  readonly hasCompleted: boolean
  /** The machine is not allowed to run the new file, so the replacement is an instance on another machine. */
  readonly isDisplaced?: boolean
}

export interface OrderedUnit extends LaunchedUnit {
  /** Instances of one file take turns, even if per-instance secrets give each of them a different `hash`. */
  readonly fileHash: string
  readonly startConditions: readonly StartCondition[]
  readonly update: UpdateRule | undefined
  /** The unit is placed on some machine, even on a lost one. */
  readonly isPlaced: boolean
  /** The unit has no placement, and the scheduler may not have seen its file yet. */
  readonly mayBePlacedSoon?: boolean
  /** The unit's existing permits, including permits for machines that it has left. */
  readonly permits: readonly PermitRecord[]
}

/** Returns the launched units that match a name in `DependsOn=`. A template name matches all of its instances. */
export type FindUnits = (name: string) => readonly LaunchedUnit[]

type Wait = PermitRecord['wait']

/** The instances of a template form one service, which has the template's name. Any other unit is its own service. */
export const serviceOf = (unit: string): string => unit.replace(/@.*\./s, '@.')

/** Whether a container with this unit file hash is running, and has passed its health check or has none. */
export const isReady = (state: UnitStateRecord | undefined, hash: string): boolean =>
  state?.hash === hash && state.active === 'active' && (state.health ?? 'healthy') === 'healthy'

/** Whether a container from an older unit file is still running, and has not failed its health check. */
function runsEarlierFile(state: UnitStateRecord | undefined, hash: string): boolean {
  if (state === undefined || state.containerId === '' || state.health === 'unhealthy') return false
  if (state.sub === 'waiting' || state.sub === 'pulling' || state.active === 'unknown') return true
  return state.active === 'active' && state.hash !== hash
}

/** After a rollback, a displaced instance may already run the current file. It must still move. */
const runsContainerToReplace = ({ state, isDisplaced }: Instance, hash: string): boolean =>
  runsEarlierFile(state, hash) || (isDisplaced === true && isReady(state, hash))

const isNotHealthy = ({ state }: Instance): boolean =>
  state?.isNotReady === true || state?.health === 'starting'

/** An instance whose engine does not answer is updated last, because it would hold a turn until the engine is back. */
const turnRank = (instance: Instance): number =>
  isNotHealthy(instance) ? 0 : instance.state?.active === 'unknown' ? 2 : 1

/** Returns the permits of the units of one service: the instances of a template, or a single unit. */
export function decidePermits(
  service: readonly OrderedUnit[],
  dependencies: Dependencies,
): readonly PermitRecord[] {
  const earlier = new Map(
    service.flatMap(({ permits }) => permits.map((each) => [`${each.machine}/${each.unit}`, each])),
  )
  const candidates = service
    .toSorted((a, b) => a.name.length - b.name.length || (a.name < b.name ? -1 : 1))
    .flatMap((unit) => {
      const { name, hash, update, permits, startConditions } = unit
      const hasPassedDependencies = permits.some(
        (each) => each.hash === hash && each.wait?.kind !== 'dependency',
      )
      return unit.instances.map((instance) => {
        const isServing = runsContainerToReplace(instance, hash)
        const wait = hasPassedDependencies
          ? undefined
          : dependencies.waitFor(startConditions, isServing)
        const permit = earlier.get(`${instance.machine}/${name}`)
        const isPermitted = permit?.hash === hash && permit.wait === undefined
        // Updating an instance that serves no traffic costs no availability, so it does not wait for a turn.
        const needsTurn = update !== undefined && isServing && !isPermitted && wait === undefined
        return { unit, instance, wait, needsTurn }
      })
    })
  const unplaced = service.filter(({ instances }) => instances.length === 0)
  const expectedBack = unplaced.filter((unit) => wasRemovedAfterTurn(unit) || isAboutToStart(unit))
  // Canaries use a different unit file from the other instances, and do not wait for them.
  for (const [fileHash, sameFile] of Map.groupBy(candidates, ({ unit }) => unit.fileHash)) {
    const unavailable = sameFile
      .filter(({ unit, instance, needsTurn }) => !needsTurn && !isAvailable(unit, instance))
      .map(({ unit }) => unit)
      // A displaced instance and its replacement share one turn.
      .filter((unit, at, all) => unit !== all[at - 1] || !hasDisplacedInstance(unit))
      .concat(expectedBack.filter((unit) => unit.fileHash === fileHash))
      .map(({ name }) => name)
    // Instances that are not healthy yet go first. If a healthy one went first, both would be down.
    const waiting = sameFile
      .filter(({ needsTurn }) => needsTurn)
      .toSorted((a, b) => turnRank(a.instance) - turnRank(b.instance))
    for (const candidate of waiting) candidate.wait = takeTurn(candidate.unit, unavailable)
  }
  const decided = candidates.map(({ unit, instance: { machine, isDisplaced }, wait }) => {
    const replaced =
      isDisplaced === true && isReplaced(unit, wait) && ({ isReplaced: true } as const)
    return {
      v: 1 as const,
      unit: unit.name,
      machine,
      hash: unit.hash,
      ...(wait && { wait }),
      ...replaced,
    }
  })
  // A unit that is moving to another machine keeps its permit, so that it does not wait for its dependencies again.
  const kept = unplaced.flatMap(({ hash, permits }) => permits.filter((each) => each.hash === hash))
  return [...decided, ...kept]
}

/** Adds the unit to `unavailable` if it gets a turn. Otherwise returns what it waits for. */
function takeTurn(unit: OrderedUnit, unavailable: string[]): Wait {
  const { name, update } = unit
  const isCounted = hasDisplacedInstance(unit) && unavailable.includes(name)
  // With stop-first, a serving container still needs a turn: a drain or a lost machine can start a move early.
  if (isCounted && update?.startsFirst === true) return undefined
  const ahead = isCounted ? unavailable.filter((each) => each !== name) : unavailable
  if (ahead.length >= (update?.parallelism ?? Infinity))
    return waitForUpdateOf(ahead[0] === name ? undefined : ahead[0])
  if (!isCounted) unavailable.push(name)
  return undefined
}

const hasDisplacedInstance = ({ instances }: OrderedUnit): boolean =>
  instances.some(({ isDisplaced }) => isDisplaced === true)

/**
 * Whether a displaced instance may stop. Its replacement on another machine must have been ready for `delayMs`. With
 * stop-first, the replacement only has to exist once the displaced instance has its turn.
 */
function isReplaced({ instances, update }: OrderedUnit, wait: Wait): boolean {
  const stopsFirst = update?.startsFirst !== true && wait === undefined
  return instances.some(({ isDisplaced, readyForMs = -1 }) => {
    return isDisplaced !== true && (stopsFirst || readyForMs >= (update?.delayMs ?? 0))
  })
}

/**
 * Whether the scheduler has taken the instance off its machine after permitting its update, as happens after a crash
 * loop. Such an instance pauses the update. An instance that is still placed on a lost machine does not pause it.
 */
const wasRemovedAfterTurn = ({ isPlaced, permits, hash }: OrderedUnit): boolean =>
  !isPlaced && permits.some((permit) => permit.hash === hash && permit.wait === undefined)

/** An instance that is down gets the first turn, even if the scheduler writes its placement a moment later. */
const isAboutToStart = (unit: OrderedUnit): boolean => unit.mayBePlacedSoon === true

/** `other` is undefined for a global unit, whose instances have the same name. */
const waitForUpdateOf = (other: string | undefined): Wait => ({
  kind: 'turn',
  message: `waits until ${other ?? 'its update on another machine'} is ready`,
})

/**
 * Whether the instance has been ready for `delayMs`. With start-first, being ready is enough, because the agent has
 * already waited for `delayMs` before it reports the new container as active. An instance that has exited successfully
 * is not ready, and so pauses the update. This is intended: the old instances still run, so an exit of the new version
 * indicates a fault.
 */
const isAvailable = ({ update }: OrderedUnit, { readyForMs, isDisplaced }: Instance): boolean =>
  isDisplaced !== true &&
  readyForMs !== undefined &&
  readyForMs >= (update?.startsFirst === false ? update.delayMs : 0)

/** Checks conditions against one state of the cluster, and caches each result. */
export class Dependencies {
  readonly #findUnits: FindUnits
  readonly #results = new Map<string, Wait>()

  constructor(findUnits: FindUnits) {
    this.#findUnits = findUnits
  }

  /**
   * Returns the reason to wait for the first unmet condition. `isServing`: the waiting unit still runs its old
   * container, so it can afford to wait for the new version of each dependency. A unit that is down accepts a
   * dependency's old version for `started` and `healthy`. The unit can then start again even while the dependency's
   * update is paused.
   */
  waitFor(conditions: readonly StartCondition[], isServing: boolean): Wait {
    for (const condition of conditions) {
      const key = `${condition.unit} ${condition.kind} ${isServing}`
      if (!this.#results.has(key)) this.#results.set(key, this.#check(condition, isServing))
      const wait = this.#results.get(key)
      if (wait !== undefined) return wait
    }
    return undefined
  }

  #check({ unit: name, kind }: StartCondition, isServing: boolean): Wait {
    const others = this.#findUnits(name)
    if (others.length === 0)
      return { kind: 'dependency', message: `needs ${name}, which is not launched` }
    const hasEarlier = others.some(({ hash, instances }) =>
      instances.some(({ state }) => runsEarlierFile(state, hash)),
    )
    if (hasEarlier && !isServing && kind !== 'completed') return undefined
    const unmetDependency = others.find((other) => !hasReached(other, kind))
    return (
      unmetDependency && { kind: 'dependency', message: reasonToWaitFor(unmetDependency, kind) }
    )
  }
}

function hasReached(
  { hash, instances, ended }: LaunchedUnit,
  kind: StartCondition['kind'],
): boolean {
  const states = instances.flatMap(({ state }) => (state?.hash === hash ? state : []))
  switch (kind) {
    case 'started':
      return (
        ended !== undefined || states.some((each) => each.active === 'active' || each.restarts > 0)
      )
    case 'healthy':
      return states.some(({ active, health }) => active === 'active' && health === 'healthy')
    case 'completed':
      return ended === 'completed' || instances.some(({ hasCompleted }) => hasCompleted)
    default:
      return assertNever(kind)
  }
}

const goals = {
  started: 'has started',
  healthy: 'is healthy',
  completed: 'has completed successfully',
} as const

function reasonToWaitFor(other: LaunchedUnit, kind: StartCondition['kind']): string {
  const { name, hash, instances, ended } = other
  const reason = `waits until ${name} ${goals[kind]}`
  if (ended !== undefined)
    return `${reason}, but that unit has ended. Next: run "jangada start ${name}"`
  const lacksCheck = kind === 'healthy' && instances.some(({ state }) => isReady(state, hash))
  return lacksCheck ? `${reason}, but that unit has no health check` : reason
}
