/** Lists the alerts that fire, and manages the receivers of notifications. No response contains a URL or a password. */
import type { DeliveryRecord, ReceiverRecord } from '../../../core/records/schemas/alert.ts'
import {
  alerts,
  alertTimers,
  deliveries,
  notifications,
  receivers,
} from '../../../core/records/keyspace.ts'
import { failureText } from '../../../ports/network/notifier.ts'
import { pendingNotificationsFor } from '../../leader/alerts/deliveries.ts'
import {
  deleteReceiver,
  receiverSettingsSchema,
  requireReceiver,
  saveReceiver,
} from '../../alerts/receivers.ts'
import { listAll, listRecords } from '../../cluster-state/follow.ts'
import { readLocalRecord } from '../../cluster-state/record-access.ts'
import type { ApiContext } from '../context.ts'
import { readUnitVisibility, unitNamesIn, type Permissions } from '../../workloads/permissions.ts'
import { redactingPermissionsOf, type Route, route } from '../route.ts'
import { stalenessOf } from '../rows.ts'
import { readMemberView } from '../status/status.ts'
import {
  type AlertsResponse,
  alertsResponseSchema,
  receiverNameSchema,
  type ReceiverRow,
  type ReceiversResponse,
  receiversResponseSchema,
  receiverTestSchema,
} from './response-schemas.ts'
import { alertRow, publicAlertRow, sortAlerts } from './rows.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'
import { redactQuery } from '../fields.ts'

export const alertRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/alerts',
    access: 'monitor',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'listAlerts',
      summary: 'Lists firing alerts',
      description: 'A limited token sees only the alerts about its units.',
      querystring: redactQuery,
      responses: { 200: alertsResponseSchema },
    },
    handler: (request) => listAlerts(context, redactingPermissionsOf(request)),
  }),
  route({
    method: 'GET',
    url: '/v1/receivers',
    access: 'admin',
    schema: {
      operationId: 'listReceivers',
      summary: 'Lists alert receivers with their delivery status',
      responses: { 200: receiversResponseSchema },
    },
    handler: () => listReceivers(context),
  }),
  ...receiverWriteRoutes(context),
]

const receiverWriteRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'PUT',
    url: '/v1/receivers/:name',
    access: 'admin',
    schema: {
      operationId: 'setReceiver',
      summary: 'Adds an alert receiver, or replaces its settings',
      body: receiverSettingsSchema,
      responses: { 200: receiverNameSchema },
    },
    handler: async ({ params: { name }, body }) => {
      await saveReceiver(context, name, body)
      return { name }
    },
  }),
  route({
    method: 'DELETE',
    url: '/v1/receivers/:name',
    access: 'admin',
    schema: {
      operationId: 'deleteReceiver',
      summary: 'Removes an alert receiver',
      responses: { 200: receiverNameSchema },
    },
    handler: async ({ params: { name } }) => {
      await deleteReceiver(context, name)
      return { name }
    },
  }),
  route({
    method: 'POST',
    url: '/v1/receivers/:name/test',
    access: 'admin',
    schema: {
      operationId: 'testReceiver',
      summary: 'Sends a test alert and its resolution to a receiver',
      description: 'The leader sends both notifications, without retries.',
      responses: { 200: receiverTestSchema },
    },
    handler: async ({ params: { name } }) => {
      await requireReceiver(context.store, name)
      const result = await context.sendTestAlert(name)
      return { name, failure: result.kind === 'accepted' ? null : failureText(result) }
    },
  }),
]

async function listAlerts(context: ApiContext, permissions: Permissions): Promise<AlertsResponse> {
  const store = timeSlicedReader(context)
  const stale = stalenessOf(await readMemberView(context))
  const { items, revision } = await listAll(store, alerts.range, 'local')
  const all = items.flatMap((item) => alerts.read(item)?.value ?? [])
  const { isVisible, redactOthers } = await readUnitVisibility(
    store,
    permissions,
    all.flatMap(({ unit, description }) => [unit, ...unitNamesIn(description)]),
  )
  const visible =
    permissions.limits === undefined
      ? all
      : all
          .filter(({ unit }) => unit !== '' && isVisible(unit))
          .map((alert) => ({
            ...alert,
            summary: redactOthers(alert.summary),
            description: redactOthers(alert.description),
          }))
  const timers = await listRecords(store, alertTimers, 'local', { at: revision })
  const ended = new Set(
    timers.flatMap(({ key, value }) =>
      value.absent.map(({ subject }) => `${alertTimers.partsOf(key)[0]} ${subject}`),
    ),
  )
  const rows = visible.map((alert) => ({
    ...(permissions.hasOnlyMonitorScope ? publicAlertRow(alertRow(alert)) : alertRow(alert)),
    ...(ended.has(`${alert.rule} ${alert.subject}`) && { isOver: true as const }),
  }))
  return { revision, stale, alerts: sortAlerts(rows) }
}

async function listReceivers({ store }: ApiContext): Promise<ReceiversResponse> {
  const all = await listRecords(store, receivers, 'linearizable')
  const { items } = await listAll(store, notifications.range, 'local', { keysOnly: true })
  const rows = all.map(async (receiver) => {
    const delivery = (await readLocalRecord(store, deliveries, receiver.value.name))?.value
    return receiverRow(
      receiver.value,
      delivery,
      pendingNotificationsFor(receiver, delivery, items).length,
    )
  })
  return { receivers: await Promise.all(rows) }
}

const receiverRow = (
  { name, kind, recipients, changedMs }: ReceiverRecord,
  delivery: DeliveryRecord | undefined,
  waiting: number,
): ReceiverRow => ({
  name,
  kind,
  recipients,
  changedMs,
  waiting,
  deliveredMs: delivery?.deliveredMs ?? null,
  failure: delivery?.failure?.settingsMs === changedMs ? delivery.failure.reason : null,
})
