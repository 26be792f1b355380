import type { UnitRow } from '../../../node/api/response-schemas.ts'
import type { ProjectRow, ServiceRecord } from '../../../node/api/projects/response-schemas.ts'
import { defineCommand } from '../command.ts'
import { agoText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { tableOptions } from '../options.ts'
import { type Column, printJson, printTable, type TableArguments } from '../output.ts'
import { hasEnded, stateColour } from '../units/unit-row.ts'
import { canaryLines } from './canary.ts'
import {
  chooseServices,
  projectNameOf,
  readRevision,
  readState,
  servicesPositional,
  withProjectOptions,
} from './project.ts'

/** `web-1` for the unit `shop-web@1.service` of the project `shop`. */
export const containerName = (project: string, unit: string): string =>
  unit
    .slice(project.length + 1)
    .replace(/\.service$/, '')
    .replace('@', '-')

/** The state in Docker Compose's terms, if Compose has a term for it. */
function stateText(row: UnitRow): string {
  const { active, sub, health, desired, machine } = row
  if (active === 'active')
    return health === undefined
      ? 'running'
      : `running (${health === 'starting' ? 'health: starting' : health})`
  if (active === 'deactivating') return 'stopping'
  if (desired !== 'launched' && active === 'inactive') return 'stopped'
  if (hasEnded(row)) return 'completed'
  if (machine === null) return 'waiting for a machine'
  const words: Readonly<Record<string, string>> = {
    'start-pre': 'starting',
    start: 'starting',
    'auto-restart': 'restarting',
    dead: 'starting',
  }
  return words[sub] ?? sub
}

export const statusText = (row: UnitRow): string => {
  const state = stateText(row)
  const showsMessage =
    row.message !== '' &&
    !['completed', 'waiting for a machine'].includes(state) &&
    !/not reported|not confirmed/.test(row.message)
  return showsMessage ? `${state}: ${row.message}` : state
}

export function printContainers(
  args: TableArguments,
  project: ProjectRow,
  services: readonly ServiceRecord[],
): void {
  const portsOf = ({ service, machineAddress }: ProjectRow['units'][number]): string =>
    (services.find(({ name }) => name === service)?.ports ?? [])
      .map((port) =>
        /^(?:\d+|any)[-\d]*->/.test(port) && machineAddress !== null
          ? `${machineAddress}:${port}`
          : port,
      )
      .join(', ')
  const columns: readonly Column<ProjectRow['units'][number]>[] = [
    { name: 'name', cell: ({ name }) => containerName(project.name, name) },
    { name: 'unit', isExtra: true, cell: ({ name }) => name },
    { name: 'image', isExtra: true, cell: ({ image }) => image ?? '' },
    { name: 'machine', cell: ({ machineName }) => machineName ?? '' },
    { name: 'ports', cell: portsOf },
    { name: 'status', cell: statusText, colour: stateColour },
  ]
  const listed = project.units.filter(({ service }) =>
    services.some(({ name }) => name === service),
  )
  const rows = [...Map.groupBy(listed, ({ name }) => name).values()].flatMap((copies) =>
    copies.toSorted((a, b) =>
      (a.machineName ?? '').localeCompare(b.machineName ?? '', 'en', { numeric: true }),
    ),
  )
  printTable(args, columns, rows, `The project ${project.name} has no containers.`)
  if (args.legend) args.environment.stderr(canaryLines(services))
  const example = rows.find((row) => row.machineAddress !== null && portsOf(row).includes('*'))
  if (example !== undefined && args.legend)
    args.environment.stderr(
      `* These ports answer on every machine, for example on ${example.machineAddress}.\n`,
    )
}

export const ps = defineCommand({
  command: 'ps [services..]',
  describe: 'List the containers of a project',
  builder: (yargs) =>
    withProjectOptions(yargs)
      .positional('services', servicesPositional)
      .options({
        ...tableOptions,
        all: {
          alias: 'a',
          type: 'boolean',
          describe: 'With --quiet, also print stopped containers; the table always shows them',
        },
        quiet: {
          alias: 'q',
          type: 'boolean',
          describe: 'Print only the ids of running containers',
        },
      }),
  handler: async (args) => {
    const [node, project] = [openNode(args), await projectNameOf(args)]
    const services = chooseServices(await readRevision(node, project), args.services)
    const state = await readState(node, project)
    const units = state.units.filter(({ service }) => services.some(({ name }) => name === service))
    if (args.json) printJson(args.environment, { ...state, units })
    else if (args.quiet) {
      const listed = units.filter(({ active }) => args.all === true || active === 'active')
      args.environment.printLines(listed.flatMap(({ containerId }) => containerId || []))
    } else printContainers(args, state, services)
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
  builder: (yargs) => yargs.options(tableOptions),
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
    if (args.json) printJson(environment, response)
    else
      printTable(
        args,
        columns,
        response.projects,
        'The cluster has no projects. To create one: jangada compose up',
      )
  },
})
