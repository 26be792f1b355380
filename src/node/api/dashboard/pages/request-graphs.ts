/** The graphs of a project's requests, for one of its host names or services, with its deployments marked. */
import { unitFileOf } from '../../../cluster-state/unit-files.ts'
import { memoize } from '../../../../base/collections/memoize.ts'
import { nameInProject } from '../../../../base/units/projects.ts'
import type { TimeSeries } from '../../../../core/metrics/history.ts'
import type { ProjectRecord } from '../../../../core/records/schemas/project.ts'
import type { ListedUnit } from '../unit-groups.ts'
import type { RequestGraphs } from '../views.ts'
import { allGraphs, type GraphDefinition, readHistory } from './graphs.ts'
import { mayRead, type PageSource } from './source.ts'

const definitions: readonly GraphDefinition[] = [
  { title: 'Rate', unit: 'requests/s', seriesByLine: { all: 'requestsPerSecond' } },
  {
    title: 'Errors',
    health: 'bad',
    unit: 'requests/s',
    seriesByLine: { '5xx': 'status5xxPerSecond', '4xx': 'status4xxPerSecond' },
  },
  { title: 'Latency', unit: 'ms', seriesByLine: { median: 'latencyP50Ms', p95: 'latencyP95Ms' } },
]

/** Marks where the figures begin to lack the requests of a proxy, and where they have all again. */
export function* incompleteMarks({ startMs, stepMs, series }: TimeSeries) {
  let wasIncomplete = false
  for (const [step, count] of (series['unmeasuredProxies'] ?? []).entries()) {
    if (count === null) continue
    const isIncomplete = count > 0
    if (isIncomplete !== wasIncomplete)
      yield { atMs: startMs + step * stepMs, label: isIncomplete ? 'incomplete' : 'complete' }
    wasIncomplete = isIncomplete
  }
}

/** Memoised, so that the diff of two views can skip unchanged graphs by reference. */
const markedGraphs = memoize((history: TimeSeries) =>
  memoize((project: ProjectRecord) => {
    const marks = project.history.map(({ number, createdMs }) => ({
      atMs: createdMs,
      label: `#${number}`,
    }))
    marks.push(...incompleteMarks(history))
    return allGraphs(definitions, history).map((graph) => ({ ...graph, marks }))
  }),
)

const hostsOf = ({ record }: ListedUnit): readonly string[] =>
  (record && unitFileOf(record).overlay?.hosts?.map(({ host }) => host)) ?? []

/** Host names are from the project's files, so they need the scope `read`. */
export function requestGraphs(
  source: PageSource,
  name: string,
  services: readonly { readonly name: string; readonly units: readonly ListedUnit[] }[],
): RequestGraphs | undefined {
  const project = source.live.model.projects.get(name)?.value
  if (project === undefined || !mayRead(source)) return undefined
  const routed = services
    .map((service) => ({
      service: service.name,
      hosts: service.units.slice(0, 1).flatMap(hostsOf),
    }))
    .filter(({ hosts }) => hosts.length > 0)
  const byName = new Map(routed.map(({ service }) => [nameInProject(name, service), service]))
  const choices = [...new Set([...routed.flatMap(({ hosts }) => hosts), ...byName.keys()])]
  const chosen = choices.find((each) => each === source.query.filter) ?? choices[0]
  if (chosen === undefined) return undefined
  const service = byName.get(chosen)
  const history =
    service === undefined
      ? readHistory(source, '/v1/hosts/:host/requests/history', { host: chosen })
      : readHistory(source, '/v1/services/:name/requests/history', { name: service })
  return { choices, chosen, graphs: history === undefined ? [] : markedGraphs(history)(project) }
}
