/**
 * Reads the request counts from Traefik's metrics, which are in Prometheus' text format. Traefik has a histogram for each
 * router and each backend, and within those for each status, method and protocol.
 */
import { sumOf } from '../../base/collections/sum.ts'
import { forEachYielding, groupYielding } from '../../base/concurrency/parts.ts'
import {
  countsSince,
  firstBucketColumn,
  latencyBoundsMs,
  noRequests,
  type RequestCounts,
  secondsColumn,
  statusClasses,
  totalOf,
} from '../../base/network/requests.ts'
import {
  type BackendId,
  parseBackendName,
  parseRouterName,
  type RouteId,
  routerNameOf,
} from './names.ts'

/** The responses with one status. */
export interface Responses {
  /** A route has the responses that clients got. */
  readonly source: RouteId | BackendId
  readonly status: number
  readonly counts: RequestCounts
}

export interface ProxyMetrics {
  /** When the counters began, on the wall clock. 0 if unknown. */
  readonly startedMs: number
  /** Keyed by Traefik's labels. */
  readonly histograms: ReadonlyMap<string, Responses>
}

const histogramLine =
  /^traefik_(?:router|service)_request_duration_seconds_(bucket|sum)\{(.*)\} ([\d.e+-]+)$/gm

/** Ignores all that it does not know. Yields after each histogram. */
export function* parseProxyMetrics(text: string): Generator<undefined, ProxyMetrics> {
  const histograms = new Map<string, Responses>()
  // A histogram has its buckets in ascending order, and then its sum.
  let buckets: number[] = []
  for (const [, part, labels = '', value] of text.matchAll(histogramLine)) {
    if (part === 'bucket') {
      buckets.push(Number(value))
      continue
    }
    const responses = responsesOf(labels, buckets, Number(value))
    if (responses !== undefined) histograms.set(labels, responses)
    buckets = []
    yield undefined
  }
  const startedSeconds = /^process_start_time_seconds (\S+)$/m.exec(text)?.[1] ?? 0
  return { startedMs: 1000 * Number(startedSeconds), histograms }
}

/** Each of `buckets` includes the earlier ones. */
function responsesOf(
  labelsText: string,
  buckets: readonly number[],
  seconds: number,
): Responses | undefined {
  const pairs = labelsText
    .matchAll(/(\w+)="([^"]*)"/g)
    .map(([, name = '', value]) => [name, value] as const)
  const { router, service = '', code, protocol } = Object.fromEntries(pairs)
  const source = router === undefined ? parseBackendName(service) : parseRouterName(router)
  if (source === undefined || buckets.length !== latencyBoundsMs.length + 1) return undefined
  const status = protocol === 'grpc' ? statusOfGrpc(Number(code)) : Number(code)
  const counts = [...noRequests]
  counts[statusClasses.indexOf(classOf(status))] = buckets.at(-1) ?? 0
  // A stream lasts as long as its client wants.
  if (protocol !== 'websocket' && protocol !== 'sse') {
    for (const [at, count] of buckets.entries())
      counts[firstBucketColumn + at] = count - (buckets[at - 1] ?? 0)
    counts[secondsColumn] = seconds
  }
  const isValid = counts.every((count) => count >= 0 && count < Infinity)
  return isValid ? { source, status, counts } : undefined
}

function classOf(status: number): (typeof statusClasses)[number] {
  if (status >= 500) return '5xx'
  if (status >= 400) return '4xx'
  return status >= 300 ? '3xx' : '2xx'
}

/**
 * For gRPC, Traefik reports gRPC's code. It reports UNKNOWN (2) whenever the code comes in a trailer, as it does for
 * every call that succeeds. The server's other faults are from OpenTelemetry's conventions for gRPC.
 */
function statusOfGrpc(code: number): number {
  if (code === 0 || code === 2) return 200
  return [4, 12, 13, 14, 15].includes(code) ? 500 : 400
}

/**
 * The responses between two readings of one proxy. A backend also counts each connection that has failed, even if the
 * proxy has then tried another container. No client has seen those failures, so they are left out.
 */
export function* responsesSince(
  before: ProxyMetrics | undefined,
  now: ProxyMetrics,
): Generator<undefined, readonly Responses[]> {
  const added: Responses[] = []
  const gatewayErrors: Responses[] = []
  yield* forEachYielding(now.histograms, ([labels, responses]) => {
    const earlier = before?.histograms.get(labels)?.counts ?? noRequests
    if (totalOf(earlier) === totalOf(responses.counts)) return
    const list = responses.status === 502 || responses.status === 504 ? gatewayErrors : added
    list.push({ ...responses, counts: countsSince(earlier, responses.counts) })
  })
  const keyOf = ({ source, status }: Responses): string => `${routerNameOf(source)} ${status}`
  const groups = yield* groupYielding(gatewayErrors, keyOf)
  yield* forEachYielding(groups.values(), (group) => {
    for (const each of withoutRetried(group)) added.push(each)
  })
  return added
}

export const isBackend = (source: Responses['source']): source is BackendId => 'revision' in source

/** `group` has the responses of one route and its backends, with one status. */
function withoutRetried(group: readonly Responses[]): readonly Responses[] {
  const ofRoute = group.filter(({ source }) => !isBackend(source))
  const ofBackends = group.filter(({ source }) => isBackend(source))
  const seenShare = Math.min(1, countOf(ofRoute) / countOf(ofBackends))
  const seen = ofBackends.map((each) => ({
    ...each,
    counts: each.counts.map((count) => count * seenShare),
  }))
  return [...ofRoute, ...seen]
}

const countOf = (all: readonly Responses[]): number => sumOf(all, ({ counts }) => totalOf(counts))
