/**
 * Collects the backlog (the lines printed before the request) from all sources of one log request, so that the lines
 * can be merged by time.
 */
import { lastItems } from '../../base/logs/output-lines.ts'
import type { Clock, Timer } from '../../ports/clock.ts'
import type { Backlog, Emit } from './log-source.ts'

/** The held lines are released when all sources have been quiet for this long. */
const quietMs = 400
/** The longest time for which lines are held back while other sources are still reading. */
const heldMsMax = 2000

export interface SourceBacklog extends Backlog {
  readonly unit: string
  /**
   * True if the lines are from a machine where the unit is placed now. Lines from other machines are older, and are
   * shown only to fill up the requested number of lines.
   */
  readonly isCurrent: boolean
  readonly emit: Emit
}

export class BacklogCollector {
  readonly #clock: Clock
  readonly #tail: number
  /** Keyed by unit: the number of lines that were passed on. */
  readonly #counts = new Map<string, number>()
  /** Undefined after `release`. */
  #held: SourceBacklog[] | undefined = []
  readonly #released = Promise.withResolvers<void>()
  #timer: Timer | undefined
  /** When the first lines were held, on the monotonic clock. */
  #heldSinceMs: number | undefined

  constructor(clock: Clock, tail: number) {
    this.#clock = clock
    this.#tail = tail
  }

  /** Resolves when the lines that are held now have been passed on. */
  get released(): Promise<void> {
    return this.#released.promise
  }

  /** Holds the lines back, or passes them on immediately if `release` was already called. */
  add(backlog: SourceBacklog): void {
    if (this.#held === undefined) return this.#passOn(backlog)
    this.#held.push(backlog)
    this.#restartTimer()
  }

  /** Extends the wait, because a source is still reading. */
  onProgress(): void {
    if (this.#timer !== undefined) this.#restartTimer()
  }

  release(): void {
    const lastMs = ({ lines }: Backlog): number => lines.at(-1)?.atMs ?? 0
    const held = this.#held?.toSorted(
      (a, b) => Number(b.isCurrent) - Number(a.isCurrent) || lastMs(b) - lastMs(a),
    )
    this.#held = undefined
    this.#timer?.cancel()
    this.#timer = undefined
    for (const backlog of held ?? []) this.#passOn(backlog)
    this.#released.resolve()
  }

  #restartTimer(): void {
    this.#timer?.cancel()
    const nowMs = this.#clock.monotonicMs()
    this.#heldSinceMs ??= nowMs
    const delayMs = Math.min(quietMs, this.#heldSinceMs + heldMsMax - nowMs)
    this.#timer = this.#clock.after(delayMs, () => this.release())
  }

  #passOn({ unit, isCurrent, lines, notices, emit }: SourceBacklog): void {
    const count = this.#counts.get(unit) ?? 0
    if (!isCurrent && count >= this.#tail) return
    const shown = isCurrent ? lines : lastItems(lines, this.#tail - count)
    this.#counts.set(unit, count + shown.length)
    // Ignore backpressure: the lines are already in memory, so waiting would save nothing.
    void emit([...shown, ...notices])
  }
}
