/**
 * All machines in the order of their ids. A machine's position in this order identifies it in each `BitSet`.
 * The table also keeps the ready machines in the order in which the scheduler tries them, and records which
 * machines have changed since an earlier check.
 *
 * Invariants: while `#order` is defined, the position of each machine is its index in `sorted`, and `#order`
 * holds exactly the ready machines, each under its number of units. A returned value of `version` stays
 * valid: `changedSince` returns at least the machines that have changed since then.
 */
import type { MachineId } from '../../../base/ids.ts'
import { MetadataIndex } from './metadata-index.ts'
import { BitSet } from './bit-set.ts'
import { Fullness } from './fullness.ts'
import type { MachineState } from '../scheduler-view.ts'
import { LoadOrder } from './load-order.ts'
import type { SchedulerMachine } from '../types.ts'

/**
 * The list of changes is dropped when it has this many entries for each machine: it is then faster to check
 * all machines again.
 */
const changesKeptPerMachine = 4

export class MachineTable {
  readonly #machines: ReadonlyMap<MachineId, MachineState>
  #sorted: MachineState[] = []
  #order: LoadOrder | undefined
  #metadataIndex: MetadataIndex | undefined
  #all = BitSet.empty(0)
  #ready = BitSet.empty(0)
  #lastChoices = BitSet.empty(0)
  #lastChoiceCount = 0
  #fullness = new Fullness(0)
  /** The positions of changed machines, in order of change. The first one has the number `#changedFrom`. */
  #changed: number[] = []
  #changedFrom = 0

  constructor(machines: ReadonlyMap<MachineId, MachineState>) {
    this.#machines = machines
  }

  /** A number that grows with every change. */
  get version(): number {
    this.#ensureOrder()
    return this.#changedFrom + this.#changed.length
  }

  get size(): number {
    return this.#machines.size
  }

  get metadataIndex(): MetadataIndex {
    this.#ensureOrder()
    this.#metadataIndex ??= new MetadataIndex(this.#sorted.map(({ machine }) => machine))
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
   * The machines with a condition that makes them the last choice; undefined if there are none. The caller must
   * not change the set.
   */
  get lastChoices(): BitSet | undefined {
    this.#ensureOrder()
    return this.#lastChoiceCount === 0 ? undefined : this.#lastChoices
  }

  get fullness(): Fullness {
    this.#ensureOrder()
    return this.#fullness
  }

  at(position: number): MachineState {
    this.#ensureOrder()
    return this.#sorted[position] as MachineState
  }

  positionOf(state: MachineState): number {
    this.#ensureOrder()
    return state.position
  }

  /** All machines in the order of their ids, including lost ones. */
  get sorted(): readonly MachineState[] {
    this.#ensureOrder()
    return this.#sorted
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
    const position = order.first(among, (each) => accept(this.#sorted[each] as MachineState))
    return position < 0 ? undefined : this.#sorted[position]
  }

  /** The number of ready machines in `among`. */
  readyCount(among?: BitSet): number {
    return this.#ensureOrder().count(among)
  }

  /** The machines that may have changed since `since`. */
  changedSince(since: number): BitSet {
    this.#ensureOrder()
    if (since < this.#changedFrom) return this.#all
    const changed = BitSet.empty(this.size)
    for (const position of this.#changed.slice(since - this.#changedFrom)) changed.add(position)
    return changed
  }

  /** Call this before `state` changes. */
  beforeChange(state: MachineState): void {
    if (this.#order === undefined || state.machine.status !== 'ready') return
    this.#order.delete(state.position, state.units.size)
  }

  /** Call this after `state` has changed. */
  afterChange(state: MachineState): void {
    if (this.#order === undefined) return
    if (state.machine.status === 'ready') this.#order.add(state.position, state.units.size)
    this.#updateIndexes(state)
    if (this.#changed.length >= this.#sorted.length * changesKeptPerMachine) this.invalidateChecks()
    this.#changed.push(state.position)
  }

  updateMetadataIndex(before: SchedulerMachine, after: SchedulerMachine): void {
    if (before.metadata !== after.metadata) this.#metadataIndex = undefined
  }

  /** Call this after machines were added or removed. */
  invalidateOrder(): void {
    this.#order = undefined
    this.#metadataIndex = undefined
  }

  /**
   * After this call, `changedSince` returns all machines for every earlier value of `version`, so that they
   * are checked again.
   */
  invalidateChecks(): void {
    this.#changedFrom += this.#changed.length + 1
    this.#changed = []
  }

  #updateIndexes(state: MachineState): void {
    const { position, machine } = state
    const isLastChoice = machine.lastChoiceConditions !== undefined
    if (isLastChoice !== this.#lastChoices.has(position)) {
      this.#lastChoices[isLastChoice ? 'add' : 'delete'](position)
      this.#lastChoiceCount += isLastChoice ? 1 : -1
    }
    if (machine.status === 'ready') this.#ready.add(position)
    else this.#ready.delete(position)
    this.#fullness.update(state)
  }

  #ensureOrder(): LoadOrder {
    if (this.#order !== undefined) return this.#order
    const { size } = this.#machines
    const order = new LoadOrder(size)
    this.#all = BitSet.empty(size)
    this.#ready = BitSet.empty(size)
    this.#lastChoices = BitSet.empty(size)
    this.#lastChoiceCount = 0
    this.#fullness = new Fullness(size)
    this.#sorted = [...this.#machines.values()].toSorted((a, b) =>
      a.machine.id < b.machine.id ? -1 : 1,
    )
    for (const [position, state] of this.#sorted.entries()) {
      state.position = position
      this.#all.add(position)
      this.#updateIndexes(state)
      if (state.machine.status === 'ready') order.add(position, state.units.size)
    }
    this.#order = order
    this.invalidateChecks()
    return order
  }
}
