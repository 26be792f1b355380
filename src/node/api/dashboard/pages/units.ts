/** The pages about units: the list, and one unit or template. */
import { memoize } from '../../../../base/collections/memoize.ts'
import { JangadaError } from '../../../../base/errors.ts'
import { projectUnitsMax, serviceNameOf } from '../../../../base/units/projects.ts'
import { serviceOf } from '../../../../base/units/services.ts'
import { isLimitedToOneReplica } from '../../../../core/compose/replicas.ts'
import type { ServiceStatus } from '../../../../core/records/schemas/service.ts'
import { unitFileOf } from '../../../cluster-state/unit-files.ts'
import type { UnitRow, WhyResponse } from '../../response-schemas.ts'
import type { RevisionResponse } from '../../projects/response-schemas.ts'
import { isTemplate } from '../../rows.ts'
import { countHealths, healthOf, problemsFirst, stateTextOf, worstOf } from '../health.ts'
import type { Overview } from '../overview.ts'
import type { ListedUnit } from '../unit-groups.ts'
import type { HealthCounts, PlacementReason, ProjectService, ServiceItem } from '../views.ts'
import type { Health, UnitPage, UnitsPage } from '../views.ts'
import { graphsOf } from './graphs.ts'
import { instancesOf, latestEvents, matches, mayRead, pageOf, type PageSource } from './source.ts'

/**
 * The maximum number of units that one dashboard action, such as stop, may change. The browser sends one request per
 * unit.
 */
const targetsMax = 500
const refusalsMax = 3
const machinesPerReasonMax = 4

/** A template with its instances, or one unit. */
interface Service {
  readonly name: string
  readonly units: readonly ListedUnit[]
  readonly counts: HealthCounts
  /** Undefined for a single instance, and for a template without instances. */
  readonly phase?: ServiceStatus['phase'] | undefined
}

const healthByPhase = {
  ready: 'good',
  progressing: 'waiting',
  paused: 'bad',
  blocked: 'bad',
  stopped: 'off',
} as const

const healthOfService = ({ phase, counts }: Service): Health =>
  phase === undefined ? worstOf(counts) : healthByPhase[phase]

const imageOf = ({ units }: Service): string =>
  units.find(({ rows }) => rows[0]?.image !== undefined)?.rows[0]?.image ?? ''

export function serviceItem(service: Service): ServiceItem {
  const { name, units, counts, phase } = service
  const worst = worstOf(counts)
  const unit = units.find(({ health, rows }) => health === worst && rows.length > 0)
  const row = unit?.rows.find((each) => healthOf(each) === worst)
  const text = row === undefined ? 'no instances' : stateTextOf(row)
  const state =
    phase === undefined || phase === 'ready' || phase === 'stopped' ? text : `${phase}: ${text}`
  return { name, health: healthOfService(service), counts, state, image: imageOf(service) }
}

/** Services with problems come first; otherwise sorted by name. All viewers share the result. */
export const servicesOf = memoize(({ unitIndex, phaseOf }: Overview): readonly Service[] => {
  const all = Array.from(unitIndex.services, ([name, units]) => ({
    name,
    units,
    counts: unitIndex.ofService(name),
    phase: phaseOf(name),
  }))
  return problemsFirst(all, healthOfService)
})

export function unitsPage({ overview, query }: PageSource): UnitsPage {
  const listed = servicesOf(overview).filter((service) =>
    matches(query, healthOfService(service), () => [service.name, imageOf(service)]),
  )
  return { kind: 'units', services: pageOf(listed, query.page, serviceItem) }
}

function findService(overview: Overview, name: string): Service {
  const units = overview.unitIndex.services.get(name)
  if (units !== undefined)
    return {
      name,
      units,
      counts: overview.unitIndex.ofService(name),
      phase: overview.phaseOf(name),
    }
  const unit = overview.unit(name)
  if (unit !== undefined) return { name, units: [unit], counts: countHealths(unit.rows, healthOf) }
  throw new JangadaError('JGD_UNIT_UNKNOWN', `unit ${name} does not exist`, {
    hint: 'it may have been destroyed. The instance of a job is removed when its result is stored',
  })
}

export function unitPage(source: PageSource): UnitPage {
  const { overview, query } = source
  const { name = '' } = query
  const service = findService(overview, name)
  const rows: UnitRow[] = []
  for (const unit of problemsFirst(service.units, ({ health }) => health)) rows.push(...unit.rows)
  const [first] = rows
  const record = overview.unit(name)?.record ?? overview.unit(first?.name ?? '')?.record
  const job = overview.unit(name)?.job ?? null
  return {
    kind: 'unit',
    service: serviceItem(service),
    isTemplate: isTemplate(name),
    template: serviceOf(name) === name || job !== null ? null : serviceOf(name),
    job,
    instances: instancesOf(source, rows),
    targets: mayRead(source) && job === null ? targetsOf(service) : undefined,
    file:
      record && mayRead(source)
        ? { name: record.name, description: unitFileOf(record).description, text: record.file }
        : undefined,
    why: first && whyOf(source, first),
    project: projectOf(source, name),
    events: latestEvents(source, ({ unit }) => unit === name || serviceOf(unit) === name),
    graphs: job !== null ? undefined : graphsOf(source, '/v1/units/:name', { name }),
  }
}

/** The units that an action applies to. Leaves out the template, and destroyed units that are still stopping. */
function targetsOf({ units }: Service): UnitPage['targets'] {
  if (units.length > targetsMax + 1) return undefined
  return units.flatMap(({ name, record, rows }) => {
    const hasEnded = rows.every(({ ended, active }) => ended === true || active === 'failed')
    return record === undefined || rows.length === 0
      ? []
      : { name, desired: record.desired, hasEnded }
  })
}

export function whyOf(source: PageSource, { name, machine, sub }: UnitRow): UnitPage['why'] {
  const { value } = source.getCached<WhyResponse>({
    url: '/v1/units/:name/why',
    params: { name },
    maxAgeMs: 30_000,
    dependsOn: `${machine} ${sub} ${source.live.machinesRevision}`,
  })
  if (value === undefined) return undefined
  return { unit: name, reasons: reasonsOf(value) }
}

const reasonsOf = memoize(groupReasons)

/**
 * Groups the machines by reason. All machines that may run the unit form one group, whatever their rank. The rarest
 * refusal reasons are merged into the last group.
 */
function groupReasons({ machines, isPlaced, unit }: WhyResponse): PlacementReason[] {
  type Machines = WhyResponse['machines']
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
  for (const { name: project, history: revisions } of source.live.model.projects.values) {
    if (!name.startsWith(`${project}-`)) continue
    const { value: current } = source.getCached<RevisionResponse>({
      url: '/v1/projects/:name/revision',
      params: { name: project },
      maxAgeMs: 30_000,
      dependsOn: revisions.at(-1)?.number,
    })
    const service = current?.services.find((each) => serviceNameOf(project, each) === name)
    if (service === undefined) continue
    return {
      project,
      service: service.name,
      replicas: service.replicas,
      replicasMax: isLimitedToOneReplica(service) ? 1 : projectUnitsMax,
      revisions: revisions.toReversed().map(({ number, createdMs, failure }) => {
        const rollbackCause = failure ? `${failure.unit} has failed: ${failure.reason}` : ''
        return { number, createdMs, rollbackCause }
      }),
    }
  }
  return undefined
}
