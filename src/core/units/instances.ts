/**
 * Parses a file once for all numbered instances of a template, if no rule interprets the number. Each instance gets
 * exactly what `parseUnit` would return. See `docs/decisions/workloads.md`.
 */
import { setNewest } from '../../base/collections/set-newest.ts'
import { sameJson } from '../../base/encoding/same-json.ts'
import type { ParseOptions } from './container-unit.ts'
import { parseUnitName } from './names.ts'
import type { ContainerUnitSpec, ParsedUnitName, ParseResult, UnexpandedText } from './types.ts'
import { parseUnit } from './unit.ts'
import { isNumberOnlyText, type ParsedInstance } from './instance-number.ts'
import { memoize } from '../../base/collections/memoize.ts'
import { isHostPathsVolume } from '../../base/units/resources.ts'

/** The instances of one file come one after the other, so a few files are enough. */
const filesMax = 16
/** No instance that shares a result is longer than these, so none exceeds a limit that they keep. */
const sampleNumber = '987654321'
const controlNumber = '876543210'
const numbered = /^[\w.-]+@[1-9]\d{0,7}\.service$/

interface Entry {
  readonly template: string | undefined
  readonly first: string
  /** Absent until a second instance has come. */
  sample?: ParsedInstance | 'none'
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
      if (sample !== 'none' && !hasHookFor(sample, parsed.name))
        return renamed(sample, parsed.name, file)
    }
    return parseUnit(name, text, { ...this.#options, file })
  }

  #sampleOf({ name, prefix, templateName }: ParsedUnitName, text: string): ParsedInstance | 'none' {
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

const hasHookFor = ({ spec }: ParsedInstance, { instance }: ParsedUnitName): boolean =>
  spec.steps.some(({ action }) => action.kind === 'hook' && action.instance === instance)

function parseSample(
  prefix: string,
  text: string,
  options: ParseOptions,
): ParsedInstance | undefined {
  const parseInstance = (number: string): ParsedInstance | undefined => {
    const parsed = parseUnit(`${prefix}@${number}.service`, text, options)
    return parsed.ok && parsed.spec.runsAs === 'container' ? (parsed as ParsedInstance) : undefined
  }
  const sample = parseInstance(sampleNumber)
  if (sample === undefined || !isNumberOnlyText(sample)) return undefined
  // This finds any effect of the name that `renamed` lacks, and a file that has the sample's number itself.
  const control = parseInstance(controlNumber)
  if (control === undefined) return undefined
  return sameJson(renamed(sample, control.spec, control.spec.name), control) ? sample : undefined
}

/** The sample from which each instance was made. */
const samples = new WeakMap<ContainerUnitSpec, ParsedInstance>()

function renamed(
  sample: ParsedInstance,
  { name, instance }: ParsedUnitName,
  file: string,
): ParsedInstance {
  const { description, containerName, container, environment, needs } = sample.spec
  const renumber = (text: string): string => text.replaceAll(sampleNumber, instance)
  const renumberParts = (parts: UnexpandedText): UnexpandedText =>
    parts.map((part) => (part.kind === 'text' ? { ...part, text: renumber(part.text) } : part))
  const volumes = needs.volumes?.map((each) => (isHostPathsVolume(each) ? renumber(each) : each))
  const spec = {
    ...sample.spec,
    name,
    instance,
    description: renumber(description),
    containerName: containerName && renumber(containerName),
    container: { ...container, words: container.words.map(renumberParts), file },
    environment: environment.map((each) => ({ ...each, value: renumberParts(each.value) })),
    needs: volumes?.some(isHostPathsVolume) ? { ...needs, volumes } : needs,
  }
  samples.set(spec, sample)
  return { ...sample, spec, warnings: sample.warnings.map((each) => ({ ...each, file })) }
}

/**
 * Runs `check` once for all instances that share a parse. The caller must not use what `instance-number.ts` counts as
 * text, because the result has the sample's number there.
 */
export function onceForInstances<Result>(
  check: (parsed: Pick<ParsedInstance, 'spec' | 'options'>) => Result,
): typeof check {
  const checkSample = memoize(check)
  return (parsed) => {
    const sample = samples.get(parsed.spec)
    return sample === undefined ? check(parsed) : checkSample(sample)
  }
}
