/**
 * Runs the demo step by step. The screen gets a line for each result, and the log file gets every detail.
 */
import { appendFileSync } from 'node:fs'
import { describeError, isJangadaError } from '../../src/base/errors.ts'
import type { Clock } from '../../src/ports/clock.ts'

export interface StepOutcome {
  readonly name: string
  readonly ok: boolean
  readonly seconds: number
}

export interface StepsOptions {
  readonly clock: Clock
  readonly print: (text: string) => void
  /** Whether lines can be erased, see `showActivity`. */
  readonly isTerminal: boolean
  readonly logFile: string
  /** The number of steps of the whole demo. */
  readonly totalSteps: number
  /** Collects diagnostics for the log file after a failure, such as the logs of all machines. */
  readonly errorDetails: () => Promise<string>
}

const secondsWidth = 6
const indent = ' '.repeat(secondsWidth + 4)
const eraseLine = '\r\u001B[K'
/** An error on the screen has at most this many lines. The log file has the full text. */
const errorLinesMax = 12

/** Thrown after a failed step was reported, to end the demo. */
export class StepFailed extends Error {}

export class Steps {
  readonly #options: StepsOptions
  readonly #outcomes: StepOutcome[] = []
  readonly #startMs: number

  constructor(options: StepsOptions) {
    this.#options = options
    this.#startMs = options.clock.monotonicMs()
  }

  get outcomes(): readonly StepOutcome[] {
    return this.#outcomes
  }

  get allSucceeded(): boolean {
    return this.#outcomes.filter(({ ok }) => ok).length === this.#options.totalSteps
  }

  summary(): string {
    const succeeded = this.#outcomes.filter(({ ok }) => ok).length
    const seconds = Math.round(this.#elapsedMs() / 1000)
    return `${succeeded} of ${this.#options.totalSteps} steps succeeded in ${seconds} s.`
  }

  /**
   * Runs `work`, which prints its results. `purpose` says what the step does, as in `form a cluster`. If `work`
   * fails, reports the failure and throws `StepFailed`.
   */
  async run<T>(name: string, purpose: string, work: () => Promise<T>): Promise<T> {
    const { clock, errorDetails } = this.#options
    const startMs = clock.monotonicMs()
    const finish = (ok: boolean): void => {
      const seconds = Math.round(clock.monotonicMs() - startMs) / 1000
      this.#outcomes.push({ name, ok, seconds })
    }
    this.showActivity(purpose)
    try {
      const value = await work()
      finish(true)
      return value
    } catch (error) {
      finish(false)
      const hint = isJangadaError(error) && error.hint !== undefined ? `\n${error.hint}` : ''
      const lines = `Failed to ${purpose}: ${describeError(error)}${hint}`.split('\n')
      this.#show(lines.slice(0, errorLinesMax).join('\n'))
      this.logDetail([...lines, await errorDetails().catch(describeError)].join('\n'))
      throw new StepFailed()
    }
  }

  /** On a terminal, shows the current activity until the next result replaces it. */
  showActivity(purpose: string): void {
    this.logDetail(`… ${purpose}`)
    if (this.#options.isTerminal) this.#options.print(`${eraseLine}${indent}… ${purpose}`)
  }

  /** Prints a result with the time since the start of the demo. Further lines are indented. */
  showResult(text: string): void {
    this.#show(text)
    this.logDetail(text)
  }

  #show(text: string): void {
    const { print, isTerminal } = this.#options
    const seconds = (this.#elapsedMs() / 1000).toFixed(1).padStart(secondsWidth)
    const erase = isTerminal ? eraseLine : ''
    print(`${erase}${seconds} s  ${text.replaceAll('\n', `\n${indent}`)}\n`)
  }

  /** Writes a detail to the log file. */
  logDetail(text: string): void {
    const seconds = (this.#elapsedMs() / 1000).toFixed(1).padStart(secondsWidth)
    appendFileSync(this.#options.logFile, `${seconds} s  ${text}\n`)
  }

  #elapsedMs(): number {
    return this.#options.clock.monotonicMs() - this.#startMs
  }
}
