/** Responses in the format of fleet's API. */
import { utf8 } from '../../../base/encoding/bytes.ts'
import type { ApiReply } from '../route.ts'

/** Thrown by the handlers of this folder. `message` may be empty, because some of fleet's errors have no message. */
export class FleetError extends Error {
  readonly status: number

  constructor(status: number, message = '') {
    super(message)
    this.status = status
  }
}

/**
 * fleet's clients require the Content-Type to be exactly `application/json`. fastify appends `; charset=utf-8`
 * unless the response body is bytes.
 */
export function fleetJson(reply: ApiReply, value: unknown): Uint8Array {
  reply.type('application/json')
  return utf8(JSON.stringify(value))
}

/** Throws 404 for an empty name or a name with a slash, like fleet, which decodes `%2F` before routing. */
export function readUnitName({ name }: { readonly name: string }): string {
  if (name === '' || name.includes('/')) throw new FleetError(404)
  return name
}

/** Reads the JSON of a body, whatever its content type is; undefined without a body. */
export function readJson(text: unknown): unknown {
  if (typeof text !== 'string' || text === '') return undefined
  try {
    return JSON.parse(text)
  } catch {
    throw new FleetError(400, 'the body is not valid JSON')
  }
}
