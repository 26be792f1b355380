/**
 * Selects lines by time and by text. Any user who may read logs can supply a regular expression, and it is matched on
 * the thread that also runs Raft. JavaScript's own engine can take years for one line, so RE2 is used. RE2's worst-case
 * time is proportional to the expression's size multiplied by the line's length.
 */
import { describeError, JangadaError } from '../../base/errors.ts'
import type { OutputLine } from '../../base/logs/output-lines.ts'
import type { Clock } from '../../ports/clock.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import type { LineFilter } from './messages.ts'

/**
 * The maximum size of a compiled expression, in RE2 instructions. Each character of an expression takes about one, and
 * `x{50}` takes 50.
 */
const programSizeMax = 200
/**
 * Limits the number of instructions multiplied by the number of characters searched in one line. At this limit, the
 * worst expressions take 30 ms.
 */
const stepsPerLineMax = 400_000
/**
 * An expression may have at most this many character ranges with a non-ASCII upper bound. With `(?i)`, each range can
 * take 4 ms to compile.
 */
const wideRangesMax = 4

export type SelectLines = (lines: readonly OutputLine[]) => Promise<readonly OutputLine[]>

/**
 * The returned function yields to the event loop regularly while it searches. Rejects with JGD_BAD_REQUEST if `grep` is
 * not accepted.
 */
export async function compileFilter(filter: LineFilter, clock: Clock): Promise<SelectLines> {
  const { sinceUs = 0, untilUs = Infinity, grep } = filter
  const isInTimeRange = ({ timeUs }: OutputLine): boolean => timeUs >= sinceUs && timeUs <= untilUs
  if (grep === undefined) return async (lines) => lines.filter(isInTimeRange)
  const matches = await compileGrep(grep)
  return async (lines) => {
    const slices = new TimeSlices(clock)
    const selected: OutputLine[] = []
    // Yield first. Many readers may get lines in the same turn of the event loop, and their searches would add up.
    await slices.yieldToEventLoop()
    for (const line of lines) {
      if (isInTimeRange(line) && matches(line.text)) selected.push(line)
      if (slices.isSliceOver) await slices.yieldToEventLoop()
    }
    return selected
  }
}

/** Caches the last expression, because a request needs the same expression for each of its units. */
let lastCompiled: { readonly grep: string; readonly matches: (text: string) => boolean } | undefined

async function compileGrep(grep: string): Promise<(text: string) => boolean> {
  if (!/[\\.+*?()|[\]{}^$]/.test(grep)) return (text) => text.includes(grep)
  const { RE2JS } = await import('re2js')
  if (lastCompiled?.grep === grep) return lastCompiled.matches
  if ((grep.match(/-(?:\\x\{|\P{ASCII})/gu)?.length ?? 0) > wideRangesMax) throw tooComplexError()
  let expression: ReturnType<typeof RE2JS.compile>
  try {
    expression = RE2JS.compile(grep)
  } catch (error) {
    throw new JangadaError('JGD_BAD_REQUEST', `grep: ${describeError(error)}`, {
      hint: "use RE2's syntax, which has no backreferences and no lookaround",
    })
  }
  if (expression.programSize() > programSizeMax) throw tooComplexError()
  const searchedLength = Math.floor(stepsPerLineMax / expression.programSize())
  lastCompiled = { grep, matches: (text) => expression.test(text.slice(0, searchedLength)) }
  return lastCompiled.matches
}

const tooComplexError = (): JangadaError =>
  new JangadaError('JGD_BAD_REQUEST', 'grep: the regular expression is too complex', {
    hint: 'use a simpler one, and pipe the output to grep',
  })
