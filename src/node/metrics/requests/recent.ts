/**
 * The leader's view of the last minute of requests, for alerts, autoscalers and lists. It is not read from the history:
 * after the wall clock is set back, the history has old frames for the current time.
 */
import { findRow, type Frame, unmeasuredProxiesKey } from '../../../core/metrics/frame.ts'
import {
  addCounts,
  noRequests,
  type RequestCounts,
  type RequestSubject,
  rowNameOf,
} from '../../../base/network/requests.ts'
import { finestStepMs } from '../../../core/metrics/series.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { NewSha256 } from '../../../ports/digest.ts'
import { rowKeyOf } from '../recorder.ts'

const stepsMax = 6
/** Tolerates one missed frame. */
const ageMsMax = 2.5 * finestStepMs

export class RecentRequests {
  readonly #clock: Clock
  readonly #newSha256: NewSha256
  /** The rows of at most `stepsMax` frames, the newest last. */
  #steps: readonly Uint8Array[] = []
  #addedMs = -Infinity

  constructor({ clock, newSha256 }: { readonly clock: Clock; readonly newSha256: NewSha256 }) {
    this.#clock = clock
    this.#newSha256 = newSha256
  }

  get isCurrent(): boolean {
    return this.#clock.monotonicMs() - this.#addedMs <= ageMsMax
  }

  /** Whether one of the last `count` steps lacks the requests of a proxy. */
  isIncomplete(count: number): boolean {
    return this.#steps
      .slice(-count)
      .some((rows) => (findRow('requests', rows, unmeasuredProxiesKey)?.[0] ?? 0) > 0)
  }

  add({ rows }: Frame): void {
    this.#steps = this.isCurrent ? [...this.#steps, rows].slice(-stepsMax) : [rows]
    this.#addedMs = this.#clock.monotonicMs()
  }

  /** The rates in each step, the newest last. Empty if no proxy has been measured lately. */
  of(subject: RequestSubject): readonly RequestCounts[] {
    if (!this.isCurrent) return []
    const key = rowKeyOf(rowNameOf(subject), this.#newSha256)
    return this.#steps.map((rows) => addCounts(noRequests, findRow('requests', rows, key) ?? []))
  }
}
