import t from 'tap'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import {
  addCounts,
  figuresOf,
  latencyBoundsMs,
  noRequests,
} from '../../../src/base/network/requests.ts'
import { isBackend, parseProxyMetrics, responsesSince } from '../../../src/core/proxy/metrics.ts'

const sources = {
  router: 'router="shop+shop.test+%2F@file"',
  service: 'service="shop+shop.test+%2F+web+a@file"',
}

/** As Traefik 3.7.1 writes it, for requests that have taken these times. */
function histogram(
  kind: keyof typeof sources,
  code: number,
  timesMs: number[],
  protocol = 'http',
): string {
  const name = `traefik_${kind}_request_duration_seconds`
  const labels = `code="${code}",method="GET",protocol="${protocol}",${sources[kind]}`
  const buckets = [...latencyBoundsMs, Infinity].map((boundMs) => {
    const bound = boundMs === Infinity ? '+Inf' : boundMs / 1000
    return `${name}_bucket{${labels},le="${bound}"} ${timesMs.filter((ms) => ms <= boundMs).length}\n`
  })
  return `${buckets.join('')}${name}_sum{${labels}} 1\n${name}_count{${labels}} ${timesMs.length}\n`
}

function ofService(...histograms: string[]) {
  const metrics = runWithoutYielding(parseProxyMetrics(histograms.join('')))
  const all = runWithoutYielding(responsesSince(undefined, metrics))
  return figuresOf(
    all
      .filter(({ source }) => isBackend(source))
      .reduce((sum, { counts }) => addCounts(sum, counts), noRequests),
  )
}

t.test('a client that gives up has met an error only if it has waited long', async (t) => {
  t.has(ofService(histogram('service', 499, [50, 8000, 30_000])), {
    status4xxPerSecond: 1,
    status5xxPerSecond: 2,
  })
})

t.test('a refused connection counts only if a client has seen it', async (t) => {
  const attempts = histogram('service', 502, [1, 1, 1, 1])
  t.equal(ofService(attempts).status5xxPerSecond, 0)
  t.equal(ofService(attempts, histogram('router', 502, [4])).status5xxPerSecond, 1)
})

t.test('a WebSocket is a request without a latency', async (t) => {
  const both = ofService(
    histogram('service', 200, [20, 20]),
    histogram('service', 0, [60_000], 'websocket'),
  )
  t.has(both, { status2xxPerSecond: 3, latencyP50Ms: 20, latencyP95Ms: 29 })
})
