/** The result of a trust check that refuses a request: an error code, a message and a hint. */
import type { ErrorCode } from '../../base/errors.ts'

export interface Refusal {
  readonly kind: 'refused'
  readonly code: ErrorCode
  readonly message: string
  readonly hint?: string
}

export const refuse = (code: ErrorCode, message: string, hint?: string): Refusal => ({
  kind: 'refused',
  code,
  message,
  ...(hint === undefined ? {} : { hint }),
})
