/** Turns the records of services into the rows of responses. */
import type { Revision } from '../../../base/ids.ts'
import { nameInProject, scheduleOfService } from '../../../base/units/projects.ts'
import { schedules, services, serviceStatuses } from '../../../core/records/keyspace.ts'
import type { RecordKind, Stored } from '../../../core/records/record.ts'
import type { ScheduleRecord } from '../../../core/records/schemas/schedule.ts'
import type {
  HistoryEntry,
  Outcome,
  Service,
  ServiceStatus,
} from '../../../core/records/schemas/service.ts'
import { listRecords, listByPrefixes } from '../../cluster-state/follow.ts'
import type { RecordReader } from '../../cluster-state/record-access.ts'
import type { HistoryRow, ServiceRow } from './response-schemas.ts'
import type { VisibleRecords } from '../../workloads/permissions.ts'
import { withoutInstance } from '../../../base/text/prefixes.ts'
import { groupYielding } from '../../../base/concurrency/parts.ts'
import { hasCompleted, hasHealthyContainer, isActiveAndHealthy } from '../../../base/units/run.ts'
import { isStuck, serviceOf } from '../../../base/units/services.ts'
import type { UnitRow } from '../response-schemas.ts'
import { unitRowsYielding } from '../rows.ts'

const noUnits = { wanted: 0, updated: 0, ready: 0 }

type Schedules = Pick<ReadonlyMap<string, Stored<ScheduleRecord>>, 'get'>

/** The schedule of a service with `x-schedule`. One that a user has added may have the same name. */
export function scheduleOf(
  { name, project }: Pick<ServiceRow, 'name' | 'project'>,
  all: Schedules,
): ScheduleRecord | undefined {
  if (project === undefined) return undefined
  const found = all.get(scheduleOfService(project, nameInProject(project, name)))?.value
  return found?.project === project ? found : undefined
}

export const markScheduled = (row: ServiceRow, all: Schedules): ServiceRow =>
  row.phase === 'stopped' && scheduleOf(row, all)?.isPaused === false
    ? { ...row, isScheduled: true }
    : row

/** Reads nothing if none of the services can have a schedule. */
export async function readSchedulesFor(
  store: RecordReader,
  rows: readonly ServiceRow[],
  options: { readonly at?: Revision } = {},
): Promise<Schedules> {
  const mayHaveOne = rows.some(
    ({ project, counts }) => project !== undefined && counts.wanted === 0,
  )
  const all = mayHaveOne ? await listRecords(store, schedules, 'local', options) : []
  return new Map(all.map((each) => [each.value.name, each]))
}

/** A status that is older than the service's record counts as `progressing`, so a client never sees an earlier verdict. */
export function serviceRow(
  name: string,
  service: Stored<Service> | undefined,
  status: ServiceStatus | undefined,
): ServiceRow {
  const project = service?.value.kind === 'counted' && { project: service.value.project }
  const { counts = noUnits, waitsFor, onlyMachine, lastRestart, registryDigest } = status ?? {}
  if (status === undefined && !project) return { name, phase: 'stopped', counts }
  if (status?.observed !== (service?.modRevision ?? 0))
    return { name, ...project, phase: 'progressing', counts }
  return {
    name,
    ...project,
    phase: status.phase,
    counts,
    ...(waitsFor && { waitsFor }),
    ...(status.progress && { progress: status.progress }),
    ...(registryDigest !== undefined && { registryDigest }),
    ...(onlyMachine !== undefined && { onlyMachine }),
    ...(lastRestart && { lastRestart }),
  }
}

/** The row for anonymous callers, and for the scope `monitor`. A reason may quote the output of a container. */
export const publicServiceRow = ({ registryDigest: _digest, ...row }: ServiceRow): ServiceRow =>
  row.waitsFor === undefined ? row : { ...row, waitsFor: { ...row.waitsFor, reason: '' } }

/** The units that a limited caller may see, by service. */
export function* ownUnitsYielding({
  visible,
}: VisibleRecords): Generator<undefined, ReadonlyMap<string, readonly UnitRow[]>> {
  return yield* groupYielding(yield* unitRowsYielding(visible), ({ name }) => serviceOf(name))
}

/** The service as if it had only `units`. Its own counts and phase would tell about the others. */
function narrowedRow(
  { name, phase, waitsFor, lastRestart }: ServiceRow,
  units: readonly UnitRow[],
): ServiceRow {
  const launched = units.filter(({ desired }) => desired === 'launched')
  const countOf = (matches: (row: UnitRow) => boolean): number =>
    new Set(launched.filter(matches).map((row) => row.name)).size
  const counts = {
    wanted: countOf(() => true),
    updated: countOf((row) => row.isOutdated !== true),
    ready: countOf(
      (row) => hasHealthyContainer(row) || isActiveAndHealthy(row) || hasCompleted(row),
    ),
  }
  const row = { name, counts, ...(lastRestart && { lastRestart }) }
  if (waitsFor && units.some((each) => each.name === waitsFor.unit))
    return { ...row, phase, waitsFor }
  if (counts.wanted === 0) return { ...row, phase: 'stopped' }
  if (Math.min(counts.ready, counts.updated) === counts.wanted) return { ...row, phase: 'ready' }
  return { ...row, phase: isStuck({ phase }) ? phase : 'progressing' }
}

/** The rows that a limited caller may see, without the names of other units. `ownUnits` matters only for services that are not visible. */
export const visibleServiceRows = (
  rows: readonly ServiceRow[],
  { isVisible, redactOthers }: Pick<VisibleRecords, 'isVisible' | 'redactOthers'>,
  ownUnits: ReadonlyMap<string, readonly UnitRow[]>,
): ServiceRow[] =>
  rows
    .flatMap((row) => {
      if (isVisible(row.name)) return row
      const units = ownUnits.get(row.name)
      return units === undefined ? [] : narrowedRow(row, units)
    })
    .map(({ waitsFor, lastRestart, ...row }) => ({
      ...row,
      ...(waitsFor &&
        isVisible(waitsFor.unit) && {
          waitsFor: { ...waitsFor, reason: redactOthers(waitsFor.reason) },
        }),
      ...(lastRestart && isVisible(lastRestart.unit) && { lastRestart }),
    }))

/** Sorted by name. A template without instances has no row. */
export async function readServiceRows(
  store: RecordReader,
  revision?: Revision,
  unitPrefixes: readonly string[] = [''],
): Promise<readonly ServiceRow[]> {
  const at = revision ?? (await store.range({ key: services.prefix }, 'local')).revision
  const read = <T>(kind: RecordKind<T, readonly string[]>) =>
    listByPrefixes(unitPrefixes.map(withoutInstance), (prefix) =>
      listRecords(store, kind, 'local', { at, prefix }),
    )
  const records = new Map((await read<Service>(services)).map((each) => [each.value.name, each]))
  const statuses = new Map(
    (await read<ServiceStatus>(serviceStatuses)).map(({ value }) => [value.service, value]),
  )
  const counted = records
    .values()
    .flatMap(({ value }) => (value.kind === 'counted' ? [value.name] : []))
  const rows = [...new Set([...statuses.keys(), ...counted])]
    .toSorted()
    .map((name) => serviceRow(name, records.get(name), statuses.get(name)))
  const scheduled = await readSchedulesFor(store, rows, { at })
  return rows.map((row) => markScheduled(row, scheduled))
}

/** `current` is the outcome of the entry if it is the last one. */
export function historyRow(entry: HistoryEntry, current: Outcome): HistoryRow {
  const { number, createdMs, author, cause, restores, failure, outcome = current } = entry
  return {
    number,
    createdMs,
    cause,
    outcome,
    ...(author && { author }),
    ...(restores !== undefined && { restores }),
    ...(failure && { rollbackCause: `${failure.unit} has failed: ${failure.reason}` }),
  }
}
