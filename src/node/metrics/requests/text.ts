/**
 * Prints the request counters in Prometheus' text format. Its client library takes no buckets that are counted already, and with
 * 1,000 host names it would block the event loop for longer than an election timeout.
 */
import { forEachYielding } from '../../../base/concurrency/parts.ts'
import {
  bucketsOf,
  latencyBoundsMs,
  type RequestCounts,
  type RequestSubject,
  secondsColumn,
  statusClasses,
} from '../../../base/network/requests.ts'
import { metricHelp } from '../../../ports/metrics.ts'
import type { CountedRequests } from './counters.ts'

const metrics = [
  { name: 'jangada_host_requests_total', kind: 'host', type: 'counter' },
  { name: 'jangada_host_request_duration_seconds', kind: 'host', type: 'histogram' },
  { name: 'jangada_service_requests_total', kind: 'service', type: 'counter' },
  { name: 'jangada_service_request_duration_seconds', kind: 'service', type: 'histogram' },
] as const

export function* requestMetricsText({ counters }: CountedRequests): Generator<undefined, string> {
  const all = [...counters.values()].filter(({ revision }) => revision === undefined)
  const parts: string[] = []
  for (const { name, kind, type } of metrics) {
    const own = all.filter(({ subject }) => subject.kind === kind)
    if (own.length === 0) continue
    parts.push(`\n# HELP ${name} ${metricHelp[name]}\n# TYPE ${name} ${type}\n`)
    const linesOf = type === 'counter' ? counterLines : histogramLines
    yield* forEachYielding(own, ({ subject, counts }) => {
      parts.push(linesOf(name, labelsOf(subject), counts).join(''))
    })
  }
  return parts.join('')
}

const labelsOf = (subject: RequestSubject): string =>
  subject.kind === 'host'
    ? `owner=${quote(subject.owner)},host=${quote(subject.host)}`
    : `service=${quote(subject.service)}`

function quote(value: string): string {
  const escaped = value.replaceAll(/["\\]/g, '\\$&').replaceAll('\n', '\\n')
  return `"${escaped}"`
}

const counterLines = (name: string, labels: string, counts: RequestCounts): string[] =>
  statusClasses.map((status, at) => `${name}{${labels},status="${status}"} ${counts[at] ?? 0}\n`)

function histogramLines(name: string, labels: string, counts: RequestCounts): string[] {
  const lines: string[] = []
  let total = 0
  for (const [at, count] of bucketsOf(counts).entries()) {
    total += count
    const boundMs = latencyBoundsMs[at]
    const bound = boundMs === undefined ? '+Inf' : boundMs / 1000
    lines.push(`${name}_bucket{${labels},le="${bound}"} ${total}\n`)
  }
  return [
    ...lines,
    `${name}_sum{${labels}} ${counts[secondsColumn] ?? 0}\n`,
    `${name}_count{${labels}} ${total}\n`,
  ]
}
