/**
 * Turns a command line into the request for a new job. A job runs a container once for each row of a table of
 * parameters.
 */
import type { InferredOptionTypes } from 'yargs'
import { isJangadaError } from '../../../base/errors.ts'
import { jobLimits } from '../../../base/units/jobs.ts'
import { rowCount } from '../../../core/jobs/table.ts'
import { withServiceSuffix } from '../../../core/units/names.ts'
import { type GlobalArguments, usageError } from '../command.ts'
import type { JobSummary, NewJob, StartedJob } from '../generated/api.ts'
import { openNode } from '../node-client.ts'
import { completes, duration, durationMs, text, wholeNumber } from '../options.ts'
import type { CommandOutput } from '../output-filter.ts'
import { readUnitFile } from '../text-file.ts'
import { pollMs } from '../unit-changes/options.ts'
import { resolveUnit, unitOfFile } from '../units/unit-names.ts'
import { tableUpload } from './table-file.ts'

/** The leader removes a job within this time. */
const removedWithinMs = 30_000

/** An option whose value `parse` converts. */
const parsedOption = <T>(describe: string, parse: (value: string) => T) => {
  const option = text(describe)
  return { ...option, coerce: (value: string): T => parse(option.coerce(value)) }
}

function rangeOf(value: string) {
  const [, first, last] = /^(\d{1,15})\.\.(\d{1,15})$/.exec(value) ?? []
  if (first === undefined) throw new Error(`"${value}" is not a range such as 1..1000`)
  return { kind: 'range', first: Number(first), last: Number(last) } as const
}

function ratePerSecondOf(value: string): number {
  const [, count, unit = 's'] = /^(\d+(?:\.\d+)?)(?:\/(s|m|min|h|d))?$/.exec(value) ?? []
  if (!(Number(count) > 0)) throw new Error(`"${value}" is not a rate such as 10/s or 30/min`)
  return (Number(count) * 1000) / durationMs(`1${unit}`)
}

/** Without this margin, floating-point error would round 2.3 % of 3,000 rows down to 68 instead of 69. */
const roundingError = 1e-9

/** Parses `--allow-failures`. The returned function takes the total number of rows, and returns how many may fail. */
function parseAllowedFailures(value: string): (total: number) => number {
  if (/^\d{1,15}$/.test(value)) return (total) => Math.min(total, Number(value))
  const percent = Number(/^(\d+(?:\.\d+)?)%$/.exec(value)?.[1])
  if (percent <= 100) return (total) => Math.floor((total * percent) / 100 + roundingError)
  throw new Error(`"${value}" is neither a number of rows nor a share such as 5%`)
}

/** The options that also apply to a job without a table, which has a single row. */
export const limitOptions = {
  attempts: wholeNumber(
    'Attempts per row before it counts as failed (default 1)',
    1,
    jobLimits.attempts,
  ),
  timeout: duration('Time limit of each attempt, such as 10min'),
  deadline: duration('Time limit of the whole job'),
  retention: duration('Remove the job and its results this long after it ends (default 7d)'),
} as const

export const jobOptions = {
  table: {
    ...text('File with the rows, as CSV or JSON lines; - is standard input'),
    nargs: 1,
    ...completes('files'),
  },
  range: parsedOption('Use a range such as 1..1000 as the table; its column is named N', rangeOf),
  batch: wholeNumber(
    'Let each instance (container) process up to this many rows',
    1,
    jobLimits.batchRows,
  ),
  parallel: wholeNumber(
    'Maximum number of instances at a time (default: one for each processor)',
    1,
    jobLimits.parallel,
  ),
  rate: parsedOption('Maximum start rate of instances, such as 10/s or 30/min', ratePerSecondOf),
  'allow-failures': parsedOption(
    'Tolerate N or P% failed rows; beyond that, start no new rows and fail',
    parseAllowedFailures,
  ),
  ...limitOptions,
} as const

export type JobArguments = GlobalArguments & Partial<InferredOptionTypes<typeof jobOptions>>

/** The unit file of a job. */
export interface JobFile {
  readonly file: string
  readonly fileName: string
  /** If the file was read from the cluster, the name of its unit. Undefined for a local file. */
  readonly fromUnit?: string
  /** The default name of the job: `load` for `jobs/load@.service`. */
  readonly name: string
}

export const jobFilePositional = {
  type: 'string',
  demandOption: true,
  describe: 'Unit file of a container, or the name of a template or unit in the cluster',
  ...completes('units', 'files'),
} as const

/**
 * Reads the local file `word`. If there is none, reads the unit file of that name from the cluster. Rejects with
 * JGD_USAGE and JGD_UNIT_SYNTAX.
 */
export async function readJobFile(args: GlobalArguments, word: string): Promise<JobFile> {
  const name = unitOfFile(word).replace(/@?(?:\.service)?$/, '')
  const candidates = [...new Set([withServiceSuffix(word), `${word}@.service`])]
  const isPath = word.includes('/') || /\.\w+$/.test(word)
  for (const fileName of isPath ? [word, ...candidates] : candidates) {
    const file = await readUnitFile(args.environment, fileName)
    if (file !== undefined) return { file, fileName, name }
  }
  if (!word.includes('/')) {
    const node = openNode(args)
    const fileName = await resolveUnit(node, word, { service: 'file', mayBeGone: true })
    try {
      const { file } = await node.getUnit(fileName)
      return { file, fileName, fromUnit: fileName, name }
    } catch (error) {
      if (!isJangadaError(error, 'JGD_UNIT_UNKNOWN')) throw error
    }
  }
  throw usageError(`${word} is neither a file nor a unit of the cluster`, 'jangada unit files')
}

/** Uploads the table, and resolves with the request body for `startJob`. */
export async function readNewJob(
  args: JobArguments,
  { file, fileName, fromUnit }: Omit<JobFile, 'name'>,
): Promise<NewJob> {
  const table = await readTable(args)
  const settings = {
    batch: args.batch,
    parallel: args.parallel,
    ratePerSecond: args.rate,
    attempts: args.attempts,
    failuresAllowed: args['allow-failures']?.(Math.max(0, rowCount({ table }))),
    timeoutMs: args.timeout,
    deadlineMs: args.deadline,
    retentionMs: args.retention,
  }
  const given = Object.entries(settings).filter(([, value]) => value !== undefined)
  return {
    file,
    fileName,
    ...(fromUnit && { fromUnit }),
    ...(table && { table }),
    ...Object.fromEntries(given),
  }
}

/** Throws JGD_USAGE if `--table` conflicts with another option. */
export function checkTableOptions({ table, range, 'token-file': tokenFile }: JobArguments): void {
  if (table !== undefined && range !== undefined)
    throw usageError('--table and --range exclude each other')
  if (table === '-' && tokenFile === '-')
    throw usageError('--table and --token-file cannot both read standard input')
}

async function readTable(args: JobArguments): Promise<NewJob['table']> {
  checkTableOptions(args)
  const { environment, table: path, range } = args
  if (path === undefined) return range
  const isInput = path === '-'
  const uploaded = new AbortController()
  const chunks = isInput
    ? environment.terminal.read(AbortSignal.any([environment.signal, uploaded.signal]))
    : (await environment.openFile(path)).chunks
  const upload = tableUpload(isInput ? 'standard input' : path, chunks)
  try {
    return await openNode(args).uploadJobTable(upload)
  } finally {
    uploaded.abort()
  }
}

/** Starts the job, and prints the warnings about its file. Waits if an older job of this name is being removed. */
export async function startJob(
  args: GlobalArguments,
  name: string,
  body: NewJob,
): Promise<JobSummary> {
  const { environment } = args
  const endMs = environment.monotonicMs() + removedWithinMs
  for (;;) {
    try {
      const { job, warnings } = await openNode(args).startJob(name, body)
      if (!args.json) printWarnings(environment, warnings)
      return job
    } catch (error) {
      const details = isJangadaError(error) ? (error.details as object | undefined) : undefined
      const mayRetry = details !== undefined && 'isBeingRemoved' in details
      if (!mayRetry || environment.monotonicMs() >= endMs) throw error
      await environment.sleep(pollMs)
    }
  }
}

export const printWarnings = ({ stderr }: CommandOutput, warnings: StartedJob['warnings']): void =>
  stderr(
    warnings.map(
      ({ file, line, reason }) => `warning: ${file}${line ? `:${line}` : ''}: ${reason}`,
    ),
  )
