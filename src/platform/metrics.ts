/** Implements `ports/Metrics` with prom-client. `GET /metrics` reads the metrics. */
import type * as Prometheus from 'prom-client'
import { assert } from '../base/assert.ts'
import { metricHelp } from '../ports/metrics.ts'
import type { MetricLabels, MetricName, Metrics } from '../ports/metrics.ts'

export interface MetricsRegistry {
  readonly metrics: Metrics
  readonly contentType: string
  /** All metrics in Prometheus' text format. */
  readonly render: () => Promise<string>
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

const droppedName = 'jangada_metric_updates_dropped_total' satisfies MetricName

export async function openMetrics(): Promise<MetricsRegistry> {
  const prometheus = await import('prom-client')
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
        new prometheus.Histogram({ ...options(name, labels), buckets: bucketSeconds })
      findOrCreate('histogram', name, create).observe(labels, milliseconds / 1000)
    },
  }
  return {
    metrics,
    contentType: registry.contentType,
    render: () => registry.metrics(),
    close: () => registry.clear(),
  }
}

/**
 * Collects prom-client's default metrics, except the statistics of the event loop's lag. Their sampler would wake
 * the process 100 times a second, and `jangada_event_loop_delay_seconds` measures the same. prom-client cannot
 * switch the sampler off, so it runs once an hour.
 */
function collectProcessMetrics(prometheus: typeof Prometheus, registry: Prometheus.Registry): void {
  prometheus.collectDefaultMetrics({ register: registry, eventLoopMonitoringPrecision: 3_600_000 })
  for (const { name } of registry.getMetricsAsArray()) {
    if (name.startsWith('nodejs_eventloop_lag_')) registry.removeSingleMetric(name)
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
