/**
 * Capacity: units reserve memory, processors and ports of the host. A reservation begins when the unit is placed, and
 * does not depend on what the container really uses. Capacity is checked when a unit is placed, and when a new unit
 * file reserves more than the old one. Otherwise units stay, even if their machine has less capacity than before.
 */
import { assertNever } from '../../../base/assert.ts'
import type { MachineId, UnitName } from '../../../base/ids.ts'
import {
  reservesNothing,
  noNeeds,
  type HostPort,
  type Needs,
} from '../../../base/units/resources.ts'
import type { SchedulerView, ReservingUnit, MachineState } from '../scheduler-view.ts'
import type { SchedulerLeavingUnit, SchedulerUnit } from '../types.ts'
import type { Constraint } from './constraint.ts'
import { victimsOf } from './replaces.ts'

export type CapacityObstacle =
  /**
   * `by`: the unit that uses the port. `stopping`: that unit was taken off the machine, but its container has not
   * exited yet.
   */
  | {
      readonly kind: 'port'
      readonly port: string
      readonly by: UnitName
      readonly stopping: boolean
    }
  | {
      readonly kind: Resource
      readonly wanted: number
      /** The capacity that can still be reserved on the machine. */
      readonly free: number
      /** The capacity that becomes free once the units that are being stopped there are gone. */
      readonly stopping: number
    }

const resources = ['memoryBytes', 'nanoCpus'] as const
type Resource = (typeof resources)[number]

export const capacity: Constraint<CapacityObstacle> = {
  enforced: 'atPlacement',
  titles: {
    port: 'port in use',
    memoryBytes: 'not enough memory',
    nanoCpus: 'not enough processors',
  },
  findObstacle(unit, state, cluster) {
    if (reservesNothing(unit.needs)) return undefined
    return capacityObstacle(unit, state, cluster, unitsReplacedBy(unit, state, cluster))
  },
  /**
   * Checks only the resources whose reservation has grown compared with `before`. Units that are being stopped there,
   * or that leave because of this unit, count as gone.
   */
  obstacleAfterChange(unit, state, cluster, before) {
    const freed = [unit, ...unitsReplacedBy(unit, state, cluster), ...state.reserved.leaving]
    return capacityObstacle(
      { ...unit, needs: increasedNeeds(before, unit.needs) },
      state,
      cluster,
      freed,
    )
  },
  describe(obstacle) {
    switch (obstacle.kind) {
      case 'port': {
        const { port, by, stopping } = obstacle
        return `${by}${stopping ? ', which is being stopped,' : ''} uses port ${port} of the host there`
      }
      case 'memoryBytes':
        return `it needs ${sizeText(obstacle.wanted)} of memory; ${freeText(obstacle, sizeText)}`
      case 'nanoCpus':
        return `it needs ${processorsText(obstacle.wanted)}; ${freeText(obstacle, cpusText)}`
      default:
        return assertNever(obstacle)
    }
  },
  remedy(obstacle) {
    switch (obstacle.kind) {
      case 'port':
        return `add a machine, unload ${obstacle.by}, or choose another port in the unit file`
      case 'memoryBytes':
      case 'nanoCpus': {
        const key = obstacle.kind === 'memoryBytes' ? 'Memory=' : 'Cpus='
        return `add a machine, unload other units, or decrease ${key} in the unit file`
      }
      default:
        return assertNever(obstacle)
    }
  },
  isTemporary: (obstacle) =>
    obstacle.kind === 'port'
      ? obstacle.stopping
      : obstacle.free + obstacle.stopping >= obstacle.wanted,
  findViolation({ name, needs }, { machine, units, leaving }) {
    const presentUnits = [...units, ...leaving]
    for (const resource of resources) {
      if (needs[resource] <= 0) continue
      const reserved = presentUnits.reduce((sum, other) => sum + other.needs[resource], 0)
      if (reserved > machine.capacity[resource]) return `${resource}: ${reserved}`
    }
    for (const { port, ip } of needs.ports) {
      const isSamePort = (used: HostPort): boolean =>
        used.port === port && (used.ip === ip || [used.ip, ip].some(isEveryAddress))
      const holder = presentUnits.find(
        (other) => other.name !== name && other.needs.ports.some(isSamePort),
      )
      if (holder !== undefined) return `${holder.name} uses port ${port}`
    }
    return undefined
  },
}

const isEveryAddress = (ip: string): boolean => ['', '0.0.0.0', '::'].includes(ip)

/**
 * Whether some machine refuses the unit only for lack of capacity. Preemption helps only then. `counts`: how
 * many machines refuse the unit, by the first obstacle that was found. Capacity is checked last, so a machine
 * with such an obstacle meets all other rules.
 */
export const lacksCapacity = (
  counts: Readonly<Partial<Record<CapacityObstacle['kind'], number>>>,
): boolean =>
  counts.port !== undefined || counts.memoryBytes !== undefined || counts.nanoCpus !== undefined

const unitsReplacedBy = (
  unit: SchedulerUnit,
  state: MachineState,
  cluster: SchedulerView,
): ReservingUnit[] => victimsOf(unit, state, cluster).map(({ victim }) => victim)

/**
 * The reason why the machine lacks capacity for `unit`, or undefined. `victims` are the units that leave when
 * it is placed. An earlier copy of the unit itself is no obstacle: the agent stops the old copy before starting the new
 * one.
 */
export function capacityObstacle(
  { name, needs }: SchedulerUnit,
  state: MachineState,
  cluster: SchedulerView,
  victims: readonly ReservingUnit[],
): CapacityObstacle | undefined {
  if (reservesNothing(needs)) return undefined
  const { machine, reserved } = state
  const isSameUnit = (each: ReservingUnit): boolean => each.name === name
  const freed = reserved.isLeaving(name)
    ? [...victims, ...reserved.leaving.filter(isSameUnit)]
    : victims
  for (const wanted of needs.ports) {
    const holder = reserved.holderOf(wanted, freed)
    if (holder === undefined) continue
    const stopping = reserved.isLeaving(holder) && isStopping(holder, state, cluster)
    return { kind: 'port', port: wanted.port, by: holder, stopping }
  }
  const fits =
    needs.memoryBytes <= machine.capacity.memoryBytes - reserved.memoryBytes &&
    needs.nanoCpus <= machine.capacity.nanoCpus - reserved.nanoCpus
  // A fast path for the usual case. The loop below is several times slower.
  if (fits) return undefined
  for (const resource of resources) {
    const free = machine.capacity[resource] - reserved[resource] + sumOf(freed, resource)
    if (needs[resource] > 0 && needs[resource] > free) {
      const stopping = sumOf(othersStopping(name, state, cluster), resource)
      return { kind: resource, wanted: needs[resource], free: Math.max(0, free), stopping }
    }
  }
  return undefined
}

/** Whether a leaving unit frees its capacity soon. A displaced container keeps its capacity until it is replaced. */
const isStopping = (unit: UnitName, { machine }: MachineState, cluster: SchedulerView): boolean =>
  !cluster.displacedPlacements.keepsRunning({ unit, machine: machine.id })

/** An earlier copy of the unit itself does not count: the unit can use that capacity already. */
const othersStopping = (
  unit: UnitName,
  state: MachineState,
  cluster: SchedulerView,
): ReservingUnit[] =>
  state.reserved.leaving.filter(({ name }) => name !== unit && isStopping(name, state, cluster))

const sumOf = (holders: readonly ReservingUnit[], resource: Resource): number =>
  holders.reduce((sum, { needs }) => sum + needs[resource], 0)

/** Whether the machine will have capacity once the units that are being stopped there are gone. */
export function willHaveCapacity(
  unit: SchedulerUnit,
  state: MachineState,
  cluster: SchedulerView,
): boolean {
  const leaving = othersStopping(unit.name, state, cluster)
  return leaving.length > 0 && capacityObstacle(unit, state, cluster, leaving) === undefined
}

/** Returns the full new amount of each resource whose reservation has grown, and 0 for the others. */
function increasedNeeds(before: Needs, needs: Needs): Needs {
  const ifIncreased = (resource: Resource): number =>
    needs[resource] > before[resource] ? needs[resource] : 0
  const isNew = ({ port, ip }: HostPort): boolean =>
    !before.ports.some((other) => other.port === port && other.ip === ip)
  return {
    memoryBytes: ifIncreased('memoryBytes'),
    nanoCpus: ifIncreased('nanoCpus'),
    ports: needs.ports.filter(isNew),
  }
}

function freeText(
  { free, stopping }: { readonly free: number; readonly stopping: number },
  text: (amount: number) => string,
): string {
  const more =
    stopping === 0
      ? ''
      : `, and ${text(stopping)} more when units that are being stopped have ended`
  return `${text(free)} are free${more}`
}

const mebibyte = 2 ** 20
const sizeText = (bytes: number): string => `${Math.floor(bytes / mebibyte)} MiB`
const cpusText = (nanos: number): string => String(Number((nanos / 1e9).toFixed(2)))
const processorsText = (nanos: number): string =>
  nanos === 1e9 ? '1 processor' : `${cpusText(nanos)} processors`

/**
 * Tracks units that were taken off their machines, but whose containers have not exited yet. It holds their records
 * from the store, and the machines where they still reserve capacity.
 *
 * Invariant: a machine is listed for a unit exactly when `Reservations.isLeaving` is true for the unit there.
 */
export class LeavingUnits {
  readonly #records = new Map<MachineId, Map<UnitName, Needs>>()
  readonly #machinesByUnit = new Map<UnitName, Set<MachineState>>()

  /** Adds a record from the store: the unit is still holding capacity on the machine. */
  addRecord({ unit, machine, needs }: SchedulerLeavingUnit): void {
    const machineRecords = this.#records.get(machine) ?? new Map<UnitName, Needs>()
    this.#records.set(machine, machineRecords.set(unit, needs))
  }

  /** Removes the record, because the unit's container is gone from the machine. */
  removeRecord({ unit, machine }: Pick<SchedulerLeavingUnit, 'unit' | 'machine'>): void {
    const machineRecords = this.#records.get(machine)
    machineRecords?.delete(unit)
    if (machineRecords?.size === 0) this.#records.delete(machine)
  }

  /** The units that, according to the store, still hold capacity on the machine. */
  unitsOn(machine: MachineId): readonly UnitName[] {
    return [...(this.#records.get(machine)?.keys() ?? [])]
  }

  /**
   * Reserves the capacity that, according to the store, the unit still holds there. Does nothing if the unit is
   * placed there.
   */
  reserve(name: UnitName, state: MachineState): void {
    if (state.units.has(name)) return
    const needs = this.#records.get(state.machine.id)?.get(name) ?? noNeeds
    state.reserved.reserve({ name, needs })
    state.reserved.markLeaving({ name, needs })
    this.update(name, state)
  }

  /** Call this after the unit's reservation on the machine has begun, or has been marked as leaving. */
  update(name: UnitName, state: MachineState): void {
    const machineStates = this.#machinesByUnit.get(name)
    if (!state.reserved.isLeaving(name)) {
      machineStates?.delete(state)
      if (machineStates?.size === 0) this.#machinesByUnit.delete(name)
    } else if (machineStates === undefined) this.#machinesByUnit.set(name, new Set([state]))
    else machineStates.add(state)
  }

  /**
   * Whether the unit still holds capacity on a machine that it has left. That capacity is unavailable to
   * other units, but the unit itself may reuse it.
   */
  has(name: UnitName): boolean {
    return this.#machinesByUnit.has(name)
  }

  forgetMachine(state: MachineState): void {
    for (const { name } of state.reserved.leaving) {
      const machineStates = this.#machinesByUnit.get(name)
      machineStates?.delete(state)
      if (machineStates?.size === 0) this.#machinesByUnit.delete(name)
    }
  }
}
