/**
 * All machines in the order of their ids. A machine's position in this order identifies it in each `BitSet`.
 * The table also keeps the ready machines in the order in which the scheduler tries them, and records which
 * machines have changed since a given `version`.
 *
 * Invariants:
 * - While `#readyByUnitCount` is defined, it holds exactly the ready machines, bucketed by unit count, and the
 *   position of each machine is its index in `sorted`.
 * - `changedSince` accepts any earlier `version`. It returns at least the machines that have changed since then.
 */
import type { MachineId } from '../../../base/ids.ts'
import { MetadataIndex } from './metadata-index.ts'
import { BitSet } from './bit-set.ts'
import { Fullness } from './fullness.ts'
import type { MachineState } from '../scheduler-view.ts'
import { LoadOrder } from './load-order.ts'
import type { SchedulerMachine } from '../types.ts'

/**
 * The change log is dropped when its length reaches this many times the number of machines. At that length, checking
 * all machines again is faster than reading the log.
 */
const changesKeptPerMachine = 4

export class MachineTable {
  readonly #machines: ReadonlyMap<MachineId, MachineState>
  #machinesById: MachineState[] = []
  #readyByUnitCount: LoadOrder | undefined
  #metadataIndex: MetadataIndex | undefined
  #all = BitSet.empty(0)
  #ready = BitSet.empty(0)
  #lastResortMachines = BitSet.empty(0)
  #lastResortCount = 0
  #fullness = new Fullness(0)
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

  /** The ready machines. The caller must not change the set. */
  get ready(): BitSet {
    this.#ensureOrder()
    return this.#ready
  }

  /**
   * The machines that are used only as a last resort, because of a condition such as disk pressure; undefined if there
   * are none. The caller must not change the set.
   */
  get lastResortMachines(): BitSet | undefined {
    this.#ensureOrder()
    return this.#lastResortCount === 0 ? undefined : this.#lastResortMachines
  }

  get fullness(): Fullness {
    this.#ensureOrder()
    return this.#fullness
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

  /** The machines that may have changed since `since`. */
  changedSince(since: number): BitSet {
    this.#ensureOrder()
    if (since < this.#changeLogStartVersion) return this.#all
    const changed = BitSet.empty(this.size)
    for (const position of this.#changeLog.slice(since - this.#changeLogStartVersion))
      changed.add(position)
    return changed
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
    this.#updateIndexes(state)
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
   * After this call, `changedSince` returns all machines for every earlier value of `version`, so that they
   * are checked again.
   */
  resetChangeLog(): void {
    this.#changeLogStartVersion += this.#changeLog.length + 1
    this.#changeLog = []
  }

  #updateIndexes(state: MachineState): void {
    const { position, machine } = state
    const isLastResort = machine.lastResortConditions !== undefined
    if (isLastResort !== this.#lastResortMachines.has(position)) {
      this.#lastResortMachines[isLastResort ? 'add' : 'delete'](position)
      this.#lastResortCount += isLastResort ? 1 : -1
    }
    if (machine.status === 'ready') this.#ready.add(position)
    else this.#ready.delete(position)
    this.#fullness.update(state)
  }

  #ensureOrder(): LoadOrder {
    if (this.#readyByUnitCount !== undefined) return this.#readyByUnitCount
    const { size } = this.#machines
    const order = new LoadOrder(size)
    this.#all = BitSet.empty(size)
    this.#ready = BitSet.empty(size)
    this.#lastResortMachines = BitSet.empty(size)
    this.#lastResortCount = 0
    this.#fullness = new Fullness(size)
    this.#machinesById = [...this.#machines.values()].toSorted((a, b) =>
      a.machine.id < b.machine.id ? -1 : 1,
    )
    for (const [position, state] of this.#machinesById.entries()) {
      state.position = position
      this.#all.add(position)
      this.#updateIndexes(state)
      if (state.machine.status === 'ready') order.add(position, state.units.size)
    }
    this.#readyByUnitCount = order
    this.resetChangeLog()
    return order
  }
}
