import t from 'tap'
import { runWithoutYielding } from '../../../../src/base/concurrency/parts.ts'
import { latencyBoundsMs, totalOf } from '../../../../src/base/network/requests.ts'
import { RequestCounters } from '../../../../src/node/metrics/requests/counters.ts'
import { requestMetricsText } from '../../../../src/node/metrics/requests/text.ts'
import { systemClock } from '../../../../src/platform/clock.ts'

function pageWith(count: number) {
  const labels = 'code="200",router="shop+shop.test+%2F@file"'
  const body = [...latencyBoundsMs.map(() => 'bucket'), 'bucket', 'sum']
    .map((part) => `traefik_router_request_duration_seconds_${part}{${labels}} ${count}\n`)
    .join('')
  return { containerId: 'proxy', kind: 'response', status: 200, body, etag: undefined } as const
}

function newReader() {
  let nowMs = 0
  const counters = new RequestCounters({ ...systemClock(), monotonicMs: () => nowMs })
  return (seconds: number, ...counts: number[]) => {
    nowMs = 1000 * seconds
    return runWithoutYielding(counters.update(counts.map(pageWith)))
  }
}

t.test('the requests during an outage of the engine cause no peak afterwards', async (t) => {
  const readAt = newReader()
  readAt(0, 1000)
  const before = readAt(290)
  const { atMs, counters } = readAt(300, 1300)
  const seconds = (atMs - before.atMs) / 1000
  t.same(
    Array.from(counters.values(), ({ counts }) => totalOf(counts) / seconds),
    [1],
  )
})

t.test('a scrape has a counter and a histogram', async (t) => {
  const readAt = newReader()
  t.equal(runWithoutYielding(requestMetricsText(readAt(0, 1))), '')
  const text = runWithoutYielding(requestMetricsText(readAt(10, 8)))
  const labels = 'owner="shop",host="shop.test"'
  const histogram = 'jangada_host_request_duration_seconds'
  t.match(text, `\njangada_host_requests_total{${labels},status="2xx"} 7\n`)
  t.match(text, `# TYPE ${histogram} histogram\n${histogram}_bucket{${labels},le="0.003"} 7\n`)
  t.match(text, `le="+Inf"} 7\n${histogram}_sum{${labels}} 7\n${histogram}_count{${labels}} 7\n`)
})
