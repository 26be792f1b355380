/** Runs a command line of `jangada`. */
import type { Argv, CommandModule } from 'yargs'
import { isJangadaError, type JangadaError } from '../../base/errors.ts'
import { type CommandContext, globalOptions, usageError } from './command.ts'
import { commands } from './commands.ts'
import { printCompletion } from './completion/complete.ts'
import { normalizeComposeArguments, refuseComposeFlags } from './compose/compose.ts'
import { type CliEnvironment, interruptedCode } from './environment.ts'
import { normalizeRunArguments } from './jobs/run-arguments.ts'
import { filterOutput } from './output-filter.ts'
import { overview } from './overview.ts'
import { strictParser } from './parser.ts'
import { reportError } from './report-error.ts'
import { refuseForeignWord, translateSynonyms } from './synonyms.ts'

/** The first line of yargs's own help for the program, which `overview` replaces. */
const programUsage = 'jangada COMMAND'

/**
 * The command named `firstWord`, or all commands if there is none. Registering only one saves time, because registering
 * all takes longer than parsing the command line.
 */
function commandsFor(firstWord: string | undefined): CommandModule[] {
  const named = commands.filter(({ command }) => String(command).split(' ')[0] === firstWord)
  return named.length > 0 ? named : [...commands]
}

/** Creates a parser for a command line that begins with `firstWord`. */
export const createParser = (
  { version }: Pick<CliEnvironment, 'version'>,
  firstWord?: string,
): Argv =>
  strictParser('jangada', version)
    .usage(programUsage)
    .options(globalOptions)
    .group(Object.keys(globalOptions), 'Global options:')
    .command(commandsFor(firstWord))

/** Translates synonyms, and rewrites the forms of Docker's command lines that yargs cannot parse. */
export const normalizeArguments = (argv: readonly string[]): string[] => [
  ...normalizeRunArguments(normalizeComposeArguments(translateSynonyms(commands, argv))),
]

/**
 * Runs a command and resolves with the exit code: 0 success, 1 failure, 2 wrong usage, 3 no machine
 * can run a unit now, 130 interrupted.
 * Rejects only on a bug in Jangada.
 */
export async function runCli(
  argv: readonly string[],
  environment: CliEnvironment,
): Promise<number> {
  const [first, ...rest] = argv
  const isHelp = first === 'help' || first === '--help' || first === '-h'
  if (first === undefined || (isHelp && rest.length === 0)) {
    environment.stdout(overview)
    return first === undefined ? 2 : 0
  }
  const filtered = filterOutput(environment)
  if (first === '__complete') {
    await printCompletion(filtered, commands, rest[0] ?? '')
    return 0
  }
  let exitCode = 0
  const context: CommandContext = {
    environment: filtered,
    setExitCode: (code) => (exitCode = code),
    shared: {},
  }
  let output = ''
  let command = 'jangada'
  try {
    refuseComposeFlags(argv)
    const words = normalizeArguments(isHelp ? [...rest, '--help'] : argv)
    refuseForeignWord(commands, words)
    const parser = createParser(environment, words[0]).middleware(({ _: path }) => {
      command = ['jangada', ...path].join(' ')
    })
    await parser.parseAsync(words, context, (_error: unknown, _args: unknown, text: string) => {
      output = text
    })
    if (output.startsWith(programUsage)) {
      throw usageError('the command is missing or unknown', 'jangada --help')
    }
  } catch (error) {
    if (!isJangadaError(error)) throw error
    if (error.code === 'JGD_UNREACHABLE' && environment.signal.aborted) {
      environment.stderr('jangada: interrupted; accepted changes are still carried out\n')
      return interruptedCode
    }
    return reportError(withHelpOf(command, error), argv.includes('--json'), environment, filtered)
  }
  if (output !== '') filtered.printText(`${output}\n`)
  // If the last argument is "help", yargs shows the help and does not run the command. The user may have meant the word
  // as a value, so exit with 2 to show that nothing was done.
  if (output !== '' && argv.at(-1) === 'help') return 2
  // If the user ended a wait with Ctrl-C, the exit code says "interrupted" instead of "failure".
  return exitCode === 1 && environment.signal.aborted ? interruptedCode : exitCode
}

/** Adds the hint `COMMAND --help` to a usage error that has no hint. */
const withHelpOf = (command: string, error: JangadaError): JangadaError =>
  error.code === 'JGD_USAGE' && error.hint === undefined && error.details === undefined
    ? usageError(error.message, `${command} --help`)
    : error
