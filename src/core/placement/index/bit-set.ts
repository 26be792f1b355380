/**
 * A set of machines. Each machine is one bit, at its position in the order of machine ids, so that one
 * operation on a word compares 32 machines.
 */

export class BitSet {
  readonly words: Uint32Array

  constructor(size: number) {
    this.words = new Uint32Array((size + 31) >>> 5)
  }

  add(position: number): void {
    const word = position >>> 5
    this.words[word] = (this.words[word] as number) | (1 << (position & 31))
  }

  delete(position: number): void {
    const word = position >>> 5
    this.words[word] = (this.words[word] as number) & ~(1 << (position & 31))
  }

  has(position: number): boolean {
    return (((this.words[position >>> 5] as number) >>> (position & 31)) & 1) === 1
  }

  get isEmpty(): boolean {
    // A plain loop avoids the function call per word that `every` would make.
    for (const word of this.words) if (word !== 0) return false
    return true
  }

  /** The machines that are in both sets. Both sets must have the same size. */
  and(other: BitSet): BitSet {
    const both = new BitSet(this.words.length * 32)
    for (let word = 0; word < this.words.length; word += 1) {
      both.words[word] = (this.words[word] as number) & (other.words[word] as number)
    }
    return both
  }

  /** The machines that are in this set and not in the other. Both sets must have the same size. */
  without(other: BitSet): BitSet {
    const difference = new BitSet(this.words.length * 32)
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
        const position = word * 32 + 31 - Math.clz32(bits & -bits)
        if (accept(position)) return position
        bits &= bits - 1
      }
    }
    return -1
  }

  forEach(visit: (position: number) => void): void {
    for (let word = 0; word < this.words.length; word += 1) {
      for (let bits = this.words[word] as number; bits !== 0; bits &= bits - 1) {
        visit(word * 32 + 31 - Math.clz32(bits & -bits))
      }
    }
  }
}
