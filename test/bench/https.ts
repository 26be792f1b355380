/** Counts the failed requests and closed websockets during rolling updates behind the cluster's proxy. */
import { loadavg } from 'node:os'
import type { Rack } from '../../rack/rack.ts'
import {
  clusterHosts,
  deploy,
  firstShop,
  startSite,
  underTraffic,
} from '../long/machines/https-site.ts'
import type { Progress } from './benchmark.ts'
import type { Figure } from './figures.ts'
import { withRack } from './rack.ts'

const updates = [
  ['new version', (run: number) => ({ ...firstShop, version: `a${run}` })],
  [
    'new port and name',
    (run: number) => ({ ...firstShop, port: 9000 + run, hosts: ['shop.test', `${run}.shop.test`] }),
  ],
] as const

/** Spreads busy processes over the hosts. They end with the rack, or after half an hour. */
async function startLoad(rack: Rack, processes: number): Promise<void> {
  for (const [at, host] of clusterHosts.entries()) {
    const share = Math.floor((processes + at) / clusterHosts.length)
    if (share > 0)
      await rack.sh(host, ['systemd-run', 'stress-ng', '--cpu', String(share), '--timeout', '30m'])
  }
}

/** Each kind of update is made `runs` times, beside `load` busy processes. */
export function benchHttps(
  { runs, rate, load }: Readonly<Record<'runs' | 'rate' | 'load', number>>,
  progress: Progress,
): Promise<Figure[]> {
  return withRack({ hosts: 4, clusterHosts }, async (rack) => {
    await startSite(rack)
    await startLoad(rack, load)
    const figures: Figure[] = []
    for (const [name, versionOf] of updates) {
      const total = { requests: 0, 'failed requests': 0, 'closed websockets of another host': 0 }
      for (let run = 0; run < runs; run += 1) {
        const report = await underTraffic(rack, { rate }, () =>
          deploy(rack, 'shop', versionOf(run)),
        )
        progress(
          `${name}: ${report.requests} requests, failed: [${report.failures.slice(0, 3).join()}]`,
        )
        total.requests += report.requests
        total['failed requests'] += report.failures.length
        total['closed websockets of another host'] += report.closedWebsockets
      }
      for (const [what, value] of Object.entries(total))
        figures.push({
          name: `${name}: ${what}`,
          unit: '',
          value,
          goal: what === 'requests' ? Infinity : 0,
          samples: [value],
        })
    }
    const value = Math.round(loadavg()[0] ?? 0)
    return [
      ...figures,
      { name: 'load average at the end', unit: '', value, goal: Infinity, samples: [value] },
    ]
  })
}
