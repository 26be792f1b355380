/** Lists the units of services, each with its revision in the history and the addresses at which it answers. */
import { memoize } from '../../../base/collections/memoize.ts'
import { forEachYielding } from '../../../base/concurrency/parts.ts'
import { portKey } from '../../../base/network/overlay.ts'
import { serviceNameOf } from '../../../base/units/projects.ts'
import { byInstance, pointerOn, serviceOf } from '../../../base/units/services.ts'
import { hasHealthyContainer, isOnLostMachine } from '../../../base/units/run.ts'
import { projects, units as unitKind } from '../../../core/records/keyspace.ts'
import type { ProjectRecord } from '../../../core/records/schemas/project.ts'
import type { Service } from '../../../core/records/schemas/service.ts'
import type { UnitRecord, UnitStateRecord } from '../../../core/records/schemas/unit.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { readClusterWithFiles } from '../../cluster-state/cluster-records.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { type StoreContext, timeSlicedReader } from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { type Permissions, visibleTo } from '../../workloads/permissions.ts'
import type { UnitRow } from '../response-schemas.ts'
import { monitorUnitRow, unitRowsYielding } from '../rows.ts'
import type { ServiceUnit } from './response-schemas.ts'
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

/** Returns a function that lists the units of a service that the caller may see. */
export async function readServiceUnits(
  context: StoreContext,
  permissions: Permissions,
  { brief = false, prefix = '' }: { readonly brief?: boolean; readonly prefix?: string },
): Promise<(service: string) => { units: readonly ServiceUnit[]; hasMoreUnits?: true }> {
  // A limited token might see none of the samples.
  const omitted = brief && !permissions.limits ? await readOmitted(context) : undefined
  const only = omitted && ((unit: string) => !omitted.units.has(unit))
  // The redaction for a limited token needs the records of all units that a message may name.
  const selection = permissions.limits ? {} : { prefix, only }
  const records = await readClusterWithFiles(context, 'local', selection)
  const { visible, redactOthers } = visibleTo(permissions, records)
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
    const state = visible.states.get(`${row.machine}/${row.name}`)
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
  const slices = new TimeSlices(context.clock)
  await slices.runToEnd(forEachYielding(await slices.runToEnd(unitRowsYielding(visible)), add))
  return (service) => ({
    units: (byService.get(service) ?? []).toSorted((a, b) => byInstance(a.name, b.name)),
    ...(omitted?.services.has(service) && { hasMoreUnits: true }),
  })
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
  const urls = overlay?.hosts?.map(({ host }) => urlOfHost(host, proxySettingsOf(settings).ports))
  const ports = [...servicePorts, ...needs.ports.slice(0, addressesMax)]
    .slice(0, addressesMax)
    .map(({ ip, port }) => {
      const host = isOnAllAddresses({ ip }) ? machineAddress : ip
      return `${host.includes(':') ? `[${host}]` : host}:${port.replace('/tcp', '')}`
    })
  return [...(urls ?? []), ...ports].slice(0, addressesMax)
}
