/** Reads projects for clients: their list, the verdict on one of them, and the inputs of its next deployment. */
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { listNames } from '../../../base/text/text.ts'
import { isProjectName, nameInProject, scheduleOfService } from '../../../base/units/projects.ts'
import { byInstance, serviceOf } from '../../../base/units/services.ts'
import { machines as machineRecords, projects, schedules } from '../../../core/records/keyspace.ts'
import type { DeployedService, ProjectRecord } from '../../../core/records/schemas/project.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import { unplacedUnitOf, verdictOf } from '../../../core/rollout/verdict.ts'
import { sleep } from '../../../ports/clock.ts'
import {
  type ClusterRecords,
  noUnits,
  readClusterWithFiles,
} from '../../cluster-state/cluster-records.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readLocalRecord, readRecord, timeSlicedReader } from '../../cluster-state/record-access.ts'
import { type UnitFile, unitFileOf } from '../../cluster-state/unit-files.ts'
import { readOutcome } from '../../workloads/history.ts'
import {
  type Permissions,
  requireAccessToProject,
  type VisibleRecords,
  visibleTo,
} from '../../workloads/permissions.ts'
import { targetsOf } from '../../workloads/projects/deployment.ts'
import {
  findAutoscaled,
  readProject,
  readSpecs,
  unknownProjectError,
} from '../../workloads/projects/project-state.ts'
import type { ApiContext } from '../context.ts'
import type { ScheduleRow } from '../jobs/schedule-response-schemas.ts'
import { readScheduleRow } from '../jobs/schedules.ts'
import type { UnitRow } from '../response-schemas.ts'
import { machineRows, stalenessOf, unitRowsYielding } from '../rows.ts'
import type { ServiceRow } from '../services/response-schemas.ts'
import { historyRow, readServiceRows } from '../services/rows.ts'
import { readMemberView } from '../status/status.ts'
import { explainUnit } from '../units/units.ts'
import type {
  ProjectInputs,
  ProjectRow,
  ProjectsResponse,
  ProjectStatus,
} from './response-schemas.ts'
import { coversMachine, coversVolume } from '../../../core/trust/token-limits.ts'
import { readHosts } from './hosts.ts'
import { groupYielding } from '../../../base/concurrency/parts.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'

/** A waiting request reads the status again after this time, or after `pauseFactor` times the duration of a read. */
const pollMs = 250
const pauseFactor = 10
/** A brief status leaves out the units of a service with more replicas. */
const briefReplicasMax = 100

const isLarge = ({ name, counts }: ServiceRow): boolean =>
  name.includes('@') && counts.wanted > briefReplicasMax

export async function listProjects(
  context: ApiContext,
  permissions: Permissions,
  onlyName = permissions.limits?.project,
  isBrief = false,
): Promise<ProjectsResponse> {
  requireAccessToProject(permissions, onlyName ?? '')
  const view = await readMemberView(context)
  // The statuses are read first, so that the units and the history are at least as new as the verdict.
  const services = Map.groupBy(
    await readServiceRows(timeSlicedReader(context)),
    ({ project }) => project,
  )
  const all = await listRecords(context.store, projects, 'local')
  const prefix = isProjectName(onlyName ?? '') ? `${onlyName}-` : ''
  const omitted = isBrief ? services.get(onlyName)?.filter(isLarge) : undefined
  const except = omitted?.map(({ name }) => name.slice(0, name.indexOf('@') + 1))
  const records = await readClusterWithFiles(context, 'local', { prefixes: [prefix], except })
  const slices = new TimeSlices(context.clock)
  const unitRows = await slices.runToEnd(unitRowsYielding(records))
  const rowsByService = await slices.runToEnd(
    groupYielding(unitRows, ({ name }) => serviceOf(name)),
  )
  const rows: ProjectRow[] = []
  for (const { value } of all) {
    if ((onlyName ?? value.name) === value.name)
      rows.push(
        await projectRow(context, value, services.get(value.name) ?? [], records, rowsByService),
      )
  }
  const visible = permissions.limits ? redacted(rows, visibleTo(permissions, records)) : rows
  return { revision: records.revision, stale: stalenessOf(view), projects: visible }
}

/** The messages and reasons of a project may name the units of others. */
const redacted = (rows: readonly ProjectRow[], { redactOthers }: VisibleRecords) =>
  JSON.parse(JSON.stringify(rows), (_key, value: unknown) =>
    typeof value === 'string' ? redactOthers(value) : value,
  ) as ProjectRow[]

async function projectRow(
  context: ApiContext,
  { name, history }: ProjectRecord,
  statuses: readonly ServiceRow[],
  records: ClusterRecords,
  rowsByService: ReadonlyMap<string, readonly UnitRow[]>,
): Promise<ProjectRow> {
  const outcome = await readOutcome(context, targetsOf(name, history.at(-1)?.services ?? []))
  const { units, machines } = records
  const scheduled = await readSchedules(context, name, history.at(-1)?.services ?? [])
  const files = statuses.flatMap((row) => {
    const service = nameInProject(name, row.name)
    const unit = units.get(rowsByService.get(row.name)?.[0]?.name ?? '')
    const file = unit ? unitFileOf(unit) : scheduled.get(service)?.file
    return file ? [[service, file] as const] : []
  })
  const hosts = await readHosts(context, records, new Map(files))
  const services = statuses.map((row) => {
    const service = nameInProject(name, row.name)
    const {
      ports = [],
      builtImageName,
      canary,
    } = { ...history.at(-1)?.services.find((each) => each.name === service) }
    const schedule = scheduled.get(service)?.row
    return {
      ...row,
      service,
      ports,
      ...hosts.get(service),
      ...(schedule && { schedule }),
      ...(builtImageName !== undefined && { builtImageName }),
      ...(canary && { canaries: canary.replicas }),
    }
  })
  const rows = services.flatMap(({ name: key, service }) =>
    (rowsByService.get(key) ?? [])
      .toSorted((a, b) => byInstance(a.name, b.name))
      .map((row) => ({ ...row, service })),
  )
  const cutOff = [...machines.values()].filter(
    ({ status, conditions }) =>
      status === 'ready' && conditions?.some(({ type }) => type === 'OverlayUnreachable'),
  )
  const names = listNames(cutOff.map((machine) => machine.name).toSorted())
  return {
    ...(cutOff.length > 0 && { overlayProblem: `the overlay network fails on ${names}` }),
    name,
    number: history.at(-1)?.number ?? 0,
    history: history.map((entry) => historyRow(entry, outcome)),
    services,
    networks: networksOf(rows.flatMap((row) => units.get(row.name) ?? [])),
    units: rows,
  }
}

async function readSchedules(
  { store, clock }: ApiContext,
  project: string,
  services: readonly DeployedService[],
) {
  const rows = new Map<string, { readonly row: ScheduleRow; readonly file: UnitFile }>()
  for (const { name } of services.filter(({ schedule }) => schedule !== undefined)) {
    const found = await readLocalRecord(store, schedules, scheduleOfService(project, name))
    if (found === undefined) continue
    const row = await readScheduleRow(store, found.value, clock.wallMs())
    const { file } = found.value.spec
    rows.set(name, {
      row,
      file: unitFileOf({ name: `${found.value.name}@1.service`, file, hash: file }),
    })
  }
  return rows
}

function networksOf(units: readonly UnitRecord[]): ProjectRow['networks'] {
  const uses = units
    .map(unitFileOf)
    .flatMap(({ networks = [], overlay }) => [
      ...networks.map((name) => [name, false] as const),
      ...(overlay?.networks ?? []).map(({ name }) => [name, true] as const),
    ])
  return [...new Map(uses)].map(([name, isSpread]) => ({ name, isSpread }))
}

export interface StatusQuery {
  readonly service?: readonly string[]
  readonly number?: number
  readonly brief?: boolean
}

/** With `hasMoreUnits`, only the verdict `progressing` is certain. Rejects with JGD_NOT_FOUND. */
export async function readStatus(
  context: ApiContext,
  permissions: Permissions,
  name: string,
  { service: names, number, brief = false }: StatusQuery,
): Promise<ProjectStatus> {
  const {
    projects: [project],
    ...listing
  } = await listProjects(context, permissions, name, brief)
  if (project === undefined) throw unknownProjectError(name)
  const { services, history, units } = project
  await requireServices(
    context,
    name,
    names?.filter((each) => services.every(({ service }) => service !== each)),
  )
  const next =
    number === undefined ? history.at(-1) : history.find((each) => each.number === number + 1)
  const input = { services, isAwaited: (service: string) => names?.includes(service) ?? true }
  const unplaced = unplacedUnitOf(input)
  const { verdict, service } = verdictOf({
    ...input,
    hasStoppedUnit: (each) => units.some((row) => row.service === each && row.desired === 'loaded'),
    fitsNowhere: unplaced !== undefined && (await fitsNowhere(context, permissions, unplaced)),
    isRolledBack: next?.rollbackCause !== undefined,
  })
  const { waitsFor } = { ...services.find((each) => each.service === service) }
  const reason = waitsFor ? `${waitsFor.unit}: ${waitsFor.reason}` : next?.rollbackCause
  return {
    verdict,
    ...(service !== undefined && { service }),
    ...(reason !== undefined && { reason }),
    ...(brief && services.some(isLarge) && { hasMoreUnits: true }),
    ...listing,
    project,
  }
}

/** A rollback may have removed a service that a client waits for, so those of earlier revisions count too. */
async function requireServices(
  { store }: ApiContext,
  project: string,
  names: readonly string[] = [],
): Promise<void> {
  if (names.length === 0) return
  const known = (await readProject(store, project)).history.flatMap(({ services }) => services)
  const unknown = names.find((name) => known.every((each) => each.name !== name))
  if (unknown === undefined) return
  throw new JangadaError('JGD_NOT_FOUND', `the project ${project} has no service ${unknown}`, {
    hint: 'use the name that the service has in the Compose file',
  })
}

async function fitsNowhere(
  context: ApiContext,
  permissions: Permissions,
  unit: string,
): Promise<boolean> {
  try {
    const { machines } = await explainUnit(context, permissions, unit)
    // The status of a service lags behind its placements, so the unit may have got a machine just now.
    for (const { id } of machines.filter(({ verdict }) => verdict === 'placed')) {
      const record = await readLocalRecord(context.store, machineRecords, id)
      if (record?.value.status === 'ready') return false
    }
    return !machines.some(({ verdict, isTemporary }) => verdict === 'possible' || isTemporary)
  } catch (error) {
    if (isJangadaError(error, 'JGD_UNIT_UNKNOWN')) return false
    throw error
  }
}

/** Resolves as soon as the verdict is not `progressing`, after `waitMs`, or when `signal` aborts. */
export async function waitForStatus(
  context: ApiContext,
  permissions: Permissions,
  name: string,
  { waitMs = 0, ...query }: StatusQuery & { readonly waitMs?: number },
  signal: AbortSignal,
): Promise<ProjectStatus> {
  const { clock, store } = context
  const untilMs = clock.monotonicMs() + waitMs
  // The client may have deployed through another node. This node's copy must not give the verdict on an earlier revision.
  if (waitMs > 0) await readRecord(store, projects, name)
  const read = (brief: boolean) => readStatus(context, permissions, name, { ...query, brief })
  for (;;) {
    const startMs = clock.monotonicMs()
    const isLast = startMs >= untilMs
    let status = await read(query.brief === true || !isLast)
    if (status.hasMoreUnits && status.verdict !== 'progressing') status = await read(false)
    const nowMs = clock.monotonicMs()
    if (status.verdict !== 'progressing' || isLast) return status
    const pauseMs = Math.max(pollMs, (nowMs - startMs) * pauseFactor)
    await sleep(clock, Math.ceil(Math.min(pauseMs, Math.max(0, untilMs - nowMs))), signal)
    if (signal.aborted) return status
  }
}

export async function readInputs(
  context: ApiContext,
  { limits }: Permissions,
  name: string,
): Promise<ProjectInputs> {
  const { store } = context
  const { number, deployed, history } = await readProject(store, name)
  const services = await readSpecs(store, name, deployed)
  const blobs: string[] = []
  for (const digest of history.at(-1)?.blobs ?? []) {
    // The client asks again for a blob that is not listed, and then gets the error.
    if ((await context.blobs?.exists(digest).catch(() => false)) === true) blobs.push(digest)
  }
  // A limited caller learns nothing about other units.
  const records = await readClusterWithFiles(context, 'local', limits ? noUnits : {})
  const others = [...records.units.values()].filter((unit) => {
    const service = records.services.get(serviceOf(unit.name))
    return service?.kind === 'counted' && service.project !== name && service.desired !== 'removed'
  })
  const volumes = records.volumes.filter((volume) => !limits || coversVolume(limits, volume))
  return {
    number,
    services,
    autoscaled: await findAutoscaled(store, name, services),
    blobs,
    volumes: volumes.map((volume) => volume.name),
    otherNetworks: limits ? [] : networksOf(others),
    machines: machineRows(records).map(({ id, name: machineName, metadata, overlay }) => ({
      id,
      name: machineName,
      metadata: coversMachine(limits ?? {}, metadata) ? metadata : {},
      ...(overlay && { overlay }),
    })),
  }
}
