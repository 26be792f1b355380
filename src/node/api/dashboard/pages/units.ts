/** The pages about units: the list, and one unit or template. */
import { JangadaError } from '../../../../base/errors.ts'
import { unitsOfService } from '../../../../base/projects.ts'
import { allowsOneReplica } from '../../../../core/compose/replicas.ts'
import { projectUnitsMax } from '../../../../core/records/project-schemas.ts'
import { unitFileOf } from '../../../cluster-state/unit-files.ts'
import type { UnitRow, WhyAnswer } from '../../answers.ts'
import type { RevisionAnswer } from '../../projects/answers.ts'
import { isTemplate } from '../../rows.ts'
import { serviceOf } from '../names.ts'
import { emptyGroup, type Group, healthOf, type Overview } from '../overview.ts'
import { stateTextOf } from '../overview.ts'
import type { Health, PlacementReason, ProjectService, ServiceItem } from '../views.ts'
import type { UnitPage, UnitsPage } from '../views.ts'
import { graphsOf } from './graphs.ts'
import { healthOrder, instancesOf, latestEvents, matches, mayRead, pageOf } from './source.ts'
import { type PageSource, problemsFirst, sortRows } from './source.ts'

/** The browser sends a request for each unit of an action. */
const targetsMax = 500
const refusalsMax = 3
const machinesPerReasonMax = 4

export const worstOf = ({ counts }: Group): Health =>
  healthOrder.find((health) => counts[health] > 0) ?? 'off'

export function serviceItem(name: string, group: Group): ServiceItem {
  const health = worstOf(group)
  const worst = group.rows.find((row) => healthOf(row) === health)
  return {
    ...{ name, health, counts: group.counts },
    image: group.rows.find(({ image }) => image !== undefined)?.image ?? '',
    state: worst === undefined ? 'no instances' : stateTextOf(worst),
  }
}

type Services = readonly { readonly name: string; readonly group: Group }[]
const sortedServices = new WeakMap<Overview, Services>()

/** By name, with the problems first. All viewers share the result. */
export function servicesOf(overview: Overview): Services {
  const known = sortedServices.get(overview)
  if (known !== undefined) return known
  const all = Array.from(overview.byService, ([name, group]) => ({ name, group }))
  const services = problemsFirst(all, ({ group }) => worstOf(group))
  sortedServices.set(overview, services)
  return services
}

export function unitsPage({ overview, query }: PageSource): UnitsPage {
  const listed = servicesOf(overview).filter(({ name, group }) =>
    matches(query, worstOf(group), () => [name, group.rows[0]?.image ?? '']),
  )
  return {
    kind: 'units',
    services: pageOf(listed, query.page, ({ name, group }) => serviceItem(name, group)),
  }
}

function groupOf({ overview }: PageSource, name: string): Group {
  const service = overview.byService.get(name)
  if (service !== undefined) return service
  const rows = overview.unit(name)?.rows
  if (rows === undefined) {
    throw new JangadaError('JGD_UNIT_UNKNOWN', `unit ${name} does not exist`, {
      hint: 'it may have been destroyed',
    })
  }
  const { counts } = emptyGroup()
  for (const row of rows) counts[healthOf(row)] += 1
  return { rows: [...rows], counts }
}

export function unitPage(source: PageSource): UnitPage {
  const { name = '' } = source.query
  const group = groupOf(source, name)
  const [first] = sortRows(group.rows)
  const record =
    source.overview.unit(name)?.record ?? source.overview.unit(first?.name ?? '')?.record
  return {
    kind: 'unit',
    service: serviceItem(name, group),
    isTemplate: isTemplate(name),
    template: serviceOf(name) === name ? null : serviceOf(name),
    instances: instancesOf(source, group.rows),
    targets: mayRead(source) ? targetsOf(source, group.rows) : undefined,
    file:
      record && mayRead(source)
        ? { name: record.name, description: unitFileOf(record).description, text: record.file }
        : undefined,
    why: first && whyOf(source, first),
    project: projectOf(source, name),
    events: latestEvents(source, ({ unit }) => unit === name || serviceOf(unit) === name),
    graphs: graphsOf(source, '/v1/units/:name', { name }),
  }
}

/** Leaves out destroyed units, which have rows while they stop. */
function targetsOf({ overview }: PageSource, rows: readonly UnitRow[]): UnitPage['targets'] {
  const names = new Set<string>()
  for (const { name } of rows) if (names.add(name).size > targetsMax) return undefined
  return [...names].flatMap((name) => {
    const { record, rows: own = [] } = overview.unit(name) ?? {}
    const hasEnded = own.every(({ ended, active }) => ended === true || active === 'failed')
    return record === undefined ? [] : { name, desired: record.desired, hasEnded }
  })
}

function whyOf(source: PageSource, { name, machine, sub }: UnitRow): UnitPage['why'] {
  const { value } = source.ask<WhyAnswer>({
    url: '/v1/units/:name/why',
    params: { name },
    freshMs: 30_000,
    dependsOn: `${machine} ${sub} ${source.live.machinesRevision}`,
  })
  if (value === undefined) return undefined
  const reasons = reasonsByAnswer.get(value) ?? groupReasons(value)
  reasonsByAnswer.set(value, reasons)
  return { unit: name, reasons }
}

const reasonsByAnswer = new WeakMap<WhyAnswer, readonly PlacementReason[]>()

/** The machines that may run the unit form one group, whatever their rank is. Rare refusals share the last group. */
function groupReasons({ machines, isPlaced, unit }: WhyAnswer): PlacementReason[] {
  type Machines = WhyAnswer['machines']
  const withVerdict = (wanted: string): Machines =>
    machines.filter(({ verdict }) => verdict === wanted)
  const groupOfMachines = (group: Machines, reason = group[0]?.reason ?? ''): PlacementReason[] =>
    group.slice(0, 1).map(({ verdict, remedy = '' }) => ({
      ...{ verdict, reason, count: group.length },
      machines: group.slice(0, machinesPerReasonMax).map(({ id, name }) => ({ id, name })),
      // A unit that is placed needs no remedy.
      remedy: isPlaced || reason !== group[0]?.reason ? '' : remedy,
    }))
  const refusals = [
    ...Map.groupBy(withVerdict('refused'), ({ reason }) => reason).values(),
  ].toSorted((a, b) => b.length - a.length)
  const [placed, possible] = [withVerdict('placed'), withVerdict('possible')]
  return [
    ...groupOfMachines(placed, placed.length > 1 ? '' : undefined),
    ...groupOfMachines(possible, possible[0] && `${possible[0].name} is ${possible[0].reason}`),
    ...refusals.slice(0, refusalsMax).flatMap((group) => groupOfMachines(group)),
    ...groupOfMachines(
      refusals.slice(refusalsMax).flat(),
      `for their reasons, run "jangada why ${unit}"`,
    ),
  ]
}

/** The Compose service whose unit or template has this name. */
function projectOf(source: PageSource, name: string): ProjectService | undefined {
  for (const { name: project, revisions } of source.live.projects.values) {
    if (!name.startsWith(`${project}-`)) continue
    const { value: current } = source.ask<RevisionAnswer>({
      url: '/v1/projects/:name/revision',
      params: { name: project },
      freshMs: 30_000,
      dependsOn: revisions.at(-1)?.number,
    })
    const service = current?.services.find((each) => {
      const replicas = each.replicas === 'global' ? each.replicas : 1
      return unitsOfService(project, { ...each, replicas }).map(serviceOf)[0] === name
    })
    if (service === undefined) continue
    return {
      project,
      service: service.name,
      replicas: service.replicas,
      replicasMax: allowsOneReplica(service) ? 1 : projectUnitsMax,
      revisions: revisions
        .toReversed()
        .map(({ number, createdMs, rollbackCause = '' }) => ({ number, createdMs, rollbackCause })),
    }
  }
  return undefined
}
