/**
 * `Conflicts=`: the unit never runs on a machine with units of these names. A conflict applies in both directions: it
 * is enough that one of the two units lists the other.
 */
import type { UnitName } from '../../../base/ids.ts'
import type { MachineState } from '../scheduler-view.ts'
import { firstMatch } from '../index/patterns.ts'
import type { SchedulerUnit } from '../types.ts'
import { type Constraint, findUnitThatRejects } from './constraint.ts'

interface ConflictObstacle {
  readonly kind: 'conflict'
  readonly with: UnitName
  readonly pattern: string
  /** Whether the pattern belongs to this unit or to the other one. */
  readonly by: 'self' | 'other'
}

export const conflicts: Constraint<ConflictObstacle> = {
  enforced: 'always',
  titles: { conflict: 'Conflicts' },
  findObstacle(unit, state, cluster) {
    const conflict = unit.rules.conflicts.length === 0 ? undefined : ownConflict(unit, state)
    if (conflict !== undefined) return conflict
    const found = findUnitThatRejects(unit.name, state, cluster, ({ rules }) =>
      firstMatchingPattern(rules, unit),
    )
    return found && { kind: 'conflict', with: found.by, pattern: found.reason, by: 'other' }
  },
  conflictPatterns: ({ rules }) => rules.conflicts,
  describe({ with: other, pattern, by }) {
    const declaredBy = by === 'self' ? 'this unit' : other
    return `Conflicts: ${other} is on this machine (${declaredBy} has Conflicts=${pattern})`
  },
  remedy: ({ with: other }) => `add a machine, or unload ${other}`,
  findViolation(unit, { units }) {
    if (unit.rules.conflicts.length === 0) return undefined
    for (const other of units) {
      if (other.name === unit.name) continue
      const pattern = firstMatchingPattern(unit.rules, other)
      if (pattern !== undefined) return `${other.name} is also there (${pattern})`
    }
    return undefined
  },
}

const firstMatchingPattern = (
  { conflicts: patterns }: SchedulerUnit['rules'],
  { name }: SchedulerUnit,
): string | undefined => patterns[firstMatch(patterns, name)]

/**
 * Finds the conflict caused by the unit's first matching pattern. If several units match, it returns the one
 * that sorts first, so that the result is deterministic and does not depend on insertion order.
 */
function ownConflict(
  { name, rules }: SchedulerUnit,
  state: MachineState,
): ConflictObstacle | undefined {
  let found: { readonly with: UnitName; readonly patternIndex: number } | undefined
  for (const other of state.units.keys()) {
    const patternIndex = other === name ? -1 : firstMatch(rules.conflicts, other)
    if (patternIndex < 0) continue
    const isBefore =
      found === undefined ||
      patternIndex < found.patternIndex ||
      (patternIndex === found.patternIndex && other < found.with)
    if (isBefore) found = { with: other, patternIndex }
  }
  const pattern = found && rules.conflicts[found.patternIndex]
  return found && { kind: 'conflict', with: found.with, pattern: pattern as string, by: 'self' }
}
