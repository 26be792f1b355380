/**
 * The route that returns the output of units. `node/logs` reads the output from all machines that have it, and merges
 * it.
 */
import * as Type from 'typebox'
import { utf8 } from '../../../base/encoding/bytes.ts'
import { JangadaError } from '../../../base/errors.ts'
import { packLines } from '../../../base/logs/packed-lines.ts'
import { hostOfUrl } from '../../../base/network/proxy.ts'
import type { AccessLogId } from '../../../core/proxy/access-log.ts'
import { ownerNameOf } from '../../../core/proxy/names.ts'
import { hosts, machines } from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { coversHostOwner } from '../../../core/trust/token-limits.ts'
import { readLocalRecord } from '../../cluster-state/record-access.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { type LogQuery, openLogs } from '../../logs/log-reader.ts'
import {
  type LogLine,
  type LogRecord,
  logRecordSchema,
  type SentLogRecord,
} from '../../logs/log-records.ts'
import { grepLengthMax, tailMax } from '../../logs/messages.ts'
import { isPattern } from '../../logs/unit-selection.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { findMachine } from '../machines/find-machine.ts'
import { jsonLines } from '../responses.ts'
import {
  hasAccess,
  hasJobAccess,
  hasMachineAccess,
  requireAccess,
  type Permissions,
} from '../../workloads/permissions.ts'
import { permissionsOf, type Route, route } from '../route.ts'

export type { LogLine, LogRecord, SentLogRecord } from '../../logs/log-records.ts'

const tailDefault = 10
/**
 * Maximum number of concurrent requests on a node. Each may buffer `backlogSizeMax` for a client that does not read.
 */
const requestsMax = 64
const requestsPerClientMax = 32

/** A time in ms. The maximum ensures that it is still a safe integer after the conversion to µs. */
const time = (description: string) =>
  Type.Optional(Type.Integer({ minimum: 0, maximum: 9e12, description }))

const logsQuery = Type.Object({
  unit: Type.Array(Type.String({ minLength: 1, maxLength: 256 }), {
    minItems: 1,
    maxItems: 256,
    description:
      'The full name of a unit, a shell pattern such as `web-*`, or `https://HOST` for the access log of a host name. It may be repeated.',
  }),
  machine: Type.Optional(
    Type.String({ description: 'The id or name of the only machine to read.' }),
  ),
  tail: Type.Optional(
    Type.Integer({
      minimum: 0,
      maximum: tailMax,
      description: `The number of past lines per unit (per machine for a global unit). The default is ${tailDefault}, or with \`since\` the maximum.`,
    }),
  ),
  since: time('Only lines from this time on, in Unix milliseconds.'),
  until: time('Only lines up to this time, in Unix milliseconds.'),
  grep: Type.Optional(
    Type.String({
      maxLength: grepLengthMax,
      description: "Only the lines that match this regular expression, in RE2's syntax.",
    }),
  ),
  follow: Type.Boolean({
    default: false,
    description:
      'Keeps sending new lines, including those of later runs and of new units that match a pattern.',
  }),
  previous: Type.Boolean({ default: false, description: 'Only the run before the current one.' }),
  packed: Type.Optional(
    Type.Boolean({
      description: 'Sends many lines in one item, which is faster to write and to read.',
    }),
  ),
})

/** Packs each sequence of consecutive lines into one item. Other records stay as they are. */
function pack(records: readonly LogRecord[]): SentLogRecord[] {
  const items: SentLogRecord[] = []
  let lines: LogLine[] = []
  for (const record of records) {
    if (record.kind === 'line') lines.push(record)
    else {
      if (lines.length > 0) items.push(packLines(lines))
      lines = []
      items.push(record)
    }
  }
  return lines.length > 0 ? [...items, packLines(lines)] : items
}

export function logRoutes(context: ApiContext): Route[] {
  /** The open requests, by the id of their token. Root has the empty id. */
  const open = new Set<{ readonly id: string }>()
  const requireBelowRequestLimits = (id: string): void => {
    const own = open
      .values()
      .filter((each) => each.id === id)
      .toArray().length
    if (open.size < requestsMax && own < requestsPerClientMax) return
    throw new JangadaError('JGD_OVERLOADED', 'this node has too many open log requests', {
      hint: 'end some of them, or ask another node',
    })
  }
  async function* encode(
    batches: AsyncIterable<readonly LogRecord[]>,
    id: string,
    isPacked: boolean,
  ): AsyncGenerator<Uint8Array> {
    // Check the limits again: other requests may have begun since the handler checked them.
    requireBelowRequestLimits(id)
    const request = { id }
    open.add(request)
    try {
      for await (const records of batches) {
        const items = isPacked ? pack(records) : records
        yield utf8(items.map((item) => `${JSON.stringify(item)}\n`).join(''))
      }
    } finally {
      open.delete(request)
    }
  }
  return [
    route({
      method: 'GET',
      url: '/v1/logs',
      access: 'read',
      allowsLimitedTokens: true,
      schema: {
        operationId: 'readLogs',
        summary: 'Reads the output of units, merged by time',
        description:
          'The request succeeds even if a machine is down. The response then has a saved copy ' +
          "of that machine's last lines, and a notice that the rest is missing.",
        querystring: logsQuery,
        responses: { 200: jsonLines(logRecordSchema, 'One `start`, then lines and notices.') },
      },
      handler: async ({ query, caller, client }, reply) => {
        const id = 'id' in caller ? `${caller.kind} ${caller.id}` : ''
        requireBelowRequestLimits(id)
        const logQuery = await toLogQuery(context, permissionsOf(caller), query)
        const batches = await openLogs(context, logQuery, client.disconnectSignal)
        return reply.type('application/x-ndjson').stream(encode(batches, id, query.packed === true))
      },
    }),
  ]
}

/** A limited token must cover all that the name's owner runs, and does not get the requests of other owners. */
async function readableAccessLog(
  store: ApiContext['store'],
  { limits }: Permissions,
  host: string,
): Promise<AccessLogId | undefined> {
  const record = (await readLocalRecord(store, hosts, host))?.value
  if (record === undefined) return undefined
  if (limits === undefined) return { host }
  return coversHostOwner(limits, record) ? { host, owner: ownerNameOf(record) } : undefined
}

/** Throws JGD_FORBIDDEN, JGD_BAD_REQUEST, or the errors of `findMachine`. */
export async function toLogQuery(
  { store }: ApiContext,
  permissions: Permissions,
  { unit, machine, tail, since, until, grep, follow, previous }: Type.Static<typeof logsQuery>,
): Promise<LogQuery> {
  if (follow && (previous || until !== undefined)) {
    throw badRequest(`follow and ${previous ? 'previous' : 'until'} exclude each other`)
  }
  const findAccessLog = (host: string) => readableAccessLog(store, permissions, host)
  for (const word of unit.filter((each) => !isPattern(each))) {
    const host = hostOfUrl(word)
    if (host === undefined) requireAccess(permissions, word)
    else if (permissions.limits !== undefined && (await findAccessLog(host)) === undefined) {
      throw new JangadaError('JGD_FORBIDDEN', `you have no access to the requests for ${host}`, {
        hint: 'use a token for the project that has this host name',
      })
    }
  }
  const mayReadMachine = (record: MachineRecord): boolean => hasMachineAccess(permissions, record)
  const findId = async (text: string): Promise<string> => {
    const all = (await listRecords(store, machines, 'local')).map(({ value }) => value)
    const visible = new Map(all.filter(mayReadMachine).map((each) => [each.id, each]))
    return findMachine({ machines: visible }, text).id
  }
  return {
    words: unit,
    machine: machine === undefined ? undefined : await findId(machine),
    filter: {
      ...(since !== undefined && { sinceUs: since * 1000 }),
      ...(until !== undefined && { untilUs: until * 1000 + 999 }),
      ...(grep !== undefined && { grep }),
    },
    tail: tail ?? (since === undefined ? tailDefault : tailMax),
    follow,
    previous,
    mayRead: (name, record) => hasAccess(permissions, name, record),
    mayReadJob: (job) => hasJobAccess(permissions, job.name, job),
    mayReadMachine,
    findAccessLog,
  }
}
