/**
 * `MaxPerMachine=`: the maximum number of instances of one template on a machine. The lowest limit among the
 * machine's instances applies, even to an instance whose file has no limit. Instances that have ended are not
 * counted.
 */
import type { SchedulerView, MachineState } from '../scheduler-view.ts'
import { isSameTemplate, templateOf } from '../templates.ts'
import type { SchedulerUnit } from '../types.ts'
import type { Constraint } from './constraint.ts'
import { victimsOf } from './replaces.ts'

interface MaxPerMachineObstacle {
  readonly kind: 'maxPerMachine'
  /** `web@` for instances of `web@.service`. */
  readonly template: string
  readonly max: number
  /** The number of other instances on the machine. */
  readonly others: number
  /** Whether the limit is in the file of this unit or of another instance. */
  readonly by: 'self' | 'other'
}

export const maxPerMachine: Constraint<MaxPerMachineObstacle> = {
  enforced: 'always',
  titles: { maxPerMachine: 'MaxPerMachine' },
  findObstacle(unit, state, cluster) {
    const ownLimit = unit.rules.maxPerMachine
    // Another instance may set the limit: `patterns` are the `conflictPatterns` of all units.
    const mayBeLimited =
      ownLimit !== undefined ||
      (cluster.patterns.matchAny(unit.name) && state.unitsWithConflicts.size > 0)
    if (!mayBeLimited || unit.endedOnMachine !== undefined) return undefined
    const template = templateOf(unit.name)
    if (template === undefined) return undefined
    const others = otherInstances(unit, state, cluster)
    const max = Math.min(...[unit, ...others].map(({ rules }) => rules.maxPerMachine ?? Infinity))
    if (others.length < max) return undefined
    const by = max === ownLimit ? 'self' : 'other'
    return { kind: 'maxPerMachine', template, max, others: others.length, by }
  },
  conflictPatterns({ name, rules }) {
    const template = templateOf(name)
    if (template === undefined || rules.maxPerMachine === undefined) return []
    return [`${template.replaceAll('\\', '\\\\')}*`]
  },
  describe({ template, max, others, by }) {
    const whose = by === 'self' ? '' : ' in the file of another instance'
    const instances = others === 1 ? 'another instance' : `${others} other instances`
    return `MaxPerMachine=${max}${whose}: the machine has ${instances} of ${template.replace(/@$/, '@.service')}`
  },
  remedy: () => 'add a machine, or increase MaxPerMachine= in the unit file',
  findViolation({ name, rules, endedOnMachine }, { units }) {
    const max = rules.maxPerMachine
    const template = /^[^@]*@/.exec(name)?.[0]
    if (max === undefined || template === undefined || endedOnMachine !== undefined)
      return undefined
    const running = units.filter((each) => each.endedOnMachine === undefined)
    const count = running.filter((each) => each.name.startsWith(template)).length
    return count > max ? `${count} instances are there, and at most ${max} may be` : undefined
  },
}

/** The other instances on the machine, except for ended instances and instances that this unit replaces. */
function otherInstances(
  unit: SchedulerUnit,
  state: MachineState,
  cluster: SchedulerView,
): SchedulerUnit[] {
  const victims = new Set(victimsOf(unit, state, cluster).map(({ victim }) => victim))
  return [...state.units.values()].filter(
    (other) =>
      other.name !== unit.name &&
      other.endedOnMachine === undefined &&
      isSameTemplate(other.name, unit.name) &&
      !victims.has(other),
  )
}
