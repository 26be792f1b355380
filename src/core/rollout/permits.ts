/**
 * `OrderScope=cluster`: decides which units may start, by the states of units on all machines. A unit waits for its
 * `DependsOn=`, and then for its turn in a rolling update. `core/reconcile` has the same rules for units on one machine.
 */
import { assertNever } from '../../base/assert.ts'
import type { StartCondition, UpdateRule } from '../../base/placement-rules.ts'
import type { UnitStateRecord } from '../records/schemas.ts'
import type { PermitRecord } from '../records/service-schemas.ts'

/** A unit whose desired state is `launched`. */
export interface LaunchedUnit {
  readonly name: string
  readonly hash: string
  /** The placements of the unit on machines that are not lost. */
  readonly instances: readonly Instance[]
  /** The unit has ended for good, with this result. */
  readonly ended: 'completed' | 'failed' | undefined
}

export interface Instance {
  readonly machine: string
  readonly state: UnitStateRecord | undefined
  /** For how long `isReady` has been true, as far as the caller has seen it. Undefined while it is false. */
  readonly readyForMs: number | undefined
  readonly hasCompleted: boolean
}

export interface OrderedUnit extends LaunchedUnit {
  readonly startConditions: readonly StartCondition[]
  readonly update: UpdateRule | undefined
  /** The unit's permits so far, also those for machines that it has left. */
  readonly permits: readonly PermitRecord[]
}

/** The launched units that a name in `DependsOn=` stands for. A template stands for its instances. */
export type FindUnits = (name: string) => readonly LaunchedUnit[]

type Wait = PermitRecord['wait']

/** Whether the container of the unit file with this hash runs, and has passed its health check or has none. */
export const isReady = (state: UnitStateRecord | undefined, hash: string): boolean =>
  state?.hash === hash && state.active === 'active' && (state.health ?? 'healthy') === 'healthy'

/** Returns the permits of the units of one service: the instances of a template, or a single unit. */
export function decidePermits(
  service: readonly OrderedUnit[],
  findUnits: FindUnits,
): readonly PermitRecord[] {
  const candidates = service
    .toSorted((a, b) => a.name.length - b.name.length || (a.name < b.name ? -1 : 1))
    .flatMap((unit) => {
      const wait = waitForDependencies(unit, findUnits)
      return unit.instances.map((instance) => ({ unit, instance, wait }))
    })
  const earlier = new Map(
    service.flatMap(({ permits }) => permits.map((each) => [`${each.machine}/${each.unit}`, each])),
  )
  const inTurn = new Set(
    candidates.filter(
      ({ unit, instance, wait }) =>
        !wait && needsTurn(unit, instance, earlier.get(`${instance.machine}/${unit.name}`)),
    ),
  )
  const unavailable = candidates
    .filter((each) => !inTurn.has(each) && !isAvailable(each.unit, each.instance))
    .map(({ unit }) => unit.name)
  for (const candidate of inTurn) {
    const { name, update } = candidate.unit
    if (unavailable.length < (update?.parallelism ?? Infinity)) unavailable.push(name)
    else candidate.wait = turnAfter(unavailable[0] === name ? undefined : unavailable[0])
  }
  const decided = candidates.map(({ unit: { name, hash }, instance: { machine }, wait }) => {
    return { v: 1 as const, unit: name, machine, hash, ...(wait && { wait }) }
  })
  // A unit between two machines keeps its permit, so that it does not wait for its dependencies again.
  const unplaced = service.filter(({ instances }) => instances.length === 0)
  return [...decided, ...unplaced.flatMap(({ permits }) => permits)]
}

/** `other` is undefined for a global unit, whose instances have the same name. */
const turnAfter = (other: string | undefined): Wait => ({
  kind: 'turn',
  message: `waits until ${other ?? 'its update on another machine'} is ready`,
})

/** An instance that serves nobody loses nothing by its update, so it does not wait for a turn. */
function needsTurn(
  { hash, update }: OrderedUnit,
  { state }: Instance,
  permit: PermitRecord | undefined,
): boolean {
  if (update === undefined || permit === undefined || isReady(state, hash)) return false
  if (permit.hash === hash && permit.wait === undefined) return false
  if (state === undefined || state.containerId === '' || state.health === 'unhealthy') return false
  return state.active === 'active' || state.sub === 'waiting' || state.sub === 'pulling'
}

/** With start-first, the agent has watched the new container for `delayMs` before it reports it as active. */
const isAvailable = ({ update }: OrderedUnit, { readyForMs, hasCompleted }: Instance): boolean =>
  hasCompleted ||
  (readyForMs !== undefined && readyForMs >= (update?.startsFirst === false ? update.delayMs : 0))

function waitForDependencies(unit: OrderedUnit, findUnits: FindUnits): Wait {
  const hasPassed = unit.permits.some(
    ({ hash, wait }) => hash === unit.hash && wait?.kind !== 'dependency',
  )
  if (hasPassed) return undefined
  for (const { unit: name, kind } of unit.startConditions) {
    const others = findUnits(name)
    const late = others.find((other) => !hasReached(other, kind))
    if (others.length > 0 && late === undefined) continue
    const message = late ? reasonToWaitFor(late, kind) : `needs ${name}, which is not launched`
    return { kind: 'dependency', message }
  }
  return undefined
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
