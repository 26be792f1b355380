/** Merges the audit logs of all machines. */
import { serviceOf } from '../../../base/units/services.ts'
import {
  auditEntriesMax,
  auditQuerySchema,
  matchesQuery,
  newestEntries,
} from '../../audit/audit-entry.ts'
import { readAuditCall } from '../../audit/messages.ts'
import { askMachines } from '../../cluster-state/ask-machines.ts'
import { noUnits, readCluster } from '../../cluster-state/cluster-records.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'
import { clusterWallMs } from '../../cluster-state/wall-time.ts'
import { type AuditResponse, auditResponseSchema } from '../operation-response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { type Route, route } from '../route.ts'
import { readLastProjectOf } from '../services/names.ts'
import * as Type from 'typebox'
import { fieldsOf } from '../fields.ts'

const querySchema = Type.Object({
  since: Type.Optional(
    Type.Integer({ minimum: 0, description: 'The earliest time, in Unix milliseconds.' }),
  ),
  until: Type.Optional(
    Type.Integer({ minimum: 0, description: 'The latest time, in Unix milliseconds.' }),
  ),
  ...fieldsOf(auditQuerySchema, {
    callerId: 'Only the requests of the tokens with this name or id.',
    unit: 'Only the requests that changed this unit, its service or its project.',
  }),
  limit: Type.Integer({
    minimum: 1,
    maximum: auditEntriesMax,
    default: 50,
    description: 'The maximum number of entries. The newest are returned.',
  }),
})

export const auditRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/audit',
    access: 'admin',
    schema: {
      operationId: 'readAuditLog',
      summary: 'Lists the audit log: changes and refused requests, with their callers',
      querystring: querySchema,
      responses: { 200: auditResponseSchema },
    },
    handler: async ({ query: { since, until, callerId, unit, limit } }): Promise<AuditResponse> => {
      const project = unit && (await readLastProjectOf(timeSlicedReader(context), serviceOf(unit)))
      const query = {
        limit,
        ...(since !== undefined && { sinceMs: since }),
        ...(until !== undefined && { untilMs: until }),
        ...(callerId !== undefined && { callerId }),
        ...(unit !== undefined && { unit }),
        ...(project && { project }),
      }
      const { machines } = await readCluster(context.store, 'local', noUnits)
      const currentMachines = [...machines.values()].filter(({ status }) => status !== 'left')
      const readyMachines = currentMachines.filter(({ status }) => status === 'ready')
      const responses = await askMachines(context, readyMachines, (machine) =>
        context.askMachine(machine, readAuditCall, query),
      )
      const logs = responses.map(({ machine, response = [] }) =>
        response
          .filter((entry) => matchesQuery(entry, query))
          .map((entry) => ({ ...entry, node: machine.name })),
      )
      const answeredIds = new Set(
        responses.filter(({ response }) => response).map(({ machine }) => machine.id),
      )
      return {
        entries: newestEntries(logs, limit, await clusterWallMs(context)),
        silentMachines: currentMachines
          .filter(({ id }) => !answeredIds.has(id))
          .map(({ name }) => name),
      }
    },
  }),
]
