/** The commands that access the containers of a project: `logs` and `exec`. */
import type { InferredOptionTypes } from 'yargs'
import { JangadaError, isJangadaError } from '../../../base/errors.ts'
import { execUserPattern } from '../../../base/protocols/exec-frames.ts'
import { hasRunningContainer, isActive } from '../../../base/units/run.ts'
import type { LogRecord } from '../../../node/api/units/logs.ts'
import type { ProjectRow } from '../../../node/api/projects/response-schemas.ts'
import type { JobResult } from '../../../node/api/jobs/response-schemas.ts'
import { painter } from '../colour.ts'
import { defineCommand, type GlobalArguments, usageError, wordsAfterDashes } from '../command.ts'
import { type NodeClient, openNode, type QueryOf } from '../node-client.ts'
import { text, repeatableText, wholeNumber } from '../options.ts'
import { timeOf } from '../time-argument.ts'
import { type ExecSettings, runInContainer } from '../units/exec.ts'
import { namesMax } from '../units/logs.ts'
import {
  linesMax,
  type LogFormat,
  type Origin,
  printLogs,
  LogPrinter,
} from '../units/print-logs.ts'
import { terminalOptions } from './flags.ts'
import {
  chooseServices,
  projectNameOf,
  readRevision,
  readState,
  servicesPositional,
  withProjectOptions,
  servicePositional,
  ignoreUnknownUnit,
} from './project.ts'
import { statusText } from './ps.ts'
import { type Selection, selectionOf } from './service-names.ts'
import { containerNameOf } from '../../../base/units/container-name.ts'
import { instanceName } from '../../../base/units/jobs.ts'
import { readResults } from '../jobs/result-stream.ts'

export const logFormatOptions = {
  timestamps: { type: 'boolean', describe: 'Print the time of each line' },
  'log-prefix': {
    type: 'boolean',
    default: true,
    describe: 'Prefix each line with the container name; --no-log-prefix omits it',
  },
  color: { type: 'boolean', hidden: true },
} as const

export type LogArguments = GlobalArguments & InferredOptionTypes<typeof logFormatOptions>

const tailOption = wholeNumber(
  `Lines to print from the end of each container's output, or "all" (at most ${linesMax})`,
  0,
  linesMax,
)

export const logs = defineCommand({
  command: 'logs [services..]',
  describe: 'Print the output of services',
  builder: (yargs) =>
    withProjectOptions(yargs)
      .positional('services', servicesPositional)
      .options({
        follow: { type: 'boolean', describe: 'Keep printing new output; also -f, after "logs"' },
        tail: {
          alias: 'n',
          default: linesMax,
          ...tailOption,
          coerce: (value: string) => (value === 'all' ? linesMax : tailOption.coerce(value)),
        },
        since: text('Oldest line: a time such as 2026-05-01T12:00Z, or a duration such as 2h'),
        until: text('Newest line, in the same form'),
        index: wholeNumber('Only the container with this index'),
        ...logFormatOptions,
        timestamps: { alias: 't', ...logFormatOptions.timestamps },
      }),
  handler: async (args) => {
    const { follow = false, tail, index } = args
    const since = timeOf('--since', args.since, args.environment.wallMs())
    const until = timeOf('--until', args.until, args.environment.wallMs())
    if (follow && until !== undefined) throw usageError('--follow and --until exclude each other')
    const node = openNode(args)
    const project = await projectNameOf(args)
    const named = await Promise.all(args.services.map((word) => selectionOf(args, word)))
    const services = chooseServices(
      await readRevision(node, project),
      named.map(({ service }) => service),
    )
    const selections =
      named.length > 0 ? named : services.map(({ name }) => ({ service: name, index }))
    const state = await readState(node, project)
    const rows = state.units.filter((row) => selections.some((each) => isSelected(row, each)))
    const indexed = selections.find((each) => each.index !== undefined)
    if (indexed !== undefined && rows.length === 0)
      throw usageError(`no container has the index ${indexed.index}`, 'jangada compose ps')
    const query = { tail, follow, since, until }
    const scheduled = state.services.filter(({ service }) =>
      selections.some((each) => each.service === service && each.index === undefined),
    )
    const running = await printLastRuns(args, node, scheduled, query)
    await printServiceLogs(args, [...rows, ...running], query)
  },
})

type Container = Pick<ProjectRow['units'][number], 'name' | 'service'>

const isSelected = (row: Container, { service, index }: Selection): boolean =>
  row.service === service && (index === undefined || row.name.endsWith(`@${index}.service`))

/** Prints the last run of each scheduled service from its job's result. Resolves with the containers of runs that go on. */
async function printLastRuns(
  args: LogArguments,
  node: NodeClient,
  services: ProjectRow['services'],
  { tail = linesMax, since = 0, until = Infinity }: Omit<QueryOf<'readLogs'>, 'unit'>,
): Promise<readonly Container[]> {
  const running: Container[] = []
  for (const { service, schedule } of services) {
    const job = schedule?.lastJob
    if (!job) continue
    const unit = instanceName(job.name, 1)
    const container = { name: unit, service }
    try {
      if (job.state === 'running' && (await node.getUnit(unit).catch(ignoreUnknownUnit))) {
        running.push(container)
        continue
      }
      const printer = new LogPrinter(environmentOf(args), formatOf(args, [container]))
      for await (const result of readResults(node, job.name, {})) {
        if (tail > 0 && result.finishedMs >= since && result.startedMs <= until)
          await printer.print(linesOf(unit, result).slice(-tail))
      }
    } catch (error) {
      if (!isJangadaError(error)) throw error
      args.environment.stderr(`jangada: cannot read the last run of ${service}: ${error.message}\n`)
    }
  }
  return running
}

/** A result has neither the times nor the streams of its lines. */
function linesOf(
  unit: string,
  { output, machine, machineName, finishedMs }: JobResult,
): LogRecord[] {
  const texts = output === '' ? [] : output.replace(/\n$/, '').split('\n')
  return texts.map((line) => ({
    kind: 'line',
    atMs: finishedMs,
    unit,
    machine,
    machineName,
    stream: 'stdout',
    text: line,
  }))
}

export async function printServiceLogs(
  args: LogArguments,
  rows: readonly Container[],
  query: Omit<QueryOf<'readLogs'>, 'unit'>,
  { omitsProgress }: Pick<LogFormat, 'omitsProgress'> = {},
): Promise<void> {
  if (rows.length === 0) return
  const names = [...new Set(rows.map(({ name }) => name))]
  const patterns = new Set(names.map((name) => name.replace(/@\d+\./, '@*.')))
  const unit = names.length > namesMax ? [...patterns] : names
  const format = { ...formatOf(args, rows), omitsProgress }
  await printLogs(environmentOf(args), openNode(args), { ...query, unit }, format)
}

const environmentOf = ({ environment, color }: LogArguments): LogArguments['environment'] =>
  color === false ? { ...environment, paint: painter(false) } : environment

function formatOf(args: LogArguments, rows: readonly Container[]): LogFormat {
  const serviceOf = new Map(rows.map(({ name, service }) => [name, service]))
  // The containers of a global service share one unit name, which has no `@`. So their log prefix also includes
  // the machine name.
  const labelOf = (origin: Origin): string =>
    `${containerNameOf(origin.unit)}${origin.unit.includes('@') ? '' : `@${origin.machineName}`}`
  const toJson = (record: LogRecord): unknown =>
    record.kind === 'line' ? { ...record, service: serviceOf.get(record.unit) } : record
  return {
    labelOf: args['log-prefix'] ? labelOf : () => undefined,
    hasTimestamps: args.timestamps,
    toJson: args.json ? toJson : undefined,
  }
}

export const exec = defineCommand({
  command: 'exec <service>',
  describe: 'Run a command in a container of a service',
  takesWordsAfterDashes: true,
  builder: (yargs) =>
    withProjectOptions(yargs)
      .usage('$0 compose exec <service> <command..>\n\nRun a command in a container of a service')
      .positional('service', servicePositional)
      .options({
        index: wholeNumber('Index of the container; by default the first running one'),
        machine: text('Id or name of the machine, for a global service'),
        env: {
          alias: 'e',
          ...repeatableText('NAME=VALUE: set a variable; NAME alone: copy it from this shell'),
        },
        user: { alias: 'u', ...text('USER[:GROUP] that runs the command') },
        workdir: { alias: 'w', ...text('Working directory of the command') },
        detach: {
          alias: 'd',
          type: 'boolean',
          describe: 'Start the command in the background, and discard its output',
        },
        ...terminalOptions,
      })
      .example([
        ['$0 compose exec web sh', 'A shell'],
        ['$0 compose exec -T db pg_dump -U app > app.sql', ''],
        ['$0 compose exec -u root web sh', 'A shell as root'],
      ]),
  handler: async (args) => {
    const { environment, machine, json } = args
    const command = wordsAfterDashes(args)
    if (command.length === 0)
      throw usageError('the command is missing', 'jangada compose exec SERVICE COMMAND')
    const settings = await execSettingsOf(args)
    const unit = await findRunningUnit(
      openNode(args),
      await projectNameOf(args),
      await selectionOf(args, args.service),
    )
    const hasTerminal =
      environment.terminal.isInputTty &&
      environment.isOutputTty &&
      !json &&
      !args.detach &&
      !args.T &&
      args.tty !== false
    args.setExitCode(await runInContainer(args, { unit, machine, command, hasTerminal, settings }))
  },
})

interface ExecArguments extends Pick<GlobalArguments, 'environment'> {
  readonly env: readonly string[] | undefined
  readonly user: string | undefined
  readonly workdir: string | undefined
  readonly detach: boolean | undefined
}

async function execSettingsOf({
  environment,
  env = [],
  user,
  workdir,
  detach,
}: ExecArguments): Promise<ExecSettings> {
  if (user !== undefined && !execUserPattern.test(user))
    throw usageError(`--user ${user}: expected USER[:GROUP], as names or numbers`)
  if (workdir?.startsWith('/') === false)
    throw usageError(`--workdir ${workdir}: expected an absolute path`)
  const variables: string[] = []
  for (const each of env) {
    if (!/^[^=]/.test(each)) throw usageError('--env: the name of the variable is missing')
    if (each.includes('=')) variables.push(each)
    else {
      const shell = (await environment.projectFiles()).variables
      if (Object.hasOwn(shell, each)) variables.push(`${each}=${shell[each]}`)
    }
  }
  return {
    ...(variables.length > 0 && { variables }),
    ...(user !== undefined && { user }),
    ...(workdir !== undefined && { directory: workdir }),
    ...(detach && { isDetached: true }),
  }
}

/** Rejects with JGD_NOT_FOUND if the service has no such container, and with JGD_CONFLICT if it is not running. */
async function findRunningUnit(
  node: NodeClient,
  project: string,
  selection: Selection,
): Promise<string> {
  const { service } = selection
  chooseServices(await readRevision(node, project), [service])
  const rows = (await readState(node, project)).units.filter((row) => isSelected(row, selection))
  // During an update, a waiting unit may still have its old container.
  const running = rows.find(isActive) ?? rows.find(hasRunningContainer)
  if (running !== undefined) return running.name
  const hint = 'jangada compose ps'
  if (rows[0] === undefined)
    throw new JangadaError('JGD_NOT_FOUND', `${service} has no such container`, { hint })
  const message = `${containerNameOf(rows[0].name)} does not run (${statusText(rows[0])})`
  throw new JangadaError('JGD_CONFLICT', message, { hint })
}
