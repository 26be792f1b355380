/** etcd's v2 API. */
import type { AuthorizedRequest, EtcdContext, HttpResponse } from '../exchange.ts'
import { textResponse } from '../exchange.ts'

/** Answers the paths `/v2` and `/v2/…`. */
export function createV2(
  _context: EtcdContext,
): (request: AuthorizedRequest) => Promise<HttpResponse> {
  return async () => textResponse(404, '404 page not found')
}
