/**
 * `jangada run` takes the arguments of `docker run`, and runs the container once, as a job whose parameter table has a
 * single row.
 */
import { isJangadaError } from '../../../base/errors.ts'
import { defineCommand, type GlobalArguments, usageError, wordsAfterDashes } from '../command.ts'
import type { CliEnvironment } from '../environment.ts'
import type { JobSummary } from '../generated/api.ts'
import { text, repeatableText } from '../options.ts'
import { AttachedRun } from './attached-run.ts'
import { limitOptions, readNewJob, startJob } from './new-job.ts'
import { dockerFlagOption, dockerFlagsOf, unitFileOf } from './run-arguments.ts'
import { detachOption, openNodeWithTimeout, waitUnlessDetached } from './wait.ts'

/**
 * Jobs that run without `--detach` are kept only briefly: the user has seen their output, and a script may run
 * thousands of them.
 */
const attachedRetentionMs = 3_600_000

export const run = defineCommand({
  command: 'run <image>',
  describe: 'Run a command once, in a new container on any machine',
  takesWordsAfterDashes: true,
  builder: (yargs) =>
    yargs
      .usage('$0 run [options] <image> [--] [command..]\n\nRun a command once, in a new container')
      .positional('image', { type: 'string', demandOption: true, describe: 'Container image' })
      .options({
        name: text('Name of the job (default: run- plus a unique suffix)'),
        'machine-label': repeatableText('KEY=VALUE: run only on a machine with this label'),
        ...limitOptions,
        retention: {
          ...limitOptions.retention,
          describe: 'Keep the job this long (default 1h; 7d with -d)',
        },
        rm: { type: 'boolean', describe: 'Remove the job and its results when the command ends' },
        ...detachOption,
        [dockerFlagOption]: { ...repeatableText(''), hidden: true },
      })
      .example([
        ['$0 run busybox -- echo hello', ''],
        ['$0 run -it -e NAME=Ann --memory 256m debian bash', ''],
        ['$0 run --machine-label disk=ssd busybox wc < a.txt', ''],
      ])
      .epilogue(
        'Put "docker run" flags before the image; paths in them refer to the machine that runs the ' +
          'container. Input, output and the exit code are forwarded. Ctrl-C stops the command.',
      ),
  handler: async (args) => {
    const { environment, detach, attempts = 1 } = args
    const flags = dockerFlagsOf(args[dockerFlagOption] ?? [], environment.readVariable)
    const hasTerminal = flags.some(({ name, value }) => name === 'tty' && value !== 'false')
    const isAtTerminal = environment.terminal.isInputTty && environment.isOutputTty && !args.json
    if (hasTerminal && !detach && !isAtTerminal) {
      throw usageError(
        '-t needs a terminal as standard input and output, and does not work with --json',
      )
    }
    if (detach && args.rm)
      throw usageError('--rm and --detach exclude each other', 'use --retention')
    const machineLabels = (args['machine-label'] ?? []).map(requireLabel)
    const words = [args.image, ...wordsAfterDashes(args)]
    const file = unitFileOf({ flags, words, machineLabels, isAttached: !detach })
    const retention = args.retention ?? (detach ? undefined : attachedRetentionMs)
    const body = await readNewJob({ ...args, retention }, { file, fileName: 'jangada run' })
    // The user's shell has already handled the flags, so any remaining shell syntax is literal text.
    const job = await startJob(args, args.name ?? newName(environment), {
      ...body,
      allowsShellSyntax: true,
    })
    if (detach) return waitUnlessDetached(args, job)
    environment.whenOutputCloses('interrupt')
    const waitsForMachine = args.deadline !== undefined
    const attached = new AttachedRun(args, job, { hasTerminal, attempts, waitsForMachine })
    try {
      args.setExitCode(await attached.run())
    } finally {
      if (args.rm || !attached.hasEnded) await cleanUp(args, job)
    }
  },
})

function requireLabel(label: string): string {
  if (/^[^=]+=/.test(label) && !/["\\\p{Cc}]/u.test(label)) return label
  throw usageError(`--machine-label ${label}: expected KEY=VALUE, without quotes and backslashes`)
}

/** Includes microseconds from the monotonic clock, to distinguish jobs that start in the same millisecond. */
function newName({ wallMs, monotonicMs }: Pick<CliEnvironment, 'wallMs' | 'monotonicMs'>): string {
  const microseconds = Math.floor(monotonicMs() * 1000) % 36 ** 3
  return `run-${Math.floor(wallMs()).toString(36)}${microseconds.toString(36)}`
}

/** Stops or removes the job, even after Ctrl-C. Only warns on failure, so as not to hide an earlier error. */
async function cleanUp(
  args: GlobalArguments & { readonly rm: boolean | undefined },
  { name, createdMs }: JobSummary,
): Promise<void> {
  const { signal } = new AbortController()
  const node = openNodeWithTimeout({ ...args, environment: { ...args.environment, signal } })
  try {
    await (args.rm ? node.removeJob(name, { createdMs }) : node.stopJob(name, { createdMs }))
  } catch (error) {
    if (!isJangadaError(error)) throw error
    if (error.code === 'JGD_NOT_FOUND') return
    const [verb, command] = args.rm ? ['remove', 'rm'] : ['stop', 'stop']
    args.environment.stderr([
      `warning: could not ${verb} the job ${name}: ${error.message}. Next: jangada job ${command} ${name}`,
    ])
  }
}
