/** `jangada service autoscale ls`, with stubs for the leader's responses and for the metrics history. */
import t, { type Test } from 'tap'
import { usageSeries } from '../../../src/core/metrics/series.ts'
import type { ApiContext } from '../../../src/node/api/context.ts'
import { urlRowOf } from '../../../src/node/metrics/url-values.ts'
import { unitFile } from '../../node/api/fixture.ts'
import { makeTestCluster, pipedTerminal } from './fixture.ts'

async function withTemplate(t: Test, api: Partial<ApiContext> = {}) {
  const cluster = await makeTestCluster(t, api)
  const file = unitFile('--cpus 1 busybox true')
  await cluster.node.ask('PUT', '/v1/units/web@.service', { file })
  return cluster.jangada
}

t.test('"autoscale" and "autoscale show" explain the last scaling decision', async (t) => {
  const readings = [
    { metric: 'cpu', target: 0.7, result: { value: 1.4, needed: 4 }, note: '' },
    { metric: 'memory', target: 2 ** 29, result: null, note: '2 of 2 not measured yet' },
  ] as const
  const round = { ageMs: 3000, state: 'no-data', from: 2, to: 4, reason: 'why', readings } as const
  const jangada = await withTemplate(t, {
    autoscalers: {
      lastRounds: async () => [{ name: 'web@.service', round }],
      readUrl: () => Promise.reject(new Error('this test has no URL')),
    },
  })
  t.match(await jangada('service autoscale ls'), { code: 0, err: /there are no autoscalers/ })
  t.equal((await jangada('service autoscale set web@ --max 9 --cpu 70% --memory 512M')).code, 0)
  t.match((await jangada('service autoscale ls')).out, /^web@.service +1 +9 +2->4 +no-data +why$/m)
  const { out } = await jangada('service autoscale show web@.service')
  t.match(out, /cpu 70%, memory 512.0 MiB\nDown after: +5m0s\n/)
  t.match(out, /^cpu +1.4 each +0.7 each +4 +-\nmemory +- +512.0 MiB each +- +2 of 2 not/m)
  t.equal((await jangada('service autoscale rm web@')).code, 0)
  t.match(await jangada('service autoscale show web@'), { code: 1, err: /has no autoscaler/ })
})

t.test('a dry run replays the metrics history, reads a URL once, and stores nothing', async (t) => {
  const cpuCores = [...Array(180).fill(0.5), ...Array(180).fill(2)]
  const jangada = await withTemplate(t, {
    metricsHistory: {
      requestRates: async () => [],
      read: async () => ({ startMs: Date.now() - 3_600_000, stepMs: 10_000, series: { cpuCores } }),
      machineLoads: async () => ({ atMs: null, machines: [] }),
    },
  })
  const line =
    'service autoscale set web@ --max 9 --cpu 0.5 --url http://q/ --per-instance 5 --dry-run'
  const { out } = await jangada(line)
  t.match(out, /^30m\d+s ago +1 +4 +CPU needs 4 \(2 per instance, target 0.5\)$/m)
  t.match(out, /^It would scale from 0 to 1 now: .*the minimum is 1\.$/m)
  t.match(out, /The URL has no history: no autoscaler has read[^]*url +0 in all +5 each +0/)
  t.match((await jangada('service autoscale ls')).err, /there are no autoscalers/)
})

t.test(
  'a dry run replays the history of a URL, and shows a decision to change nothing',
  async (t) => {
    const values = [...Array(180).fill(5), ...Array(180).fill(20)]
    const columns = usageSeries.map((name, at) => [name, values.map((each) => urlRowOf(each)[at])])
    const history = { startMs: Date.now() - 3_600_000, stepMs: 10_000 }
    const jangada = await withTemplate(t, {
      metricsHistory: {
        requestRates: async () => [],
        read: async () => ({ ...history, series: Object.fromEntries(columns) }),
        machineLoads: async () => ({ atMs: null, machines: [] }),
      },
    })
    const line =
      'service autoscale set web@ --min 0 --max 9 --url http://q/ --per-instance 5 --dry-run'
    const { out } = await jangada(line)
    t.match(out, /^30m\d+s ago +1 +4 +the URL needs 4 \(20 in all, target 5 per instance\)$/m)
    t.match(out, /^The history of the URL begins 1h.* ago\.$/m)
    t.match(out, /^It would keep 0 instances now: the URL needs 0 /m)
  },
)

t.test('a URL with a password comes from standard input, and is never shown', async (t) => {
  const jangada = await withTemplate(t)
  const url = 'https://ann:secret@queue/length'
  const set = 'service autoscale set web@ --max 9 --per-instance 5 --url'
  const refused = await jangada(`${set} ${url}`)
  t.match(refused, { code: 2, err: /--url -/ })
  t.equal((await jangada(`${set} -`, { terminal: pipedTerminal(`${url}\n`) })).code, 0)
  const { out } = await jangada('service autoscale show web@')
  t.match(out, /url 5 per instance from https:\/\/queue\n/)
  t.notMatch(out + refused.err, /secret/)
})
