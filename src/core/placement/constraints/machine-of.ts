/**
 * `MachineOf=` lists other units, called the *peers* of this unit. The unit *follows* them: it runs only on machines
 * where all of its peers are placed.
 */
import type { MachineId, UnitName } from '../../../base/ids.ts'
import type { SchedulerView } from '../scheduler-view.ts'
import type { SchedulerUnit } from '../types.ts'
import type { Constraint } from './constraint.ts'

interface PeerObstacle {
  readonly kind: 'peerElsewhere'
  readonly peer: string
  /** Undefined if the peer is not placed. */
  readonly where: MachineId | undefined
}

export const machineOf: Constraint<PeerObstacle> = {
  enforced: 'always',
  titles: { peerElsewhere: 'MachineOf' },
  findObstacle({ rules }, { machine }, cluster) {
    for (const peer of rules.machineOf) {
      const machineIds = cluster.machinesOf(peer)
      if (machineIds.has(machine.id)) continue
      return { kind: 'peerElsewhere', peer, where: lowestId(machineIds) }
    }
    return undefined
  },
  describe({ peer, where }, { nameOf, refused }) {
    if (where !== undefined) return `MachineOf: ${peer} is on ${nameOf(where)}`
    if (refused === undefined) return `MachineOf: ${peer} is not placed`
    const { unit, cluster } = refused
    if (cluster.unit(peer as UnitName) === undefined)
      return `MachineOf: unit ${peer} does not exist`
    const cycle = cycleOf(unit, cluster)
    return cycle === undefined
      ? `MachineOf: ${peer} is not placed`
      : `MachineOf forms a cycle, so none of these units can be placed first: ${cycle.join(' follows ')}`
  },
  remedy: ({ peer, where }) => (where === undefined ? `jangada start ${peer}` : undefined),
  findViolation({ rules }, { units }) {
    const missing = rules.machineOf.find((peer) => !units.some(({ name }) => name === peer))
    return missing && `${missing} is not on that machine`
  },
}

function lowestId(machineIds: ReadonlySet<MachineId>): MachineId | undefined {
  let first: MachineId | undefined
  for (const id of machineIds) if (first === undefined || id < first) first = id
  return first
}

/**
 * The units that follow each other in a cycle, from this unit back to itself. None of them can be placed
 * first.
 */
function cycleOf(unit: SchedulerUnit, cluster: SchedulerView): string[] | undefined {
  const predecessors = new Map<string, string>()
  const names: string[] = [unit.name]
  for (const name of names) {
    for (const peer of cluster.unit(name as UnitName)?.rules.machineOf ?? []) {
      if (peer === unit.name) return [...pathTo(name, predecessors), unit.name]
      if (predecessors.has(peer)) continue
      predecessors.set(peer, name)
      names.push(peer)
    }
  }
  return undefined
}

/** The names on the path from the first unit to `name`. */
function pathTo(name: string, predecessors: ReadonlyMap<string, string>): string[] {
  const path = [name]
  for (let at = predecessors.get(name); at !== undefined; at = predecessors.get(at))
    path.unshift(at)
  return path
}

/** Maps each unit to the units that name it in `MachineOf=`. */
export class ColocatedDependents {
  readonly #byPeer = new Map<string, Set<UnitName>>()

  dependentsOf(peer: string): Iterable<UnitName> {
    return this.#byPeer.get(peer) ?? []
  }

  /**
   * Updates the dependents after a unit has changed. `before` is undefined for a new unit, `after` for a
   * removed one.
   */
  update(before: SchedulerUnit | undefined, after: SchedulerUnit | undefined): void {
    for (const peer of before?.rules.machineOf ?? []) {
      const dependents = this.#byPeer.get(peer)
      dependents?.delete((before as SchedulerUnit).name)
      if (dependents?.size === 0) this.#byPeer.delete(peer)
    }
    for (const peer of after?.rules.machineOf ?? []) {
      const dependents = this.#byPeer.get(peer) ?? new Set<UnitName>()
      this.#byPeer.set(peer, dependents.add((after as SchedulerUnit).name))
    }
  }
}
