/** Implements `ports/UrlReader` with node:http, which is loaded when it is first used. */
import type { LookupAddress } from 'node:dns'
import type { IncomingMessage } from 'node:http'
import type { LookupFunction } from 'node:net'
import { callbackify } from 'node:util'
import { readAtMost } from '../../base/encoding/bytes.ts'
import {
  bodyBytesMax,
  type ReadResult,
  readTimeoutMs,
  type UrlReader,
} from '../../ports/network/url-reader.ts'

const failed = (reason: string): ReadResult => ({ kind: 'failed', reason })

/** `timeoutMs` limits each request as a whole, so a server that answers byte by byte cannot prolong it. */
export function networkUrlReader(timeoutMs = readTimeoutMs): UrlReader {
  const lookup = sharedLookup()
  return {
    async read(url) {
      const signal = AbortSignal.timeout(timeoutMs)
      try {
        return await get(new URL(url), { signal, lookup })
      } catch (error) {
        if (signal.aborted) return failed(`no response in ${timeoutMs / 1000} s`)
        // Report only the error code, because the message may quote the URL.
        const { code } = (error ?? {}) as { readonly code?: unknown }
        return failed(typeof code === 'string' && /^\w{1,64}$/.test(code) ? code : 'unknown error')
      }
    },
  }
}

/** Does not use `fetch`, which would refuse a URL with a password, and would decompress a body of any size. */
async function get(
  url: URL,
  options: { readonly signal: AbortSignal; readonly lookup: LookupFunction },
): Promise<ReadResult> {
  const http = await (url.protocol === 'https:' ? import('node:https') : import('node:http'))
  const headers = { 'user-agent': 'Jangada' }
  const connection = { ...options, agent: false, autoSelectFamily: true }
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    http
      .get(url, { ...connection, headers }, resolve)
      .on('error', reject)
      // After the status 101, the request closes with neither a response nor an error.
      .on('close', reject)
  })
  try {
    if (response.statusCode !== 200) return failed(`HTTP ${response.statusCode}`)
    const body = await readAtMost(response, bodyBytesMax)
    if (body === undefined) return failed(`the response has more than ${bodyBytesMax} bytes`)
    // A body without a length ends when its connection closes. The timeout closes the connection too, so a cut-off body
    // would otherwise look complete.
    options.signal.throwIfAborted()
    return { kind: 'body', text: Buffer.from(body).toString() }
  } finally {
    response.destroy()
  }
}

/**
 * Runs at most one DNS lookup at a time for each name. A lookup cannot be cancelled, so if the name server does not
 * respond, the lookups of requests that have timed out would pile up in the thread pool.
 */
function sharedLookup(): LookupFunction {
  const running = new Map<string, Promise<LookupAddress[]>>()
  const lookUp = callbackify((name: string) => {
    const addresses =
      running.get(name) ??
      import('node:dns/promises')
        .then(({ lookup }) => lookup(name, { all: true }))
        .finally(() => running.delete(name))
    running.set(name, addresses)
    return addresses
  })
  // With `autoSelectFamily`, a socket always asks for all addresses.
  return (name, _options, callback) => lookUp(name, callback)
}
