/**
 * Lists named volumes with their machines and the units that use them. Also forgets a volume: this deletes its record,
 * so that the volume can be created on another machine.
 */
import { JangadaError } from '../../../base/errors.ts'
import { poolStateOf } from '../../../base/machines/pool-state.ts'
import { statusOf } from '../../../base/machines/status.ts'
import { volumes, volumeSets } from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { VolumeRecord } from '../../../core/records/schemas/unit.ts'
import { type ClusterRecords, readClusterWithFiles } from '../../cluster-state/cluster-records.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import {
  commitAndAwaitApplied,
  type Decision,
  readRecord,
  timeSlicedReader,
  unchanged,
} from '../../cluster-state/record-access.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import { type VolumeRow, type VolumesResponse, volumesResponseSchema } from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { findByIdOrName } from '../machines/find-machine.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { type Permissions, visibleTo, selectionFor } from '../../workloads/permissions.ts'
import { stalenessOf } from '../rows.ts'
import { readMemberView } from '../status/status.ts'
import * as Type from 'typebox'
import { volumesForgottenSchema } from '../operation-response-schemas.ts'
import { listNames } from '../../../base/text/text.ts'
import type { VolumeOperation } from '../../../core/records/schemas/volume.ts'
import { copiesOf } from '../../../core/volumes/copies.ts'
import { holdsVolumes } from '../../../core/volumes/next-step.ts'
import { readVolumeRecords, VolumeModel, type VolumeRecords } from '../../volumes/operations.ts'
import { withKnownFields } from '../../../core/records/schema-guard.ts'
import { operationRow } from './operations.ts'
import { volumeStoreRowSchema } from './response-schemas.ts'

const forgetQuery = Type.Object({
  machine: Type.Optional(
    Type.String({ description: 'For a volume on several machines: the name or id of one.' }),
  ),
  force: Type.Optional(Type.Boolean({ description: 'Even if a copy could replace the volume.' })),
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
      const all = await readClusterWithFiles(context, 'local', selectionFor(permissionsOf(caller)))
      const { rows, stores } = await readRows(context, all, permissionsOf(caller))
      rows.sort((a, b) => (a.name < b.name ? -1 : Number(a.name > b.name)))
      return { revision: all.revision, stale: stalenessOf(view), volumes: rows, stores }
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
    handler: async ({ params: { name }, query, caller }) => ({
      volumes: await commitAndAwaitApplied(context.store, () =>
        decideForget(context, name, query, permissionsOf(caller)),
      ),
    }),
  }),
]

/** The volumes that the caller may see, and what the machines report about their data. */
async function readRows(context: ApiContext, all: ClusterRecords, permissions: Permissions) {
  const { visible, redactOthers } = visibleTo(permissions, all)
  const records = await readVolumeRecords(timeSlicedReader(context))
  const machine = (id: string) => all.machines.get(id)
  const model = new VolumeModel(records, new Map(), { machine, nowMs: context.clock.wallMs() })
  const unitsByVolume = mapUnitsByVolume(visible)
  const names = new Set(visible.volumes.map(({ name }) => name))
  const operations = latestOperations(records)
  const own = (some: readonly string[]) => some.filter((name) => names.has(name))
  const rows = visible.volumes.map((record): VolumeRow => {
    const set = model.situationOf(record.name).sets.find(({ owner }) => owner === record.machine)
    const latest = operations.get(record.name)
    const isShown = latest !== undefined && latest.phase !== 'starting' && latest.phase !== 'done'
    const operation = isShown ? operationRow(latest, model.machines, redactOthers) : undefined
    const copies = set && {
      volumes: own(set.volumes),
      policy: set.policy,
      standbys: copiesOf(set, model.machines),
      ...(set.shortage !== undefined && { shortage: redactOthers(set.shortage) }),
    }
    return {
      ...rowOf(visible, record, unitsByVolume, set !== undefined),
      ...(copies && { copies }),
      ...(operation && { operation: { ...operation, volumes: own(operation.volumes) } }),
    }
  })
  const stores = (permissions.limits === undefined ? records.reports : []).map(({ value }) => {
    const machineName = machine(value.machine)?.name ?? value.machine
    // A machine that cannot read its pool keeps its last report.
    const { pool: _pool, ...withoutPool } = value
    const report = poolStateOf(machine(value.machine)) === 'broken' ? withoutPool : value
    return withKnownFields(volumeStoreRowSchema, { ...report, machineName })
  })
  return { rows, stores }
}

/** By volume: the operation that holds it, or else an export that is being read, or else the last one. */
function latestOperations({ operations }: VolumeRecords): ReadonlyMap<string, VolumeOperation> {
  const rank = ({ phase }: VolumeOperation) => (holdsVolumes(phase) ? 2 : Number(phase === 'ready'))
  const sorted = operations
    .map(({ value }) => value)
    .toSorted((a, b) => rank(a) - rank(b) || a.startedMs - b.startedMs)
  return new Map(sorted.flatMap((each) => each.volumes.map((name) => [name, each] as const)))
}

/**
 * Maps the name of each volume to the names of the units that use it. Each unit is read once, however many volumes
 * there are.
 */
function mapUnitsByVolume({ units }: ClusterRecords): ReadonlyMap<string, readonly string[]> {
  const unitsByVolume = new Map<string, string[]>()
  for (const unit of units.values()) {
    for (const name of new Set(unitFileOf(unit).needs.volumes)) {
      unitsByVolume.getOrInsert(name, []).push(unit.name)
    }
  }
  return unitsByVolume
}

function rowOf(
  records: ClusterRecords,
  { name, machine, driver, sinceMs, state }: VolumeRecord,
  unitsByVolume: ReadonlyMap<string, readonly string[]>,
  isPooled: boolean,
): VolumeRow {
  const machineRecord = records.machines.get(machine)
  return {
    name,
    machine,
    machineName: machineRecord?.name ?? null,
    status: volumeStatusOf(machineRecord, state, isPooled),
    driver,
    units: unitsByVolume.get(name) ?? [],
    sinceMs,
  }
}

function volumeStatusOf(
  machine: MachineRecord | undefined,
  state: VolumeRecord['state'],
  isPooled: boolean,
): VolumeRow['status'] {
  const status = machine ? statusOf(machine) : 'left'
  if (status !== 'ready') return status
  if (state === 'missing') return state
  const pool = isPooled ? poolStateOf(machine) : 'sound'
  return pool === 'broken' || pool === 'hanging' ? 'unwritable' : status
}

/** Throws JGD_CONFLICT. An operation whose machine is lost may never end, so it is no obstacle. */
function requireMayForget(records: ClusterRecords, row: VolumeRow, force: boolean): void {
  const { name, status, operation, copies } = row
  const refuse = (message: string, hint: string) =>
    new JangadaError('JGD_CONFLICT', message, { hint })
  const usingUnit = records.placements.find(
    ({ value }) => value.machine === row.machine && row.units.includes(value.unit),
  )?.value.unit
  if (usingUnit !== undefined && (status === 'ready' || status === 'unwritable')) {
    const message = `${usingUnit} uses ${name} on ${row.machineName ?? 'its machine'}`
    throw refuse(message, `run "jangada unload ${usingUnit}" first`)
  }
  const isWorking = [...records.machines.values()].some(
    (each) => each.name === operation?.to && each.status === 'ready',
  )
  if (operation !== undefined && holdsVolumes(operation.phase) && isWorking)
    throw refuse(`an operation works on volume ${name}`, `jangada volume cancel ${name}`)
  const copy = copies?.standbys.find(({ takenMs }) => takenMs !== undefined)
  if (copy === undefined || status === 'ready' || force) return
  throw refuse(
    `${copy.machineName} has a copy of volume ${name}`,
    `"jangada volume failover ${name}" continues with it. --force gives up the copies of ${listNames(copies?.volumes ?? [])}`,
  )
}

/** Throws like `requireMayForget`, JGD_NOT_FOUND, and JGD_CONFLICT if several machines have the volume and none is named. */
async function decideForget(
  context: ApiContext,
  name: string,
  { machine, force = false }: Type.Static<typeof forgetQuery>,
  permissions: Permissions,
): Promise<Decision<readonly VolumeRow[]>> {
  const records = await readClusterWithFiles(context, 'linearizable')
  const all = await readRows(context, records, permissions)
  const rows = all.rows.filter((each) => each.name === name)
  const [first] = rows
  const hint = 'jangada volumes'
  if (first === undefined)
    throw new JangadaError('JGD_NOT_FOUND', `volume ${name} does not exist`, { hint })
  if (machine === undefined && rows.length > 1) {
    throw new JangadaError('JGD_CONFLICT', `${name} is on more than one machine`, {
      hint: 'choose a machine: --machine MACHINE',
    })
  }
  const identify = (row: VolumeRow) => ({ id: row.machine, name: row.machineName ?? '' })
  const texts = { noMatch: `volume ${name} is not on machine ${machine}`, hint }
  const allIds = [...records.machines.keys()]
  const row = machine === undefined ? first : findByIdOrName(rows, machine, identify, texts, allIds)
  requireMayForget(records, row, force)
  const stored = await readRecord(context.store, volumes, row.machine, name)
  const machineName = row.machineName ?? row.machine
  const event = {
    kind: 'volume.forgotten',
    severity: 'warning',
    message: `the record of volume ${name} on ${machineName} was removed: its units can start without the data`,
    machine: row.machine,
  } as const
  const key = volumes.key(row.machine, name)
  // A placed unit gets a new record at once, which must not find the set of the old data.
  const sets = (await listRecords(context.store, volumeSets, 'local')).filter(
    ({ value }) => value.owner === row.machine && value.volumes.includes(name),
  )
  const keys = [key, ...sets.map((set) => set.key)]
  return {
    value: [row],
    compare: [unchanged(key, stored), ...sets.map((set) => unchanged(set.key, set))],
    then: [
      ...keys.map((each) => ({ kind: 'delete', key: each }) as const),
      putEvent(context, event),
    ],
  }
}
