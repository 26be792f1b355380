/**
 * Records requests in the audit log. This is done in one place, so that no route can omit it. A wrapper around each
 * handler records the request when the handler ends. `toErrorBody` records the refusals that the wrapper does not.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { Author } from '../../base/author.ts'
import { type ErrorCode, isJangadaError } from '../../base/errors.ts'
import { cutText } from '../../base/text/text.ts'
import { nameOrId, type TokenIdentity } from '../../core/trust/token-name.ts'
import type { AuditEntry } from '../audit/audit-entry.ts'
import { enrolPath, isEnrolRequest } from '../enrol/messages.ts'
import { verifiedToken } from '../enrol/tokens.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import type { ApiContext } from './context.ts'
import { isRefusal } from './errors.ts'
import type { ApiRequest, Caller, FailedRequest, Route, RouteGroup } from './route.ts'

const urlLengthMax = 512
const nameLengthMax = 512
/** Far below the number of lines that may wait for the disk. */
const entriesPerWrite = 100

interface RequestWrites {
  readonly caller: Caller
  revision: number | undefined
  /** The handler has written the request's entries. */
  isRecorded?: true
}

/** Tracks the store writes of the current request. */
const currentWrites = new AsyncLocalStorage<RequestWrites>()

/** Wraps the store to record the revision of each transaction for the request that caused it. */
export const recordingRevisions = (store: StoreAccess): StoreAccess => ({
  transact: async (transaction) => {
    const writes = currentWrites.getStore()
    const result = await store.transact(transaction)
    const branch = result.succeeded ? transaction.then : transaction.otherwise
    const hasWritten = branch.some(({ kind }) => kind !== 'range')
    if (writes !== undefined && hasWritten) writes.revision = result.revision
    return result
  },
  range: (request, consistency) => store.range(request, consistency),
  watch: (request, signal) => store.watch(request, signal),
  leaseGrant: (ttlMs, id) => store.leaseGrant(ttlMs, id),
  leaseRevoke: (id) => store.leaseRevoke(id),
  leaseKeepAlive: (id) => store.leaseKeepAlive(id),
  leaseTimeToLive: (query) => store.leaseTimeToLive(query),
  leaseList: (after) => store.leaseList(after),
  compact: (revision) => store.compact(revision),
  view: () => store.view(),
})

/** Returns the caller of the current audited request, to be named as the author of the request's events. */
export function currentAuthor(machineName: string): Author | undefined {
  const caller = currentWrites.getStore()?.caller
  if (caller?.kind === 'root') return { kind: 'root', name: machineName }
  return caller?.kind === 'token' ? { kind: 'token', name: nameOrId(caller) } : undefined
}

type AuditContext = Pick<ApiContext, 'audit' | 'clock' | 'store'>

/** Wraps the routes so that the audit log records their requests. */
export function auditedGroup(context: AuditContext, group: RouteGroup): RouteGroup {
  /** Errors whose requests are already recorded, with details that `toErrorBody` does not know. */
  const recordedErrors = new WeakSet<object>()
  return {
    ...group,
    routes: group.routes.map((route) => auditedRoute(context, route, recordedErrors)),
    toErrorBody: (error, request, reply) => {
      const isRecorded = typeof error === 'object' && error !== null && recordedErrors.has(error)
      if (!isRecorded && isRefusal(error)) recordRefusal(context, request, error)
      return group.toErrorBody(error, request, reply)
    },
  }
}

function auditedRoute(context: AuditContext, route: Route, recordedErrors: WeakSet<object>): Route {
  const { audit } = context
  const { isAudited = !['GET', 'HEAD'].includes(route.method) } = route
  return {
    ...route,
    handler: isAudited
      ? async (request, reply) => {
          noteUse(audit, request.caller)
          // `...request` would miss the fields that fastify defines in the prototype.
          const { method, url, client, caller, body, params } = request
          const { name } = params as Readonly<Record<string, string | undefined>>
          const unit = route.url.includes('/units/:name') ? name : undefined
          const project = route.url.includes('/projects/:name') ? name : undefined
          try {
            return await runAudited(
              context,
              { method, url, client, caller, body, unit, project },
              async () => route.handler(request, reply),
              () => (route.auditsOutcomeLater ? 'started' : 'ok'),
            )
          } catch (error) {
            if (typeof error === 'object' && error !== null) recordedErrors.add(error)
            throw error
          }
        }
      : (request, reply) => {
          noteUse(audit, request.caller)
          return route.handler(request, reply)
        },
  }
}

export interface AuditedRequest extends FailedRequest {
  readonly caller: Caller
  readonly body?: unknown
  /** The unit that the request changes. */
  readonly unit?: string | undefined
  /** The project that the request changes. */
  readonly project?: string | undefined
}

/** Runs `work`, and records the request, its result and the revision that `work` wrote. Rejects like `work`. */
export async function runAudited<T>(
  context: AuditContext,
  request: AuditedRequest,
  work: () => Promise<T>,
  resultOfValue: (value: T) => string = () => 'ok',
): Promise<T> {
  const writes: RequestWrites = { caller: request.caller, revision: undefined }
  try {
    const value = await currentWrites.run(writes, work)
    if (!writes.isRecorded) await record(context, request, resultOfValue(value), writes.revision)
    return value
  } catch (error) {
    void record(context, request, resultOf(error), writes.revision)
    throw error
  }
}

/** Records the result of a request to a route with `auditsOutcomeLater`: `ok`, or the code of an error. Never rejects. */
export const auditOutcome = (
  context: AuditContext,
  request: ApiRequest,
  result: 'ok' | ErrorCode,
): Promise<void> =>
  context.audit.record({ ...entryOf(context, request, result), ...callerFieldsOf(request) })

/** For a request that changes several units: records one entry for each, in place of the request's own. Never rejects. */
export async function auditEachUnit(
  context: AuditContext,
  { method, url, client, caller }: AuditedRequest,
  results: readonly { readonly name: string; readonly error?: unknown }[],
): Promise<void> {
  const writes = currentWrites.getStore()
  if (writes !== undefined) writes.isRecorded = true
  for (let at = 0; at < results.length; at += entriesPerWrite) {
    const recorded = results.slice(at, at + entriesPerWrite).map(({ name: unit, error }) => {
      const request = { method, url, client, caller, unit }
      if (error === undefined) return record(context, request, 'ok', writes?.revision)
      return record(context, request, resultOf(error), undefined)
    })
    await Promise.all(recorded)
  }
}

function noteUse(audit: ApiContext['audit'], caller: Caller): void {
  if (caller.kind === 'token') audit.noteUse(caller.id)
}

async function record(
  context: AuditContext,
  request: AuditedRequest,
  result: string,
  revision: number | undefined,
): Promise<void> {
  const { unit, project } = request
  const entry: AuditEntry = {
    ...entryOf(context, request, result),
    ...callerFieldsOf(request),
    ...(unit !== undefined && { unit: cutText(unit, nameLengthMax) }),
    ...(project !== undefined && { project: cutText(project, nameLengthMax) }),
    ...(revision !== undefined && { revision }),
  }
  if (entry.caller !== 'anonymous') return context.audit.record(entry)
  // An anonymous caller has an id only when a machine joins with a token. Success proves that the token is
  // valid.
  if (entry.id !== undefined && result === 'ok') context.audit.noteUse(entry.id)
  return context.audit.recordDeduplicated(entry)
}

const entryOf = (
  { clock }: AuditContext,
  { method, url, client }: FailedRequest,
  result: string,
): AuditEntry => ({
  atMs: clock.wallMs(),
  caller: 'anonymous',
  address: client.listener === 'socket' ? '' : client.address,
  method,
  url: cutText(url, urlLengthMax),
  result,
})

type CallerFields = Pick<AuditEntry, 'caller' | 'id' | 'name'>

const tokenFields = ({ id, name }: TokenIdentity): CallerFields => ({
  caller: 'token',
  id,
  ...(name !== undefined && { name }),
})

function callerFieldsOf({ caller, url, body }: AuditedRequest): CallerFields {
  switch (caller.kind) {
    case 'token':
      return tokenFields(caller)
    case 'machine':
      return { caller: 'machine', id: caller.machineId }
    case 'root':
      return { caller: 'root' }
    default:
      // Until the request has succeeded, the client may have invented this id.
      return url === enrolPath && isEnrolRequest(body) && body.proof.kind === 'token'
        ? { caller: 'anonymous', id: body.proof.id }
        : { caller: 'anonymous' }
  }
}

/** Records a request whose caller could not prove who it is, or has too few permissions. */
export function recordRefusal(context: AuditContext, request: FailedRequest, error: unknown): void {
  const { bearer } = request.client
  // Anyone can send the id of another's token, so only the right secret puts a token into the entry.
  const token = bearer === undefined ? undefined : verifiedToken(context.store, bearer)
  context.audit.recordDeduplicated({
    ...entryOf(context, request, resultOf(error)),
    ...(token && tokenFields(token)),
  })
}

function resultOf(error: unknown): string {
  if (isJangadaError(error)) return error.code
  // Errors of the fleet-compatible API have an HTTP status instead of a code.
  const { status } = (error ?? {}) as { readonly status?: unknown }
  return typeof status === 'number' ? `HTTP ${status}` : 'JGD_INTERNAL'
}
