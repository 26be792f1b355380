/**
 * All rules about the machines that may run a unit, in the order in which they are checked. The first rules come from
 * fleet, and keep fleet's order (fleet `agent/state.go`, `AbleToRun`). To add a rule, write a file for it and list it
 * here.
 */
import { assertPresent } from '../../../base/assert.ts'
import type { MachineId } from '../../../base/ids.ts'
import type { Needs } from '../../../base/units/resources.ts'
import type { SchedulerView, MachineState } from '../scheduler-view.ts'
import type { SchedulerUnit } from '../types.ts'
import { architecture } from './architecture.ts'
import { capacity } from './capacity.ts'
import { conflicts } from './conflicts.ts'
import type { Constraint, DescribeContext, RemedyContext } from './constraint.ts'
import { crashLoop } from './crash-loop.ts'
import { devices } from './devices.ts'
import { drain } from './drain.ts'
import { engineReady } from './engine-ready.ts'
import { exclusions } from './exclusions.ts'
import { fencing } from './fencing.ts'
import { groupConstraint, wholeGroupObstacle } from './group.ts'
import { jobExclusion } from './job-exclusion.ts'
import { machineId } from './machine-id.ts'
import { machineLost } from './machine-lost.ts'
import { machineMetadata } from './machine-metadata.ts'
import { machineOf } from './machine-of.ts'
import { maxPerMachine } from './max-per-machine.ts'
import { power } from './power.ts'
import { readonlyFilesystem } from './readonly-filesystem.ts'
import { replaces } from './replaces.ts'
import { systemd } from './systemd.ts'
import { volumeLock, volumes } from './volumes.ts'

/**
 * The rules that a machine must meet for every unit of a group. The crash loop rule is left out, so that a unit in
 * backoff does not keep the other units of its group waiting.
 */
const memberRules = [
  machineId,
  machineMetadata,
  conflicts,
  replaces,
  maxPerMachine,
  exclusions,
  architecture,
  systemd,
  devices,
  volumes,
  fencing,
]

const constraints = {
  machineLost,
  machineId,
  machineMetadata,
  machineOf,
  conflicts,
  replaces,
  maxPerMachine,
  exclusions,
  architecture,
  systemd,
  crashLoop,
  power,
  drain,
  engineReady,
  readonlyFilesystem,
  devices,
  volumes,
  volumeLock,
  fencing,
  group: groupConstraint(memberRules),
  jobExclusion,
  // Last: capacity is the obstacle only if the machine meets all other rules. Preemption relies on this.
  capacity,
}

type ObstacleOf<C> = C extends Constraint<infer O> ? O : never
/** Why a machine is not allowed to run a unit. */
export type Obstacle = ObstacleOf<(typeof constraints)[keyof typeof constraints]>
export type ObstacleKind = Obstacle['kind']

interface AnyConstraint extends Omit<Constraint<Obstacle>, 'titles'> {
  readonly titles: Readonly<Record<string, string>>
}
/** Keyed by name. */
export const allConstraints: ReadonlyMap<string, AnyConstraint> = new Map(
  Object.entries<AnyConstraint>(constraints),
)
const orderedConstraints = [...allConstraints.values()]
const permanentConstraints = orderedConstraints.filter(({ enforced }) => enforced === 'always')
const placementConstraints = orderedConstraints.filter(({ enforced }) => enforced === 'atPlacement')
const placementConstraintsBesidesCapacity = placementConstraints.filter((each) => each !== capacity)

/** The reason why the machine is not allowed to run the unit, or undefined. */
export function obstacleOf(
  unit: SchedulerUnit,
  state: MachineState,
  cluster: SchedulerView,
): Obstacle | undefined {
  const obstacle = firstObstacle(permanentConstraints, unit, state, cluster)
  if (obstacle !== undefined || state.units.has(unit.name)) return obstacle
  return firstObstacle(placementConstraints, unit, state, cluster)
}

/** Like `obstacleOf` for a unit that is not on the machine yet, but without the check of capacity. */
export const obstacleBesidesCapacity = (
  unit: SchedulerUnit,
  state: MachineState,
  cluster: SchedulerView,
): Obstacle | undefined =>
  firstObstacle(permanentConstraints, unit, state, cluster) ??
  firstObstacle(placementConstraintsBesidesCapacity, unit, state, cluster)

/** Like `obstacleOf`, as if no unit of the group were placed yet: the machine must take the whole group. */
export const obstacleForWholeGroup = (
  unit: SchedulerUnit,
  state: MachineState,
  cluster: SchedulerView,
): Obstacle | undefined =>
  obstacleOf({ ...unit, rules: { ...unit.rules, group: undefined } }, state, cluster) ??
  wholeGroupObstacle(memberRules, unit, state, cluster)

/** The rules that depend only on the machine itself, and not on its load or its health. */
const machineRules = [machineId, machineMetadata, exclusions, architecture, systemd, devices]

/** Whether waiting would not make the machine accept the unit. */
export function isUnsuitable(unit: SchedulerUnit, id: MachineId, cluster: SchedulerView): boolean {
  const state = cluster.machines.get(id)
  const obstacle = state && firstObstacle(machineRules, unit, state, cluster)
  return obstacle !== undefined && !isTemporary(obstacle)
}

function firstObstacle(
  checked: readonly AnyConstraint[],
  unit: SchedulerUnit,
  state: MachineState,
  cluster: SchedulerView,
): Obstacle | undefined {
  for (const constraint of checked) {
    const obstacle = constraint.findObstacle(unit, state, cluster)
    if (obstacle !== undefined) return obstacle
  }
  return undefined
}

/**
 * The reason why a unit that was placed under an older unit file must leave its machine under the new file. `before`:
 * its needs under the old file. If the new file conflicts with other units on the machine, this unit leaves
 * and the others stay. The other rules with `enforced: 'always'` are checked elsewhere, for all units.
 */
export function obstacleAfterChange(
  unit: SchedulerUnit,
  before: Needs,
  state: MachineState,
  cluster: SchedulerView,
): Obstacle | undefined {
  for (const constraint of orderedConstraints) {
    const obstacle =
      constraint.conflictPatterns === undefined
        ? constraint.obstacleAfterChange?.(unit, state, cluster, before)
        : constraint.findObstacle(unit, state, cluster)
    if (obstacle !== undefined) return obstacle
  }
  return undefined
}

const neighbourConstraints = orderedConstraints.filter(
  (each) => each.conflictPatterns !== undefined,
)

/** The name patterns of the units that this unit may exclude from its machine. */
export function conflictPatterns(unit: SchedulerUnit): readonly string[] {
  let names: readonly string[] = []
  for (const constraint of neighbourConstraints) {
    const patterns = constraint.conflictPatterns?.(unit) ?? []
    if (patterns.length > 0) names = names.length === 0 ? patterns : [...names, ...patterns]
  }
  return names
}

/** A short title for each kind of obstacle, in the order of the checks. */
export const obstacleTitles = new Map(
  orderedConstraints.flatMap(({ titles }) => Object.entries(titles) as [ObstacleKind, string][]),
)
const constraintByKind = new Map(
  orderedConstraints.flatMap((each) =>
    Object.keys(each.titles).map((kind) => [kind, each] as const),
  ),
)

const constraintOf = ({ kind }: Obstacle): AnyConstraint =>
  assertPresent(constraintByKind.get(kind), 'the constraint of an obstacle')

/** Whether other units on the machine cause the obstacle, so that the obstacle clears when they leave. */
export const isCausedByNeighbours = (obstacle: Obstacle): boolean =>
  constraintOf(obstacle).conflictPatterns !== undefined

export const remedyFor = (obstacle: Obstacle, context: RemedyContext): string | undefined =>
  constraintOf(obstacle).remedy?.(obstacle, context)

export const isTemporary = (obstacle: Obstacle): boolean =>
  constraintOf(obstacle).isTemporary?.(obstacle) === true

/** Describes the obstacle in one line, for `jangada why` and `jangada unit plan`. */
export const describeObstacle = (
  obstacle: Obstacle,
  nameOf = (machine: MachineId): string => machine,
  refused?: DescribeContext['refused'],
): string => constraintOf(obstacle).describe(obstacle, { nameOf, ...(refused && { refused }) })
