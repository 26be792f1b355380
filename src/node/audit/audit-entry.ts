/** One line of the audit log, and the query that selects lines. */
import * as Type from 'typebox'
import { parseJson } from '../../base/encoding/parse-json.ts'
import { serviceOf } from '../../base/units/services.ts'
import { schemaGuard } from '../../core/records/schema-guard.ts'

export const auditEntrySchema = Type.Object({
  /** The time of the request, by the clock of the machine that answered it. */
  atMs: Type.Number(),
  /** `root`: the request came over the machine's Unix socket. `anonymous`: the request proved no identity. */
  caller: Type.Union([
    Type.Literal('root'),
    Type.Literal('token'),
    Type.Literal('machine'),
    Type.Literal('anonymous'),
  ]),
  /**
   * The id of the token or machine. A machine that is joining is recorded as `anonymous`, with
   * the id of its join token.
   */
  id: Type.Optional(Type.String({ maxLength: 64 })),
  /** The name of the token. A later token may have the same name, but never the same id. */
  name: Type.Optional(Type.String({ maxLength: 64 })),
  /** The client's address; empty for the Unix socket. */
  address: Type.String({ maxLength: 64 }),
  method: Type.String({ maxLength: 16 }),
  /** The path and query string. The latter contains the key of a `kv` request. Bodies are never recorded. */
  url: Type.String({ maxLength: 512 }),
  unit: Type.Optional(Type.String({ maxLength: 512 })),
  project: Type.Optional(Type.String({ maxLength: 512 })),
  /** The revision of the store that the request wrote; absent if the request changed nothing in the store. */
  revision: Type.Optional(Type.Integer({ minimum: 0 })),
  /**
   * `ok`, or the code of the error. `started` marks a long operation, such as a build, whose result is in a later
   * entry.
   */
  result: Type.String({ maxLength: 64 }),
  /**
   * The number of similar requests that followed the first one. They were counted instead of logged. Only summary
   * entries have this field.
   */
  repeated: Type.Optional(Type.Integer({ minimum: 1 })),
})
export type AuditEntry = Type.Static<typeof auditEntrySchema>

export const auditEntriesMax = 1000

export const auditQuerySchema = Type.Object({
  sinceMs: Type.Optional(Type.Number()),
  untilMs: Type.Optional(Type.Number()),
  /** The id or the name of a token. */
  callerId: Type.Optional(Type.String({ maxLength: 64 })),
  unit: Type.Optional(Type.String({ maxLength: 512 })),
  /** The project of `unit`. Requests for it match too. */
  project: Type.Optional(Type.String({ maxLength: 512 })),
  /** If more entries match, only the newest are returned. */
  limit: Type.Integer({ minimum: 1, maximum: auditEntriesMax }),
})
export type AuditQuery = Type.Static<typeof auditQuerySchema>

export const matchesQuery = (
  { atMs, id, name, ...entry }: AuditEntry,
  { sinceMs = -Infinity, untilMs = Infinity, ...query }: AuditQuery,
): boolean =>
  atMs >= sinceMs &&
  atMs <= untilMs &&
  (query.callerId === undefined || query.callerId === id || query.callerId === name) &&
  isAboutUnit(entry, query)

type Subject = Pick<AuditEntry, 'unit' | 'project'>

/** A request for a service or a project changes its units, and a request for a unit changes its service. */
function isAboutUnit({ unit, project }: Subject, wanted: Subject): boolean {
  if (wanted.unit === undefined) return true
  if (unit === undefined) return project !== undefined && project === wanted.project
  return unit === wanted.unit || unit === serviceOf(wanted.unit) || serviceOf(unit) === wanted.unit
}

/** An entry that is dated later than this from now comes from a wrong clock. */
const aheadMsMax = 5000

/**
 * The newest `limit` entries of several logs, in chronological order. Entries from the future would displace all others. So
 * they get only half of the places that others need too, and their logs share that half evenly.
 */
export function newestEntries<T extends { readonly atMs: number }>(
  logs: readonly (readonly T[])[],
  limit: number,
  nowMs: number,
): T[] {
  const byTime = (a: T, b: T): number => a.atMs - b.atMs
  const isAhead = ({ atMs }: T): boolean => atMs > nowMs + aheadMsMax
  const past = logs.flat().filter((entry) => !isAhead(entry))
  const aheadMax = Math.max(Math.floor(limit / 2), limit - past.length)
  const ahead = logs
    .map((log) => log.filter(isAhead).toSorted(byTime))
    .flatMap((log) => log.map((entry, at) => ({ entry, rank: log.length - at })))
    .toSorted((a, b) => a.rank - b.rank)
    .slice(0, aheadMax)
    .map(({ entry }) => entry)
  return [...past, ...ahead.toReversed()].toSorted(byTime).slice(-limit)
}

const isAuditEntry = schemaGuard(auditEntrySchema)

/** Undefined for a line that a crash has cut off. */
export function parseEntry(line: string): AuditEntry | undefined {
  const value = parseJson(line)
  return isAuditEntry(value) ? value : undefined
}
