/** Helpers that define yargs options, and the options for table output. */

const unitsMs: Readonly<Record<string, number>> = {
  s: 1000,
  m: 60_000,
  min: 60_000,
  h: 3_600_000,
  d: 86_400_000,
}

/**
 * yargs collects repeated options in an array. The last value wins, so that an option on the command line overrides
 * the same option in a shell alias.
 */
export const lastOf = <T>(value: T | readonly T[]): T =>
  (Array.isArray(value) ? value.at(-1) : value) as T

/** The last value of a string option. Throws for `--no-NAME`, for which yargs passes false. */
function lastText(value: unknown): string {
  const last = lastOf(value)
  if (typeof last === 'string') return last
  throw new Error('an option that needs a value cannot begin with --no-')
}

/** An option with a value. */
export const text = (describe: string) =>
  ({ type: 'string', requiresArg: true, describe, coerce: lastText }) as const

/**
 * The kinds of values that a shell can complete. Completion infers the kind from argument names such as `unit`,
 * `machine` and `file` (`completion/definitions.ts`). An option or positional argument with another name declares its
 * kinds with `completes`.
 */
export type ValueKind =
  | 'units'
  | 'machines'
  | 'pending-machines'
  | 'projects'
  | 'jobs'
  | 'schedules'
  | 'services'
  | 'contexts'
  | 'files'
  | 'directories'

export const completes = (...kinds: readonly ValueKind[]) => ({ completes: kinds })

/** A required positional argument: `<name>`. */
export const word = (describe: string) =>
  ({ type: 'string', demandOption: true, describe }) as const

/** One or more positional arguments: `<names..>`. */
export const words = (describe: string) => ({ ...word(describe), array: true }) as const

/** Any number of positional arguments: `[names..]`. */
export const optionalWords = (describe: string) =>
  ({ type: 'string', array: true, default: [], describe }) as const

/** An option that may be repeated. */
export const repeatableText = (describe: string) =>
  ({ type: 'array', string: true, requiresArg: true, describe }) as const

/** An option with one of several values. */
export const choice = <T extends string>(describe: string, choices: readonly T[]) =>
  ({ type: 'string', requiresArg: true, describe, choices, coerce: lastOf<T> }) as const

/** An option with a whole number from `min` to `max`. */
export const wholeNumber = (describe: string, min = 1, max = Number.MAX_SAFE_INTEGER) =>
  ({
    type: 'string',
    requiresArg: true,
    describe,
    coerce: (value: string | number): number => {
      // `Number` would read an empty text as 0.
      const number = Number(String(lastOf(value)).trim() || Number.NaN)
      if (Number.isSafeInteger(number) && number >= min && number <= max) return number
      const range = max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`
      throw new Error(`"${value}" is not a whole number ${range}`)
    },
  }) as const

/** An option with a duration such as `90s`, `30m`, `12h` or `7d`. Its value is in milliseconds. */
export const duration = (describe: string) =>
  ({ type: 'string', requiresArg: true, describe, coerce: durationMs }) as const

export function durationMs(value: string): number {
  const match = /^(\d{1,6})([smhd]|min)$/.exec(lastOf(value))
  const unitMs = unitsMs[match?.[2] ?? '']
  if (unitMs === undefined) throw new Error(`"${value}" is not a duration such as 30s, 12h or 7d`)
  return Number(match?.[1]) * unitMs
}

/** For a command that calls `confirm`. */
export const yesOption = { yes: { type: 'boolean', describe: 'Do not ask on a terminal' } } as const

/** Options of every command that prints a table. */
export const tableOptions = {
  full: { alias: 'l', type: 'boolean', describe: 'Show all columns and complete ids' },
  legend: {
    type: 'boolean',
    default: true,
    describe: 'Print the column titles; --no-legend omits them',
  },
  fields: text('Columns to show, in this order: --fields=a,b'),
} as const
