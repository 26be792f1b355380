/** The page of a service, or of one of its units. */
import { memoize } from '../../../../base/collections/memoize.ts'
import { JangadaError } from '../../../../base/errors.ts'
import { projectUnitsMax, serviceNameOf } from '../../../../base/units/projects.ts'
import { hasFailed } from '../../../../base/units/run.ts'
import { serviceOf } from '../../../../base/units/services.ts'
import { isLimitedToOneReplica } from '../../../../core/compose/replicas.ts'
import { unitFileOf } from '../../../cluster-state/unit-files.ts'
import type { UnitRow, WhyResponse } from '../../response-schemas.ts'
import { countHealths, healthOf } from '../health.ts'
import type { Overview } from '../overview.ts'
import type { PlacementReason, ProjectService, UnitPage } from '../views.ts'
import { rowsOf, type Service, serviceItem, serviceNamed } from './applications.ts'
import { graphsOf } from './graphs.ts'
import { projectHistory, projectRevision, unitHistory } from './history.ts'
import { instancesOf, latestEvents, mayRead, type PageSource } from './source.ts'
import { isTemplate } from '../../../../core/units/names.ts'
import { unitsOfEvent } from '../../../../core/records/event-filter.ts'
import { withRuns } from './schedules.ts'

/**
 * The maximum number of units that one dashboard action, such as stop, may change. The browser sends one request per
 * unit.
 */
const targetsMax = 500
const refusalsMax = 3
const machinesPerReasonMax = 4

function findService(overview: Overview, name: string): Service {
  if (overview.unitIndex.services.has(name) || overview.emptyServices.includes(name))
    return serviceNamed(overview, name)
  const unit = overview.unit(name)
  if (unit !== undefined)
    return { name, units: [unit], counts: countHealths(unit.rows, healthOf), status: undefined }
  throw new JangadaError('JGD_UNIT_UNKNOWN', `unit ${name} does not exist`, {
    hint: 'it may have been destroyed. The instance of a job is removed when its result is stored',
  })
}

export function unitPage(source: PageSource): UnitPage {
  const { overview, query } = source
  const { name = '' } = query
  const service = findService(overview, name)
  const rows = rowsOf(service.units)
  const [first] = rows
  const record = overview.unit(name)?.record ?? overview.unit(first?.name ?? '')?.record
  const job = overview.unit(name)?.job ?? null
  const project = overview.statusOf(serviceOf(name))?.project ?? null
  const isService = serviceOf(name) === name
  const historyOf = () =>
    project === null ? unitHistory(source, name) : projectHistory(source, project)
  return {
    kind: 'unit',
    service: withRuns(source, { ...serviceItem(source, service), project }),
    isTemplate: isTemplate(name),
    template: isService || job !== null ? null : serviceOf(name),
    job,
    instances: instancesOf(source, rows),
    targets: mayRead(source) && job === null ? targetsOf(service) : undefined,
    file:
      record && mayRead(source)
        ? { name: record.name, description: unitFileOf(record).description, text: record.file }
        : undefined,
    why: first && whyOf(source, first),
    compose: isService && project !== null ? composeServiceOf(source, project, name) : undefined,
    history: isService ? historyOf() : undefined,
    events: latestEvents(
      source,
      (event) => unitsOfEvent(event).includes(name) || serviceOf(event.unit) === name,
    ),
    graphs: job !== null ? undefined : graphsOf(source, '/v1/units/:name', { name }),
  }
}

/** The units that an action applies to. Leaves out the template, and destroyed units that are still stopping. */
function targetsOf({ units }: Service): UnitPage['targets'] {
  if (units.length > targetsMax + 1) return undefined
  return units.flatMap(({ name, record, rows }) => {
    const hasEnded = rows.every((row) => row.ended === true || hasFailed(row))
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
      verdict,
      reason,
      count: group.length,
      machines: group.slice(0, machinesPerReasonMax).map(({ id, name }) => ({ id, name })),
      // A unit that is placed needs no remedy.
      remedy: isPlaced || reason !== group[0]?.reason ? '' : remedy,
    }))
  const refusals = [
    ...Map.groupBy(withVerdict('refused'), ({ reason }) => reason).values(),
  ].toSorted((a, b) => b.length - a.length)
  const placed = withVerdict('placed')
  const possible = withVerdict('possible')
  return [
    ...groupOfMachines(placed, placed.length > 1 ? '' : undefined),
    ...groupOfMachines(possible, possible[0] && `${possible[0].name}: ${possible[0].reason}`),
    ...refusals.slice(0, refusalsMax).flatMap((group) => groupOfMachines(group)),
    ...groupOfMachines(
      refusals.slice(refusalsMax).flat(),
      `for their reasons, run "jangada why ${unit}"`,
    ),
  ]
}

function composeServiceOf(
  source: PageSource,
  project: string,
  name: string,
): ProjectService | undefined {
  const spec = projectRevision(source, project)?.services.find(
    (each) => serviceNameOf(project, each) === name,
  )
  // An autoscaler changes the replicas in the service's record, and adds no revision.
  const record = source.live.model.services.get(name)?.value
  if (spec === undefined || record?.kind !== 'counted') return undefined
  return {
    project,
    service: spec.name,
    replicas: record.replicas,
    replicasMax: isLimitedToOneReplica(spec) ? 1 : projectUnitsMax,
    composeText: spec.composeText ?? '',
  }
}
