/**
 * A member's in-memory store for copies of the last log lines of other machines' containers. There is one copy for each
 * *run* (a container of a unit, or its journal). The copies stay compressed, and never enter the Raft log:
 * `docs/decisions/monitoring.md`.
 */
import { deflateRawSync, inflateRawSync } from 'node:zlib'
import { fromUtf8, utf8 } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import type { OutputLine } from '../../base/logs/output-lines.ts'
import { cutText } from '../../base/text/text.ts'
import {
  checkLines,
  copiedLinesMax,
  copyBytesMax,
  type CopyEntry,
  type CopyKey,
  type RunCopy,
} from './messages.ts'

/** Longer lines are truncated in a copy. */
const copiedLineLengthMax = 2000
/**
 * The runs kept for each unit and machine: the current run and the previous run. The previous run's output may show why
 * the unit was restarted.
 */
const runsMax = 2
/** How long copies are still accepted after a unit was taken off its machine. It exceeds the default stop timeout. */
const stoppingMsMax = 120_000
/** The memory that a copy uses in addition to its `bytes`. */
const overheadBytes = 600
const storeLimits = { totalBytes: 192 * 1024 * 1024, bytesPerMachine: 16 * 1024 * 1024 }
/** The maximum number of copies in one response. */
const listedMax = 4000

export function encodeCopy(lines: readonly OutputLine[]): Uint8Array {
  const cut = lines.map((line) => ({ ...line, text: cutText(line.text, copiedLineLengthMax) }))
  // Copy the result: zlib returns a view of a 16 KiB buffer, which would otherwise stay in memory.
  return new Uint8Array(deflateRawSync(utf8(JSON.stringify(cut))))
}

/** The bytes are untrusted, because they may come from a worker. Throws JGD_BAD_REQUEST if they are invalid. */
export function decodeCopy(bytes: unknown): readonly OutputLine[] {
  try {
    const json = inflateRawSync(bytes as Uint8Array, { maxOutputLength: copyBytesMax })
    const lines = checkLines(JSON.parse(fromUtf8(json)))
    // Drop lines that contain a newline. A worker could use one to print a line that seems to come from another unit.
    return lines.slice(-copiedLinesMax).filter(({ text }) => !text.includes('\n'))
  } catch (cause) {
    throw new JangadaError('JGD_BAD_REQUEST', 'the copy of the output is damaged', { cause })
  }
}

interface StoredCopy extends RunCopy {
  readonly machine: string
  /** The monotonic time of the first `putAfterPlacement` for this run, after its unit was taken off the machine. */
  readonly unplacedSinceMs?: number
}

interface MachineCopies {
  /** The copy that was stored longest ago comes first. */
  readonly copies: Set<StoredCopy>
  /** Invariant: the total size of `copies`, and above 0. */
  bytes: number
}

export const sizeOfCopy = ({ bytes }: RunCopy): number => bytes.length + overheadBytes

export class CopyStore {
  readonly #limits: typeof storeLimits
  /**
   * Keyed by unit, then by machine, the oldest run first. Invariant: has the same copies as `#byMachine`, and no
   * empty map or list.
   */
  readonly #byUnit = new Map<string, Map<string, StoredCopy[]>>()
  readonly #byMachine = new Map<string, MachineCopies>()
  #bytes = 0

  constructor(limits = storeLimits) {
    this.#limits = limits
  }

  get bytes(): number {
    return this.#bytes
  }

  /** The machines from which this store has copies. */
  get machines(): readonly string[] {
    return [...this.#byMachine.keys()]
  }

  /** All copies that came from the machine. The runs of each unit are listed oldest first. */
  of(machine: string): readonly RunCopy[] {
    const units = new Set(
      this.#byMachine
        .get(machine)
        ?.copies.values()
        .map(({ unit }) => unit),
    )
    return [...units].flatMap((unit) => this.#runsOf(machine, unit))
  }

  /**
   * Like `put`, for a unit that is not placed on the machine any more. Its container may still print while it stops.
   * Returns false if the run is unknown, or if the first call for this run was more than `stoppingMsMax` ago.
   */
  putAfterPlacement(machine: string, copy: RunCopy, nowMs: number): boolean {
    const known = this.#runsOf(machine, copy.unit).find(({ run }) => run === copy.run)
    const unplacedSinceMs = known?.unplacedSinceMs ?? nowMs
    if (known === undefined || nowMs - unplacedSinceMs > stoppingMsMax) return false
    return this.put(machine, { ...known, lastUs: copy.lastUs, bytes: copy.bytes }, unplacedSinceMs)
  }

  /** Replaces the copy of the same run. To free space, the machine with the most bytes loses its oldest copies. */
  put(
    machine: string,
    { unit, run, generation, lastUs, bytes }: RunCopy,
    unplacedSinceMs?: number,
  ): true {
    const before = this.#runsOf(machine, unit)
    const same = before.find((each) => each.run === run)
    // Do not overwrite a copy with an empty one. An agent that restarts sends empty copies before it has read its
    // containers.
    if (same !== undefined && lastUs === 0) return true
    if (same !== undefined) this.#remove(same)
    // Copy `bytes`: it is a view of the whole received message, which would otherwise stay in memory.
    const fields = { machine, unit, run, lastUs, bytes: new Uint8Array(bytes) }
    const copy = {
      ...fields,
      ...(generation !== undefined && { generation }),
      ...(unplacedSinceMs !== undefined && { unplacedSinceMs }),
    }
    const runs = same ? before.with(before.indexOf(same), copy) : [...before, copy]
    this.#byUnit.set(unit, (this.#byUnit.get(unit) ?? new Map()).set(machine, runs))
    const own = this.#byMachine.get(machine) ?? { copies: new Set(), bytes: 0 }
    this.#byMachine.set(machine, own)
    own.copies.add(copy)
    own.bytes += sizeOfCopy(copy)
    this.#bytes += sizeOfCopy(copy)
    if (runs.length > runsMax) this.#remove(runs[0] as StoredCopy)
    while (own.bytes > this.#limits.bytesPerMachine) this.#removeOldest(own)
    while (this.#bytes > this.#limits.totalBytes) {
      this.#removeOldest(this.#byMachine.values().reduce((a, b) => (b.bytes > a.bytes ? b : a)))
    }
    return true
  }

  delete({ machine, unit, run }: CopyKey): void {
    const copy = this.#runsOf(machine, unit).find((each) => each.run === run)
    if (copy !== undefined) this.#remove(copy)
  }

  list(units: readonly string[]): CopyEntry[] {
    return units
      .values()
      .flatMap((unit) => this.#byUnit.get(unit)?.values() ?? [])
      .flatMap((runs) => runs.map(({ bytes: _bytes, unplacedSinceMs: _since, ...entry }) => entry))
      .take(listedMax)
      .toArray()
  }

  /** Throws JGD_NOT_FOUND. */
  read({ machine, unit, run }: CopyKey): Uint8Array {
    const copy = this.#runsOf(machine, unit).find((each) => each.run === run)
    if (copy !== undefined) return copy.bytes
    throw new JangadaError('JGD_NOT_FOUND', `this member has no copy of that run of ${unit}`)
  }

  #runsOf(machine: string, unit: string): readonly StoredCopy[] {
    return this.#byUnit.get(unit)?.get(machine) ?? []
  }

  #removeOldest({ copies: [oldest] }: MachineCopies): void {
    this.#remove(oldest as StoredCopy)
  }

  #remove(copy: StoredCopy): void {
    const { machine, unit } = copy
    const others = this.#runsOf(machine, unit).filter((each) => each !== copy)
    const machines = this.#byUnit.get(unit)
    if (others.length > 0) machines?.set(machine, others)
    else machines?.delete(machine)
    if (machines?.size === 0) this.#byUnit.delete(unit)
    const own = this.#byMachine.get(machine) as MachineCopies
    own.copies.delete(copy)
    own.bytes -= sizeOfCopy(copy)
    if (own.bytes === 0) this.#byMachine.delete(machine)
    this.#bytes -= sizeOfCopy(copy)
  }
}
