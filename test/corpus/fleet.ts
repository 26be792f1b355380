/**
 * Parses a corpus of unit files that were written for fleet, and reports which of them Jangada accepts. Each
 * directory of the corpus counts as a separate cluster: a unit cannot start if it needs another unit of its
 * directory that never runs.
 */
import { createHash } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { machineId } from '../../src/base/ids.ts'
import { containerFor } from '../../src/core/units/container.ts'
import { parseUnitName } from '../../src/core/units/names.ts'
import type { ContainerParseResult, ContainerUnitSpec } from '../../src/core/units/types.ts'
import { parseContainerUnit } from '../../src/core/units/container-unit.ts'

export interface StartCase {
  /** The name of the unit. Templates get an instance name. */
  readonly name: string
  readonly text: string
  readonly spec: ContainerUnitSpec
  /** The files that the machine must have. */
  readonly files: readonly string[]
}

export type Outcome =
  | { readonly kind: 'refused'; readonly reasons: readonly string[] }
  /** Accepted, but the unit can never start. */
  | { readonly kind: 'waits' | 'fails'; readonly why: string }
  /** Starts on a machine with the listed files, which are not part of the corpus. */
  | { readonly kind: 'starts'; readonly start: StartCase }

export interface CorpusFile {
  /** Relative to the directory of the corpus. */
  readonly path: string
  readonly outcome: Outcome
}

/** The instance name for templates. */
const templateInstance = '1'

/** Reads at most `filesMax` files of each directory in `root`. The selection is always the same. */
export function readFleetCorpus(root: string, filesMax = Infinity): readonly CorpusFile[] {
  const paths = readdirSync(root, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.service'))
    .toSorted()
  const clusters = Map.groupBy(paths, (file) => file.split(path.sep)[0] ?? '')
  return [...clusters.values()].flatMap((files) => {
    const cluster = new Cluster(root, files)
    const chosen = files.toSorted((a, b) => (sha1Of(a) < sha1Of(b) ? -1 : 1)).slice(0, filesMax)
    return chosen.map((file) => ({ path: file, outcome: cluster.outcomeOf(file) }))
  })
}

const sha1Of = (text: string): string => createHash('sha1').update(text).digest('hex')

class Cluster {
  readonly #texts: ReadonlyMap<string, string>
  /** The file of each unit name. If several files have the same name, the first counts. */
  readonly #byName = new Map<string, string>()

  constructor(root: string, files: readonly string[]) {
    this.#texts = new Map(
      files.map((file) => [file, readFileSync(path.join(root, file), 'utf8')] as const),
    )
    for (const file of files.toReversed()) this.#byName.set(path.basename(file), file)
  }

  outcomeOf(file: string): Outcome {
    const name = path.basename(file).replace(/@\.service$/, `@${templateInstance}.service`)
    return this.#outcome(name, this.#texts.get(file) ?? '', new Set())
  }

  #outcome(name: string, text: string, visited: Set<string>): Outcome {
    visited.add(name)
    const parsed = parseContainerUnit(name, text, { isNew: true })
    if (!parsed.ok) return { kind: 'refused', reasons: reasonsOf(parsed) }
    const { spec } = parsed
    const deadDependency = dependenciesOf(spec).find(
      (other) => !visited.has(other) && this.#neverRuns(other, visited),
    )
    if (deadDependency !== undefined) return { kind: 'waits', why: `${deadDependency} never runs` }
    const files = filesFor(spec, text)
    if (typeof files === 'string') return { kind: 'fails', why: files }
    return { kind: 'starts', start: { name, text, spec, files } }
  }

  /** A unit that is not in the corpus counts as running. */
  #neverRuns(name: string, visited: Set<string>): boolean {
    const parsed = parseUnitName(name)
    const file =
      this.#byName.get(name) ??
      (parsed.ok ? this.#byName.get(parsed.name.templateName ?? '') : undefined)
    if (file === undefined) return false
    const { kind } = this.#outcome(name, this.#texts.get(file) ?? '', visited)
    return kind !== 'starts'
  }
}

const dependenciesOf = ({ dependencies, placement }: ContainerUnitSpec): readonly string[] =>
  [...dependencies.requires, ...dependencies.bindsTo, ...placement.machineOf].filter(
    (other) => !dependencies.hostServices.includes(other),
  )

/**
 * Generates an environment file with a value for every variable in the unit, because the real files are not
 * in the corpus.
 */
export const stubFile = (text: string): string =>
  [...text.matchAll(/\$\{?([A-Za-z_]\w*)/g)]
    .filter(([, name = '']) => !name.startsWith('COREOS_'))
    .map(([, name = '']) => `${name}=${/IP|ADDR/.test(name) ? '127.0.0.1' : '7'}\n`)
    .join('')

/** Returns the files that the unit needs on its machine, or the reason why it cannot start even with them. */
function filesFor(spec: ContainerUnitSpec, text: string): readonly string[] | string {
  const files = new Map<string, string | null>([['/etc/environment', null]])
  for (;;) {
    const result = containerFor(spec, {
      machineId: machineId('0123456789abcdef0123456789abcdef'),
      hostname: 'alpha',
      address: '10.0.0.7',
      files,
    })
    if (result.kind === 'ready') return [...files.keys()].slice(1)
    if (result.kind === 'problem') return result.problems.map(({ reason }) => reason).join('; ')
    for (const file of result.paths) files.set(file, stubFile(text))
  }
}

/** Returns each reason once, without file-specific values, so that equal reasons can be counted. */
const reasonsOf = (parsed: ContainerParseResult): readonly string[] => [
  ...new Set(parsed.ok ? [] : parsed.problems.map(({ reason }) => withoutDetails(reason))),
]

function withoutDetails(reason: string): string {
  return reason
    .replace(/^Exec\w+=: (?:\S+\/)?[\w.$-]+: /, '')
    .replace(/^([A-Z]\w+)=\S.*?: /, '$1=…: ')
    .replace(/^(--?[\w-]+): .*?: /, '$1 …: ')
    .slice(0, 160)
}

/** Formats the report: the outcome of each file if `listsFiles`, the reasons by frequency, and the totals. */
export function reportOf(files: readonly CorpusFile[], listsFiles = false): string {
  const lines: string[] = []
  if (listsFiles) {
    for (const { path: file, outcome } of files) lines.push(`${file}: ${textOf(outcome)}`)
  }
  const reasons = files.flatMap(({ outcome }) =>
    outcome.kind === 'refused' ? outcome.reasons : [],
  )
  const counted = [...Map.groupBy(reasons, (reason) => reason)]
    .map(([reason, all]) => ({ reason, count: all.length }))
    .toSorted((a, b) => b.count - a.count)
  if (counted.length > 0) lines.push('refused: files and reason (a file may have several)')
  for (const { reason, count } of counted) lines.push(`${String(count).padStart(5)}  ${reason}`)
  const total = (...kinds: readonly Outcome['kind'][]): string => {
    const count = files.filter(({ outcome }) => kinds.includes(outcome.kind)).length
    return `${String(count).padStart(5)}  ${((100 * count) / Math.max(1, files.length)).toFixed(1)} %`
  }
  lines.push(
    `${String(files.length).padStart(5)}  files`,
    `${total('waits', 'fails', 'starts')}  accepted`,
    `${total('starts')}  accepted, and can start as written`,
    `${total('waits')}  accepted, and wait for a unit that never runs`,
    `${total('fails')}  accepted, and fail on the machine`,
  )
  return `${lines.join('\n')}\n`
}

function textOf(outcome: Outcome): string {
  if (outcome.kind === 'refused') return `refused: ${outcome.reasons.join(' | ')}`
  if (outcome.kind !== 'starts') return `${outcome.kind}: ${outcome.why}`
  return ['starts', ...outcome.start.files].join(' with ')
}
