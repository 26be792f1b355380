/** Collects the transaction that a step of a job builds, and the time of the next step. */
import type { Compare, Operation } from '../../../../core/store/types.ts'

/** A step adds no more work to a transaction that has this many operations or bytes. */
const stepLimits = { operations: 256, bytes: 512 * 1024 }

export class Step {
  readonly compare: Compare[] = []
  readonly operations: Operation[] = []
  #bytes = 0
  #nextMs = Infinity

  /** The monotonic time of the next step. */
  get nextMs(): number {
    return this.#nextMs
  }

  /** Asks for another step at this time or earlier. */
  repeatAt(monotonicMs: number): void {
    this.#nextMs = Math.min(this.#nextMs, monotonicMs)
  }

  get isFull(): boolean {
    return this.operations.length >= stepLimits.operations || this.#bytes >= stepLimits.bytes
  }

  writes(key: string): boolean {
    return this.operations.some((each) => each.kind === 'put' && each.key === key)
  }

  add(operation: Operation): void {
    this.operations.push(operation)
    if (operation.kind === 'put') this.#bytes += operation.value.length
  }
}
