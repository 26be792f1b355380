/** The graphs of the cluster, a machine or a unit, from the history that the cluster keeps. */
import { memoize } from '../../../../base/collections/memoize.ts'
import type { TimeSeries } from '../../../../core/metrics/history.ts'
import { type Graph, graphRangeSeconds } from '../views.ts'
import type { PageSource } from './source.ts'

/** Responses are cached for half of the 10 s between two samples. */
export const metricsMaxAgeMs = 5000

export interface GraphDefinition {
  readonly title: string
  readonly unit: Graph['unit']
  readonly health?: 'bad'
  /** Maps the label of each line to the name of its series. */
  readonly seriesByLine: Readonly<Record<string, string>>
}

const graphDefinitions: readonly GraphDefinition[] = [
  { title: 'CPU', unit: 'cores', seriesByLine: { used: 'cpuCores' } },
  { title: 'Memory', unit: 'bytes', seriesByLine: { used: 'memoryBytes' } },
  {
    title: 'Network',
    unit: 'bytes/s',
    seriesByLine: { in: 'networkReceiveBytesPerSecond', out: 'networkTransmitBytesPerSecond' },
  },
  {
    title: 'Disk',
    unit: 'bytes/s',
    seriesByLine: { read: 'diskReadBytesPerSecond', write: 'diskWriteBytesPerSecond' },
  },
]

/** Memoised per response, so that the diff of two views can skip unchanged graphs by reference. */
const graphsOfHistory = memoize(buildGraphs)

/** Undefined if there is no history, or if the viewer may not read it. */
export function graphsOf(
  source: PageSource,
  url: '/v1' | '/v1/machines/:machine' | '/v1/units/:name',
  params: Readonly<Record<string, string>> = {},
): readonly Graph[] | undefined {
  const history = readHistory(source, `${url}/metrics/history`, params)
  return history && graphsOfHistory(history)
}

export function readHistory(
  source: PageSource,
  url: string,
  params: Readonly<Record<string, string>>,
): TimeSeries | undefined {
  const query = { rangeSeconds: String(graphRangeSeconds[source.query.range ?? '15m']) }
  return source.getCached<TimeSeries>({ url, params, query, maxAgeMs: metricsMaxAgeMs }).value
}

/** Hides empty graphs, unless all are empty. Some kernels do not report every metric. */
function buildGraphs(history: TimeSeries): Graph[] {
  const all = allGraphs(graphDefinitions, history)
  const measured = all.filter(({ lines }) =>
    lines.some(({ values }) => values.some((value) => value !== null)),
  )
  return measured.length > 0 ? measured : all
}

export const allGraphs = (
  definitions: readonly GraphDefinition[],
  { startMs, stepMs, series }: TimeSeries,
): Graph[] =>
  definitions.map(({ seriesByLine, ...appearance }) => ({
    ...appearance,
    times: { startMs, stepMs },
    lines: Object.entries(seriesByLine).map(([label, name]) => ({
      label,
      values: (series[name] ?? []).map((value) => value && Number(value.toPrecision(3))),
    })),
  }))
