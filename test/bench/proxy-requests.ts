/**
 * The requests per second through the cluster's proxy, with its metrics and its access log. The client and a minimal
 * application in Node.js share the processors with it.
 */
import type { Rack } from '../../rack/rack.ts'
import { oneProxy, startOneProxy } from '../long/machines/one-proxy.ts'
import type { Progress } from './benchmark.ts'
import { debianPrograms } from './debian-programs.ts'
import { type Figure, median } from './figures.ts'
import { withRack } from './rack.ts'

interface Options {
  /** The speed of a shared computer changes within seconds, so the two builds take short turns. */
  readonly rounds: number
  readonly baseline?: string | undefined
}

const warmUpRounds = 3

export function benchProxyRequests(
  { rounds, baseline }: Options,
  progress: Progress,
): Promise<Figure[]> {
  return withRack(oneProxy, async (rack) => {
    const rates = await (baseline === undefined
      ? measure([rack], rounds, progress)
      : withRack({ ...oneProxy, binary: baseline }, (old) =>
          measure([rack, old], rounds, progress),
        ))
    const own = figure(
      'requests per second',
      '',
      rates.map(([now = NaN]) => now),
    )
    if (baseline === undefined) return [own]
    const ratios = rates.map(([now = NaN, before = NaN]) => now / before)
    return [
      own,
      figure('requests per second, to the baseline', 'x', ratios),
      figure(
        'time per request, to the baseline',
        'x',
        ratios.map((each) => 1 / each),
        1 / 0.85,
      ),
    ]
  })
}

function figure(name: string, unit: Figure['unit'], samples: number[], goal = Infinity): Figure {
  return { name, unit, value: median(samples), goal, samples }
}

/** Resolves with the rate of each rack in each round. */
async function measure(
  racks: readonly Rack[],
  rounds: number,
  progress: Progress,
): Promise<number[][]> {
  const programs = await debianPrograms(['nginx', 'wrk', 'libluajit-5.1-2'])
  for (const rack of racks) await startOneProxy(rack)
  const all: number[][] = []
  while (all.length < warmUpRounds + rounds) {
    const rates: number[] = []
    for (const rack of racks) rates.push(await flood(rack, programs))
    progress(`requests/s: ${rates.join(', ')}`)
    all.push(rates)
  }
  return all.slice(warmUpRounds)
}

/** Sends requests for a second, as fast as they are answered. Resolves with their rate, and rejects if one fails. */
async function flood(rack: Rack, programs: string): Promise<number> {
  const libraries = `LD_LIBRARY_PATH=${programs}/usr/lib/x86_64-linux-gnu`
  const wrk = ['env', libraries, `${programs}/usr/bin/wrk`, '-t1', '-c16', '-d1s']
  const output = await rack.sh('n2', [...wrk, 'https://shop.test/cart?item=1'])
  if (/Non-2xx|Socket errors/.test(output)) throw new Error(output)
  return Number(/Requests\/sec:\s+(\d+)/.exec(output)?.[1])
}
