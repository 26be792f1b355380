/** The resources that units use now, as their machines report them. */
import { statusOf } from '../../../base/machines/status.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { noNeeds } from '../../../base/units/resources.ts'
import { type UnitUsage, usageCall } from '../../agent/status/usage.ts'
import { askMachines } from '../../cluster-state/ask-machines.ts'
import { type ClusterRecords } from '../../cluster-state/cluster-records.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import type { ApiContext } from '../context.ts'
import { findMachine } from '../machines/find-machine.ts'
import {
  type UsageResponse,
  usageResponseSchema,
  type UsageRow,
} from '../operation-response-schemas.ts'
import { type Permissions, readVisibleRecords } from '../../workloads/permissions.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { stalenessOf } from '../rows.ts'
import { readMemberView } from '../status/status.ts'
import * as Type from 'typebox'

const usageQuery = Type.Object({
  machine: Type.Optional(Type.String({ description: 'Only this machine: its name or id.' })),
})

export const usageRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/usage',
    access: 'monitor',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'getUsage',
      summary: 'The memory and processors that units use now',
      querystring: usageQuery,
      responses: { 200: usageResponseSchema },
    },
    handler: ({ query: { machine }, caller }) => readUsage(context, permissionsOf(caller), machine),
  }),
]

/** Queries the requested machine, or else all ready machines. */
async function readUsage(
  context: ApiContext,
  permissions: Permissions,
  requestedMachine: string | undefined,
): Promise<UsageResponse> {
  const view = await readMemberView(context)
  const { visible: records, isVisible } = await readVisibleRecords(context, permissions)
  const targets =
    requestedMachine === undefined
      ? [...records.machines.values()].filter(({ status }) => status === 'ready')
      : [findMachine(records, requestedMachine)]
  const responses = await askMachines(context, targets, (machine) =>
    context.askMachine(machine, usageCall, {}),
  )
  const lost = [...records.machines.values()].filter((machine) => statusOf(machine) === 'lost')
  return {
    revision: records.revision,
    stale: stalenessOf(view),
    units: responses.flatMap(({ machine, response }) =>
      (response ?? [])
        .filter(({ unit }) => isVisible(unit))
        .map((unit) => rowOf(records, machine, unit)),
    ),
    silentMachines: [
      ...responses.flatMap(({ machine, response }) => (response === undefined ? machine.name : [])),
      ...(requestedMachine === undefined ? lost.map(({ name }) => name) : []),
    ],
  }
}

function rowOf(
  records: ClusterRecords,
  { id, name }: MachineRecord,
  { unit, memoryBytes, cpus }: UnitUsage,
): UsageRow {
  const record = records.units.get(unit)
  const needs = record === undefined ? noNeeds : unitFileOf(record).needs
  return {
    unit,
    machine: id,
    machineName: name,
    used: { memoryBytes, cpus: Math.round(cpus * 1000) / 1000 },
    reserved: { memoryBytes: needs.memoryBytes, cpus: needs.nanoCpus / 1e9 },
  }
}
