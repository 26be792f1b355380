/** The graphs of the cluster, a machine or a unit, from the history that the cluster keeps. */
import type { Graph as History } from '../../../../core/metrics/history.ts'
import { type Graph, graphRangeSeconds } from '../views.ts'
import type { PageSource } from './source.ts'

/** The history gets a sample every ten seconds. */
export const metricsFreshMs = 5000

/** For each line of a graph, the name of its series. */
const graphs: readonly (readonly [string, Graph['unit'], Readonly<Record<string, string>>])[] = [
  ['CPU', 'cores', { used: 'cpuCores' }],
  ['Memory', 'bytes', { used: 'memoryBytes' }],
  [
    'Network',
    'bytes/s',
    { in: 'networkReceiveBytesPerSecond', out: 'networkTransmitBytesPerSecond' },
  ],
  ['Disk', 'bytes/s', { read: 'diskReadBytesPerSecond', write: 'diskWriteBytesPerSecond' }],
]

/** The graphs of a response keep their identity, so that comparing two views skips them. */
const graphsByResponse = new WeakMap<History, readonly Graph[]>()

/** Undefined without a history, or without the permission to read it. */
export function graphsOf(
  source: PageSource,
  url: '/v1' | '/v1/machines/:machine' | '/v1/units/:name',
  params: Readonly<Record<string, string>> = {},
): readonly Graph[] | undefined {
  const rangeSeconds = String(graphRangeSeconds[source.query.range ?? '15m'])
  const { value: history } = source.ask<History>({
    url: `${url}/metrics/history`,
    params,
    query: { rangeSeconds },
    freshMs: metricsFreshMs,
  })
  if (history === undefined) return undefined
  const built = graphsByResponse.get(history) ?? buildGraphs(history)
  graphsByResponse.set(history, built)
  return built
}

/** Leaves out a graph without samples if others have some: not every kernel counts everything. */
function buildGraphs(history: History): Graph[] {
  const all = allGraphs(history)
  const measured = all.filter(({ lines }) =>
    lines.some(({ values }) => values.some((value) => value !== null)),
  )
  return measured.length > 0 ? measured : all
}

const allGraphs = ({ startMs, stepMs, series }: History): Graph[] =>
  graphs.map(([title, unit, lines]) => ({
    ...{ title, unit, times: { startMs, stepMs } },
    lines: Object.entries(lines).map(([label, name]) => ({
      label,
      values: (series[name] ?? []).map((value) => value && Number(value.toPrecision(3))),
    })),
  }))
