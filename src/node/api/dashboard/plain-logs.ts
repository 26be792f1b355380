/** The last log lines of a unit as plain text, for a browser without JavaScript. */
import * as Type from 'typebox'
import { containerNameOf } from '../../../base/units/container-name.ts'
import { openLogs } from '../../logs/log-reader.ts'
import type { LogRecord } from '../../logs/log-records.ts'
import type { ApiContext } from '../context.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { toLogQuery } from '../units/logs.ts'

export const plainLogsRoute = (context: ApiContext): Route =>
  route({
    method: 'GET',
    url: '/logs',
    access: 'read',
    allowsLimitedTokens: true,
    listeners: ['tls'],
    schema: {
      summary: 'The last log lines of a unit, or of the units that match a pattern',
      hide: true,
      querystring: Type.Object({ unit: Type.String({ minLength: 1, maxLength: 256 }) }),
    },
    handler: async ({ query: { unit }, caller, client }, reply) => {
      const wanted = { unit: [unit], tail: 100, follow: false, previous: false }
      const query = await toLogQuery(context, permissionsOf(caller), wanted)
      const batches = await openLogs(context, query, client.disconnectSignal)
      const headers = { 'x-content-type-options': 'nosniff', 'cache-control': 'no-store' }
      return reply.type('text/plain; charset=utf-8').headers(headers).stream(textOf(batches))
    },
  })

async function* textOf(batches: AsyncIterable<readonly LogRecord[]>): AsyncGenerator<string> {
  for await (const records of batches) yield records.map(lineOf).join('')
}

function lineOf(record: LogRecord): string {
  if (record.kind === 'line') return `${containerNameOf(record.unit)} | ${record.text}\n`
  return record.kind === 'notice' ? `-- ${record.message}\n` : ''
}
