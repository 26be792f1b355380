/**
 * Protects against cross-site request forgery. A browser attaches the user's password to every request
 * to a node, even when a page on another site sends it. The check works like Go's `http.CrossOriginProtection`:
 * browsers name the source of a request in `Sec-Fetch-Site` or `Origin`, and other clients send neither header.
 */
import type { IncomingHttpHeaders } from 'node:http'
import { JangadaError } from '../../base/errors.ts'

const safeMethods = new Set(['GET', 'HEAD', 'OPTIONS'])

/** The error for a request that could change something and comes from another site, or from another port. */
export function crossOriginError(
  method: string,
  { 'sec-fetch-site': site, origin, host }: IncomingHttpHeaders,
): JangadaError | undefined {
  if (safeMethods.has(method)) return undefined
  const isSameOrigin =
    site === undefined
      ? origin === undefined || URL.parse(origin)?.host === host
      : site === 'same-origin' || site === 'none'
  if (isSameOrigin) return undefined
  return new JangadaError('JGD_FORBIDDEN', 'a page of another site has sent this request', {
    hint: 'use the dashboard of this node, or a client that is not a browser',
  })
}
