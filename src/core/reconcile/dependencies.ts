/**
 * Dependencies between the units of one machine. Source: `After=`, `Requires=`, `BindsTo=` in
 * systemd.unit(5). There are two differences from systemd. `Requires=` and `BindsTo=` imply `After=`. And if a
 * dependency is not running, the dependent unit waits instead of failing.
 */
import type { UnitName } from '../../base/ids.ts'
import { keepsOldContainer, type UnitView } from './history.ts'
import type { UnitRules } from './types.ts'

/** The state of a unit on this machine before this reconciliation decides anything. */
export type DependencyState =
  /** The unit is not placed on this machine, or its desired state is not `launched`. */
  | 'absent'
  /** The unit is meant to run, but has not started yet, or has not started again yet. */
  | 'starting'
  | 'active'
  /** The unit has run or has failed to start, and is not about to start again. */
  | 'ended'
  /**
   * The unit is a host unit (run by systemd, not in a container), and systemd does not answer. Other units neither
   * start nor stop because of it.
   */
  | 'unknown'

export interface LocalUnits {
  readonly states: ReadonlyMap<string, DependencyState>
  /** The dependency and restart settings of the units that are meant to run on this machine. */
  readonly rules: ReadonlyMap<string, UnitRules>
  readonly views: readonly UnitView[]
}

/** Describes why `unit` may not start yet; undefined when it may start. */
export function reasonToWait(
  unit: UnitName,
  rules: UnitRules,
  localUnits: LocalUnits,
): string | undefined {
  const stateOf = (other: string): DependencyState => localUnits.states.get(other) ?? 'absent'
  for (const other of [...rules.requires, ...rules.bindsTo]) {
    const state = stateOf(other)
    // The host may run `other` itself, outside of the cluster.
    if (state === 'absent' && rules.mayBeAbsent?.includes(other) === true) continue
    if (state === 'absent') return `needs ${other}, which is not launched on this machine`
    const startsTogether = state === 'starting' && dependsOn(other, unit, localUnits)
    if (state !== 'active' && !startsTogether) return `waits for ${other}`
  }
  for (const other of rules.after) {
    const mayBeStarting = stateOf(other) === 'starting' || stateOf(other) === 'unknown'
    if (mayBeStarting && !dependsOn(other, unit, localUnits)) {
      return `starts after ${other}`
    }
  }
  return undefined
}

/** A unit in the `BindsTo=` of `unit` that no longer runs; undefined when all of them run. */
export function findInactiveBoundUnit(
  unit: UnitName,
  rules: UnitRules,
  localUnits: LocalUnits,
): string | undefined {
  return rules.bindsTo.find((other) => {
    const state = localUnits.states.get(other) ?? 'absent'
    // The host may run `other` itself, outside of the cluster, so the agent need not have started it. But if the agent
    // ran `other` and it has ended, `unit` stops.
    const hasNotStarted = state === 'absent' || state === 'starting'
    if (hasNotStarted && rules.mayBeAbsent?.includes(other) === true) return false
    if (state === 'starting')
      return !awaitsUpdate(other, localUnits) && !dependsOn(other, unit, localUnits)
    return state !== 'active' && state !== 'unknown'
  })
}

/**
 * Whether the unit waits for its update, and still runs. A start-first update does not count, because some container
 * runs throughout. A bound unit could then miss the replacement and keep using the old container's namespaces.
 */
const awaitsUpdate = (unit: string, { rules, views }: LocalUnits): boolean =>
  rules.get(unit)?.update?.startsFirst !== true &&
  views.some((each) => each.name === unit && keepsOldContainer(each))

/**
 * The launched units on this machine that match a name in `DependsOn=`. A template name matches all of its instances.
 */
export function launchedUnitsMatching(unit: string, { views }: LocalUnits): readonly UnitView[] {
  const instancePrefix = unit.endsWith('@.service') ? unit.replace(/\.service$/, '') : undefined
  return views.filter(
    ({ name, desired }) =>
      desired?.desiredState === 'launched' &&
      (instancePrefix === undefined ? name === unit : name.startsWith(instancePrefix)),
  )
}

/**
 * Whether `from` depends on `to`, directly or through other units. Callers use this to detect cycles: units in a cycle
 * start together instead of waiting for each other.
 */
export function dependsOn(from: string, to: string, localUnits: LocalUnits): boolean {
  const visited = new Set<string>()
  const queue = [from]
  for (let next = queue.pop(); next !== undefined; next = queue.pop()) {
    if (visited.has(next)) continue
    visited.add(next)
    const rules = localUnits.rules.get(next)
    if (rules === undefined) continue
    const awaited = (rules.startConditions ?? []).flatMap(({ unit }) =>
      launchedUnitsMatching(unit, localUnits).map(({ name }) => name),
    )
    const edges = [...rules.after, ...rules.requires, ...rules.bindsTo, ...awaited]
    if (edges.includes(to)) return true
    queue.push(...edges)
  }
  return false
}
