/** The cluster as the rules and the ranking see it, while a plan is made. `SchedulerState` keeps it up to date. */
import type { MachineId, UnitName } from '../../base/ids.ts'
import { reservesNothing, type HostPort, type Needs } from '../../base/units/resources.ts'
import type { DisplacedPlacements } from './displaced.ts'
import type { PatternIndex } from './index/patterns.ts'
import type { SchedulerMachine, SchedulerUnit } from './types.ts'

export interface SchedulerView {
  readonly machines: ReadonlyMap<MachineId, MachineState>
  /** `Constraint.conflictPatterns` of all units. */
  readonly patterns: Pick<PatternIndex, 'matchAny'>
  readonly replacesRelation: {
    /** The pattern by which `unit` replaces `other`, or undefined. */
    pattern(unit: UnitName, other: UnitName): string | undefined
  }
  readonly volumes: {
    /**
     * The machines that have the volume, each with the number of records and units that refer to the volume
     * there. Empty if the volume was never created.
     */
    holdersOf(volume: string): ReadonlyMap<MachineId, number>
    hasRecord(volume: string, machine: MachineId): boolean
  }
  readonly groups: {
    /** The units with this `Group=` that are wanted (should be on a machine), sorted by name. */
    membersOf(group: string): readonly SchedulerUnit[]
    /** The units with this `Group=` that are not wanted and have volumes, sorted by name. */
    unloadedWithVolumes(group: string): readonly SchedulerUnit[]
    /** The machines on which the wanted units are placed and can stay, sorted. Units that have ended do not count. */
    homesOf(group: string): readonly MachineId[]
  }
  readonly displacedPlacements: Pick<DisplacedPlacements, 'keepsRunning'>
  unit(name: UnitName): SchedulerUnit | undefined
  machinesOf(unit: string): ReadonlySet<MachineId>
  /**
   * Counts the other instances of the unit's template on ready machines, for each value of the label `key`. Values with a
   * count of 0 are left out.
   */
  instanceCounts(unit: UnitName, key: string): ReadonlyMap<string | undefined, number>
}

/** A machine and the units on it, while a plan is made. */
export interface MachineState {
  machine: SchedulerMachine
  readonly units: Map<UnitName, SchedulerUnit>
  /** The units that may keep other units off the machine: those with `conflictPatterns`. */
  readonly unitsWithConflicts: Set<SchedulerUnit>
  /** The capacity that is reserved on the machine. */
  readonly reserved: Reservations
  /**
   * A set that contains only this machine's id. All units that are only on this machine share it, to save
   * memory.
   */
  readonly singletonIdSet: ReadonlySet<MachineId>
  /** The machine's index in `MachineTable.sorted`. */
  position: number
}

/** The reservations on one machine. */
export class Reservations {
  memoryBytes = 0
  nanoCpus = 0
  /**
   * Units that were taken off the machine and are not gone yet. Undefined until there is one, which saves a lookup in
   * each check of capacity. Invariant: their needs count as reserved.
   */
  #leaving: Map<UnitName, Needs> | undefined
  /** Keyed by port and protocol, such as `8080/tcp`. */
  readonly #ports = new Map<string, { readonly unit: UnitName; readonly ip: string }[]>()

  /** Reserves the needs of a unit. If the unit is still leaving, this replaces its earlier reservation. */
  reserve({ name, needs }: ReservingUnit): void {
    const previousNeeds = this.#leaving?.get(name)
    if (previousNeeds !== undefined) {
      this.#leaving?.delete(name)
      this.release({ name, needs: previousNeeds })
    }
    this.memoryBytes += needs.memoryBytes
    this.nanoCpus += needs.nanoCpus
    for (const { port, ip } of needs.ports) {
      const holders = this.#ports.get(port)
      if (holders === undefined) this.#ports.set(port, [{ unit: name, ip }])
      else holders.push({ unit: name, ip })
    }
  }

  /** Records that the unit is leaving. It keeps its reservation until its container is gone. */
  markLeaving({ name, needs }: ReservingUnit): void {
    if (reservesNothing(needs)) return
    this.#leaving ??= new Map()
    this.#leaving.set(name, needs)
  }

  release({ name, needs }: ReservingUnit): void {
    this.memoryBytes -= needs.memoryBytes
    this.nanoCpus -= needs.nanoCpus
    for (const { port } of needs.ports) {
      const otherHolders = (this.#ports.get(port) ?? []).filter(({ unit }) => unit !== name)
      if (otherHolders.length === 0) this.#ports.delete(port)
      else this.#ports.set(port, otherHolders)
    }
  }

  isLeaving(name: UnitName): boolean {
    return this.#leaving?.has(name) === true
  }

  get leaving(): readonly ReservingUnit[] {
    return [...(this.#leaving ?? [])].map(([name, needs]) => ({ name, needs }))
  }

  /** The unit that occupies the port, or undefined. The units in `ignored` do not count. */
  holderOf({ port, ip }: HostPort, ignored: readonly ReservingUnit[]): UnitName | undefined {
    const holders = this.#ports.get(port)
    return holders?.find(
      ({ unit, ip: otherIp }) =>
        isSameAddress(otherIp, ip) && !ignored.some(({ name }) => name === unit),
    )?.unit
  }
}

export type ReservingUnit = Pick<SchedulerUnit, 'name' | 'needs'>

const isSameAddress = (a: string, b: string): boolean => isAny(a) || isAny(b) || a === b
const isAny = (ip: string): boolean => ip === '' || ip === '0.0.0.0' || ip === '::'
