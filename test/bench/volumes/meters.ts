/** What the benchmark of volumes measures on the two hosts that hold the data. */
import { once } from 'node:events'
import { readdir, readFile } from 'node:fs/promises'
import { connect } from 'node:net'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { build } from 'esbuild'
import { nodeService, waitForNode } from '../../../rack/cluster.ts'
import type { Rack } from '../../../rack/rack.ts'
import { restartService } from '../../scenarios/rack-fixture.ts'
import { dataHosts, runOn } from '../../scenarios/volume-fixture.ts'
import { usageOf } from '../settled/usage.ts'

export interface Cost {
  /** All processes of both hosts, and the kernel's threads, in which btrfs and loop devices do much of their work. */
  readonly cpuMs: number
  /** Through the network card of the receiver, with all headers. */
  readonly bytes: number
}

export async function costOf(
  rack: Rack,
  receiver: string,
  work: () => Promise<unknown>,
): Promise<Cost> {
  const read = async () => {
    const usage = await usageOf(rack)
    const times = dataHosts.flatMap((host) => Object.values(usage.get(host)?.cpuMs ?? {}))
    const bytes = usage.get(receiver)?.receivedBytes ?? NaN
    return { cpuMs: sum(times), bytes, threads: await kernelThreadTimes() }
  }
  const before = await read()
  await work()
  const after = await read()
  const kernelMs = sum([...after.threads].map(([pid, ms]) => ms - (before.threads.get(pid) ?? 0)))
  return { cpuMs: after.cpuMs - before.cpuMs + kernelMs, bytes: after.bytes - before.bytes }
}

const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0)

/** The processor time of each child of `kthreadd`, in milliseconds. */
async function kernelThreadTimes(): Promise<Map<string, number>> {
  const read = (file: string) => readFile(`/proc/${file}`, 'utf8').catch(() => '')
  const pids = (await readdir('/proc')).filter((name) => /^\d+$/.test(name))
  const times = pids.map(async (pid): Promise<[string, number]> => {
    const isKernel = /\) \S 2 /.test(await read(`${pid}/stat`))
    return [pid, isKernel ? Number.parseInt(await read(`${pid}/schedstat`)) / 1e6 : NaN]
  })
  return new Map((await Promise.all(times)).filter(([, ms]) => ms > 0))
}

const stretchSocket = '/run/jangada/stretch.sock'

/** Restarts both nodes with `stretch-probe.ts`. */
export async function loadStretchProbes(rack: Rack): Promise<void> {
  // The binary reads no TypeScript. The hosts of a rack see the repository.
  const probe = path.join(import.meta.dirname, '../../../.cache/stretch-probe.cjs')
  const entryPoints = [path.join(import.meta.dirname, 'stretch-probe.ts')]
  await build({ entryPoints, outfile: probe, bundle: true, platform: 'node' })
  const settings = [`NODE_OPTIONS=--require=${probe}`, `STRETCH_SOCKET=${stretchSocket}`]
  for (const host of dataHosts) {
    await runOn(rack, host, `printf '%s\\n' "$@" >>/etc/default/jangada`, ...settings)
    await restartService(rack, host, nodeService, 'TERM')
    await waitForNode(rack, host)
  }
}

/** Resolves with the result of `work`, and with the longest stretch on the main thread of either node meanwhile. */
export async function withLongestStretch<T>(
  rack: Rack,
  work: () => Promise<T>,
): Promise<[T, number]> {
  const probes = await Promise.all(
    dataHosts.map(async (host) => {
      const probe = connect(`/proc/${await rack.initPid(host)}/root${stretchSocket}`)
      await once(probe, 'connect')
      return probe.unref()
    }),
  )
  const result = await work()
  const stretches = await Promise.all(probes.map((probe) => text(probe.ref().end('?'))))
  return [result, Math.max(...stretches.map(Number.parseFloat))]
}
