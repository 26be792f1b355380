import { listNames } from '../../../base/text/text.ts'
import { blobOfImage, readableImageName } from '../../../base/units/blobs.ts'
import {
  hasCompleted,
  hasFailed,
  hasFailedPull,
  hasRunningContainer,
  isActive,
  isBeingStarted,
  isOnLostMachine,
  isUnderWay,
  isWaitingFor,
  waitsForRestart,
} from '../../../base/units/run.ts'
import type { UnitRow } from '../../../node/api/response-schemas.ts'
import type { ProjectRow } from '../../../node/api/projects/response-schemas.ts'
import { defineCommand, usageError } from '../command.ts'
import { agoText } from '../format.ts'
import { runsText } from '../jobs/schedule.ts'
import { openNode } from '../node-client.ts'
import { repeatableText, tableOptions, text } from '../options.ts'
import { type Column, printJson, printTable, type TableArguments, printList } from '../output.ts'
import { stateColour } from '../units/unit-row.ts'
import { flagWithoutEffect } from './flags.ts'
import {
  chooseServices,
  projectNameOf,
  readState,
  servicesPositional,
  withProjectOptions,
} from './project.ts'
import { containerNameOf } from '../../../base/units/container-name.ts'

const isRestarting = (row: UnitRow): boolean =>
  (waitsForRestart(row) && !hasFailedPull(row)) || (row.restarts > 0 && isBeingStarted(row))

/** The state in Docker Compose's terms, if Compose has a term for it. */
function stateText(row: UnitRow): string {
  const { run, health, desired } = row
  if (isActive(row))
    return health === undefined
      ? 'running'
      : `running (${health === 'starting' ? 'health: starting' : health})`
  if (run.state === 'stopping') return 'stopping'
  const isAtRest = !isUnderWay(row) && !hasFailed(row) && run.state !== 'unknown'
  if (desired !== 'launched' && isAtRest) return 'stopped'
  if (hasCompleted(row)) return 'completed'
  if (needsMachine(row)) return 'waiting for a machine'
  if (isRestarting(row)) return 'restarting'
  if (isBeingStarted(row) || run.state === 'none') return 'starting'
  return run.state === 'waiting' ? 'waiting' : row.sub
}

const needsMachine = (row: UnitRow): boolean =>
  row.machine === null && !isWaitingFor(row, 'volume-copy')

export function statusText(row: UnitRow): string {
  const { run, message } = row
  const state = stateText(row)
  const awaitsReport =
    isWaitingFor(row, 'report') || (run.state === 'stopping' && run.cause === 'unconfirmed')
  if (message === '' || hasCompleted(row) || needsMachine(row) || awaitsReport) return state
  return `${state}: ${message}`.replace(/^waiting: (?:it )?waits /, 'waiting ')
}

/** The exit code of the container's own command, if that has ended for good. */
export function commandCodeOf({ run }: UnitRow): number | undefined {
  if (run.state !== 'exited' || run.next !== 'end' || run.hook !== undefined) return undefined
  return run.isFailure ? run.code : 0
}

/** The exit code of a container that has ended, or 1 if it failed without an exit code. Otherwise undefined. */
export const exitCodeOf = (row: UnitRow): number | undefined =>
  commandCodeOf(row) ?? (hasFailed(row) ? 1 : undefined)

const dockerStates = ['created', 'running', 'restarting', 'exited', 'dead', 'paused', 'removing']

function dockerStateOf(row: UnitRow): string {
  const { run, desired } = row
  if (isOnLostMachine(row)) return 'dead'
  if (isActive(row) || hasRunningContainer(row) || run.state === 'stopping') return 'running'
  if (isRestarting(row)) return 'restarting'
  return desired !== 'launched' || exitCodeOf(row) !== undefined ? 'exited' : 'created'
}

/** The states that `--status` and `--filter` ask for. Throws JGD_USAGE. */
function wantedStates(status: readonly string[] = [], filters: readonly string[] = []): string[] {
  const states = [...status, ...filters.map((filter) => filter.replace(/^status=/, ''))]
  const unknown = states.find((state) => !dockerStates.includes(state))
  if (unknown === undefined) return states
  throw usageError(`unknown status "${unknown}"`, `use --status with ${dockerStates.join(', ')}`)
}

/** As in Docker Compose, a built image is named after the service's `image` key, or else `PROJECT-SERVICE`. */
function imageText(
  { services }: ProjectRow,
  { service, image = '' }: ProjectRow['units'][number],
): string {
  if (blobOfImage(image) === undefined) return image
  return (
    services.find((each) => each.service === service)?.builtImageName ?? readableImageName(image)
  )
}

/** A line of `ps --format json`, with Docker Compose's field names. */
const dockerJsonOf = (project: ProjectRow, row: ProjectRow['units'][number]): string =>
  JSON.stringify({
    ID: row.containerId ?? '',
    Name: containerNameOf(row.name),
    Image: imageText(project, row),
    Project: project.name,
    Service: row.service,
    State: dockerStateOf(row),
    Status: statusText(row),
    Health: row.health ?? '',
    ExitCode: exitCodeOf(row) ?? 0,
    Ports: portsText(project, row, true),
    Machine: row.machineName ?? '',
  })

/** A cell has this many URLs, unless `--full` is given. */
const urlsMax = 2

/** Prefers short URLs, so that a host name comes before its paths. */
function fewUrls(urls: readonly string[]): readonly string[] {
  if (urls.length <= urlsMax) return urls
  const shortest = urls.toSorted((a, b) => a.length - b.length).slice(0, urlsMax)
  return [...shortest, `+${urls.length - urlsMax}`]
}

const portsText = (
  { services }: ProjectRow,
  { service, machineAddress }: ProjectRow['units'][number],
  full: boolean,
): string => {
  const { ports = [], hosts = [] } = { ...services.find((each) => each.service === service) }
  const published = ports.map((port) =>
    /^(?:\d+|any)[-\d]*->/.test(port) && machineAddress !== null
      ? `${machineAddress}:${port}`
      : port.replace(/^\*(?!:|127\.)/, ''),
  )
  const urls = hosts.map(({ url }) => url)
  return [...(full ? urls : fewUrls(urls)), ...published].join(', ')
}

const canaryLines = ({ services }: ProjectRow): readonly string[] =>
  services.flatMap(({ service, canaries, counts: { wanted } }) =>
    canaries === undefined || canaries >= wanted
      ? []
      : `${service}: ${canaries} of ${wanted} containers run the new version. To update the others: jangada compose up; to undo: jangada compose rollback, with --to if the project has changed since`,
  )

function oldContainerLines({ units }: ProjectRow): readonly string[] {
  const names = units.flatMap(({ name, oldRun }) => (oldRun?.isReady ? containerNameOf(name) : []))
  if (names.length === 0) return []
  return [`${listNames([...new Set(names)])}: the old container still serves`]
}

export function printContainers(
  args: TableArguments,
  project: ProjectRow,
  emptyMessage = `The project ${project.name} has no containers.`,
): void {
  const portsOf = (row: ProjectRow['units'][number], full = false): string =>
    portsText(project, row, full)
  const columns: readonly Column<ProjectRow['units'][number]>[] = [
    { name: 'name', cell: ({ name }) => containerNameOf(name) },
    { name: 'unit', isExtra: true, isVerbatim: true, cell: ({ name }) => name },
    { name: 'image', isExtra: true, cell: (row) => imageText(project, row) },
    { name: 'service', cell: ({ service }) => service },
    { name: 'machine', cell: ({ machineName }) => machineName ?? '' },
    { name: 'ports', cell: portsOf },
    { name: 'status', cell: statusText, colour: stateColour },
  ]
  const rows = [...Map.groupBy(project.units, ({ name }) => name).values()].flatMap((copies) =>
    copies.toSorted((a, b) =>
      (a.machineName ?? '').localeCompare(b.machineName ?? '', 'en', { numeric: true }),
    ),
  )
  printTable(args, columns, rows, emptyMessage)
  const runs = project.services.flatMap(({ schedule }) =>
    schedule === undefined ? [] : runsText(schedule, args.environment.wallMs()),
  )
  if (args.legend)
    args.environment.stderr([...oldContainerLines(project), ...canaryLines(project), ...runs])
  const example = rows.find(
    (row) => row.machineAddress !== null && !isOnLostMachine(row) && portsOf(row).includes('*'),
  )
  if (example !== undefined && args.legend)
    args.environment.stderr(
      project.overlayProblem === undefined
        ? `* These ports answer on every machine, for example on ${example.machineAddress}.\n`
        : `* These ports may not answer, because ${project.overlayProblem}. Next: jangada doctor\n`,
    )
}

export const ps = defineCommand({
  command: 'ps [service..]',
  describe: 'List the containers of a project',
  builder: (yargs) =>
    withProjectOptions(yargs)
      .positional('service', servicesPositional)
      .options({
        ...tableOptions,
        all: {
          alias: 'a',
          type: 'boolean',
          describe: 'Also print stopped containers; the table always shows them',
        },
        quiet: {
          alias: 'q',
          type: 'boolean',
          describe: 'Print only the ids of running containers',
        },
        services: { type: 'boolean', describe: 'Print only the names of running services' },
        status: repeatableText('Only containers that are created, running, restarting or exited'),
        filter: repeatableText('status=STATUS: the same as --status'),
        format: text('"table", or "json" for one object per line, as in Docker Compose'),
        trunc: flagWithoutEffect,
      }),
  handler: async (args) => {
    const { environment, format = 'table' } = args
    if (format !== 'table' && format !== 'json')
      throw usageError('--format takes "table" or "json"', 'in place of a template, use --fields')
    const states = wantedStates(args.status, args.filter)
    const node = openNode(args)
    const project = await projectNameOf(args)
    const whole = await readState(node, project)
    const chosen = chooseServices(
      { services: whole.services.map(({ service: name }) => ({ name })) },
      args.service,
    )
    const isChosen = ({ service }: { readonly service: string }) =>
      chosen.some(({ name }) => name === service)
    const state = { ...whole, services: whole.services.filter(isChosen) }
    const units = state.units
      .filter(isChosen)
      .filter((row) => states.length === 0 || states.includes(dockerStateOf(row)))
    const listed = units.filter(
      (row) => args.all === true || states.length > 0 || dockerStateOf(row) === 'running',
    )
    if (args.json) printJson(environment, { ...state, units })
    else if (args.quiet)
      environment.printLines(listed.flatMap(({ containerId }) => containerId || []))
    else if (args.services)
      environment.printLines([...new Set(listed.map(({ service }) => service))])
    else if (format === 'json')
      environment.printText(listed.map((row) => `${dockerJsonOf(state, row)}\n`).join(''))
    else
      printContainers(
        args,
        { ...state, units },
        states.length > 0 ? 'No container has this status.' : undefined,
      )
  },
})

/** `running(2), completed(1)` */
const countsText = ({ units }: ProjectRow): string =>
  [...Map.groupBy(units, (row) => stateText(row).replace(/ \((?!unhealthy).*/, ''))]
    .map(([state, rows]) => `${state}(${rows.length})`)
    .join(', ')

export const ls = defineCommand({
  command: 'ls',
  describe: 'List the projects of the cluster',
  builder: (yargs) => yargs.options({ ...tableOptions, all: { alias: 'a', ...flagWithoutEffect } }),
  handler: async (args) => {
    const { environment } = args
    const response = await openNode(args).listProjects()
    const columns: readonly Column<ProjectRow>[] = [
      { name: 'name', cell: ({ name }) => name },
      { name: 'revision', cell: ({ number }) => String(number) },
      {
        name: 'changed',
        cell: ({ history }) => agoText(history.at(-1)?.createdMs ?? 0, environment.wallMs()),
      },
      {
        name: 'machines',
        cell: ({ units }) =>
          [...new Set(units.flatMap(({ machineName }) => machineName ?? []))].join(', '),
      },
      { name: 'status', cell: countsText },
    ]
    const emptyMessage = 'The cluster has no projects. To create one: jangada compose up'
    printList(args, response, columns, response.projects, emptyMessage)
  },
})
