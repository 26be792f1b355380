/**
 * Checks whether a history is linearizable. For each key, some order of the operations must explain
 * every response. In that order, each operation must take effect between its start and its
 * end. Keys can be checked separately (Herlihy and Wing 1990, locality).
 *
 * The algorithm is the just-in-time variant of Wing and Gong's (G. Lowe, "Testing for
 * linearizability", 2017). It goes through the starts and ends of operations in chronological order,
 * and tracks all possible states of the key. It applies pending operations only when an operation ends,
 * because that operation must have taken effect by then. A state is dropped if another state covers it (`KeyStates`).
 */
import { assert } from '../../src/base/assert.ts'
import type { Operation } from './operation.ts'

export type Verdict =
  | { readonly kind: 'linearizable' }
  /**
   * `operation` is the first operation whose response cannot be explained by any ordering. `possibleValues` are the
   * values that the key could have had.
   */
  | {
      readonly kind: 'broken'
      readonly operation: Operation
      readonly possibleValues: readonly (string | null)[]
    }
  /** The search was stopped, because too many operations on `key` overlap. */
  | { readonly kind: 'undecided'; readonly key: string }

/** The maximum number of states to visit per key. Reaching it takes a few seconds. */
const statesPerKeyMaxDefault = 1_000_000

export function checkHistory(
  operations: readonly Operation[],
  statesPerKeyMax = statesPerKeyMaxDefault,
): Verdict {
  let undecided: Verdict | undefined
  for (const [, keyOperations] of Map.groupBy(operations, ({ key }) => key)) {
    const verdict = new KeySearch(keyOperations, statesPerKeyMax).run()
    if (verdict.kind === 'broken') return verdict
    if (verdict.kind === 'undecided') undecided = verdict
  }
  return undecided ?? { kind: 'linearizable' }
}

/**
 * A numeric id for a value. Values that are never read and never expected by a compare-and-swap share the id
 * `otherValue`.
 */
type ValueId = number
const noValue: ValueId = 0
const otherValue: ValueId = 1

interface Step {
  readonly operation: Operation
  readonly op: 'get' | 'put' | 'cas'
  readonly value: ValueId
  readonly expected: ValueId
  readonly isRefused: boolean
  /** Null if the outcome is unknown. Such a step is optional: it might never take effect. */
  readonly end: number | null
  /** Identifies the step's change. Among steps with the same effect, only the one that ends first is tried. */
  readonly effect: string
  /** True for steps that change nothing: reads, and refused compare-and-swaps. */
  readonly isRead: boolean
}

interface KeyState {
  readonly value: ValueId
  /** One bit for each pending step that has taken effect. */
  readonly completed: bigint
}

/** Returns the value after the step; undefined when the step is impossible at this value. */
function stateAfter(state: ValueId, { op, value, expected, isRefused }: Step): ValueId | undefined {
  if (op === 'put') return value
  if (op === 'get') return state === value ? state : undefined
  if (isRefused) return state === expected ? undefined : state
  return state === expected ? value : undefined
}

/** The steps of a key that have started but not ended. Each has one bit in a mask. Optional steps stay pending. */
class PendingSteps {
  readonly steps = new Map<bigint, Step>()
  readonly bits = new Map<Step, bigint>()
  readonly #free: bigint[] = []
  #next = 1n
  /** The bits of the steps that must happen and that change the value. */
  mustHappen = 0n
  reads = 0n

  add(step: Step): void {
    const bit = this.#free.pop() ?? this.#next
    if (bit === this.#next) this.#next <<= 1n
    this.steps.set(bit, step)
    this.bits.set(step, bit)
    if (step.isRead) this.reads |= bit
    else if (step.end !== null) this.mustHappen |= bit
  }

  remove(step: Step): bigint {
    const bit = this.bits.get(step)
    assert(bit !== undefined, 'a step ends once, after its start')
    this.steps.delete(bit)
    this.bits.delete(step)
    this.reads &= ~bit
    this.mustHappen &= ~bit
    this.#free.push(bit)
    return bit
  }

  /** Applies every read that is possible in this state, because a read changes nothing. */
  withReads({ value, completed }: KeyState): KeyState {
    let more = completed
    for (const [bit, step] of this.steps) {
      if (step.isRead && stateAfter(value, step) !== undefined) more |= bit
    }
    return { value, completed: more }
  }

  /** Yields the states that one more pending step can lead to. */
  *next({ value, completed }: KeyState): Generator<KeyState> {
    const first = new Map<string, bigint>()
    for (const [bit, step] of this.steps) {
      if (step.isRead || (completed & bit) !== 0n) continue
      const sameEffect = this.steps.get(first.get(step.effect) ?? 0n)
      if (sameEffect === undefined || endOf(step) < endOf(sameEffect)) first.set(step.effect, bit)
    }
    for (const bit of first.values()) {
      const step = this.steps.get(bit) as Step
      const nextValue = stateAfter(value, step)
      // Skip an optional step if it would not change the value.
      if (nextValue === undefined || (nextValue === value && step.end === null)) continue
      yield this.withReads({ value: nextValue, completed: completed | bit })
    }
  }
}

const endOf = ({ end }: Step): number => end ?? Infinity

/**
 * A set of states in which no state covers another. State A covers state B if all of these hold:
 * - They have the same value, and have completed the same mandatory changes.
 * - A has completed every read that B has.
 * - B has completed every optional step that A has.
 */
class KeyStates {
  readonly #pending: PendingSteps
  readonly #groups = new Map<string, KeyState[]>()
  size = 0

  constructor(pending: PendingSteps) {
    this.#pending = pending
  }

  /** Returns false when another state covers this one. */
  add(state: KeyState): boolean {
    const { mustHappen } = this.#pending
    const name = `${state.value} ${state.completed & mustHappen}`
    const group = this.#groups.get(name) ?? []
    if (group.some((each) => this.#covers(each, state))) return false
    const kept = group.filter((each) => !this.#covers(state, each))
    kept.push(state)
    this.#groups.set(name, kept)
    this.size += kept.length - group.length
    return true
  }

  #covers(state: KeyState, other: KeyState): boolean {
    const { reads, mustHappen } = this.#pending
    const coversReads = (other.completed & reads & ~state.completed) === 0n
    return coversReads && (state.completed & ~other.completed & ~reads & ~mustHappen) === 0n
  }

  *[Symbol.iterator](): Generator<KeyState> {
    for (const group of this.#groups.values()) yield* group
  }
}

class KeySearch {
  readonly #key: string
  readonly #steps: readonly Step[]
  readonly #values: readonly (string | null)[]
  readonly #pending = new PendingSteps()
  #states = new KeyStates(this.#pending)
  #statesLeft: number

  constructor(operations: readonly Operation[], statesPerKeyMax: number) {
    this.#key = operations[0]?.key ?? ''
    this.#statesLeft = statesPerKeyMax
    const valueIds = new Map<string | null, ValueId>([[null, noValue]])
    const addValue = (value: string | null): void => {
      if (!valueIds.has(value)) valueIds.set(value, valueIds.size + 1)
    }
    for (const { op, ok, value, expected } of operations) {
      if (op === 'get' && ok === true) addValue(value)
      if (op === 'cas') addValue(expected)
    }
    this.#steps = operations.flatMap((operation) => stepsOf(operation, valueIds))
    this.#values = [null, '(a value that no client read)', ...[...valueIds.keys()].slice(1)]
  }

  run(): Verdict {
    this.#states.add({ value: noValue, completed: 0n })
    for (const { step, isEnd } of momentsOf(this.#steps)) {
      if (!isEnd) this.#startStep(step)
      else {
        const possibleValues = this.#endStep(step)
        if (this.#statesLeft < 0) return { kind: 'undecided', key: this.#key }
        if (this.#states.size > 0) continue
        const values = [...possibleValues].map((id) => this.#values[id] ?? null)
        return { kind: 'broken', operation: step.operation, possibleValues: values }
      }
    }
    return { kind: 'linearizable' }
  }

  #startStep(step: Step): void {
    this.#pending.add(step)
    if (step.isRead) this.#setStates([...this.#states].map((each) => this.#pending.withReads(each)))
  }

  /**
   * Keeps only the states in which `step` has taken effect. Returns the values that the key could
   * have before the step.
   */
  #endStep(step: Step): ReadonlySet<ValueId> {
    const bit = this.#pending.bits.get(step)
    assert(bit !== undefined, 'a step ends once, after its start')
    const visited = new KeyStates(this.#pending)
    const possibleValues = new Set<ValueId>()
    const withStep: KeyState[] = []
    // Breadth first: states that need fewer steps are found first, and cover those that need more.
    let current = [...this.#states]
    while (current.length > 0 && this.#statesLeft >= 0) {
      const statesAfter: KeyState[] = []
      for (const state of current) {
        if (!visited.add(state)) continue
        this.#statesLeft -= 1
        if ((state.completed & bit) !== 0n) withStep.push(state)
        else {
          possibleValues.add(state.value)
          statesAfter.push(...this.#pending.next(state))
        }
      }
      current = statesAfter
    }
    this.#pending.remove(step)
    this.#setStates(
      withStep.map(({ value, completed }) => ({ value, completed: completed & ~bit })),
    )
    return possibleValues
  }

  #setStates(states: readonly KeyState[]): void {
    this.#states = new KeyStates(this.#pending)
    for (const state of states) this.#states.add(state)
  }
}

/**
 * Returns no step for an operation that says nothing about the key: a read without a response, or a write that did
 * not happen.
 */
function stepsOf(operation: Operation, valueIds: ReadonlyMap<string | null, ValueId>): Step[] {
  const { op, ok, end } = operation
  if ((op === 'get' && ok !== true) || (op === 'put' && ok === false)) return []
  const value = valueIds.get(operation.value) ?? otherValue
  const expected = valueIds.get(operation.expected) ?? otherValue
  const isRefused = op === 'cas' && ok === false
  const effect = op === 'put' ? `${value}` : `${expected} ${value}`
  const isRead = op === 'get' || isRefused
  return [
    { operation, op, value, expected, isRefused, end: ok === null ? null : end, effect, isRead },
  ]
}

interface Moment {
  readonly step: Step
  readonly isEnd: boolean
  readonly timeNs: number
}

/**
 * Sorts starts and ends by time. At equal times starts come first, because the operations may have
 * overlapped.
 */
function momentsOf(steps: readonly Step[]): Moment[] {
  const moments = steps.flatMap((step): Moment[] => [
    { step, isEnd: false, timeNs: step.operation.start },
    ...(step.end === null ? [] : [{ step, isEnd: true, timeNs: step.end }]),
  ])
  return moments.toSorted((a, b) => a.timeNs - b.timeNs || Number(a.isEnd) - Number(b.isEnd))
}
