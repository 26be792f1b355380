/** What a benchmark declares, how its command line is read, and when its result counts as broken. */
import { parseArgs } from 'node:util'
import { type Figure, figureLines } from './figures.ts'

export type Progress = (line: string) => void

/** The results of a benchmark: as data for programs, as lines for users, and as figures for `--record`. */
export interface BenchResult {
  readonly data: object
  readonly lines: readonly string[]
  readonly figures: readonly Figure[]
}

export const resultFromFigures = (figures: readonly Figure[]): BenchResult => ({
  data: { figures },
  lines: figureLines(figures),
  figures,
})

type Size = number | readonly number[]

/** Each key of `sizes`, `choices` and `paths` is also an option: `swarmCuts` is `--swarm-cuts`. */
interface Definition<Sizes, Choice extends string, Path extends string> {
  /**
   * Counts and durations, in whole numbers. `full` gives figures that are worth recording. `smoke` runs the same code
   * as briefly as possible. An option may be 0 only if one of the two is 0.
   */
  readonly sizes: {
    readonly [Key in keyof Sizes]: { readonly full: Sizes[Key]; readonly smoke: Sizes[Key] }
  }
  /** Lists of which an option selects a part. The default is the whole list, at both sizes. */
  readonly choices?: Readonly<Record<Choice, readonly string[]>>
  /** Optional paths, each with its placeholder for the usage. */
  readonly paths?: Readonly<Record<Path, string>>
  readonly run: (
    options: NoInfer<Sizes & Record<Choice, readonly string[]> & Record<Path, string | undefined>>,
    progress: Progress,
  ) => Promise<BenchResult>
}

export interface Benchmark {
  /** The options, with their full sizes. */
  readonly usage: string
  /** Reads the words after the benchmark's name. Throws for an option or a value that the benchmark does not take. */
  parse(words: readonly string[]): {
    readonly json: boolean
    readonly record: boolean
    readonly run: (progress: Progress) => Promise<BenchResult>
  }
}

export function defineBenchmark<
  Sizes extends Record<string, Size>,
  Choice extends string = never,
  Path extends string = never,
>(definition: Definition<Sizes, Choice, Path>): Benchmark {
  const sizes = Object.entries<{ full: Size; smoke: Size }>(definition.sizes)
  const choices = Object.entries<readonly string[]>(definition.choices ?? {})
  const paths = Object.entries<string>(definition.paths ?? {})
  const examples = [...sizes.map(([key, { full }]) => [key, full] as const), ...choices, ...paths]
  return {
    usage: examples.map(([key, example]) => `[--${optionName(key)} ${String(example)}]`).join(' '),
    parse(words) {
      const options: Record<string, { type: 'string' | 'boolean' }> = {
        ...Object.fromEntries(examples.map(([key]) => [optionName(key), { type: 'string' }])),
        json: { type: 'boolean' },
        smoke: { type: 'boolean' },
        record: { type: 'boolean' },
      }
      const { values } = parseArgs({ args: [...words], options })
      const record = values['record'] === true
      // A recorded run replaces all earlier figures of its benchmark, so it must measure everything, and only this build.
      const partial = ['smoke', ...[...choices, ...paths].map(([key]) => optionName(key))]
      const refused = partial.find((name) => record && values[name] !== undefined)
      if (refused !== undefined) throw new Error(`--record does not go with --${refused}`)
      const textOf = (key: string): string | undefined => values[optionName(key)]?.toString()
      const parsed = Object.fromEntries([
        ...sizes.map(([key, size]) => [
          key,
          parseSize(key, textOf(key), size) ?? (values['smoke'] === true ? size.smoke : size.full),
        ]),
        ...choices.map(([key, all]) => [key, parseChoice(key, textOf(key), all)]),
        ...paths.map(([key]) => [key, textOf(key)]),
      ]) as Parameters<typeof definition.run>[0]
      return {
        json: values['json'] === true,
        record,
        run: (progress) => definition.run(parsed, progress),
      }
    },
  }
}

const optionName = (key: string): string =>
  key.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)

function parseSize(
  key: string,
  text: string | undefined,
  { full, smoke }: { readonly full: Size; readonly smoke: Size },
): Size | undefined {
  if (text === undefined) return undefined
  const least = full === 0 || smoke === 0 ? 0 : 1
  const parseNumber = (word: string): number => {
    if (/^\d+$/.test(word) && Number(word) >= least) return Number(word)
    throw new Error(`--${optionName(key)} takes whole numbers from ${least}, not "${word}"`)
  }
  return typeof full === 'number' ? parseNumber(text) : text.split(',').map(parseNumber)
}

function parseChoice(key: string, text: string | undefined, all: readonly string[]) {
  const chosen = text?.split(',') ?? all
  if (chosen.every((word) => all.includes(word))) return chosen
  throw new Error(`--${optionName(key)} takes ${all.join(', ')}, not "${text}"`)
}

/**
 * Throws if the data of a result has no number, or has a value that was not measured. The median of no samples is NaN,
 * their maximum is -Infinity, and JSON from a load generator turns both into null. A missed goal is no error.
 */
export function requireMeasurements(data: object): void {
  const values = numbersIn(data, '')
  if (values.length === 0) throw new Error('the benchmark measured nothing')
  const missing = values.filter(({ value }) => !Number.isFinite(value)).map(({ name }) => name)
  if (missing.length > 0) throw new Error(`the benchmark did not measure: ${missing.join('; ')}`)
}

function numbersIn(value: unknown, name: string): { name: string; value: number | null }[] {
  if (typeof value === 'number' || value === null) return [{ name, value }]
  if (typeof value !== 'object') return []
  // The goal of a figure may be Infinity.
  if ('goal' in value) return numbersIn((value as Figure).value, (value as Figure).name)
  return Object.entries(value).flatMap(([key, child]) => numbersIn(child, `${name}/${key}`))
}
