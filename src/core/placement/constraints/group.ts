/**
 * `Group=`: the units of a group run on one machine, like the containers of a pod in Kubernetes.
 *
 * The *home* of a group is the machine on which its units can stay. A unit is placed only there. A group has no home if
 * it is new, or if its machine is lost or being drained. The group's first unit is then placed only on a machine that
 * may run the whole group, and `plan.ts` places the other units directly after the first one. Units that have ended
 * (exited, and will not restart) are ignored when the home is determined. They move with the other units, so that a
 * unit on the new machine still sees that its dependency has completed. An unloaded unit reserves nothing, but its
 * volumes still decide where the group may go.
 */
import { assertPresent } from '../../../base/assert.ts'
import type { MachineId, UnitName } from '../../../base/ids.ts'
import type { Needs } from '../../../base/units/resources.ts'
import type { MachineState, SchedulerView } from '../scheduler-view.ts'
import type { SchedulerUnit } from '../types.ts'
import { capacity, type CapacityObstacle, capacityObstacle } from './capacity.ts'
import type { Constraint } from './constraint.ts'
import { mayStartInDrain } from './drain.ts'
import { volumes } from './volumes.ts'

interface OtherObstacle {
  readonly kind: string
}

export type GroupObstacle =
  /** `home` is undefined if the unit has ended and no other unit of its group has a machine. */
  | {
      readonly kind: 'groupElsewhere'
      readonly group: string
      readonly home: MachineId | undefined
    }
  | { readonly kind: 'groupMember'; readonly member: UnitName; readonly cause: OtherObstacle }
  | { readonly kind: 'groupCapacity'; readonly group: string; readonly cause: CapacityObstacle }

/** `memberRules`: a machine must meet these rules for every unit of a group before the first unit is placed there. */
export function groupConstraint(
  memberRules: readonly Constraint<OtherObstacle>[],
): Constraint<GroupObstacle> {
  const ruleOf = ({ kind }: OtherObstacle): Constraint<OtherObstacle> =>
    assertPresent(
      [...memberRules, capacity].find(({ titles }) => Object.hasOwn(titles, kind)),
      'the rule of an obstacle',
    )
  return {
    enforced: 'atPlacement',
    titles: {
      groupElsewhere: 'group on another machine',
      groupMember: 'refuses another unit of the group',
      groupCapacity: 'not enough capacity for the group',
    },
    findObstacle(unit, state, cluster) {
      const { group } = unit.rules
      if (group === undefined) return undefined
      const homes = cluster.groups.homesOf(group)
      if (homes.includes(state.machine.id)) return undefined
      const waitsForOthers =
        unit.endedOnMachine !== undefined &&
        !drainingMachinesFor(unit, group, cluster).includes(state)
      if (homes.length > 0 || waitsForOthers) {
        return { kind: 'groupElsewhere', group, home: homes[0] }
      }
      return wholeGroupObstacle(memberRules, unit, state, cluster)
    },
    describe(obstacle, { nameOf }) {
      if (obstacle.kind === 'groupElsewhere') {
        const where =
          obstacle.home === undefined ? 'has no machine' : `is on ${nameOf(obstacle.home)}`
        return `its group ${obstacle.group} ${where}`
      }
      const subject =
        obstacle.kind === 'groupMember'
          ? `${obstacle.member} of its group may not run there`
          : `its group ${obstacle.group} does not fit`
      return `${subject}: ${ruleOf(obstacle.cause).describe(obstacle.cause, { nameOf })}`
    },
    remedy(obstacle, context) {
      if (obstacle.kind === 'groupElsewhere') return undefined
      const unit = obstacle.kind === 'groupMember' ? obstacle.member : context.unit
      return ruleOf(obstacle.cause).remedy?.(obstacle.cause, { ...context, unit })
    },
    isTemporary: (obstacle) =>
      obstacle.kind !== 'groupElsewhere' &&
      ruleOf(obstacle.cause).isTemporary?.(obstacle.cause) === true,
    findViolation(_, { machine, group }) {
      if (group === undefined || group.homes.has(machine.id)) return undefined
      if (group.homes.size > 0) return 'its group is on another machine'
      return group.volumeElsewhere && `${group.volumeElsewhere} of its group is on another machine`
    },
  }
}

/** A group that a volume ties to a draining machine has no home. A unit that has ended joins the others there. */
export function drainingMachinesFor(
  unit: SchedulerUnit,
  group: string,
  cluster: SchedulerView,
): MachineState[] {
  const ids = cluster.groups
    .membersOf(group)
    .flatMap((each) =>
      each.endedOnMachine === undefined ? [...cluster.machinesOf(each.name)] : [],
    )
  return [...new Set(ids)]
    .flatMap((id) => cluster.machines.get(id) ?? [])
    .filter((state) => state.machine.status === 'ready' && mayStartInDrain(unit, state, cluster))
}

/** The reason why the machine cannot run the rest of the group alongside this unit. */
export function wholeGroupObstacle(
  memberRules: readonly Constraint<OtherObstacle>[],
  unit: SchedulerUnit,
  state: MachineState,
  cluster: SchedulerView,
): GroupObstacle | undefined {
  const { group } = unit.rules
  if (group === undefined) return undefined
  for (const member of cluster.groups.unloadedWithVolumes(group)) {
    const cause = volumes.findObstacle(member, state, cluster)
    if (cause !== undefined) return { kind: 'groupMember', member: member.name, cause }
  }
  const others = cluster.groups
    .membersOf(group)
    .filter(({ name }) => name !== unit.name && !state.units.has(name))
  if (others.length === 0) return undefined
  for (const member of others) {
    for (const rule of memberRules) {
      const cause = rule.findObstacle(member, state, cluster)
      if (cause !== undefined) return { kind: 'groupMember', member: member.name, cause }
    }
  }
  // Each unit can take over the capacity of its own earlier container.
  const earlier = state.reserved.leaving.filter(({ name }) =>
    others.some((each) => each.name === name),
  )
  const cause = capacityObstacle(
    { ...unit, needs: totalNeeds(state.units.has(unit.name) ? others : [unit, ...others]) },
    state,
    cluster,
    earlier,
  )
  return cause && { kind: 'groupCapacity', group, cause }
}

const totalNeeds = (units: readonly SchedulerUnit[]): Needs => ({
  memoryBytes: units.reduce((sum, { needs }) => sum + needs.memoryBytes, 0),
  nanoCpus: units.reduce((sum, { needs }) => sum + needs.nanoCpus, 0),
  ports: units.flatMap(({ needs }) => needs.ports),
})

export const hasVolumes = ({ needs }: SchedulerUnit): boolean => (needs.volumes?.length ?? 0) > 0

/** A group does not move for a unit that has ended, or ends soon. */
export const choosesHome = (unit: SchedulerUnit): boolean =>
  unit.endedOnMachine === undefined && !unit.isJobInstance && !unit.isOneOff

const byName = (a: SchedulerUnit, b: SchedulerUnit): number => (a.name < b.name ? -1 : 1)

interface Member {
  readonly unit: SchedulerUnit
  /** The machines on which the unit is placed and can stay. */
  readonly staysOn: readonly MachineId[]
}

/** The units of one group. `sortedUnits` and `homes` are caches, computed from `members` on first use. */
interface Group {
  readonly members: Map<UnitName, Member>
  sortedUnits?: readonly SchedulerUnit[] | undefined
  homes?: readonly MachineId[] | undefined
}

/**
 * The wanted units (those that should be on a machine) of each group, and where they are. Invariant: a listed group has
 * at least one member.
 */
export class Groups {
  readonly #groups = new Map<string, Group>()
  /** Keyed by group: its unloaded units that have volumes. No map is empty. */
  readonly #unloaded = new Map<string, Map<UnitName, SchedulerUnit>>()
  readonly #changed = new Set<string>()
  /** The group of each member whose `staysOn` is empty. */
  readonly #waiting = new Map<UnitName, string>()

  /** The members of each group in which a unit has no machine to stay on. */
  get incomplete(): (readonly SchedulerUnit[])[] {
    return Array.from(new Set(this.#waiting.values()), (name) => this.membersOf(name))
  }

  /** Sorted by name. */
  unloadedWithVolumes(name: string): readonly SchedulerUnit[] {
    return [...(this.#unloaded.get(name)?.values() ?? [])].toSorted(byName)
  }

  /** Sorted by name. */
  membersOf(name: string): readonly SchedulerUnit[] {
    const group = this.#groups.get(name)
    if (group === undefined) return []
    group.sortedUnits ??= [...group.members.values()].map(({ unit }) => unit).toSorted(byName)
    return group.sortedUnits
  }

  /** Sorted. There is more than one only while the group is split. */
  homesOf(name: string): readonly MachineId[] {
    const group = this.#groups.get(name)
    if (group === undefined) return []
    group.homes ??= [
      ...new Set(
        group.members
          .values()
          .flatMap(({ unit, staysOn }) => (unit.endedOnMachine === undefined ? staysOn : [])),
      ),
    ].toSorted()
    return group.homes
  }

  /** Whether at least one unit of the group has not ended. */
  isActive(name: string): boolean {
    const members = this.#groups.get(name)?.members
    return members?.values().some(({ unit }) => unit.endedOnMachine === undefined) === true
  }

  endedMembersOf(name: string): readonly UnitName[] {
    const members = this.#groups.get(name)?.members.values() ?? []
    return [...members].flatMap(({ unit }) => (unit.endedOnMachine === undefined ? [] : unit.name))
  }

  staysOn({ name, rules }: SchedulerUnit): readonly MachineId[] {
    return this.#groups.get(rules.group ?? '')?.members.get(name)?.staysOn ?? []
  }

  set(unit: SchedulerUnit, staysOn: readonly MachineId[]): void {
    const { group: name } = unit.rules
    if (name === undefined) return
    if (!unit.wanted) {
      const unloaded = this.#unloaded.get(name) ?? new Map<UnitName, SchedulerUnit>()
      if (hasVolumes(unit)) this.#unloaded.set(name, unloaded.set(unit.name, unit))
      return
    }
    const group: Group = this.#groups.get(name) ?? { members: new Map() }
    if (group.members.get(unit.name)?.unit !== unit) group.sortedUnits = undefined
    group.members.set(unit.name, { unit, staysOn })
    if (staysOn.length === 0) this.#waiting.set(unit.name, name)
    else this.#waiting.delete(unit.name)
    group.homes = undefined
    this.#groups.set(name, group)
    this.#changed.add(name)
  }

  delete({ name, rules }: SchedulerUnit): void {
    if (rules.group === undefined) return
    this.#waiting.delete(name)
    const unloaded = this.#unloaded.get(rules.group)
    if (unloaded?.delete(name) === true && unloaded.size === 0) this.#unloaded.delete(rules.group)
    const group = this.#groups.get(rules.group)
    if (group?.members.delete(name) !== true) return
    group.homes = undefined
    group.sortedUnits = undefined
    if (group.members.size > 0) this.#changed.add(rules.group)
    else this.#groups.delete(rules.group)
  }

  /** The names of the groups that have changed since the last call, sorted. */
  takeChanged(): readonly string[] {
    const names = [...this.#changed].toSorted()
    this.#changed.clear()
    return names
  }
}
