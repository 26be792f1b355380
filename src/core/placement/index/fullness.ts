/**
 * How much capacity is reserved on each machine, for `Strategy=pack`. Machines are identified by their position in
 * `MachineTable`.
 *
 * A machine's *share* is the fraction of its capacity that is reserved. Invariant: for each word of a `BitSet` (32
 * machines), `#shareBounds` has an upper bound for the shares of those machines.
 */
import type { Capacity } from '../../../base/units/resources.ts'
import { reservedShareOf } from '../ranking.ts'
import type { MachineState } from '../scheduler-view.ts'
import { type BitSet, lowestBit, wordBits, wordOf, wordsFor } from './bit-set.ts'

export class Fullness {
  /** The result of `reservedShareOf`, or -1 for a machine that is not ready. */
  readonly #shares: Float64Array
  readonly #shareBounds: Float64Array
  readonly #memoryBytesLeft: Float64Array
  readonly #nanoCpusLeft: Float64Array

  constructor(size: number) {
    this.#shares = new Float64Array(size)
    this.#shareBounds = new Float64Array(wordsFor(size))
    this.#memoryBytesLeft = new Float64Array(size)
    this.#nanoCpusLeft = new Float64Array(size)
  }

  update(state: MachineState): void {
    const { position, reserved, machine } = state
    const share = machine.status === 'ready' ? reservedShareOf(state) : -1
    const word = wordOf(position)
    this.#shares[position] = share
    this.#shareBounds[word] = Math.max(this.#shareBounds[word] as number, share)
    this.#memoryBytesLeft[position] = machine.capacity.memoryBytes - reserved.memoryBytes
    this.#nanoCpusLeft[position] = machine.capacity.nanoCpus - reserved.nanoCpus
  }

  /**
   * Calls `accept` for the ready machines in `among` that have the `requested` capacity left, in the order of their
   * positions. Skips a machine if its share is lower than that of the last accepted machine. `isFuller` is true if the
   * machine's share is higher than that of the last accepted machine.
   */
  visitFullest(
    among: BitSet,
    requested: Capacity,
    accept: (position: number, isFuller: boolean) => boolean,
  ): void {
    const { memoryBytes, nanoCpus } = requested
    let bestShare = 0
    for (let word = 0; word < among.words.length; word += 1) {
      if ((this.#shareBounds[word] as number) < bestShare) continue
      for (let bits = among.words[word] as number; bits !== 0; bits &= bits - 1) {
        const position = word * wordBits + lowestBit(bits)
        const share = this.#shares[position] as number
        if (share < bestShare) continue
        if (memoryBytes > (this.#memoryBytesLeft[position] as number)) continue
        if (nanoCpus > (this.#nanoCpusLeft[position] as number)) continue
        if (accept(position, share > bestShare)) bestShare = share
      }
    }
  }
}
