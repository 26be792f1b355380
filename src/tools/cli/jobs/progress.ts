/** Shows the progress of a job on one line. A job runs its container once for each row of its parameter table. */
import { escapeControlCharacters } from '../../../base/text/control-characters.ts'
import type { Colour } from '../colour.ts'
import type { GlobalArguments } from '../command.ts'
import { durationText } from '../format.ts'
import type { JobSummary } from '../generated/api.ts'
import { despiteOutage } from '../node-client.ts'
import type { CommandEnvironment, Line } from '../output-filter.ts'
import { pollMs } from '../unit-changes/options.ts'

/** The minimum interval between progress lines when the output cannot be overwritten, as in a CI log. */
const plainLineEveryMs = 10_000
const columnsDefault = 80

export const stateText = ({ state, isBlocked, isStopping }: JobSummary): string => {
  if (isStopping) return 'stopping'
  if (isBlocked) return 'blocked'
  return state
}

export const stateColour = ({ state, isBlocked }: JobSummary): Colour | undefined => {
  if (state === 'failed' || isBlocked) return 'red'
  if (state === 'stopped') return 'yellow'
  return undefined
}

/**
 * For example `12.5/s`, or `3.0/min` for slow rows. Empty while the rate is unknown, and for a job with a single row.
 */
export function rateText({ rowsPerSecond: rate, total }: JobSummary): string {
  if (rate === null || total === 1) return ''
  const [count, unit] =
    rate >= 1 ? [rate, 's'] : rate >= 1 / 60 ? [rate * 60, 'min'] : [rate * 3600, 'h']
  return `${count.toFixed(count < 100 ? 1 : 0)}/${unit}`
}

/** For example `12.5/s, 8 running, 420 of 1000 done, 3 failed, 46s left`. */
export function progressText(job: JobSummary): string {
  const { state, total, done, failed, running, waiting, interruptions, leftMs } = job
  const isRunning = state === 'running'
  return [
    isRunning && stateText(job) !== state ? stateText(job) : '',
    rateText(job),
    isRunning ? `${running} running` : '',
    waiting > 0 ? `${waiting} waiting` : '',
    `${done} of ${total} done`,
    `${failed} failed`,
    leftMs === null ? '' : `${durationText(leftMs)} left`,
    interruptions > 0 && !isRunning ? `${interruptions} interrupted` : '',
  ]
    .filter((part) => part !== '')
    .join(', ')
}

/** A line on standard error. On a terminal, each text replaces the previous one. */
export class ProgressLine {
  readonly #environment: CommandEnvironment
  /** The text that was last shown. On a terminal, it is reset to empty when the line is cleared. */
  #text = ''
  #printedMs = -Infinity

  constructor(environment: CommandEnvironment) {
    this.#environment = environment
  }

  get #canOverwriteLine(): boolean {
    const { isErrorTty, colourVariables } = this.#environment
    return isErrorTty && colourVariables.TERM !== 'dumb'
  }

  show(text: string): void {
    const { stderr, unfiltered, monotonicMs, isOutputTty, terminal, names } = this.#environment
    if (text === this.#text) return
    if (this.#canOverwriteLine) {
      // Truncate the text to the terminal's width. If it wrapped, the carriage return could overwrite only its last
      // part.
      const width = ((isOutputTty && terminal.size().columns) || columnsDefault) - 1
      const shown = escapeControlCharacters(names.shown(text)).slice(0, width)
      if (shown !== this.#text) unfiltered.stderr(`\r${shown.padEnd(this.#text.length)}`)
      this.#text = shown
    } else if (monotonicMs() >= this.#printedMs + plainLineEveryMs) {
      stderr(`${text}\n`)
      this.#text = text
      this.#printedMs = monotonicMs()
    }
  }

  /** Prints permanent lines, which the next progress text does not overwrite. */
  print(lines: readonly Line[]): void {
    this.clear()
    this.#environment.stderr(lines)
  }

  clear(): void {
    if (!this.#canOverwriteLine || this.#text === '') return
    this.#environment.unfiltered.stderr(`\r${' '.repeat(this.#text.length)}\r`)
    this.#text = ''
  }
}

/** Follows work that the cluster does by itself, until `progressOf` has no text for it. Rejects after Ctrl-C. */
export async function followWork<T>(
  args: GlobalArguments,
  read: () => Promise<T>,
  progressOf: (work: T) => string | undefined,
): Promise<T> {
  const line = new ProgressLine(args.environment)
  try {
    for (; ; await args.environment.sleep(pollMs)) {
      const work = await despiteOutage(args, read)
      const text = progressOf(work)
      if (text === undefined) return work
      if (!args.json) line.show(text)
    }
  } finally {
    line.clear()
  }
}
