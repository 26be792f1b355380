/**
 * A set of machines. Each machine is one bit, at its position in the order of machine ids, so that one
 * operation on a word compares 32 machines.
 */

export const wordBits = 32
export const wordOf = (position: number): number => position >>> 5
export const wordsFor = (size: number): number => wordOf(size + wordBits - 1)
/** The index of the lowest bit that is set. `bits` must not be 0. */
export const lowestBit = (bits: number): number => 31 - Math.clz32(bits & -bits)

/** Only the non-zero words of a set, with their indexes. This form saves space for a set of few machines. */
export type SparseBitSet = readonly { readonly word: number; readonly bits: number }[]

/** `positions` must be in ascending order. */
export function sparseBitSetOf(positions: readonly number[]): SparseBitSet {
  const words: { readonly word: number; bits: number }[] = []
  for (const position of positions) {
    const last = words.at(-1)
    if (last?.word === wordOf(position)) last.bits |= 1 << (position & 31)
    else words.push({ word: wordOf(position), bits: 1 << (position & 31) })
  }
  return words
}

export class BitSet {
  /** A plain array, because a search creates many sets, and each typed array costs a call of `malloc`. */
  readonly words: number[]

  private constructor(words: number[]) {
    this.words = words
  }

  /** An empty set for the positions below `size`. */
  static empty(size: number): BitSet {
    const words: number[] = []
    for (let word = wordsFor(size); word > 0; word -= 1) words.push(0)
    return new BitSet(words)
  }

  copy(): BitSet {
    return new BitSet(this.words.slice())
  }

  add(position: number): void {
    const word = wordOf(position)
    this.words[word] = (this.words[word] as number) | (1 << (position & 31))
  }

  delete(position: number): void {
    const word = wordOf(position)
    this.words[word] = (this.words[word] as number) & ~(1 << (position & 31))
  }

  addAll(other: SparseBitSet): void {
    for (const { word, bits } of other) this.words[word] = (this.words[word] as number) | bits
  }

  deleteAll(other: SparseBitSet): void {
    for (const { word, bits } of other) this.words[word] = (this.words[word] as number) & ~bits
  }

  has(position: number): boolean {
    return (((this.words[wordOf(position)] as number) >>> (position & 31)) & 1) === 1
  }

  get isEmpty(): boolean {
    // A plain loop avoids the function call per word that `every` would make.
    for (const word of this.words) if (word !== 0) return false
    return true
  }

  /** The machines that are in both sets. Both sets must have the same size. */
  and(other: BitSet): BitSet {
    const both = this.copy()
    for (let word = 0; word < this.words.length; word += 1) {
      both.words[word] = (this.words[word] as number) & (other.words[word] as number)
    }
    return both
  }

  /** The machines that are in this set and not in the other. Both sets must have the same size. */
  without(other: BitSet): BitSet {
    const difference = this.copy()
    for (let word = 0; word < this.words.length; word += 1) {
      difference.words[word] = (this.words[word] as number) & ~(other.words[word] as number)
    }
    return difference
  }

  /** The number of machines that are in both sets. */
  countWith(other: BitSet): number {
    let count = 0
    for (let word = 0; word < this.words.length; word += 1) {
      let bits = (this.words[word] as number) & (other.words[word] as number)
      for (; bits !== 0; bits &= bits - 1) count += 1
    }
    return count
  }

  /**
   * The lowest position that is in both sets and for which `accept` returns true; -1 if there is none.
   * `accept` must not change either set.
   */
  firstWith(other: BitSet | undefined, accept: (position: number) => boolean): number {
    for (let word = 0; word < this.words.length; word += 1) {
      let bits = this.words[word] as number
      if (other !== undefined) bits &= other.words[word] as number
      while (bits !== 0) {
        const position = word * wordBits + lowestBit(bits)
        if (accept(position)) return position
        bits &= bits - 1
      }
    }
    return -1
  }

  /** In ascending order. */
  positions(): number[] {
    const found: number[] = []
    for (let word = 0; word < this.words.length; word += 1) {
      for (let bits = this.words[word] as number; bits !== 0; bits &= bits - 1) {
        found.push(word * wordBits + lowestBit(bits))
      }
    }
    return found
  }
}
