/**
 * The events of a simulation in order, with their times. The timeline is printed when a seed fails. Its hash
 * shows whether two runs of one seed were the same.
 */
import { createHash } from 'node:crypto'

/** If there are more lines, the oldest are dropped. */
const linesMax = 20_000

export class Timeline {
  readonly #nowMs: () => number
  readonly #hash = createHash('sha256')
  readonly #onLine: (line: string) => void
  #lines: string[] = []

  constructor(nowMs: () => number, onLine: (line: string) => void = () => undefined) {
    this.#nowMs = nowMs
    this.#onLine = onLine
  }

  /** `who` is a machine or another actor, such as `network` or `client 2`. */
  addLine(who: string, what: string): void {
    const line = `${this.#nowMs().toFixed(3).padStart(12)}  ${who.padEnd(9)} ${what}`
    this.addToHash(line)
    this.#lines.push(line)
    if (this.#lines.length > linesMax) this.#lines = this.#lines.slice(linesMax / 2)
    this.#onLine(line)
  }

  /** Adds `text` to the hash without showing it. */
  addToHash(text: string): void {
    this.#hash.update(text).update('\n')
  }

  /** The last `count` lines, oldest first. */
  tail(count: number): readonly string[] {
    return this.#lines.slice(-count)
  }

  /** The hash of all lines and texts so far. */
  hashHex(): string {
    return this.#hash.copy().digest('hex')
  }
}
