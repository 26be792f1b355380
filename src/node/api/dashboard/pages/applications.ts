/** The list of applications, and the page of a project. An application is a project, or a service outside of projects. */
import { memoize } from '../../../../base/collections/memoize.ts'
import { sumOf } from '../../../../base/collections/sum.ts'
import { nameInProject } from '../../../../base/units/projects.ts'
import { isStalled, serviceOf, shownPhase, waitTexts } from '../../../../base/units/services.ts'
import { unknownProjectError } from '../../../workloads/projects/project-state.ts'
import type { UnitRow, VolumesResponse } from '../../response-schemas.ts'
import type { ServiceRow } from '../../services/response-schemas.ts'
import { scheduleOf } from '../../services/rows.ts'
import { addressesOf } from '../../services/units.ts'
import { healthOf, problemsFirst, stateTextOf, worstOf } from '../health.ts'
import { byName } from '../names.ts'
import type { Overview } from '../overview.ts'
import type { ListedUnit } from '../unit-groups.ts'
import type { ApplicationsPage, Health, HealthCounts, ProjectPage, ServiceItem } from '../views.ts'
import { projectHistory } from './history.ts'
import { outagesOf, outageStatesOf } from './hosts.ts'
import { volumeItems, volumesRequest } from './lists.ts'
import { withRuns } from './schedules.ts'
import { requestGraphs } from './request-graphs.ts'
import { instancesOf, latestEvents, matches, mayRead, pageOf, type PageSource } from './source.ts'
import { readableEvent, revisionOf } from './source.ts'
import { readableImageName } from '../../../../base/units/blobs.ts'

const addressesMax = 3
/** Only this many units of a service are searched for addresses. */
const searchedUnitsMax = 32

/** A template with its instances, or one unit. */
export interface Service {
  readonly name: string
  readonly units: readonly ListedUnit[]
  readonly counts: HealthCounts
  /** Undefined for a single instance, and for a template without instances. */
  readonly status: ServiceRow | undefined
}

interface Project {
  readonly name: string
  /** Sorted by name. Never empty. */
  readonly services: readonly Service[]
}

type Application = (Project | Service) & { readonly outage?: string | undefined }

const healthByPhase = {
  ready: 'good',
  progressing: 'waiting',
  paused: 'bad',
  blocked: 'bad',
  stopped: 'off',
} as const

function healthOfService({ status, counts }: Service): Health {
  if (status === undefined) return worstOf(counts)
  return isStalled(status) ? 'bad' : healthByPhase[status.phase]
}

function worstServiceOf(application: Project | Service): Service {
  if (!('services' in application)) return application
  const sorted = problemsFirst(application.services, healthOfService)
  return sorted.find((each) => healthOfService(each) !== 'off') ?? (sorted[0] as Service)
}

const healthOfApplication = (each: Application): Health =>
  each.outage === undefined ? healthOfService(worstServiceOf(each)) : 'bad'

export const serviceNamed = ({ unitIndex, statusOf }: Overview, name: string): Service => ({
  name,
  units: unitIndex.services.get(name) ?? [],
  counts: unitIndex.ofService(name),
  status: statusOf(name),
})

export const servicesOf = memoize((overview: Overview): readonly Service[] =>
  [...overview.unitIndex.services.keys(), ...overview.emptyServices].map((name) =>
    serviceNamed(overview, name),
  ),
)

/** Those with problems come first, then the projects. All viewers with the same limits share the result. */
const sortedApplicationsOf = memoize((overview: Overview): readonly (Project | Service)[] => {
  const byProject = Map.groupBy(servicesOf(overview), ({ status }) => status?.project)
  const projects = [...byProject].flatMap(([name, services]) =>
    name === undefined ? [] : { name, services: services.toSorted(byName) },
  )
  const all = [...projects.toSorted(byName), ...(byProject.get(undefined) ?? [])]
  return problemsFirst(all, healthOfApplication)
})

/** An outage of a route comes before the verdict on the containers, which may all be ready. */
export function applicationsOf(source: PageSource): readonly Application[] {
  const all = sortedApplicationsOf(source.overview)
  const outages = outageStatesOf(source)
  if (outages.size === 0) return all
  const judged = all.map((each) => ({ ...each, outage: outages.get(each.name) }))
  return problemsFirst(judged, healthOfApplication)
}

/** The rows of the units with problems come first. */
export const rowsOf = (units: readonly ListedUnit[]): UnitRow[] =>
  problemsFirst(units, ({ health }) => health).flatMap(({ rows }) => rows)

const imageOf = ({ units }: Service): string =>
  readableImageName(units.find(({ rows }) => rows[0]?.image !== undefined)?.rows[0]?.image ?? '')

/** A reason may quote the output of a container, and name units that a limited viewer may not see. */
function waitText(source: PageSource, { status }: Service): string {
  if (status?.waitsFor === undefined || source.overview.isLimited) return ''
  const { unit, kind, reason } = status.waitsFor
  return `${unit} ${waitTexts[kind]}${mayRead(source) ? `: ${reason}` : ''}`
}

function stateOf({ status, units, counts }: Service, { rebooting }: Overview): string {
  if (status !== undefined) return isStalled(status) ? 'stalled' : shownPhase(status)
  const worst = worstOf(counts)
  const unit = units.find(({ health, rows }) => health === worst && rows.length > 0)
  const row = unit?.rows.find((each) => healthOf(each) === worst)
  return row === undefined ? 'no instances' : stateTextOf(row, rebooting)
}

function firstAddresses(source: PageSource, { units }: Service): string[] {
  if (!mayRead(source)) return []
  const all = units
    .values()
    .flatMap(({ record, rows }) => rows.map((row) => ({ record, row })))
    .take(searchedUnitsMax)
    .flatMap(({ record, row }) =>
      row.machine === null
        ? []
        : addressesOf(
            row,
            record,
            source.live.model.states.get(row.machine, row.name)?.value,
            source.live.settings.get('cluster')?.value,
          ),
    )
  return [...new Set(all)].slice(0, addressesMax)
}

export function serviceItem(source: PageSource, service: Service): ServiceItem {
  const { name, units, counts, status } = service
  const all = sumOf(Object.values(counts), (count) => count)
  const { wanted, updated, ready } = status?.counts ?? {
    wanted: all,
    updated: all,
    ready: counts.good,
  }
  // A unit that moves has two rows, and a destroyed one has no record.
  const replicas = units.filter(({ record, rows }) => record !== undefined && rows.length > 0)
  // One unit of each revision is enough, and a service may have thousands of units.
  const samples = new Map(units.map(({ record, rows }) => [rows[0] && record?.revision, rows]))
  const revisions = [...samples.values()].flat().flatMap((row) => revisionOf(source, row) ?? [])
  return {
    name,
    counts,
    project: status?.project ?? null,
    content: imageOf(service),
    health: healthOfService(service),
    state: stateOf(service, source.overview),
    sinceMs: status?.progress?.sinceMs ?? null,
    progress: { wanted, updated, ready },
    hasStoppedUnits: replicas.length > wanted,
    hasSchedule: status !== undefined && scheduleOf(status, source.live.schedules) !== undefined,
    waitsFor: waitText(source, service),
    revisions: [...new Set(revisions)].toSorted((a, b) => a - b),
    addresses: firstAddresses(source, service),
  }
}

export function applicationItem(source: PageSource, application: Application): ServiceItem {
  const { outage } = application
  const item =
    'services' in application ? projectItem(source, application) : serviceItem(source, application)
  return outage === undefined ? item : { ...item, health: 'bad', state: outage }
}

function projectItem(source: PageSource, application: Project): ServiceItem {
  const { name, services } = application
  const items = services.map((service) => serviceItem(source, service))
  const sums = <Key extends string>(all: readonly Readonly<Record<Key, number>>[]) =>
    Object.fromEntries(
      Object.keys(all[0] ?? {}).map((key) => [key, sumOf(all, (each) => each[key as Key])]),
    ) as Record<Key, number>
  return {
    ...(items[services.indexOf(worstServiceOf(application))] as ServiceItem),
    name,
    content: services.map((each) => nameInProject(name, each.name)).join(', '),
    hasStoppedUnits: items.some(({ hasStoppedUnits }) => hasStoppedUnits),
    hasSchedule: items.every(({ hasSchedule }) => hasSchedule),
    counts: sums(items.map(({ counts }) => counts)),
    progress: sums(items.map(({ progress }) => progress)),
    revisions: [...new Set(items.flatMap(({ revisions }) => revisions))].toSorted((a, b) => a - b),
    addresses: items.flatMap(({ addresses }) => addresses).slice(0, addressesMax),
  }
}

export function applicationsPage(source: PageSource): ApplicationsPage {
  const { query } = source
  const listed = applicationsOf(source).filter((application) =>
    matches(query, healthOfApplication(application), () =>
      ('services' in application ? application.services : [application]).flatMap((service) => [
        service.name,
        imageOf(service),
      ]),
    ),
  )
  const applications = pageOf(listed, query.page, (each) => applicationItem(source, each))
  return { kind: 'applications', applications }
}

export function projectPage(source: PageSource): ProjectPage {
  const { name = '' } = source.query
  const project = applicationsOf(source).find(
    (each): each is Project => 'services' in each && each.name === name,
  )
  if (project === undefined) throw unknownProjectError(name)
  const names = new Set(project.services.map((each) => each.name))
  const isOwn = (unit: string): boolean => names.has(serviceOf(unit))
  const { value: all } = source.getCached<VolumesResponse>(volumesRequest(source))
  return {
    kind: 'project',
    project: applicationItem(source, project),
    outages: outagesOf(source, name),
    services: project.services.map((each) => withRuns(source, serviceItem(source, each))),
    instances: instancesOf(source, rowsOf(project.services.flatMap(({ units }) => units))),
    history: projectHistory(source, name),
    volumes:
      all &&
      volumeItems(
        source,
        all.volumes.filter(({ units }) => units.some(isOwn)),
      ),
    requests: requestGraphs(source, name, project.services),
    events: latestEvents(
      source,
      // If the message is hidden, so is its project.
      (event) =>
        isOwn(event.unit) ||
        (event.project === name && readableEvent(source, event).message === event.message),
    ),
  }
}
