/** Finds out what a command line expects at the cursor. yargs cannot tell, because it refuses incomplete lines. */
import type { CommandModule } from 'yargs'
import { type Definition, findSubcommand, type Parameter, readDefinition } from './definitions.ts'

export interface Position {
  /** The options of the command and of its parent commands. */
  readonly options: readonly Parameter[]
  /** The subcommands that may follow. */
  readonly subcommands: readonly CommandModule[]
  /** Set if the last word is an option that takes a value, so that the value comes next. */
  readonly openOption: Parameter | undefined
  /** The positional argument that may follow. */
  readonly positional: Parameter | undefined
  /** The positional arguments so far. */
  readonly arguments: readonly string[]
  /** The values of the options so far, by the long name of the option. */
  readonly values: ReadonlyMap<string, readonly string[]>
}

/** Walks through the complete words of a command line. `program` has the global options and all commands. */
export function findPosition(program: Definition, words: readonly string[]): Position {
  let scope = program
  let openOption: Parameter | undefined
  const typedArguments: string[] = []
  const values = new Map<string, readonly string[]>()
  const addValue = ({ name }: Parameter, value: string): void =>
    void values.set(name, [...(values.get(name) ?? []), value])
  for (const word of words) {
    if (openOption !== undefined) {
      addValue(openOption, word)
      openOption = undefined
    } else if (/^-./.test(word)) {
      const [flag, value] = splitOption(word)
      const option = findValueOption(withDefaultSubcommand(scope).options, flag)
      if (value === undefined) openOption = option
      else if (option !== undefined) addValue(option, value)
    } else {
      const subcommand = findSubcommand(scope, word)
      if (subcommand === undefined) typedArguments.push(word)
      scope = subcommand === undefined ? afterArgument(scope) : enter(scope, subcommand)
    }
  }
  const { options, positionals } = withDefaultSubcommand(scope)
  return {
    options,
    subcommands: scope.subcommands,
    openOption,
    positional: positionals[0],
    arguments: typedArguments,
    values,
  }
}

/** Splits `--name=value` at its first `=`. */
export function splitOption(word: string): readonly [flag: string, value?: string] {
  const at = word.indexOf('=')
  return at < 0 ? [word] : [word.slice(0, at), word.slice(at + 1)]
}

/** Finds the option for `--name` or `-n`, if it takes a value. In `-fn`, only the last letter can take a value. */
export function findValueOption(
  options: readonly Parameter[],
  flag: string,
): Parameter | undefined {
  const name = flag.startsWith('--') ? flag.slice(2) : flag.slice(-1)
  const option = options.findLast((each) => [each.name, each.alias].flat().includes(name))
  return option?.type === 'boolean' ? undefined : option
}

/** The part of the definition that remains after a positional argument. */
function afterArgument(scope: Definition): Definition {
  const { options, positionals } = withDefaultSubcommand(scope)
  const remaining = positionals[0]?.array === true ? positionals : positionals.slice(1)
  return { options, positionals: remaining, subcommands: [] }
}

function enter(parent: Definition, subcommand: CommandModule): Definition {
  const child = readDefinition(subcommand)
  return { ...child, options: [...parent.options, ...child.options] }
}

/** `jangada token add` means `jangada token add`, so it takes the arguments of that subcommand. */
function withDefaultSubcommand(scope: Definition): Definition {
  const subcommand = findSubcommand(scope, '$0')
  return subcommand === undefined ? scope : enter(scope, subcommand)
}
