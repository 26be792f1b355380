/** `jangada ps` lists the services of the whole cluster, or the units of some. The leader has judged each service. */
import { JangadaError } from '../../../base/errors.ts'
import { globMatches } from '../../../base/text/glob.ts'
import { subStateText } from '../../../base/units/run-text.ts'
import { hasCompleted, isActive } from '../../../base/units/run.ts'
import { shownPhase } from '../../../base/units/services.ts'
import type { ServicesResponse, ServiceUnit } from '../../../node/api/services/response-schemas.ts'
import type { Colour } from '../colour.ts'
import { defineCommand } from '../command.ts'
import { countText } from '../format.ts'
import { runsText } from '../jobs/schedule.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { optionalWords, tableOptions } from '../options.ts'
import { type Column, printJson, printTable } from '../output.ts'
import { stateColour } from './unit-row.ts'
import { containerNameOf, shortNameOf } from '../../../base/units/container-name.ts'
import { fullNames, translateNames, prefixQuery } from './unit-names.ts'
import { withoutInstance } from '../../../base/text/prefixes.ts'

type Service = ServicesResponse['services'][number]

/** A cell lists this many machines or addresses, so that a line stays short with thousands of replicas. */
const itemsMax = 3

const phaseColours: Readonly<Partial<Record<Service['phase'] | 'scheduled', Colour>>> = {
  progressing: 'yellow',
  paused: 'red',
  blocked: 'red',
  stopped: 'dim',
}

let collator: Intl.Collator | undefined

/** `n1,n2,n3,+7`, or `n1,n2,n3,...` if `all` comes from only some of the units. */
function listText(all: readonly string[], isPartial = false): string {
  const items = [...new Set(all)].toSorted((a, b) => {
    collator ??= new Intl.Collator('en', { numeric: true })
    return collator.compare(a, b)
  })
  const rest = items.length > itemsMax ? [`+${items.length - itemsMax}`] : []
  const more = isPartial ? ['...'] : rest
  return [...items.slice(0, itemsMax), ...more].join(',')
}

/** `other`: the unit has a file that is not in the history. */
const revisionText = ({ revision, isBeingRemoved }: ServiceUnit): string =>
  String(revision ?? (isBeingRemoved ? 'removed' : 'other'))

function phaseText(service: Service): string {
  const phase = shownPhase(service)
  const { wanted, updated, completed } = service.counts
  if (phase === 'ready' && completed === wanted) return 'completed'
  return updated < wanted ? `${phase} (${updated} of ${wanted} updated)` : phase
}

const launchedUnits = ({ units = [] }: Service): readonly ServiceUnit[] =>
  units.filter(({ desired }) => desired === 'launched')

const serviceColumns: readonly Column<Service>[] = [
  { name: 'service', cell: ({ name }) => shortNameOf(name) },
  { name: 'project', isExtra: true, cell: ({ project = '' }) => project },
  { name: 'status', cell: phaseText, colour: (row) => phaseColours[shownPhase(row)] },
  {
    name: 'ready',
    cell: ({ counts, schedule }) => (schedule ? '' : `${counts.ready}/${counts.wanted}`),
  },
  { name: 'revision', cell: (row) => listText(launchedUnits(row).map(revisionText)) },
  {
    name: 'machines',
    cell: (row) =>
      listText(
        launchedUnits(row).flatMap(({ machineName }) => machineName ?? []),
        row.hasMoreUnits,
      ),
  },
  {
    name: 'addresses',
    cell: ({ units = [], hasMoreUnits }) =>
      listText(
        units.flatMap(({ addresses }) => addresses),
        hasMoreUnits,
      ),
  },
  {
    name: 'reason',
    isExtra: true,
    cell: ({ waitsFor }) =>
      [waitsFor && shortNameOf(waitsFor.unit), waitsFor?.reason].filter(Boolean).join(': '),
  },
]

/** Without a quorum, no leader judges the services. */
const staleServiceColumns = serviceColumns.map((column): Column<Service> =>
  column.name === 'status'
    ? { name: 'status', cell: (row) => `unknown, was ${phaseText(row)}` }
    : column,
)

function unitStatusText(row: ServiceUnit): string {
  if (row.oldRun?.isReady) return `${subStateText(row)},old-serves`
  if (hasCompleted(row)) return 'completed'
  return isActive(row) && row.health === 'starting' ? 'running,starting' : subStateText(row)
}

const unitColumns: readonly Column<ServiceUnit>[] = [
  { name: 'name', cell: ({ name }) => containerNameOf(name) },
  { name: 'unit', isExtra: true, isVerbatim: true, cell: ({ name }) => name },
  { name: 'status', cell: unitStatusText, colour: stateColour },
  { name: 'revision', cell: revisionText },
  { name: 'machine', cell: ({ machineName }) => machineName ?? '' },
  { name: 'addresses', cell: ({ addresses }) => listText(addresses) },
  { name: 'restarts', isExtra: true, cell: ({ restarts }) => String(restarts) },
  { name: 'image', isExtra: true, cell: ({ image = '' }) => image },
  { name: 'message', isExtra: true, cell: ({ message }) => message },
]

/** `shop-web@.service` is also called `shop-web@` and `shop-web`. Its project `shop` selects it too. */
const isNamedBy = (word: string, { name, project = name }: Service): boolean =>
  [name, name.replace(/\.service$/, ''), shortNameOf(name), project].some((each) =>
    globMatches(word, each),
  )

/** The services that `words` name, and those of the named containers with only these. Throws JGD_NOT_FOUND. */
async function listNamed(node: NodeClient, words: readonly string[]): Promise<ServicesResponse> {
  const { services } = await node.listServices(prefixQuery(words))
  const wanted: string[] = []
  const containers = new Map<string, readonly string[]>()
  for (const word of words) {
    const named = services.filter((service) => isNamedBy(word, service))
    for (const { name } of named) wanted.push(withoutInstance(name))
    if (named.length > 0) continue
    containers.set(word, fullNames(await translateNames(node, [word], { service: 'instances' })))
  }
  const query = prefixQuery([wanted, ...containers.values()].flat())
  const response = await node.listServices({ units: true, ...query })
  return { ...response, services: chooseServices(response.services, words, containers) }
}

/** `containers` has the patterns of units for each word that names no service. */
function chooseServices(
  all: readonly Service[],
  words: readonly string[],
  containers: ReadonlyMap<string, readonly string[]>,
): readonly Service[] {
  const chosen = new Set<string>()
  for (const [word, patterns] of containers) {
    const matching = all
      .flatMap(({ units = [] }) => units)
      .filter(({ name }) => patterns.some((pattern) => globMatches(pattern, name)))
    if (matching.length === 0) {
      throw new JangadaError('JGD_NOT_FOUND', `no service or project matches ${word}`, {
        hint: 'to list the services: jangada ps --all',
      })
    }
    for (const { name } of matching) chosen.add(name)
  }
  return all.flatMap((service) => {
    if (words.some((word) => isNamedBy(word, service))) return service
    const units = service.units?.filter(({ name }) => chosen.has(name)) ?? []
    return units.length === 0 ? [] : { ...service, units }
  })
}

export const ps = defineCommand({
  command: 'ps [names..]',
  describe: 'List the services of the cluster, or the units of some',
  builder: (yargs) =>
    yargs
      .positional('names', optionalWords('Projects, services, containers or patterns to list'))
      .options({
        ...tableOptions,
        all: { alias: 'a', type: 'boolean', describe: 'Also list stopped services' },
      })
      .example([
        ['$0 ps', 'One line for each service'],
        ['$0 ps shop-web', 'One line for each unit of a service'],
      ])
      .epilogue(
        'REVISION is the number in "jangada service history" or "jangada compose history". ' +
          'For jobs, see "jangada job ls".',
      ),
  handler: async (args) => {
    const { environment, names, all = false } = args
    const node = openNode(args)
    const response =
      names.length > 0
        ? await listNamed(node, names)
        : await node.listServices({ units: true, brief: !args.json })
    const services = response.services.filter(
      (service) => all || names.length > 0 || shownPhase(service) !== 'stopped',
    )
    if (args.json) return printJson(environment, { ...response, services })
    const runs = services.flatMap(({ schedule }) =>
      schedule && args.legend ? runsText(schedule, environment.wallMs()) : [],
    )
    if (names.length > 0) {
      const units = services.flatMap((service) => service.units ?? [])
      printTable(args, unitColumns, units, 'these services have no units')
      return environment.stderr(runs)
    }
    const emptyMessage = 'no service runs\nnext: jangada compose up, or jangada start FILE'
    printTable(args, response.stale ? staleServiceColumns : serviceColumns, services, emptyMessage)
    environment.stderr(runs)
    const hidden = response.services.length - services.length
    if (hidden > 0)
      environment.stderr([`not listed: ${countText(hidden, 'stopped service')}; add --all`])
  },
})

/** `jangada service ls` is `jangada ps`. */
export const serviceLs = { ...ps, command: 'ls [names..]' }
