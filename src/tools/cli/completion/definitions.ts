/**
 * Reads the yargs definitions of the commands, so that a new command or option is completed and documented without
 * further work. yargs has no public way to list them. So each builder runs against a recorder instead of a parser.
 */
import type { Argv, CommandModule, Options } from 'yargs'
import type { ValueKind } from '../options.ts'

/** An option or a positional argument. */
export interface Parameter extends Options {
  readonly name: string
  readonly completes?: readonly ValueKind[]
}

export interface Definition {
  readonly options: readonly Parameter[]
  /** In command-line order. */
  readonly positionals: readonly Parameter[]
  readonly subcommands: readonly CommandModule[]
}

/** `otherMethods` receive the builder's other calls, such as `example`. */
export function readDefinition({ command, builder }: CommandModule, otherMethods = {}): Definition {
  const options: Parameter[] = []
  const positionals = new Map<string, Options>()
  const subcommands: CommandModule[] = []
  const addOptions = (named: Record<string, Options> | string, option: Options = {}): void => {
    const entries = Object.entries(typeof named === 'string' ? { [named]: option } : named)
    options.push(...entries.map(([name, each]) => ({ ...each, name })))
  }
  const methods: Readonly<Record<PropertyKey, (...args: never[]) => unknown>> = {
    ...otherMethods,
    option: addOptions,
    options: addOptions,
    positional: (name: string, option: Options) => positionals.set(name, option),
    command: (modules: CommandModule | CommandModule[]) => subcommands.push(...[modules].flat()),
  }
  // All other methods only return the recorder.
  const recorder: Argv = new Proxy({} as Argv, {
    get:
      (_, method) =>
      (...args: never[]) => {
        methods[method]?.(...args)
        return recorder
      },
  })
  if (typeof builder === 'function') void builder(recorder)
  const usage = [...String(command).matchAll(/[<[]([\w-]+)(\.\.)?[>\]]/g)]
  return {
    options,
    positionals: usage.map(([, name = '', dots]) => ({
      ...positionals.get(name),
      name,
      array: dots !== undefined,
    })),
    subcommands,
  }
}

export const commandName = ({ command }: CommandModule): string =>
  String(command).replace(/ .*/, '')

/** The subcommand with this name or alias. The alias `$0` marks the default subcommand. */
export const findSubcommand = (
  { subcommands }: Definition,
  word: string,
): CommandModule | undefined =>
  subcommands.find((each) => [commandName(each), each.aliases].flat().includes(word))

/** Value kinds by parameter name, for names that mean the same in all commands. `completes` takes precedence. */
const kindsByName: readonly (readonly [RegExp, ValueKind])[] = [
  [/^units?$/, 'units'],
  [/^machine$/, 'machines'],
  [/^project-name$/, 'projects'],
  [/^services?$/, 'services'],
  [/^job$/, 'jobs'],
  [/^schedule$/, 'schedules'],
  [/^context$/, 'contexts'],
  [/(?:^|-)(?:files?|socket|out|output)$/, 'files'],
  [/(?:^|-)(?:dir|directory)$/, 'directories'],
]

export const valueKinds = ({ name, completes }: Parameter): readonly ValueKind[] =>
  completes ?? kindsByName.filter(([pattern]) => pattern.test(name)).map(([, kind]) => kind)
