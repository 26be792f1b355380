/** Commands are yargs command modules. They get the environment through yargs's parse context. */
import type { Arguments, Argv, CommandModule, InferredOptionTypes } from 'yargs'
import { JangadaError } from '../../base/errors.ts'
import type { HttpClient } from '../../ports/network/http-client.ts'
import { text } from './options.ts'
import type { CommandEnvironment } from './output-filter.ts'
import type { ElectionWait } from './election-wait.ts'

function refuseToken(): never {
  throw new Error(
    '--token would show the token to every user of this machine; use --token-file or $JANGADA_TOKEN',
  )
}

/** Options of every command. */
export const globalOptions = {
  context: text('Context to use, as listed by "jangada context ls" [$JANGADA_CONTEXT]'),
  endpoint: text('Node to connect to: https://HOST[:7381] or unix:///PATH [$JANGADA_ENDPOINT]'),
  'token-file': text(
    'File with the API token to use; - is standard input [$JANGADA_TOKEN_FILE, or the token in $JANGADA_TOKEN]',
  ),
  // Users try this option because other programs have it. It is declared only to refuse it with an explanation.
  token: { hidden: true, type: 'string', coerce: refuseToken },
  json: { type: 'boolean', describe: 'Print JSON' },
} as const

/** Passed to `yargs.parse` as the context, which yargs merges into the arguments of every handler. */
export interface CommandContext {
  readonly environment: CommandEnvironment
  /** Sets the exit code of the process. The default is 0. */
  readonly setExitCode: (code: number) => void
  /**
   * A command's first request opens the client, and its later requests reuse it. So the command keeps talking to the
   * same cluster, even if `jangada context use` runs in another terminal. Likewise, it reads standard input only once.
   */
  readonly shared: {
    client?: Promise<HttpClient>
    composeInput?: Promise<Uint8Array>
  } & ElectionWait['shared']
}

export type GlobalArguments = CommandContext & InferredOptionTypes<typeof globalOptions>

export interface CommandDefinition<T, Global> extends Omit<CommandModule, 'builder' | 'handler'> {
  readonly builder: (yargs: Argv<Global>) => Argv<T>
  readonly handler: (args: Arguments<T>) => Promise<void>
  /**
   * Set this if the handler reads `wordsAfterDashes`. Other commands refuse arguments after `--`, which yargs would
   * silently drop.
   */
  readonly takesWordsAfterDashes?: true
}

/** Defines a command module. The handler's argument type is inferred from the options that the builder declares. */
export const defineCommand = <T, Global = GlobalArguments>(
  definition: CommandDefinition<T, Global>,
): CommandModule =>
  ({
    ...definition,
    handler: async (args: Arguments<T>) => {
      const [word] = definition.takesWordsAfterDashes === true ? [] : wordsAfterDashes(args)
      if (word !== undefined)
        throw usageError(`this command takes no arguments after "--": ${word}`)
      await definition.handler(args)
    },
    // Without `nargs` for the positional arguments, yargs would treat a lone "-" as an option and drop it.
    builder: (yargs: Argv<Global>) =>
      definition
        .builder(yargs)
        .nargs(
          Object.fromEntries(
            [...String(definition.command).matchAll(/[<[](\w+)[>\]]/g)].map(([, name]) => [
              name,
              1,
            ]),
          ),
        ),
  }) as unknown as CommandModule

/** Defines a command that only has subcommands. */
export const defineGroup = (
  name: string,
  describe: string,
  subcommands: readonly CommandModule[],
): CommandModule => ({
  command: name,
  describe,
  builder: (yargs) =>
    yargs.command([...subcommands]).demandCommand(1, `"${name}" needs a subcommand`),
  handler: () => undefined,
})

/** The words after `--`. yargs does not assign them to positional arguments. */
export const wordsAfterDashes = (args: Readonly<Record<string, unknown>>): string[] =>
  (args['--'] as string[] | undefined) ?? []

export const usageError = (message: string, hint?: string): JangadaError =>
  new JangadaError('JGD_USAGE', message, hint === undefined ? {} : { hint })

/**
 * Returns an option's value as an absolute path, so that the path also works in child processes. Throws JGD_USAGE for
 * an empty value, which usually comes from an unset shell variable.
 */
export function absolutePathOf<Option extends string>(
  args: Pick<GlobalArguments, 'environment'> & { readonly [name in Option]?: string | undefined },
  option: Option,
): string | undefined {
  const value: string | undefined = args[option]
  if (value === '') throw usageError(`the value of --${option} is empty`)
  return value === undefined ? undefined : args.environment.absolutePath(value)
}

/** Reads `NAME=VALUE` arguments. Throws JGD_USAGE, with `example` in its hint, if a name or a value is missing. */
export function parseSettings(words: readonly string[], example: string): Record<string, string> {
  const pairs = words.map((word): [string, string] => {
    const equals = word.indexOf('=')
    if (equals < 1 || equals === word.length - 1) {
      throw usageError(`"${word}" is not a setting`, `use NAME=VALUE, such as ${example}`)
    }
    return [word.slice(0, equals), word.slice(equals + 1)]
  })
  return Object.fromEntries(pairs)
}
