/** Runs a command line of `jangada`. */
import type { Argv, CommandModule } from 'yargs'
import { isJangadaError, type JangadaError } from '../../base/errors.ts'
import { type CommandContext, globalOptions, usageError } from './command.ts'
import { type CliEnvironment, interruptedCode } from './environment.ts'
import { filterOutput } from './output-filter.ts'
import { overview } from './overview.ts'
import { strictParser } from './parser.ts'
import { quickCommands } from './quick-commands.ts'
import { reportError } from './report-error.ts'
import type { ResolvedCommand } from './resolve-command.ts'

/** The first line of yargs's own help for the program, which `overview` replaces. */
const programUsage = 'jangada COMMAND'

async function loadCommand(argv: readonly string[]): Promise<ResolvedCommand> {
  const quick = await quickCommands.get(argv[0])?.()
  if (quick !== undefined) return { words: [...argv], commands: [quick] }
  return (await import('./resolve-command.ts')).resolveCommand(argv)
}

export const createParser = (version: string, commands: readonly CommandModule[]): Argv =>
  strictParser('jangada', version)
    .usage(programUsage)
    .options(globalOptions)
    .group(Object.keys(globalOptions), 'Global options:')
    .command([...commands])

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
    await (await import('./completion/complete.ts')).printCompletion(filtered, rest[0] ?? '')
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
    const { words, commands } = await loadCommand(isHelp ? rest : argv)
    const parser = createParser(environment.version, commands).middleware(({ _: path }) => {
      command = ['jangada', ...path].join(' ')
    })
    // At the end of the line, `run` and `exec` would pass the option on to a container.
    const line = isHelp ? ['--help', ...words] : words
    await parser.parseAsync(line, context, (_error: unknown, _args: unknown, text: string) => {
      output = text
    })
    if (output.startsWith(programUsage)) {
      throw usageError('the command is missing or unknown', 'jangada --help')
    }
  } catch (error) {
    if (!isJangadaError(error)) throw error
    if (error.code === 'JGD_UNREACHABLE' && environment.signal.aborted) {
      if (environment.isOutputLost()) return 1
      environment.stderr('jangada: interrupted; accepted changes are still carried out\n')
      return interruptedCode
    }
    return reportError(withHelpOf(command, error), argv.includes('--json'), environment, filtered)
  }
  if (output !== '') filtered.printText(`${output}\n`)
  // If the last argument is "help", yargs shows the help and does not run the command. The user may have meant the word
  // as a value, so exit with 2 to show that nothing was done.
  if (output !== '' && argv.at(-1) === 'help') return 2
  // A failed write aborts the signal too, but is a failure.
  if (environment.isOutputLost() && (exitCode === 1 || exitCode === interruptedCode)) return 1
  // If the user ended a wait with Ctrl-C, the exit code says "interrupted" instead of "failure".
  return exitCode === 1 && environment.signal.aborted ? interruptedCode : exitCode
}

/** Adds the hint `COMMAND --help` to a usage error that has no hint. */
const withHelpOf = (command: string, error: JangadaError): JangadaError =>
  error.code === 'JGD_USAGE' && error.hint === undefined && error.details === undefined
    ? usageError(error.message, `${command} --help`)
    : error
