/** Makes plain HTTP responses readable by GRUB. */
import { ServerResponse } from 'node:http'
import type { IncomingMessage, OutgoingHttpHeader, OutgoingHttpHeaders } from 'node:http'

/**
 * Spells `Content-Length` with capital letters. HTTP header names are case-insensitive, but GRUB cannot read a
 * response if it does not find the length in this spelling (findings/grub-ignores-lower-case-http-headers.sh).
 * fastify writes all names in lower case.
 */
export class GrubResponse<
  Request extends IncomingMessage = IncomingMessage,
> extends ServerResponse<Request> {
  override setHeader(name: string, value: number | string | readonly string[]): this {
    return super.setHeader(name.toLowerCase() === 'content-length' ? 'Content-Length' : name, value)
  }

  /** Supports only the form that fastify uses. */
  override writeHead(
    status: number,
    headers?: string | OutgoingHttpHeaders | OutgoingHttpHeader[],
  ): this {
    for (const [name, value] of Object.entries(headers ?? {})) {
      if (value !== undefined) this.setHeader(name, value)
    }
    return super.writeHead(status)
  }
}
