/**
 * Protects against cross-site request forgery. A browser attaches its password or certificate to every request for a
 * node, also when a page of another site causes it. The check is that of Go's `http.CrossOriginProtection`: browsers
 * say where a request comes from, and other clients send neither of these headers.
 */
import type { IncomingHttpHeaders } from 'node:http'
import { JangadaError } from '../base/errors.ts'

const safeMethods = new Set(['GET', 'HEAD', 'OPTIONS'])

/** The error for a request that could change something and comes from another site, or from another port. */
export function crossOriginError(
  method: string,
  { 'sec-fetch-site': site, origin, host }: IncomingHttpHeaders,
): JangadaError | undefined {
  if (safeMethods.has(method)) return undefined
  const isOwn =
    site === undefined
      ? origin === undefined || URL.parse(origin)?.host === host
      : site === 'same-origin' || site === 'none'
  if (isOwn) return undefined
  return new JangadaError('JGD_FORBIDDEN', 'a page of another site has sent this request', {
    hint: 'use the dashboard of this node, or a client that is not a browser',
  })
}
