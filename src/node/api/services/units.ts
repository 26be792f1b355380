/** Lists the units of services, each with its revision in the history and the addresses at which it answers. */
import { memoize } from '../../../base/collections/memoize.ts'
import { forEachYielding, sortYielding } from '../../../base/concurrency/parts.ts'
import { portKey } from '../../../base/network/overlay.ts'
import { serviceNameOf } from '../../../base/units/projects.ts'
import { byInstance, pointerOn, serviceOf } from '../../../base/units/services.ts'
import { hasHealthyContainer, isOnLostMachine } from '../../../base/units/run.ts'
import { projects, units as unitKind } from '../../../core/records/keyspace.ts'
import type { ProjectRecord } from '../../../core/records/schemas/project.ts'
import type { Service } from '../../../core/records/schemas/service.ts'
import type { UnitRecord, UnitStateRecord } from '../../../core/records/schemas/unit.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import type { Selection } from '../../cluster-state/cluster-records.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { type StoreContext, timeSlicedReader } from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import {
  type Permissions,
  readUnitVisibility,
  readVisibleRecords,
  selectionFor,
  unitNamesIn,
} from '../../workloads/permissions.ts'
import type { UnitRow } from '../response-schemas.ts'
import { monitorUnitRow, unitRowsYielding, reportedStateOf } from '../rows.ts'
import type { ServiceRow, ServicesResponse, ServiceUnit } from './response-schemas.ts'
import { urlOfHost } from '../../../base/network/proxy.ts'
import type { ClusterSettingsRecord } from '../../../core/records/schemas/cluster.ts'
import { proxySettingsOf } from '../../../core/records/settings.ts'
import { isOnAllAddresses } from '../../../base/units/resources.ts'

/** A range can publish thousands of ports. */
const addressesMax = 16

/** A brief list is complete in a cluster with up to this many units. */
const completeUnitsMax = 2000
/** Otherwise it has this many units for each revision and desired state of a service. */
const samplesMax = 3

/** The units that a brief list leaves out, and their services. */
async function readOmitted(context: StoreContext) {
  const omitted = { units: new Set<string>(), services: new Set<string>() }
  const all = await listRecords(timeSlicedReader(context), unitKind, 'local')
  if (all.length <= completeUnitsMax) return undefined
  const counts = new Map<string, number>()
  await new TimeSlices(context.clock).runToEnd(
    forEachYielding(all, ({ value: { name, revision, desired } }) => {
      const service = serviceOf(name)
      const group = `${service} ${revision} ${desired}`
      const count = (counts.get(group) ?? 0) + 1
      counts.set(group, count)
      if (count <= samplesMax || name === service) return
      omitted.units.add(name)
      omitted.services.add(service)
    }),
  )
  return omitted
}

/** Adds to each service the units that the caller may see. */
export async function withUnits(
  context: StoreContext,
  permissions: Permissions,
  services: readonly ServiceRow[],
  { brief, prefixes }: Pick<Selection, 'prefixes'> & { readonly brief: boolean | undefined },
): Promise<ServicesResponse['services']> {
  // A limited token might see none of the samples.
  const omitted = brief && !permissions.limits ? await readOmitted(context) : undefined
  const only = omitted && ((unit: string) => !omitted.units.has(unit))
  const selection = selectionFor(permissions, { prefixes, only })
  const records = await readVisibleRecords(context, permissions, selection)
  const { visible } = records
  const slices = new TimeSlices(context.clock)
  const rows = await slices.runToEnd(unitRowsYielding(visible))
  // A message may name one of the caller's units that `prefixes` has left out.
  const { redactOthers } =
    prefixes && permissions.limits ? await readNamedUnits(context, permissions, rows) : records
  const allProjects = await listRecords(context.store, projects, 'local')
  const byName = new Map(allProjects.map(({ value }) => [value.name, value]))
  const byService = new Map<string, ServiceUnit[]>()
  const add = (row: UnitRow): void => {
    if (row.job !== undefined) return
    const service = serviceOf(row.name)
    const unit = visible.units.get(row.name)
    const record = visible.services.get(service)
    const isBeingRemoved = record?.kind === 'counted' && record.desired === 'removed'
    const revision = revisionNumberOf(row, unit, record, (name) => byName.get(name))
    const state = reportedStateOf(visible, row.machine, row.name)
    const own = permissions.hasOnlyMonitorScope
      ? { ...monitorUnitRow(row), addresses: [] }
      : {
          ...row,
          message: redactOthers(row.message),
          addresses: addressesOf(row, unit, state, visible.settings),
        }
    const units = byService.get(service) ?? []
    units.push({
      ...own,
      ...(revision !== undefined && { revision }),
      ...(isBeingRemoved && { isBeingRemoved }),
    })
    byService.set(service, units)
  }
  await slices.runToEnd(forEachYielding(rows, add))
  const listed: ServicesResponse['services'][number][] = []
  for (const row of services) {
    const sorting = sortYielding(byService.get(row.name) ?? [], (a, b) =>
      byInstance(a.name, b.name),
    )
    const units = await slices.runToEnd(sorting)
    listed.push({ ...row, units, ...(omitted?.services.has(row.name) && { hasMoreUnits: true }) })
  }
  return listed
}

function readNamedUnits(context: StoreContext, permissions: Permissions, rows: readonly UnitRow[]) {
  const names = rows.flatMap(({ message }) => unitNamesIn(message))
  return readUnitVisibility(timeSlicedReader(context), permissions, names)
}

/** By service and revision id: the number of the newest entry of the project that has this file. */
const numbersOf = memoize(
  ({ name, history }: ProjectRecord): ReadonlyMap<string, number> =>
    new Map(
      history.flatMap(({ number, services }) =>
        services.map((each) => [`${serviceNameOf(name, each)} ${each.target.revision}`, number]),
      ),
    ),
)

/** The number of the newest entry of the history that has the unit's file, or that of its old run while that goes on. */
export function revisionNumberOf(
  { machine, oldRun }: UnitRow,
  unit: UnitRecord | undefined,
  service: Service | undefined,
  findProject: (name: string) => ProjectRecord | undefined,
): number | undefined {
  if (unit === undefined || service === undefined) return undefined
  const numberOf = (revision: string | undefined): number | undefined => {
    if (service.kind === 'named')
      return service.history.findLast(({ version }) => version.revision === revision)?.number
    const project = findProject(service.project)
    return project && numbersOf(project).get(`${service.name} ${revision}`)
  }
  const { revision } = pointerOn(unit, machine ?? '')
  if (oldRun === undefined) return numberOf(revision)
  // A hash differs from its revision after a restart, and with secrets.
  return numberOf(oldRun.hash) ?? numberOf(unit.turn?.from ?? revision)
}

export function addressesOf(
  { machineAddress, run }: UnitRow,
  unit: UnitRecord | undefined,
  state: UnitStateRecord | undefined,
  settings: ClusterSettingsRecord | undefined,
): string[] {
  const isServing = state !== undefined && !isOnLostMachine({ run }) && hasHealthyContainer(state)
  if (unit === undefined || machineAddress === null || !isServing) return []
  const { needs, overlay } = unitFileOf(unit)
  const servicePorts = (overlay?.ports ?? []).map((each) => ({
    port: portKey(each),
    ip: each.hostAddress?.includes('/') === false ? each.hostAddress : '',
  }))
  const urls = overlay?.hosts?.map(
    ({ host, path = '' }) => urlOfHost(host, proxySettingsOf(settings).ports) + path,
  )
  const ports = [...servicePorts, ...needs.ports.slice(0, addressesMax)]
    .slice(0, addressesMax)
    .map(({ ip, port }) => {
      const host = isOnAllAddresses({ ip }) ? machineAddress : ip
      return `${host.includes(':') ? `[${host}]` : host}:${port.replace('/tcp', '')}`
    })
  return [...(urls ?? []), ...ports].slice(0, addressesMax)
}
