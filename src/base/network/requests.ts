/** Counts of the requests that the proxies have answered, and the figures that people read from them. */
import { sumOf } from '../collections/sum.ts'

/** A WebSocket counts as `2xx` when it ends. */
export const statusClasses = ['2xx', '3xx', '4xx', '5xx'] as const

/** The upper bounds of the buckets of latency. There are few, because a proxy reports each for every status and method. */
export const latencyBoundsMs = [3, 10, 30, 100, 300, 1000, 3000, 10_000] as const

/** The series of a host name or a service: its responses by class, by latency, and the sum of their latencies. */
export const requestSeries = [
  ...statusClasses,
  ...latencyBoundsMs.map((boundMs) => `upTo${boundMs}Ms`),
  'slower',
  'seconds',
] as const

/** A value for each of `requestSeries`: a number of requests, or a rate per second. All of them can be added up. */
export type RequestCounts = readonly number[]

export const noRequests: RequestCounts = requestSeries.map(() => 0)

export const firstBucketColumn = statusClasses.length
export const secondsColumn = requestSeries.length - 1

/**
 * A host name counts all responses, also the proxy's own. It has its owner, so that the next owner of the name does not
 * see them. A service counts the responses of its containers.
 */
export type RequestSubject =
  | { readonly kind: 'host'; readonly owner: string; readonly host: string }
  | { readonly kind: 'service'; readonly service: string }

/** Identifies the subject's row in the history. */
export const rowNameOf = (subject: RequestSubject): string =>
  subject.kind === 'host' ? `${subject.owner} ${subject.host}` : subject.service

export const addCounts = (a: RequestCounts, b: readonly (number | null)[]): RequestCounts =>
  a.map((value, column) => value + (b[column] ?? 0))

/** The growth of counters. If one has fallen, all have begun again at 0, as in Prometheus. */
export function countsSince(before: RequestCounts, now: RequestCounts): RequestCounts {
  const growth = now.map((value, column) => value - (before[column] ?? 0))
  return growth.some((value) => value < 0) ? now : growth
}

export const totalOf = (counts: RequestCounts): number =>
  sumOf(counts.slice(0, firstBucketColumn), (count) => count)

/** The responses with a status of 500 or more. */
export const failedOf = (counts: RequestCounts): number => counts[statusClasses.indexOf('5xx')] ?? 0

/** One count for each of `latencyBoundsMs`, and one for the slower requests. */
export const bucketsOf = (counts: RequestCounts): readonly number[] =>
  counts.slice(firstBucketColumn, secondsColumn)

/**
 * The time within which the share `quantile` of the requests was answered. Null without requests. It is interpolated
 * within its bucket, and is at most the last bound. Source: `histogram_quantile` of Prometheus.
 */
function latencyMsOf(counts: RequestCounts, quantile: number): number | null {
  const buckets = bucketsOf(counts)
  let rank = quantile * sumOf(buckets, (count) => count)
  if (rank === 0) return null
  let lowerMs = 0
  for (const [at, upperMs] of latencyBoundsMs.entries()) {
    const count = buckets[at] ?? 0
    if (rank <= count) return lowerMs + ((upperMs - lowerMs) * rank) / count
    rank -= count
    lowerMs = upperMs
  }
  return lowerMs
}

/** `rates` are per second. */
export function figuresOf(rates: RequestCounts) {
  const [status2xx = 0, status3xx = 0, status4xx = 0, status5xx = 0] = rates
  return {
    requestsPerSecond: totalOf(rates),
    status2xxPerSecond: status2xx,
    status3xxPerSecond: status3xx,
    status4xxPerSecond: status4xx,
    status5xxPerSecond: status5xx,
    latencyP50Ms: latencyMsOf(rates, 0.5),
    latencyP95Ms: latencyMsOf(rates, 0.95),
  }
}

export type RequestFigures = ReturnType<typeof figuresOf>

export const figureNames = Object.keys(figuresOf(noRequests)) as (keyof RequestFigures)[]

/** `steps` is not empty. */
export const meanOf = (steps: readonly RequestCounts[]): RequestCounts =>
  steps.reduce((sum, each) => addCounts(sum, each)).map((sum) => sum / steps.length)
