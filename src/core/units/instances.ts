/**
 * Parses a file once for all numbered instances of a template, if they differ in nothing but their names. Each instance
 * gets exactly what `parseUnit` would return, so permissions are still checked on its own name and settings.
 */
import { setNewest } from '../../base/collections/set-newest.ts'
import { sameJson } from '../../base/encoding/same-json.ts'
import type { ParseOptions } from './container-unit.ts'
import { parseUnitName } from './names.ts'
import type { ContainerParseResult, ParsedUnitName, ParseResult } from './types.ts'
import { parseUnit } from './unit.ts'

type Parsed = Extract<ContainerParseResult, { ok: true }>

/** The instances of one file come one after the other, so a few files are enough. */
const filesMax = 16
/** No instance that shares a result is longer than these, so none exceeds a limit that they keep. */
const sampleNumber = '999999999'
const controlNumber = '888888888'
const numbered = /^[\w.-]+@[1-9]\d{0,7}\.service$/

interface Entry {
  readonly template: string | undefined
  readonly first: string
  /** Absent until a second instance has come. */
  sample?: Parsed | 'none'
}

export class InstanceParser {
  readonly #options: ParseOptions
  /** By the text of the file. */
  readonly #entries = new Map<string, Entry>()

  constructor(options: Omit<ParseOptions, 'file'> = {}) {
    this.#options = options
  }

  /** Like `parseUnit`. The instances share most of the result, so do not change it. */
  parse(name: string, text: string, file = name): ParseResult {
    const parsed = parseUnitName(name)
    if (parsed.ok && numbered.test(name) && !mayMention(text, parsed.name)) {
      const sample = this.#sampleOf(parsed.name, text)
      if (sample !== 'none') return renamed(sample, parsed.name, file)
    }
    return parseUnit(name, text, { ...this.#options, file })
  }

  #sampleOf({ name, prefix, templateName }: ParsedUnitName, text: string): Parsed | 'none' {
    const entry = this.#entries.get(text)
    if (entry === undefined || entry.template !== templateName) {
      setNewest(this.#entries, text, { template: templateName, first: name }, filesMax)
      return 'none'
    }
    if (entry.first !== name) entry.sample ??= parseSample(prefix, text, this.#options) ?? 'none'
    return entry.sample ?? 'none'
  }
}

const withoutQuotes = (text: string): string => text.replaceAll(/["'\\]/g, '')

/** A rule that names the unit itself is refused or ignored. */
const mayMention = (text: string, { instance }: ParsedUnitName): boolean =>
  withoutQuotes(text).includes(`@${instance}`)

/** The only specifier that a shared file may have. Each service of a Compose file has it. */
const nameFlag = /\s--name \w[\w.-]*-%i\s/

/**
 * Matches escapes too, because an escape such as `\x25` can encode the `%` of a specifier. A backslash at the end of a
 * line or before a quote encodes nothing.
 */
export const specifierOrEscape = /%|\\(?!["\n])/

function parseSample(prefix: string, text: string, options: ParseOptions): Parsed | undefined {
  if (specifierOrEscape.test(text.replace(nameFlag, ' '))) return undefined
  if (withoutQuotes(text).includes(sampleNumber)) return undefined
  const parseInstance = (number: string): Parsed | undefined => {
    const parsed = parseUnit(`${prefix}@${number}.service`, text, options)
    return parsed.ok && parsed.spec.runsAs === 'container' ? (parsed as Parsed) : undefined
  }
  const sample = parseInstance(sampleNumber)
  const control = parseInstance(controlNumber)
  if (sample === undefined || control === undefined) return undefined
  // Another command may name the container of one instance, or be a hook for one instance.
  if (sample.options.some(({ name }) => name.startsWith('Exec') && name !== 'ExecStart'))
    return undefined
  // What looks like the flag may be a part of another value.
  if (nameFlag.test(text) && sample.spec.containerName === control.spec.containerName)
    return undefined
  // The name has other effects too. For example, each instance has its own host paths.
  return sameJson(renamed(sample, control.spec, control.spec.name), control) ? sample : undefined
}

function renamed(sample: Parsed, { name, instance }: ParsedUnitName, file: string): Parsed {
  const { spec } = sample
  const renumber = (text: string): string => text.replace(new RegExp(`${sampleNumber}$`), instance)
  const words = spec.container.words.map((word) =>
    word.map((part) =>
      part.kind === 'text' && part.text === spec.containerName
        ? { ...part, text: renumber(part.text) }
        : part,
    ),
  )
  return {
    ...sample,
    warnings: sample.warnings.map((each) => ({ ...each, file })),
    spec: {
      ...spec,
      name,
      instance,
      containerName: spec.containerName && renumber(spec.containerName),
      container: { ...spec.container, words, file },
    },
  }
}
