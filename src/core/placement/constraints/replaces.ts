/**
 * `Replaces=`: placing the unit on a machine evicts the units with matching names, and keeps them off that
 * machine for as long as the unit stays. Two units that list each other in `Replaces=` would replace each other
 * forever, so fleet ignores `Replaces=` between them. This scheduler ignores `Replaces=` there too, and also in longer
 * cycles, and where a unit would replace the unit that it follows (`MachineOf=`). A job instance that has ended is
 * never replaced, because the machine would then delete the instance's result.
 */
import type { UnitName } from '../../../base/ids.ts'
import { forEachYielding, runWithoutYielding } from '../../../base/concurrency/parts.ts'
import type { SchedulerView, MachineState } from '../scheduler-view.ts'
import { firstMatch, PatternIndex } from '../index/patterns.ts'
import type { SchedulerUnit } from '../types.ts'
import { type Constraint, findUnitThatRejects } from './constraint.ts'
import { ColocatedDependents } from './machine-of.ts'

interface ReplacedObstacle {
  readonly kind: 'replaced'
  /** The unit on that machine that has replaced this unit, and would do so again. */
  readonly by: UnitName
  readonly pattern: string
}

export const isReplaceable = ({ isJobInstance, endedOnMachine }: SchedulerUnit): boolean =>
  isJobInstance !== true || endedOnMachine === undefined

export const replaces: Constraint<ReplacedObstacle> = {
  enforced: 'always',
  titles: { replaced: 'Replaces' },
  findObstacle(unit, state, cluster) {
    if (!isReplaceable(unit)) return undefined
    const { name } = unit
    const found = findUnitThatRejects(name, state, cluster, (other) =>
      cluster.replacesRelation.pattern(other.name, name),
    )
    return found && { kind: 'replaced', by: found.by, pattern: found.reason }
  },
  conflictPatterns: ({ rules }) => rules.replaces,
  describe: ({ by, pattern }) => `Replaces: ${by} replaces it there (pattern ${pattern})`,
  remedy: ({ by }) => `add a machine, or unload ${by}`,
  findViolation({ name, rules }, { units, replacesRelation }) {
    if (rules.replaces.length === 0) return undefined
    const other = units.find(
      (each) => isReplaceable(each) && replacesRelation.pattern(name, each.name) !== undefined,
    )
    return other && `${other.name} is still there`
  },
}

/** The units that leave the machine when `unit` is placed there, each with the pattern that matches it. */
export function victimsOf(
  unit: SchedulerUnit,
  state: MachineState,
  cluster: SchedulerView,
): { readonly victim: SchedulerUnit; readonly pattern: string }[] {
  const victims: { victim: SchedulerUnit; pattern: string }[] = []
  if (unit.rules.replaces.length === 0) return victims
  for (const other of state.units.values()) {
    const pattern = cluster.replacesRelation.pattern(unit.name, other.name)
    if (pattern !== undefined && isReplaceable(other)) victims.push({ victim: other, pattern })
  }
  return victims.toSorted((a, b) => (a.victim.name < b.victim.name ? -1 : 1))
}

/** The facts about all units from which a `ReplacesRelation` is computed. */
interface RelationInput {
  readonly names: Iterable<UnitName>
  /** The units with `Replaces=`. */
  readonly replacingUnits: Iterable<SchedulerUnit>
  readonly dependents: ColocatedDependents
}

/** The relation between replacing and replaced units, among all units. */
export class ReplacesRelation {
  /** Keyed by replacing unit: its patterns. */
  readonly #patterns = new Map<UnitName, readonly string[]>()
  readonly #index = new PatternIndex()
  /** Keyed by pattern: the units that it matches. */
  readonly #matches = new Map<string, UnitName[]>()
  /** Maps each unit in a replacement cycle to the name that sorts first in that cycle. */
  cycles: ReadonlyMap<UnitName, UnitName> = new Map()

  static fromUnits(units: readonly SchedulerUnit[]): ReplacesRelation {
    const replacingUnits = units.filter(({ rules }) => rules.replaces.length > 0)
    if (replacingUnits.length === 0) return new ReplacesRelation()
    const dependents = new ColocatedDependents()
    for (const unit of units) dependents.update(undefined, unit)
    const names = units.map(({ name }) => name)
    return runWithoutYielding(ReplacesRelation.fromYielding({ names, replacingUnits, dependents }))
  }

  /** Yields often, so that the caller can do other work. The input must not change meanwhile. */
  static *fromYielding(input: RelationInput): Generator<undefined, ReplacesRelation> {
    const replacesRelation = new ReplacesRelation()
    yield* forEachYielding(input.replacingUnits, ({ name, rules }) => {
      replacesRelation.#patterns.set(name, rules.replaces)
      for (const pattern of rules.replaces) replacesRelation.#index.add(pattern)
    })
    if (!replacesRelation.isEmpty)
      replacesRelation.cycles = yield* replacesRelation.#findCycles(input)
    return replacesRelation
  }

  get isEmpty(): boolean {
    return this.#patterns.size === 0
  }

  /** The pattern by which `unit` replaces `other`, or undefined. */
  pattern(unit: UnitName, other: UnitName): string | undefined {
    const patterns = this.#patterns.get(unit)
    if (patterns === undefined || unit === other) return undefined
    const cycle = this.cycles.get(unit)
    if (cycle !== undefined && cycle === this.cycles.get(other)) return undefined
    return patterns[firstMatch(patterns, other)]
  }

  /** The units that this unit replaces. */
  victimsOf(unit: UnitName): UnitName[] {
    const matched = (this.#patterns.get(unit) ?? []).flatMap(
      (each) => this.#matches.get(each) ?? [],
    )
    return matched.filter((other) => this.pattern(unit, other) !== undefined)
  }

  /** Whether any unit's `Replaces=` matches the name. */
  isReplacesTarget(name: UnitName): boolean {
    return this.#index.matching(name).length > 0
  }

  /**
   * Finds the cycles in the graph of evictions, in which a path from unit A to unit B means that A makes B leave. Each
   * unit has edges to its patterns and to its dependents. Each pattern has edges to the units that it matches. The
   * units of one strongly connected component are in a cycle.
   */
  *#findCycles({
    names: allNames,
    dependents,
  }: RelationInput): Generator<undefined, ReadonlyMap<UnitName, UnitName>> {
    yield* forEachYielding(allNames, (name) => {
      for (const pattern of this.#index.matching(name)) append(this.#matches, pattern, name)
    })
    const next = (node: string): readonly string[] => {
      if (node.startsWith(patternMark)) {
        return (this.#matches.get(node.slice(1)) ?? []).map(unitNode)
      }
      const patterns = this.#patterns.get(node.slice(1) as UnitName) ?? []
      const dependentNodes = [...dependents.dependentsOf(node.slice(1))].map(unitNode)
      return [...patterns.map((pattern) => patternMark + pattern), ...dependentNodes]
    }
    const cycles = new Map<UnitName, UnitName>()
    for (const component of yield* stronglyConnectedComponents(
      [...this.#patterns.keys()].map(unitNode),
      next,
    )) {
      const names = component.flatMap((node) =>
        node.startsWith(patternMark) ? [] : [node.slice(1) as UnitName],
      )
      if (names.length < 2) continue
      const first = names.reduce((a, b) => (a < b ? a : b))
      for (const name of names) cycles.set(name, first)
    }
    return cycles
  }
}

const patternMark = 'p'
const unitNode = (name: string): string => `u${name}`

function append<K, V>(lists: Map<K, V[]>, key: K, value: V): void {
  const list = lists.get(key)
  if (list === undefined) lists.set(key, [value])
  else list.push(value)
}

/**
 * Tarjan's algorithm for the strongly connected components that are reachable from `starts`, without
 * recursion.
 */
function* stronglyConnectedComponents(
  starts: readonly string[],
  next: (node: string) => readonly string[],
): Generator<undefined, string[][]> {
  const components: string[][] = []
  const index = new Map<string, number>()
  const lowLinks = new Map<string, number>()
  const stack: string[] = []
  const isOnStack = new Set<string>()
  const lowerLink = (node: string, to: number): void => {
    if (to < (lowLinks.get(node) as number)) lowLinks.set(node, to)
  }
  const path: { node: string; children: readonly string[]; at: number }[] = []
  const enter = (node: string): void => {
    index.set(node, index.size)
    lowLinks.set(node, index.size - 1)
    stack.push(node)
    isOnStack.add(node)
    path.push({ node, children: next(node), at: 0 })
  }
  for (const start of starts) {
    yield undefined
    if (!index.has(start)) enter(start)
    for (let step = path.at(-1); step !== undefined; step = path.at(-1)) {
      const child = step.children[step.at]
      step.at += 1
      if (child !== undefined) {
        if (!index.has(child)) enter(child)
        else if (isOnStack.has(child)) lowerLink(step.node, index.get(child) as number)
        continue
      }
      path.pop()
      const parent = path.at(-1)
      if (parent !== undefined) lowerLink(parent.node, lowLinks.get(step.node) as number)
      if (lowLinks.get(step.node) !== index.get(step.node)) continue
      const component = stack.splice(stack.lastIndexOf(step.node))
      for (const node of component) isOnStack.delete(node)
      components.push(component)
    }
  }
  return components
}
