import { describeError, isJangadaError } from '../../base/errors.ts'
import { cutText } from '../../base/text/text.ts'

const lengthMax = 2000

/** Describes for an operator why a machine could not be upgraded, with the next step. */
export function failureText(error: unknown): string {
  const hint = isJangadaError(error) && error.hint !== undefined ? `. Next: ${error.hint}` : ''
  return cutText(`${describeError(error)}${hint}`, lengthMax)
}
