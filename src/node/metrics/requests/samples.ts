/** The request counters as metrics for Prometheus. */
import {
  bucketsOf,
  latencyBoundsMs,
  type RequestCounts,
  secondsColumn,
  statusClasses,
} from '../../../base/network/requests.ts'
import type { MetricLabels, MetricName, Sample } from '../../../ports/metrics.ts'
import type { RequestCounter } from './counters.ts'

const names = {
  host: ['jangada_host_requests_total', 'jangada_host_request_duration_seconds'],
  service: ['jangada_service_requests_total', 'jangada_service_request_duration_seconds'],
} as const

export function requestSamples({ subject, revision, counts }: RequestCounter): Sample[] {
  if (revision !== undefined) return []
  const { kind, ...labels } = subject
  const [counter, histogram] = names[kind]
  return [
    ...statusClasses.map((status, at) => ({
      name: counter,
      labels: { ...labels, status },
      value: counts[at] ?? 0,
    })),
    ...histogramSamples(histogram, labels, counts),
  ]
}

function histogramSamples(name: MetricName, labels: MetricLabels, counts: RequestCounts): Sample[] {
  const samples: Sample[] = []
  let total = 0
  for (const [at, count] of bucketsOf(counts).entries()) {
    total += count
    const boundMs = latencyBoundsMs[at]
    const le = boundMs === undefined ? '+Inf' : String(boundMs / 1000)
    samples.push({ name, part: 'bucket', labels: { ...labels, le }, value: total })
  }
  return [
    ...samples,
    { name, part: 'sum', labels, value: counts[secondsColumn] ?? 0 },
    { name, part: 'count', labels, value: total },
  ]
}
