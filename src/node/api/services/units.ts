/** Lists the units of services, each with its revision in the history and the addresses at which it answers. */
import { forEachYielding } from '../../../base/concurrency/parts.ts'
import { portKey } from '../../../base/network/overlay.ts'
import { serviceNameOf } from '../../../base/units/projects.ts'
import { byInstance, pointerOn, serviceOf } from '../../../base/units/services.ts'
import { hasHealthyContainer } from '../../../base/units/serving.ts'
import { projects } from '../../../core/records/keyspace.ts'
import type { ProjectRecord } from '../../../core/records/schemas/project.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { type ClusterRecords, readClusterWithFiles } from '../../cluster-state/cluster-records.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import type { StoreContext } from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { type Permissions, visibleTo } from '../../workloads/permissions.ts'
import type { UnitRow } from '../response-schemas.ts'
import { monitorUnitRow, unitRowsYielding } from '../rows.ts'
import type { ServiceUnit } from './response-schemas.ts'

/** A range can publish thousands of ports. */
const addressesMax = 16

/** Returns a function that lists the units of a service that the caller may see. */
export async function readServiceUnits(
  context: StoreContext,
  permissions: Permissions,
): Promise<(service: string) => readonly ServiceUnit[]> {
  const { visible, redactOthers } = visibleTo(permissions, await readClusterWithFiles(context))
  const numbers = projectNumbers(
    (await listRecords(context.store, projects, 'local')).map(({ value }) => value),
  )
  const numberOf = (name: string, revision: string | undefined): number | undefined => {
    const service = visible.services.get(name)
    return service?.kind === 'named'
      ? service.history.findLast(({ version }) => version.revision === revision)?.number
      : numbers.get(`${name} ${revision}`)
  }
  const byService = new Map<string, ServiceUnit[]>()
  const add = (row: UnitRow): void => {
    if (row.job !== undefined) return
    const [service, unit] = [serviceOf(row.name), visible.units.get(row.name)]
    const revision = unit && numberOf(service, pointerOn(unit, row.machine ?? '').revision)
    const own = permissions.hasOnlyMonitorScope
      ? { ...monitorUnitRow(row), addresses: [] }
      : { ...row, message: redactOthers(row.message), addresses: addressesOf(visible, unit, row) }
    const units = byService.get(service) ?? []
    units.push(revision === undefined ? own : { ...own, revision })
    byService.set(service, units)
  }
  const slices = new TimeSlices(context.clock)
  await slices.runToEnd(forEachYielding(await slices.runToEnd(unitRowsYielding(visible)), add))
  return (service) => (byService.get(service) ?? []).toSorted((a, b) => byInstance(a.name, b.name))
}

/** By service and revision id: the number of the newest entry of its project that has this file. */
const projectNumbers = (all: readonly ProjectRecord[]): ReadonlyMap<string, number> =>
  new Map(
    all.flatMap(({ name, history }) =>
      history.flatMap(({ number, services }) =>
        services.map(
          (each) => [`${serviceNameOf(name, each)} ${each.target.revision}`, number] as const,
        ),
      ),
    ),
  )

function addressesOf(
  { states }: ClusterRecords,
  unit: UnitRecord | undefined,
  { name, machine, machineAddress, sub }: UnitRow,
): string[] {
  const state = states.get(`${machine}/${name}`)
  const isServing = state !== undefined && sub !== 'lost' && hasHealthyContainer(state)
  if (unit === undefined || machineAddress === null || !isServing) return []
  const { needs, overlay } = unitFileOf(unit)
  const servicePorts = (overlay?.ports ?? []).map((each) => ({
    port: portKey(each),
    ip: each.isLoopback ? '127.0.0.1' : '',
  }))
  return [...servicePorts, ...needs.ports.slice(0, addressesMax)]
    .slice(0, addressesMax)
    .map(({ ip, port }) => {
      const host = ip === '' || ip === '0.0.0.0' ? machineAddress : ip
      return `${host.includes(':') ? `[${host}]` : host}:${port.replace('/tcp', '')}`
    })
}
