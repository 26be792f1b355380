/** Finds the number in the response of an autoscaler's URL. */
import { parseJson } from '../../base/encoding/parse-json.ts'

export type UrlMetric =
  | { readonly kind: 'number'; readonly value: number }
  /** The reason never quotes the response. */
  | { readonly kind: 'failed'; readonly reason: string }

/** `Number()` alone would read an empty string as 0, and the autoscaler would then remove instances. */
const decimalPattern = /^\d{1,32}(?:\.\d{1,32})?(?:e[+-]?\d{1,3})?$/i

const failed = (reason: string): UrlMetric => ({ kind: 'failed', reason })

/**
 * Without `field`, the whole body is the number. With `field`, the body is JSON, and `field` is the path to the
 * number, such as `data.result.0.value.1`. The number may be in a string, as Prometheus sends it.
 */
export function parseUrlMetric(body: string, field: string | undefined): UrlMetric {
  if (field === undefined) return numberIn(body, 'the response')
  let value = parseJson(body)
  if (value === undefined) return failed('the response is not JSON')
  for (const key of field.split('.')) {
    if (typeof value !== 'object' || value === null || !Object.hasOwn(value, key)) {
      return failed('the response lacks the field')
    }
    value = (value as Record<string, unknown>)[key]
  }
  return numberIn(value, 'the field')
}

function numberIn(found: unknown, subject: string): UrlMetric {
  const isDecimal = typeof found === 'string' && decimalPattern.test(found.trim())
  const value = isDecimal ? Number(found) : found
  return typeof value === 'number' && value >= 0 && value <= Number.MAX_SAFE_INTEGER
    ? { kind: 'number', value }
    : failed(`${subject} is not a number from 0 to 2^53`)
}
