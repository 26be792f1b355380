/**
 * All machines in the order of their ids. A machine's position in this order identifies it in each `BitSet`.
 * The table also keeps the ready machines in the order in which the scheduler tries them, and records which
 * machines have changed since a given `version`.
 *
 * Invariants:
 * - While `#readyByUnitCount` is defined, it holds exactly the ready machines, bucketed by unit count, and the
 *   position of each machine is its index in `sorted`.
 * - `changedSince` accepts any earlier `version`. It returns the complete list of changes, or undefined if that
 *   list is no longer known.
 */
import type { MachineId } from '../../../base/ids.ts'
import { MetadataIndex } from './metadata-index.ts'
import { BitSet } from './bit-set.ts'
import { reservedShareOf } from '../ranking.ts'
import type { MachineState } from '../scheduler-view.ts'
import { LoadOrder } from './load-order.ts'
import type { SchedulerMachine } from '../types.ts'

/**
 * The change log is dropped when its length reaches this many times the number of machines. It is then faster
 * to check all machines again.
 */
const changesKeptPerMachine = 4

export class MachineTable {
  readonly #machines: ReadonlyMap<MachineId, MachineState>
  #machinesById: MachineState[] = []
  #readyByUnitCount: LoadOrder | undefined
  #metadataIndex: MetadataIndex | undefined
  #all = new BitSet(0)
  #lastResortMachines = new BitSet(0)
  #lastResortCount = 0
  #shares = new Float64Array()
  #memoryLeft = new Float64Array()
  #cpusLeft = new Float64Array()
  /** The positions of changed machines, oldest change first. */
  #changeLog: number[] = []
  #changeLogStartVersion = 0

  constructor(machines: ReadonlyMap<MachineId, MachineState>) {
    this.#machines = machines
  }

  /** A number that grows with every change. */
  get version(): number {
    this.#ensureOrder()
    return this.#changeLogStartVersion + this.#changeLog.length
  }

  get size(): number {
    return this.#machines.size
  }

  get metadataIndex(): MetadataIndex {
    this.#ensureOrder()
    this.#metadataIndex ??= new MetadataIndex(this.#machinesById.map(({ machine }) => machine))
    return this.#metadataIndex
  }

  /** All machines. The caller must not change the set. */
  get all(): BitSet {
    this.#ensureOrder()
    return this.#all
  }

  /**
   * The machines with a condition that makes them the last resort; undefined if there are none. The caller must
   * not change the set.
   */
  get lastResortMachines(): BitSet | undefined {
    this.#ensureOrder()
    return this.#lastResortCount === 0 ? undefined : this.#lastResortMachines
  }

  /**
   * Arrays indexed by position. `shares` has each machine's reserved share (`reservedShareOf`), or -1 if it is not
   * ready. The other two have the unreserved capacity, in bytes and in billionths of a processor.
   */
  get reservations(): {
    readonly shares: Float64Array
    readonly memoryLeft: Float64Array
    readonly cpusLeft: Float64Array
  } {
    this.#ensureOrder()
    return { shares: this.#shares, memoryLeft: this.#memoryLeft, cpusLeft: this.#cpusLeft }
  }

  at(position: number): MachineState {
    this.#ensureOrder()
    return this.#machinesById[position] as MachineState
  }

  positionOf(state: MachineState): number {
    this.#ensureOrder()
    return state.position
  }

  /** All machines in the order of their ids, including lost ones. */
  get sorted(): readonly MachineState[] {
    this.#ensureOrder()
    return this.#machinesById
  }

  /** The ready machines, in the order in which the scheduler tries them. */
  readyByLoad(): MachineState[] {
    const found: MachineState[] = []
    this.#ensureOrder().first(undefined, (position) => {
      found.push(this.at(position))
      return false
    })
    return found
  }

  /** The first ready machine in `among` for which `accept` returns true. */
  first(
    among: BitSet | undefined,
    accept: (state: MachineState) => boolean,
  ): MachineState | undefined {
    const order = this.#ensureOrder()
    const position = order.first(among, (each) => accept(this.#machinesById[each] as MachineState))
    return position < 0 ? undefined : this.#machinesById[position]
  }

  /** The number of ready machines in `among`. */
  readyCount(among?: BitSet): number {
    return this.#ensureOrder().count(among)
  }

  /**
   * The positions of the machines that have changed since `since`, in ascending order. Undefined if any machine
   * may have changed.
   */
  changedSince(since: number): readonly number[] | undefined {
    const version = this.version
    if (since < this.#changeLogStartVersion) return undefined
    if (since === version) return []
    return [...new Set(this.#changeLog.slice(since - this.#changeLogStartVersion))].toSorted(
      (a, b) => a - b,
    )
  }

  /** Call this before `state` changes. */
  beforeChange(state: MachineState): void {
    if (this.#readyByUnitCount === undefined || state.machine.status !== 'ready') return
    this.#readyByUnitCount.delete(state.position, state.units.size)
  }

  /** Call this after `state` has changed. */
  afterChange(state: MachineState): void {
    if (this.#readyByUnitCount === undefined) return
    if (state.machine.status === 'ready')
      this.#readyByUnitCount.add(state.position, state.units.size)
    this.#updateReservations(state)
    if (this.#changeLog.length >= this.#machinesById.length * changesKeptPerMachine)
      this.resetChangeLog()
    this.#changeLog.push(state.position)
  }

  updateMetadataIndex(before: SchedulerMachine, after: SchedulerMachine): void {
    if (before.metadata !== after.metadata) this.#metadataIndex = undefined
  }

  /** Call this after machines were added or removed. */
  invalidateOrder(): void {
    this.#readyByUnitCount = undefined
    this.#metadataIndex = undefined
  }

  /**
   * After this call, `changedSince` returns undefined for every earlier value of `version`, so that all
   * machines are checked again.
   */
  resetChangeLog(): void {
    this.#changeLogStartVersion += this.#changeLog.length + 1
    this.#changeLog = []
  }

  #updateReservations(state: MachineState): void {
    const { position, reserved, machine } = state
    const isLastResort = machine.lastResortConditions !== undefined
    if (isLastResort !== this.#lastResortMachines.has(position)) {
      this.#lastResortMachines[isLastResort ? 'add' : 'delete'](position)
      this.#lastResortCount += isLastResort ? 1 : -1
    }
    this.#shares[position] = machine.status === 'ready' ? reservedShareOf(state) : -1
    this.#memoryLeft[position] = machine.capacity.memoryBytes - reserved.memoryBytes
    this.#cpusLeft[position] = machine.capacity.nanoCpus - reserved.nanoCpus
  }

  #ensureOrder(): LoadOrder {
    if (this.#readyByUnitCount !== undefined) return this.#readyByUnitCount
    const { size } = this.#machines
    const order = new LoadOrder(size)
    this.#all = new BitSet(size)
    this.#lastResortMachines = new BitSet(size)
    this.#lastResortCount = 0
    this.#shares = new Float64Array(size)
    this.#memoryLeft = new Float64Array(size)
    this.#cpusLeft = new Float64Array(size)
    this.#machinesById = [...this.#machines.values()].toSorted((a, b) =>
      a.machine.id < b.machine.id ? -1 : 1,
    )
    for (const [position, state] of this.#machinesById.entries()) {
      state.position = position
      this.#all.add(position)
      this.#updateReservations(state)
      if (state.machine.status === 'ready') order.add(position, state.units.size)
    }
    this.#readyByUnitCount = order
    this.resetChangeLog()
    return order
  }
}
