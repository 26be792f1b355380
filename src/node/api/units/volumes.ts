/**
 * Lists named volumes with their machines and the units that use them. Also forgets a volume: this deletes its record,
 * so that the volume can be created on another machine.
 */
import { JangadaError } from '../../../base/errors.ts'
import { statusOf } from '../../../base/machines/status.ts'
import { volumes } from '../../../core/records/keyspace.ts'
import type { VolumeRecord } from '../../../core/records/schemas/unit.ts'
import { type ClusterRecords, readClusterWithFiles } from '../../cluster-state/cluster-records.ts'
import { putEvent } from '../../cluster-state/events.ts'
import {
  commitAndAwaitApplied,
  type Decision,
  readRecord,
  unchanged,
} from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { type VolumeRow, type VolumesResponse, volumesResponseSchema } from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { findByIdOrName } from '../machines/find-machine.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { visibleTo } from '../../workloads/permissions.ts'
import { stalenessOf } from '../rows.ts'
import { readMemberView } from '../status/status.ts'
import * as Type from 'typebox'
import { volumesForgottenSchema } from '../operation-response-schemas.ts'

const forgetQuery = Type.Object({
  machine: Type.Optional(
    Type.String({ description: 'For a volume on several machines: the name or id of one.' }),
  ),
})

export const volumeRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/volumes',
    access: 'read',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'listVolumes',
      summary: 'Lists named volumes',
      responses: { 200: volumesResponseSchema },
    },
    handler: async ({ caller }): Promise<VolumesResponse> => {
      const view = await readMemberView(context)
      const all = await readClusterWithFiles(context)
      const { visible: records } = visibleTo(permissionsOf(caller), all)
      const { revision } = records
      const unitsByVolume = mapUnitsByVolume(records)
      const rows = records.volumes.map((record) => rowOf(records, record, unitsByVolume))
      rows.sort((a, b) => (a.name < b.name ? -1 : Number(a.name > b.name)))
      return { revision, stale: stalenessOf(view), volumes: rows }
    },
  }),
  route({
    method: 'DELETE',
    url: '/v1/volumes/:name',
    access: 'deploy',
    schema: {
      operationId: 'forgetVolume',
      summary: 'Forgets a volume, so that it can be created on another machine',
      querystring: forgetQuery,
      responses: { 200: volumesForgottenSchema },
    },
    handler: async ({ params: { name }, query: { machine } }) => ({
      volumes: await commitAndAwaitApplied(context.store, () =>
        decideForget(context, name, machine),
      ),
    }),
  }),
]

/**
 * Maps the name of each volume to the names of the units that use it. Each unit is read once, however many volumes
 * there are.
 */
function mapUnitsByVolume({ units }: ClusterRecords): ReadonlyMap<string, readonly string[]> {
  const unitsByVolume = new Map<string, string[]>()
  for (const unit of units.values()) {
    for (const name of new Set(unitFileOf(unit).needs.volumes)) {
      const unitNames = unitsByVolume.get(name)
      if (unitNames === undefined) unitsByVolume.set(name, [unit.name])
      else unitNames.push(unit.name)
    }
  }
  return unitsByVolume
}

function rowOf(
  records: ClusterRecords,
  { name, machine, driver, sinceMs, state }: VolumeRecord,
  unitsByVolume: ReadonlyMap<string, readonly string[]>,
): VolumeRow {
  const machineRecord = records.machines.get(machine)
  const status = machineRecord ? statusOf(machineRecord) : 'left'
  return {
    name,
    machine,
    machineName: machineRecord?.name ?? null,
    status: status === 'ready' && state === 'missing' ? state : status,
    driver,
    units: unitsByVolume.get(name) ?? [],
    sinceMs,
  }
}

/**
 * Throws JGD_NOT_FOUND. Throws JGD_CONFLICT when the volume is ready and a unit on its machine uses it, or
 * when several machines have a volume of this name and `machine` is not given.
 */
async function decideForget(
  context: ApiContext,
  name: string,
  machine: string | undefined,
): Promise<Decision<readonly VolumeRow[]>> {
  const records = await readClusterWithFiles(context, 'linearizable')
  const matching = records.volumes.filter((each) => each.name === name)
  if (matching.length === 0) {
    throw new JangadaError('JGD_NOT_FOUND', `volume ${name} does not exist`, {
      hint: 'jangada volumes',
    })
  }
  const unitsByVolume = mapUnitsByVolume(records)
  const rows = matching.map((each) => rowOf(records, each, unitsByVolume))
  if (machine === undefined && rows.length > 1) {
    throw new JangadaError('JGD_CONFLICT', `${name} is on more than one machine`, {
      hint: 'choose a machine: --machine MACHINE',
    })
  }
  const identify = (row: VolumeRow) => ({ id: row.machine, name: row.machineName ?? '' })
  const texts = { noMatch: `volume ${name} is not on machine ${machine}`, hint: 'jangada volumes' }
  const allIds = [...records.machines.keys()]
  const row =
    machine === undefined ? rows[0] : findByIdOrName(rows, machine, identify, texts, allIds)
  if (row === undefined) throw new JangadaError('JGD_NOT_FOUND', `volume ${name} does not exist`)
  const usingUnit = records.placements.find(
    ({ value }) => value.machine === row.machine && row.units.includes(value.unit),
  )?.value.unit
  if (usingUnit !== undefined && row.status === 'ready') {
    throw new JangadaError(
      'JGD_CONFLICT',
      `${usingUnit} uses ${name} on ${row.machineName ?? 'its machine'}`,
      {
        hint: `run "jangada unload ${usingUnit}" first`,
      },
    )
  }
  const stored = await readRecord(context.store, volumes, row.machine, name)
  const machineName = row.machineName ?? row.machine
  const event = {
    kind: 'volume.forgotten',
    severity: 'warning',
    message: `the record of volume ${name} on ${machineName} was removed: its units can start without the data`,
    machine: row.machine,
  } as const
  const key = volumes.key(row.machine, name)
  return {
    value: [row],
    compare: [unchanged(key, stored)],
    then: [{ kind: 'delete', key }, putEvent(context, event)],
  }
}
