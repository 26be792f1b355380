/**
 * Parses a corpus of unit files that were written for fleet, and reports which of them Jangada accepts. The corpus has
 * one directory for each repository.
 */
import { hash } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { unitTypeOf } from '../../src/core/units/names.ts'
import type { ParseResult } from '../../src/core/units/types.ts'
import { parseUnit } from '../../src/core/units/unit.ts'

export interface Unit {
  /** Templates get the instance name `1`. */
  readonly name: string
  readonly text: string
  readonly parsed: ParseResult
}

export interface CorpusFile extends Unit {
  /** Relative to the directory of the corpus. */
  readonly path: string
  readonly repository: string
}

export const unitOf = (name: string, text: string): Unit => ({
  name,
  text,
  parsed: parseUnit(name, text, { isNew: true }),
})

export const readFleetCorpus = (root: string): readonly CorpusFile[] =>
  readdirSync(root, { recursive: true, encoding: 'utf8' })
    .filter((file) => unitTypeOf(file) !== undefined)
    .toSorted()
    .map((file) => ({
      ...unitOf(
        path.basename(file).replace(/@(\.\w+)$/, '@1$1'),
        readFileSync(path.join(root, file), 'utf8'),
      ),
      path: file,
      repository: file.split(path.sep)[0] ?? '',
    }))

/** Chooses `count` accepted files at random. The choice depends only on the seed and the paths. */
export function sampleOf(
  files: readonly CorpusFile[],
  count: number,
  seed: string,
): readonly CorpusFile[] {
  const rank = (file: CorpusFile): string => hash('sha1', `${seed}:${file.path}`)
  return files
    .filter(({ parsed }) => parsed.ok)
    .toSorted((a, b) => (rank(a) < rank(b) ? -1 : 1))
    .slice(0, count)
}

export const outcomeOf = ({ parsed }: Unit): 'container' | 'host' | 'refused' =>
  parsed.ok ? parsed.spec.runsAs : 'refused'

/** Formats every refusal and the totals. With `listsFiles`, it also says how each accepted file runs. */
export function reportOf(files: readonly CorpusFile[], listsFiles: boolean): string {
  const details = files.flatMap(({ path: file, parsed }) => {
    if (!parsed.ok) return parsed.problems.map(({ line, reason }) => `${file}:${line}: ${reason}`)
    return listsFiles ? `${file}: ${parsed.spec.runsAs}` : []
  })
  const repositories = [...Map.groupBy(files, ({ repository }) => repository).values()]
  const share = (...outcomes: readonly ReturnType<typeof outcomeOf>[]): string => {
    const count = (units: readonly Unit[]): number =>
      units.filter((unit) => outcomes.includes(outcomeOf(unit))).length
    const sum = repositories.reduce((total, units) => total + count(units) / units.length, 0)
    const percent = ((100 * sum) / Math.max(1, repositories.length)).toFixed(1)
    return `${percent.padStart(5)} %  ${String(count(files)).padStart(4)}`
  }
  return [
    ...details,
    `${files.length} files in ${repositories.length} repositories; the shares count repositories equally`,
    `${share('container', 'host')}  accepted`,
    `${share('container')}  as containers`,
    `${share('host')}  as host units`,
    `${share('refused')}  refused`,
    '',
  ].join('\n')
}
