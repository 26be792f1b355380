/** Helpers for sets of row numbers and for packs. A pack is a stored file (blob) with the results of several rows. */
import type { JobPackRecord, RowRanges } from '../records/schemas/job.ts'

/** `rows` may be in any order. */
export function toRanges(rows: Iterable<number>): RowRanges {
  const ranges: RowRanges = []
  for (const row of [...rows].toSorted((a, b) => a - b)) {
    const last = ranges.at(-1)
    if (last !== undefined && row <= last[1] + 1) last[1] = row
    else ranges.push([row, row])
  }
  return ranges
}

export function* rowsIn(ranges: RowRanges): Generator<number> {
  for (const [first, last] of ranges) for (let row = first; row <= last; row += 1) yield row
}

/**
 * The rows that the job skips in `round` (each rerun is a new round): those that are done, and those that have failed
 * in this round.
 */
export class FinishedRows {
  /** Indexed by row number: 1 for a finished row. */
  readonly #flags: Uint8Array

  constructor(total: number, round: number, packs: Iterable<JobPackRecord>) {
    this.#flags = new Uint8Array(total + 1)
    for (const pack of packs) {
      this.add(pack.done)
      if (pack.round === round) this.add(pack.failed)
    }
  }

  add(ranges: RowRanges): void {
    for (const [first, last] of ranges) this.#flags.fill(1, first, last + 1)
  }

  has(row: number): boolean {
    return this.#flags[row] === 1
  }

  /** The first unfinished row at or after `from`. Undefined if there is none. */
  nextUnfinished(from: number): number | undefined {
    const row = this.#flags.indexOf(0, from)
    return row < 0 ? undefined : row
  }
}

/**
 * Maps each row number to the pack that holds the row's result: an index into `packs`, or -1. A result from a later
 * round replaces an earlier failure.
 */
export function packOfEachRow(total: number, packs: readonly JobPackRecord[]): Int32Array {
  const packOf = new Int32Array(total + 1).fill(-1)
  for (const [index, pack] of [...packs.entries()].toSorted(([, a], [, b]) => a.round - b.round)) {
    for (const [first, last] of [...pack.failed, ...pack.done]) packOf.fill(index, first, last + 1)
  }
  return packOf
}

/** A pack of this size is never merged again. */
const largePackBytes = 128 * 1024
const smallPacksMax = 32

export const isSmallPack = ({ bytes }: JobPackRecord): boolean => bytes < largePackBytes

/**
 * Returns the first few of `smallPacks` to merge into the next pack, or none if there are not enough yet. A job stores
 * one pack of results per second. Without merging, a job that runs for a day would have 86,400 packs.
 */
export function packsToMerge(smallPacks: readonly JobPackRecord[]): readonly JobPackRecord[] {
  let bytes = 0
  for (const [at, pack] of smallPacks.entries()) {
    bytes += pack.bytes
    if (at + 1 >= smallPacksMax || bytes >= 2 * largePackBytes) return smallPacks.slice(0, at + 1)
  }
  return []
}
