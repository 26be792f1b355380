/**
 * Members keep copies of the last log lines of containers on other machines. This file finds and reads these copies. A
 * *holder* is a member that keeps copies, and a *run* is one container of a unit, or its journal.
 */
import { isJangadaError } from '../../base/errors.ts'
import type { OutputLine } from '../../base/logs/output-lines.ts'
import { type Clock, waitAtMost } from '../../ports/clock.ts'
import type { CopyEntry, LogAccess } from './messages.ts'

/** After one member has listed a copy, the other members get this long to list a newer one. */
const otherHoldersMs = 100

export interface CopiedRun {
  readonly run: string
  readonly lines: readonly OutputLine[]
}

interface HeldCopy extends CopyEntry {
  readonly holder: string
}

export class CopyFinder {
  #done = Promise.resolve()
  readonly #logs: LogAccess
  readonly #clock: Clock
  /**
   * Keyed by `machine/unit`: the copies that are listed so far, and a promise that resolves when the first copy is
   * listed.
   */
  readonly #found = new Map<string, { copies: HeldCopy[]; first: PromiseWithResolvers<void> }>()

  constructor({ logs, clock }: { readonly logs: LogAccess; readonly clock: Clock }) {
    this.#logs = logs
    this.#clock = clock
  }

  /** After `start`, resolves when each member has answered or failed. */
  get done(): Promise<void> {
    return this.#done
  }

  /** Starts asking the members for their lists of copies. `onListed` gets the response of each member. */
  start(
    units: readonly string[],
    onListed: (entries: readonly CopyEntry[]) => void = () => undefined,
  ): void {
    const logs = this.#logs
    const ask = async (holder: string): Promise<void> => {
      const entries = (await logs.listCopies(holder, units).catch(ignoreJangadaError)) ?? []
      for (const entry of entries) {
        const { copies, first } = this.#foundFor(entry.machine, entry.unit)
        copies.push({ ...entry, holder })
        first.resolve()
      }
      onListed(entries)
    }
    this.#done = Promise.all(logs.holders().map(ask)).then(() => undefined)
  }

  /** Reads the unit's wanted runs on `machine`, oldest run first. Uses the newest copy of each run. */
  async read(
    machine: string,
    unit: string,
    isWanted: (entry: CopyEntry) => boolean,
  ): Promise<readonly CopiedRun[]> {
    const { copies, first } = this.#foundFor(machine, unit)
    await Promise.race([this.done, first.promise])
    await waitAtMost(this.#clock, otherHoldersMs, this.done)
    const runs = new Map<string, CopiedRun>()
    for (const { holder, run } of copies.filter(isWanted).toSorted((a, b) => b.lastUs - a.lastUs)) {
      if (runs.has(run)) continue
      const lines = await this.#logs
        .readCopy(holder, { machine, unit, run })
        .catch(ignoreJangadaError)
      if (lines !== undefined) runs.set(run, { run, lines })
    }
    // Each holder lists its runs oldest first, so `copies` gives the order of the result.
    return [...new Set(copies.map(({ run }) => run))].flatMap((run) => runs.get(run) ?? [])
  }

  #foundFor(machine: string, unit: string) {
    const key = `${machine}/${unit}`
    const found = this.#found.get(key) ?? { copies: [], first: Promise.withResolvers<void>() }
    this.#found.set(key, found)
    return found
  }
}

/**
 * A member that fails is treated like one without copies. Anything other than a `JangadaError` is a bug, and is
 * rethrown.
 */
function ignoreJangadaError(error: unknown): undefined {
  if (!isJangadaError(error)) throw error
  return undefined
}
