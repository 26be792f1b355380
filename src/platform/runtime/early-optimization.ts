/**
 * Makes V8 optimize functions sooner once a node is busy. With V8's defaults, a node that serves a few hundred requests
 * a second runs unoptimized code for minutes. A starting or idle node keeps the
 * defaults, because compiling would take a third of its processor time.
 */
import { setFlagsFromString } from 'node:v8'

const flags = [
  '--invocation-count-for-maglev=50',
  '--minimum-invocations-after-ic-update=50',
  '--invocation-count-for-turbofan=600',
]

/** A node that handles this many operations within one second is busy. */
export const busyOperationsPerSecond = 100

/** Invariant: the flags are set at most once, and stay set. */
export class EarlyOptimization {
  readonly #setFlag: (flag: string) => void
  #previousTotal: number | undefined
  #isOn = false

  constructor(setFlag: (flag: string) => void = setFlagsFromString) {
    this.#setFlag = setFlag
  }

  /** Call this once a second with a counter of the operations that the node has handled. */
  update(total: number): void {
    const operations = total - (this.#previousTotal ?? total)
    this.#previousTotal = total
    if (this.#isOn || operations < busyOperationsPerSecond) return
    this.#isOn = true
    for (const flag of flags) this.#setFlag(flag)
  }
}
