import { type ProgramOptions, runCommand } from '../../platform/commands.ts'

/** A build has no limit on its total time, because that depends on the computer and on the network. */
const stallMs = 60_000

/** Runs a program of the image build, like `runCommand`. The program fails after a minute without progress. */
export const runTool = (
  program: string,
  args: readonly string[],
  options: ProgramOptions = {},
): Promise<string> => runCommand(program, args, { ...options, stallMs })
