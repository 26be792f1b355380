/** The messages between agent and fencer over their socket: one JSON text on each line. */
import { assert } from '../../base/assert.ts'
import type { FencerResponse, FencerRequest } from '../../core/liveness/fencer.ts'

/**
 * Several times the size of the largest request, which lists the maximum number of containers for the fencer to guard.
 */
const lineBytesMax = 4 * 1024 * 1024

/** The PID file of the fencer that listens on this socket. */
export const pidFile = (socketPath: string): string => `${socketPath}.pid`

/** Splits a stream into lines. Throws when a line grows too long. */
export class LineReader {
  #rest = ''

  push(bytes: Uint8Array): string[] {
    const parts = (this.#rest + Buffer.from(bytes).toString('utf8')).split('\n')
    this.#rest = parts.pop() ?? ''
    assert(this.#rest.length <= lineBytesMax, 'a line is within its size limit')
    return parts
  }
}

export interface NumberedRequest {
  readonly number: number
  readonly request: FencerRequest
}

export const encodeRequest = ({ number, request }: NumberedRequest): string =>
  `${JSON.stringify({ number, ...request })}\n`

/**
 * Throws when the line is not a request. Ignores unknown fields, because agent and fencer may be
 * one release apart.
 */
export function readRequest(line: string): NumberedRequest {
  const parsed = JSON.parse(line) as Record<string, unknown>
  const { number, acknowledgedMs, guard, drop } = parsed
  assert(
    typeof number === 'number' && Array.isArray(guard) && Array.isArray(drop),
    'the line is a request',
  )
  assert(
    acknowledgedMs === undefined || typeof acknowledgedMs === 'number',
    'the acknowledgement is a time or missing',
  )
  const guarded = guard.map((each: Record<string, unknown>) => {
    const { id, unit, timeoutMs, graceMs, stopSignal } = each
    assert(
      typeof id === 'string' && typeof unit === 'string',
      'a guarded container has an id and a unit',
    )
    assert(typeof graceMs === 'number' && graceMs >= 0, 'a guarded container has a grace period')
    assert(typeof timeoutMs === 'number' && timeoutMs >= 0, 'a guarded container has a timeout')
    return { id, unit, timeoutMs, graceMs, ...(typeof stopSignal === 'string' && { stopSignal }) }
  })
  return { number, request: { acknowledgedMs, guard: guarded, drop: drop.map(String) } }
}

export function readResponse(line: string): FencerResponse & { readonly number: number } {
  const parsed = JSON.parse(line) as FencerResponse & { readonly number: number }
  assert(
    typeof parsed.number === 'number' && Array.isArray(parsed.fenced),
    'the line is a response',
  )
  return parsed
}
