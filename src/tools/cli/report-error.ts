/** Tells the user why a command has failed, and what to do next. */
import { errorCodes, type JangadaError } from '../../base/errors.ts'
import type { CliEnvironment } from './environment.ts'
import { type CommandOutput, filterOutput } from './output-filter.ts'
import type { Problem } from '../../core/compose/values.ts'

/** Prints the error, and returns the command's exit code. */
export function reportError(
  error: JangadaError,
  json: boolean,
  environment: CliEnvironment,
  output: CommandOutput = filterOutput(environment),
): number {
  printError(error, json, output)
  return errorCodes[error.code].exit === 2 ? 2 : 1
}

export function printError(
  error: JangadaError,
  json: boolean,
  { stderr }: Pick<CommandOutput, 'stderr'>,
): void {
  if (json) {
    stderr(`${JSON.stringify({ error: error.toBody() })}\n`)
    return
  }
  const problems = problemsOf(error)
  const message = problems.length === 0 ? error.message : `${problems.length} errors`
  // This error's message ends with the last lines of a program's output. Other line breaks are escaped.
  const [summary, ...quoted] = error.code === 'JGD_COMMAND_FAILED' ? message.split('\n') : [message]
  const lines = [`jangada: ${summary} (${error.code})`, ...quoted.map((line) => `  | ${line}`)]
  for (const { file, line, reason } of problems) {
    lines.push(`  ${file}${line === 0 ? '' : `:${line}`}: ${reason}`)
  }
  lines.push(`next: ${error.hint ?? errorCodes[error.code].remedy.replaceAll('`', '')}`)
  stderr(lines)
}

/**
 * All problems of a refused unit file. Empty when there is only one, because the error's message already describes it.
 */
function problemsOf({ details }: JangadaError): readonly Problem[] {
  const { problems } = (details ?? {}) as { problems?: unknown }
  return Array.isArray(problems) && problems.length > 1 ? (problems as Problem[]) : []
}
