/** Lists the long work of the cluster, apart from rollouts. An operation has stalled while its alert fires. */
import {
  maintenanceStageOf,
  maintenanceWaiting,
  operationStalled,
} from '../../../core/alerts/maintenance-rules.ts'
import type { AlertRule, RunningOperation } from '../../../core/alerts/rule.ts'
import { alerts, machines } from '../../../core/records/keyspace.ts'
import { operationsOf } from '../../../core/upgrade/maintenance.ts'
import { listAll, listRecords } from '../../cluster-state/follow.ts'
import { readMaintenance } from '../../cluster-state/maintenance.ts'
import { readOperations } from '../../cluster-state/operations.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'
import type { ApiContext } from '../context.ts'
import { boolean, list, namedSchema, string, time } from '../fields.ts'
import type { Shape } from '../responses.ts'
import { type Route, route } from '../route.ts'

const rowSchema = namedSchema('RunningOperation', 'Work that is in progress.', {
  title: string('For example `the drain of n2`.'),
  sinceMs: time('When it began.'),
  isStalled: boolean('It has made no progress for so long that an alert fires.'),
  next: string('The command that tells more.'),
})
export type OperationRow = Shape<typeof rowSchema>

const responseSchema = namedSchema('RunningOperations', 'The work that is in progress.', {
  operations: list(rowSchema),
})

export const operationRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/operations',
    access: 'monitor',
    schema: {
      operationId: 'listOperations',
      summary: 'Lists the drains, moves, backups, reboots and upgrades that are in progress',
      responses: { 200: responseSchema },
    },
    handler: async () => ({ operations: await readOperationRows(context) }),
  }),
]

const reboot = { title: 'the rolling reboot', next: 'jangada machine reboot' }
const upgrade = { title: 'the upgrade', next: 'jangada cluster upgrade status' }

export async function readOperationRows(context: ApiContext): Promise<OperationRow[]> {
  const store = timeSlicedReader(context)
  const { items, revision } = await listAll(store, alerts.range, 'local', { keysOnly: true })
  const firing = new Set(items.map(({ key }) => key))
  const rowOf = (rule: AlertRule, { stage, title, sinceMs, next }: RunningOperation) => ({
    title,
    sinceMs,
    isStalled: firing.has(alerts.key(rule.name, stage)),
    next,
  })
  const rows: OperationRow[] = []
  for (const each of operationsOf(await readMaintenance(store, revision))) {
    if (each.state !== 'running') continue
    const texts = each.kind === 'reboot' ? reboot : upgrade
    const stage = maintenanceStageOf(each)
    rows.push(rowOf(maintenanceWaiting, { ...texts, stage, sinceMs: each.startedMs }))
  }
  const all = (await listRecords(store, machines, 'local')).map(({ value }) => value)
  for (const each of await readOperations(store, all)) rows.push(rowOf(operationStalled, each))
  return rows
}
