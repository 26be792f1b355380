import { type ProgramOptions, runCommand } from '../../platform/commands.ts'

const stallMs = 60_000
/** Stops a program that loops forever. The limit is generous, because build times vary by computer and network. */
const timeoutMs = 6 * 3_600_000

/**
 * Runs a program of the image build, like `runCommand`. The program fails after a minute without progress, or after six
 * hours in total.
 */
export const runTool = (
  program: string,
  args: readonly string[],
  options: ProgramOptions = {},
): Promise<string> => runCommand(program, args, { ...options, stallMs, timeoutMs })
