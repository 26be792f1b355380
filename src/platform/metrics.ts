/** Implements `ports/Metrics` with Prometheus' client library. `GET /metrics` reads the metrics. */
import type * as Prometheus from '@prometheus-io/client'
import { assert } from '../base/assert.ts'
import { metricHelp } from '../ports/metrics.ts'
import type { MetricLabels, MetricName, Metrics, Sample } from '../ports/metrics.ts'

export interface MetricsRegistry {
  readonly metrics: Metrics
  /** All metrics and `samples` in Prometheus' text format. */
  readonly render: (samples?: readonly Sample[]) => Promise<string>
  readonly close: () => void
}

/**
 * The limit of label sets for one metric. Updates with further label sets are dropped and counted. So a bug
 * that uses units or addresses as labels only increments a counter instead of exhausting the memory of the process.
 */
const seriesMax = 256

/** Histogram buckets in seconds, from an fsync on an idle disk to a failover. */
const bucketSeconds = [
  0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10,
]

/** A boot takes from seconds to minutes. */
const bootBucketSeconds = [5, 10, 20, 30, 45, 60, 90, 120, 180, 300, 600]

const bucketsOf = (name: MetricName): number[] =>
  name === 'jangada_boot_duration_seconds' ? bootBucketSeconds : bucketSeconds

const droppedName = 'jangada_metric_updates_dropped_total' satisfies MetricName

export async function openMetrics(): Promise<MetricsRegistry> {
  const prometheus = await import('@prometheus-io/client')
  const registry = new prometheus.Registry()
  collectProcessMetrics(prometheus, registry)
  const series = new LabelSetLimit()
  const dropped = new prometheus.Counter({
    name: droppedName,
    help: metricHelp[droppedName],
    registers: [registry],
  })
  const known = new Map<string, { kind: string; metric: unknown }>()
  const findOrCreate = <M>(kind: string, name: string, create: () => M): M => {
    const found = known.get(name)
    assert(found === undefined || found.kind === kind, 'a metric has one kind')
    if (found !== undefined) return found.metric as M
    const metric = create()
    known.set(name, { kind, metric })
    return metric
  }
  const options = (name: MetricName, labels: MetricLabels) => {
    return { name, help: metricHelp[name], labelNames: Object.keys(labels), registers: [registry] }
  }
  const admit = (name: MetricName, labels: MetricLabels): boolean => {
    if (series.admit(name, labels)) return true
    dropped.inc()
    return false
  }
  const metrics: Metrics = {
    count: (name, labels = {}, by = 1) => {
      if (!admit(name, labels)) return
      findOrCreate('counter', name, () => new prometheus.Counter(options(name, labels))).inc(
        labels,
        by,
      )
    },
    gauge: (name, value, labels = {}) => {
      if (!admit(name, labels)) return
      findOrCreate('gauge', name, () => new prometheus.Gauge(options(name, labels))).set(
        labels,
        value,
      )
    },
    observe: (name, milliseconds, labels = {}) => {
      if (!admit(name, labels)) return
      const create = () =>
        new prometheus.Histogram({ ...options(name, labels), buckets: bucketsOf(name) })
      findOrCreate('histogram', name, create).observe(labels, milliseconds / 1000)
    },
  }
  return {
    metrics,
    render: (samples = []) =>
      prometheus.Registry.merge([registry, registryOf(prometheus, samples)]).metrics(),
    close: () => registry.clear(),
  }
}

function registryOf(
  prometheus: typeof Prometheus,
  samples: readonly Sample[],
): Prometheus.Registry {
  const registry = new prometheus.Registry()
  for (const [name, series] of Map.groupBy(samples, (sample) => sample.name)) {
    const labelNames = Object.keys(series[0]?.labels ?? {})
    const options = { name, help: metricHelp[name], labelNames, registers: [registry] }
    const metric = name.endsWith('_total')
      ? new prometheus.Counter(options)
      : new prometheus.Gauge(options)
    for (const { labels, value } of series) metric.inc(labels, value)
  }
  return registry
}

/**
 * Collects the library's default metrics, except the statistics of the event loop's lag and utilization. Their samplers
 * would wake the process 100 times a second, and `jangada_event_loop_delay_seconds` also shows a busy loop. The library
 * cannot switch the samplers off, so their interval is set to one hour.
 *
 * The gauges `nodejs_active_…_total` are left out too. Prometheus reserves the suffix `_total` for counters, and each
 * of these gauges is the sum of another metric.
 */
function collectProcessMetrics(prometheus: typeof Prometheus, registry: Prometheus.Registry): void {
  const samplerMs = 3_600_000
  prometheus.collectDefaultMetrics({
    register: registry,
    eventLoopMonitoringPrecision: samplerMs,
    eventLoopUtilizationTimeout: samplerMs,
  })
  for (const { name } of registry.getMetricsAsArray()) {
    if (/^nodejs_(eventloop_(lag|utilization)_|active_\w+_total$)/.test(name))
      registry.removeSingleMetric(name)
  }
}

/**
 * Invariant: each name has at most `seriesMax` admitted label sets, and an admitted label set stays admitted.
 */
class LabelSetLimit {
  readonly #labelSets = new Map<string, Set<string>>()

  admit(name: string, labels: MetricLabels): boolean {
    const labelSets = this.#labelSets.get(name) ?? new Set()
    this.#labelSets.set(name, labelSets)
    const key = JSON.stringify(Object.values(labels))
    if (labelSets.has(key)) return true
    if (labelSets.size >= seriesMax) return false
    labelSets.add(key)
    return true
  }
}
