/**
 * Logs, metrics and other simple implementations of the interfaces in `src/ports`, for the simulation and for tests.
 */
import type { Broadcasts } from '../../../src/ports/network/broadcasts.ts'
import type { Log, LogFields } from '../../../src/ports/log.ts'
import type { MetricLabels, MetricName, Metrics, Sample } from '../../../src/ports/metrics.ts'
import type { AddressSource } from '../../../src/node/wire/own-address.ts'

export const noMetrics: Metrics = {
  count: () => undefined,
  gauge: () => undefined,
  observe: () => undefined,
}

/** Metrics that store only counters, for tests. */
export class Counters implements Metrics {
  readonly #counts = new Map<string, number>()

  count(name: MetricName, labels: MetricLabels = {}, by = 1): void {
    const key = [name, ...Object.values(labels)].join(' ')
    this.#counts.set(key, (this.#counts.get(key) ?? 0) + by)
  }

  gauge(): void {
    // Only counters are stored.
  }

  observe(): void {
    // Only counters are stored.
  }

  /** The counts of one metric, keyed by label values. */
  countsOf(name: MetricName): ReadonlyMap<string, number> {
    return new Map(
      [...this.#counts].flatMap(([key, count]) =>
        key.startsWith(`${name} `) ? [[key.slice(name.length + 1), count]] : [],
      ),
    )
  }
}

/** One line for each sample: its name, the values of its labels, and its value. */
export const renderSamples = (samples: readonly Sample[]): string =>
  samples
    .map(({ name, labels, value }) => `${[name, ...Object.values(labels), value].join(' ')}\n`)
    .join('')

export type LogSink = (level: string, message: string, fields: LogFields) => void

export function logTo(sink: LogSink, base: LogFields = {}): Log {
  const atLevel =
    (level: string) =>
    (message: string, fields: LogFields = {}): void =>
      sink(level, message, { ...base, ...fields })
  return {
    debug: atLevel('debug'),
    info: atLevel('info'),
    warn: atLevel('warn'),
    error: atLevel('error'),
    child: (fields) => logTo(sink, { ...base, ...fields }),
  }
}

export const noBroadcasts: Broadcasts = {
  open: async () => ({ send: () => undefined, close: () => undefined }),
}

/** The address source of a machine whose address never changes. */
export const fixedAddress = (address: string): AddressSource => ({
  initial: address,
  watch: () => undefined,
  configured: () => undefined,
  local: () => [{ address, isReachableFromOutside: true }],
})
