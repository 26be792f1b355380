/** The size of the store and its quota. */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import { quotaAlarm, quotaLimit } from '../../../core/records/keyspace.ts'
import { quotaBytesMin } from '../../../core/store/quota.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { readRecord } from '../../cluster-state/record-access.ts'
import type { ApiContext } from '../context.ts'
import { type KvQuotaResponse, kvQuotaResponseSchema } from './response-schemas.ts'
import { type Route, route } from '../route.ts'

/** The largest quota that can be set. It is more than a node can hold in memory. */
const quotaBytesMax = 64 * 1_073_741_824

const quotaSchema = Type.Object(
  { quotaBytes: Type.Integer({ minimum: quotaBytesMin, maximum: quotaBytesMax }) },
  { additionalProperties: false },
)

export const kvQuotaRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/kv/quota',
    access: 'read',
    schema: {
      operationId: 'getQuota',
      summary: 'Shows the quota and how much of it is used',
      responses: { 200: kvQuotaResponseSchema },
    },
    handler: () => readQuota(context),
  }),
  route({
    method: 'PUT',
    url: '/v1/kv/quota',
    access: 'admin',
    schema: {
      operationId: 'setQuota',
      summary: 'Sets the quota',
      body: quotaSchema,
      responses: { 200: kvQuotaResponseSchema },
    },
    handler: async ({ body: { quotaBytes: bytes } }) => {
      const mib = Math.floor(bytes / 1_048_576)
      const message = `the quota of the store is now ${mib} MiB`
      const then = [
        quotaLimit.put({ v: 1, bytes, setMs: context.clock.wallMs() }, 'limit'),
        putEvent(context, { kind: 'store.quota-changed', severity: 'info', message }),
      ]
      await context.store.transact({ compare: [], then, otherwise: [] })
      return readQuota(context)
    },
  }),
]

/** Linearizable except for the sizes, which come from the responding member. */
async function readQuota({ store }: ApiContext): Promise<KvQuotaResponse> {
  const alarm = await readRecord(store, quotaAlarm, 'alarm')
  const { quotaUsage } = await store.view()
  if (quotaUsage === undefined) throw new JangadaError('JGD_UNREACHABLE', 'no member answers')
  return { ...quotaUsage, fullSinceMs: alarm?.value.sinceMs ?? null }
}
