/** The errors that all routes share. */
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import type { ApiContext } from './context.ts'
import type { ApiRequest } from './route.ts'

export const badRequest = (message: string, hint?: string): JangadaError =>
  new JangadaError('JGD_BAD_REQUEST', message, hint === undefined ? {} : { hint })

/** The error for a request that matches no route. `allowed`: the methods that its URL supports. */
export function notFound(
  { method, url, client: { listener } }: ApiRequest,
  allowed: readonly string[],
): JangadaError {
  const [path = ''] = url.split('?', 1)
  if (allowed.length > 0) {
    return badRequest(`${path} does not support ${method}`, `use ${allowed.join(' or ')}`)
  }
  return new JangadaError('JGD_NOT_FOUND', `${path} does not exist on this port`, {
    hint:
      listener === 'plain'
        ? 'this port has the dashboard at /, and /docs, /health, /status, /metrics and /openapi.json; the API is on port 7381 over TLS'
        : 'all paths of the API begin with /v1/',
  })
}

/**
 * Converts any error to a `JangadaError`. The cause of an unexpected error may contain secrets, so it goes to this
 * machine's log and not to the client.
 */
export function codedError(
  { log, machineName }: ApiContext,
  { method }: Pick<ApiRequest, 'method'>,
  error: unknown,
): JangadaError {
  if (isJangadaError(error)) return error
  log.error('a request failed', { method, cause: describeError(error) })
  return new JangadaError('JGD_INTERNAL', 'this node could not answer the request', {
    hint: `see the log of ${machineName}`,
  })
}

/** The client could not prove who it is, or has too few permissions. */
export const isRefusal = (error: unknown): boolean =>
  isJangadaError(error) && (error.status === 401 || error.status === 403)
