/**
 * Decides whether a file uses the number of an instance only as text that no rule interprets. Everything that this file
 * does not list counts as interpreted.
 */
import { phaseOfKey, readCommandLine } from './commands.ts'
import { checkAtSubmit } from './container.ts'
import { expandRunWords } from './docker/empty-variables.ts'
import { splitRunWords } from './docker/run.ts'
import { wordBudget } from './syntax/budget.ts'
import { problemsMax } from './syntax/options.ts'
import { expandValue, type Resolver } from './syntax/words.ts'
import type { ContainerParseResult, ContainerUnitSpec, LocatedOption } from './types.ts'

export type ParsedInstance = Extract<ContainerParseResult, { ok: true }>

/** Their values reach the commands, or only the description. */
const textKeys: ReadonlySet<string> = new Set([
  'Unit.Description',
  'Service.Environment',
  'Container.ContainerName',
  'Container.Environment',
  'Container.Exec',
  'Container.HostName',
  'Container.Label',
  'Container.NetworkAlias',
])

/** The number of `sample` must be so long that the file does not have it by chance. */
export function isNumberOnlyText(sample: ParsedInstance): boolean {
  const { spec, options } = sample
  const dependent = options.filter(mayDependOnName)
  if (dependent.length === 0) return true
  if (!dependent.every(isTextOrDockerCommand)) return false
  const steps = options.filter(({ name }) => Object.hasOwn(phaseOfKey, name))
  // With environment files, the parser knows no variable, but the checks of permissions use those of `Environment=`.
  return [spec, { ...spec, environmentFiles: [] }].every((unit) => {
    const resolver = { ...checkAtSubmit(unit).resolver, budget: wordBudget() }
    return (
      isTextInRunLine(spec, resolver) &&
      steps.every((step) => isOnlyInOwnName(sample, step, resolver)) &&
      resolver.budget.refusalReason === undefined
    )
  })
}

/** An escape such as `\x25` can encode a specifier, or the name of an instance. */
const mayDependOnName = ({ value }: LocatedOption): boolean =>
  /%|\\[xuU0-3]/.test(value.replaceAll(/%[%Hm]/g, ''))

/** In the script of a shell, the number could be a part of a variable's name. */
function isTextOrDockerCommand({ section, name, value }: LocatedOption): boolean {
  if (textKeys.has(`${section}.${name}`)) return true
  const isCommand = name === 'ExecStart' || Object.hasOwn(phaseOfKey, name)
  return section === 'Service' && isCommand && /^-?(?:[\w/]*\/)?docker\s/.test(value)
}

function isTextInRunLine({ container, instance }: ContainerUnitSpec, resolver: Resolver): boolean {
  const words = expandRunWords(container.words, resolver)
  const { values, command } = splitRunWords(words)
  const texts = [
    ...values.flatMap(({ flag, value }) => textsOfFlag(flag, value)),
    // `2>` gets a warning, and `3>` does not.
    ...command.filter((word) => !word.includes('>')),
  ]
  const countIn = (all: readonly string[]): number => all.join(' ').split(instance).length
  return countIn(texts) === countIn(words)
}

/** The parts of a flag's value that mean the same with any number. */
function textsOfFlag(flag: string, value: string): readonly string[] {
  if (flag === 'name' || flag === 'hostname' || flag === 'network-alias') return [value]
  if (flag === 'env' || flag === 'label') return value.split('=').slice(1)
  if (flag !== 'network' || value.includes('"')) return []
  return value.split(',').filter((field) => /^alias=\w/.test(field))
}

/** A command for another container gets a warning. That container may be the own one of another instance. */
function isOnlyInOwnName(
  { spec, warnings }: ParsedInstance,
  step: LocatedOption,
  resolver: Resolver,
): boolean {
  if (warnings.length >= problemsMax || warnings.some(({ line }) => line === step.line))
    return false
  const read = readCommandLine(step.value, spec)
  if (!read.ok) return false
  return read.line.commands
    .flatMap(({ words }) => words.map((word) => expandValue(word, resolver)))
    .every((word) => word === spec.containerName || !word.includes(spec.instance))
}
