/** Remembers the sets whose copies do not fit this machine's pool. */
import { replaceStandbyAfterMs } from '../../core/volumes/standbys.ts'
import type { VolumeContext } from './context.ts'

/** A machine that was replaced is not chosen again for this long. */
const rememberMs = 600_000
const pauseMsMax = 300_000

interface Lack {
  /** The first and the last round that found no room, on the monotonic clock. No round has succeeded since. */
  readonly firstMs: number
  readonly lastMs: number
  readonly hasCopy: boolean
}

export class LackOfRoom {
  readonly #context: VolumeContext
  readonly #bySet = new Map<string, Lack>()

  constructor(context: VolumeContext) {
    this.#context = context
  }

  add(set: string, hasCopy: boolean): void {
    const lastMs = this.#context.clock.monotonicMs()
    this.#bySet.set(set, { firstMs: this.#bySet.get(set)?.firstMs ?? lastMs, lastMs, hasCopy })
  }

  delete(set: string): void {
    this.#bySet.delete(set)
  }

  /** Each round fetches the part that fits again, so the pauses double. */
  pauseMsOf(set: string): number {
    const { firstMs = 0, lastMs = 0 } = this.#bySet.get(set) ?? {}
    return Math.min(lastMs - firstMs, pauseMsMax)
  }

  /** The sets that need another machine. An existing copy gets time, because deleted snapshots free their space late. */
  report(): string[] {
    const { plans, machineId, clock } = this.#context
    for (const [set, { lastMs }] of this.#bySet) {
      const isStandby = plans.sets.get(set)?.value.standbys.includes(machineId) === true
      if (!isStandby && clock.monotonicMs() - lastMs > rememberMs) this.#bySet.delete(set)
    }
    return [...this.#bySet].flatMap(([set, { firstMs, lastMs, hasCopy }]) =>
      hasCopy && lastMs - firstMs < replaceStandbyAfterMs ? [] : set,
    )
  }
}
