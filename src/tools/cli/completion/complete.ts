/**
 * The hidden command `jangada __complete LINE`. The scripts in `scripts.ts` run it on each Tab press. LINE is the
 * command line up to the cursor. The command prints these lines:
 *
 * 1. `files`, `directories` or `none`: which kind of paths the shell adds to the candidates.
 * 2. The word at the cursor, without quotes.
 * 3. The candidates for this whole word, one on each line. A description may follow after a space.
 *
 * Users save the scripts in files, so later releases must keep this format.
 */
import type { CommandModule } from 'yargs'
import { globalOptions } from '../command.ts'
import { normalizeComposeArguments } from '../compose/compose.ts'
import type { CommandEnvironment } from '../output-filter.ts'
import { commandName, type Parameter, valueKinds } from './definitions.ts'
import { readNames } from './names.ts'
import { findPosition, findValueOption, type Position, splitOption } from './position.ts'
import { splitWords, type TypedWords } from './words.ts'
import { translateSynonyms } from '../synonyms.ts'
import { commands } from '../commands.ts'
import { containerNameOf } from '../../../base/units/container-name.ts'

/** The maximum number of candidates to print. Shells need seconds to lay out longer lists. */
const candidatesMax = 1000

/**
 * Names are untrusted, because other people and machines choose them. Only names that cannot be interpreted as shell
 * code or as an option are offered.
 */
const isPlainName = (name: string): boolean => /^[\w.:\\][\w.:@\\-]*$/.test(name)

interface Candidate {
  readonly word: string
  readonly description?: string | undefined
}

interface Completion {
  readonly paths: 'files' | 'directories' | 'none'
  readonly candidates: readonly Candidate[]
}

const nothing: Completion = { paths: 'none', candidates: [] }

const helpOption: Parameter = { name: 'help', type: 'boolean', describe: 'Show the help' }

export async function printCompletion(
  environment: CommandEnvironment,
  line: string,
): Promise<void> {
  const typed = splitWords(line, environment.readVariable)
  const { paths, candidates } = await complete(environment, typed)
  const matches = ({ word }: Candidate): boolean => word.startsWith(typed.current)
  // Only if no full name fits, so that no unit is offered twice.
  const offered = candidates.some(matches)
    ? candidates
    : candidates.map(({ word }) => ({ word: containerNameOf(word) }))
  const matching: readonly Candidate[] = offered.filter(matches)
  const sorted = [...new Map(matching.map((each) => [each.word, each])).values()].toSorted(
    (a, b) => (a.word < b.word ? -1 : 1),
  )
  // The shell inserts the common prefix of all candidates. In a sorted list, the first and the last candidate determine
  // that prefix, so the truncated list must keep both.
  const shown = sorted.filter((_, at) => at < candidatesMax - 1 || at === sorted.length - 1)
  const lines = shown.map(({ word, description }) => `${word} ${description ?? ''}`.trimEnd())
  environment.printLines([paths, typed.current, ...lines])
}

async function complete(
  environment: CommandEnvironment,
  { previous, current }: TypedWords,
): Promise<Completion> {
  // bash also requests completions for the target of a redirection.
  if (/^[\d&]?[<>]+$/.test(previous.at(-1) ?? '')) return { ...nothing, paths: 'files' }
  // `normalizeComposeArguments` inserts `--` before the container's command in `compose exec` and `compose run`. That
  // command is not completed.
  const words = normalizeComposeArguments([...previous.slice(previous[0] === 'help' ? 1 : 0), ''])
  if (words.includes('--')) return nothing
  const globals = Object.entries(globalOptions).map(([name, option]) => ({ ...option, name }))
  const program = { options: [...globals, helpOption], positionals: [], subcommands: commands }
  const position = findPosition(program, translateSynonyms(commands, words.slice(0, -1)))
  const valuesOf = (parameter: Parameter | undefined): Promise<Completion> =>
    completeValue(environment, parameter, position)
  if (position.openOption !== undefined) return valuesOf(position.openOption)
  if (!current.startsWith('-')) {
    const { paths, candidates } = await valuesOf(position.positional)
    const unused = candidates.filter(({ word }) => !position.arguments.includes(word))
    return { paths, candidates: [...position.subcommands.flatMap(commandCandidates), ...unused] }
  }
  const [flag, value] = splitOption(current)
  if (value === undefined)
    return { ...nothing, candidates: position.options.flatMap(flagCandidates) }
  const { paths, candidates } = await valuesOf(findValueOption(position.options, flag))
  return { paths, candidates: candidates.map(({ word }) => ({ word: `${flag}=${word}` })) }
}

async function completeValue(
  environment: CommandEnvironment,
  parameter: Parameter | undefined,
  { values }: Position,
): Promise<Completion> {
  if (parameter === undefined) return nothing
  if (parameter.choices !== undefined) {
    return { ...nothing, candidates: parameter.choices.map((each) => ({ word: String(each) })) }
  }
  const kinds = valueKinds(parameter)
  const names = await Promise.all(kinds.map((kind) => readNames(environment, kind, values)))
  return {
    paths: kinds.find((kind) => kind === 'files' || kind === 'directories') ?? 'none',
    candidates: names
      .flat()
      .filter(isPlainName)
      .map((word) => ({ word })),
  }
}

const commandCandidates = (command: CommandModule): Candidate[] =>
  command.describe === false ? [] : [{ word: commandName(command), description: command.describe }]

/** An option that is on by default is offered as `--no-NAME`. */
function flagCandidates({ name, hidden, type, describe, ...option }: Parameter): Candidate[] {
  if (hidden === true) return []
  const dashes = name.length === 1 ? '-' : '--'
  const negation = type === 'boolean' && option.default === true ? 'no-' : ''
  return [{ word: `${dashes}${negation}${name}`, description: describe }]
}
