/**
 * Measures the time from `jangada compose up` until services of six containers each are healthy. For comparison, the
 * same containers are started with `docker run` on three engines, and with `docker stack deploy`. No image has to be
 * pulled.
 */
import { jangadaPath } from '../../rack/cluster.ts'
import { hostNames } from '../../rack/demo/expected-state.ts'
import { engineSocket } from '../../rack/host/engine.ts'
import { busyboxImage } from '../../rack/lifecycle/images.ts'
import type { Rack } from '../../rack/rack.ts'
import { requestSocket } from '../../rack/host/socket.ts'
import { until } from '../../rack/until.ts'
import { startSwarm, swarmImage } from './failover-swarm.ts'
import { type Figure, median } from './figures.ts'
import { withRack } from './rack.ts'

export interface ComposeOptions {
  readonly runs: number
  readonly services: number
  /**
   * The interval of the health checks. A check costs about as much processor time as a container start, so with a short
   * interval the checks dominate.
   */
  readonly checkSeconds: number
}

const replicas = 6
/** `docker run` is measured with each of these numbers of concurrent calls per engine. */
const parallelisms = [1, 4, 20]
const timeoutMs = 600_000
const file = '/run/bench.yaml'

export function benchCompose(
  options: ComposeOptions,
  progress: (line: string) => void,
): Promise<Figure[]> {
  return withRack({ hosts: 3 }, async (rack) => {
    const measure = async (name: string, run: () => Promise<number>): Promise<Figure> => {
      const samples: number[] = []
      while (samples.length < options.runs) {
        samples.push(await run())
        await untilCount(rack, {}, 0)
        progress(`${name}: ${samples.at(-1)?.toFixed(1)} s`)
      }
      return { name, unit: 's', value: median(samples), goal: Infinity, samples }
    }
    const own = await measure('jangada compose up', () => withJangada(rack, options))
    for (const host of hostNames(rack)) await rack.stopService(host, 'jangada')
    const direct: Figure[] = []
    for (const count of parallelisms) {
      direct.push(
        await measure(`docker run, ${count} at a time`, () => withDockerRun(rack, options, count)),
      )
    }
    await startSwarm(rack)
    const swarm = await measure('docker stack deploy', () => withSwarm(rack, options))
    const ratio = (name: string, others: readonly Figure[], goal: number): Figure => {
      const value = own.value / Math.min(...others.map((other) => other.value))
      return { name: `ratio to ${name}`, unit: 'x', value, goal, samples: [value] }
    }
    const ratios = [ratio('the fastest docker run', direct, 1.25), ratio('Swarm', [swarm], 1)]
    return [own, ...direct, swarm, ...ratios]
  })
}

async function withJangada(rack: Rack, options: ComposeOptions): Promise<number> {
  await writeComposeFile(rack, options, busyboxImage)
  const compose = (...words: string[]): Promise<string> =>
    rack.sh('n1', [jangadaPath, 'compose', '-p', 'bench', '-f', file, ...words], { timeoutMs })
  const seconds = await secondsUntilHealthy(rack, options, () => compose('up', '--no-wait'))
  await compose('down')
  return seconds
}

async function withDockerRun(
  rack: Rack,
  options: ComposeOptions,
  parallelism: number,
): Promise<number> {
  const hosts = hostNames(rack)
  const onAll = (script: string): Promise<unknown> =>
    Promise.all(hosts.map((host) => rack.sh(host, ['sh', '-c', script], { timeoutMs })))
  const check = `--health-cmd true --health-interval ${options.checkSeconds}s`
  const run = `docker run -d --network bench --network-alias s{} ${check} ${busyboxImage} sleep 99999`
  const all = `seq ${(options.services * replicas) / hosts.length} | xargs -P ${parallelism} -I {} ${run}`
  const seconds = await secondsUntilHealthy(rack, options, () =>
    onAll(`docker network create bench && ${all}`),
  )
  await onAll('docker rm -f $(docker ps -aq) && docker network rm bench')
  return seconds
}

async function withSwarm(rack: Rack, options: ComposeOptions): Promise<number> {
  await writeComposeFile(rack, options, swarmImage)
  for (const host of hostNames(rack)) await rack.sh(host, ['docker', 'pull', swarmImage])
  // Use a new stack name, because the network of the previous stack may still exist.
  const name = `bench${Math.round(rack.clock.monotonicMs())}`
  const stack = (...words: string[]): Promise<string> =>
    rack.sh('n1', ['docker', 'stack', ...words, name], { timeoutMs })
  const seconds = await secondsUntilHealthy(rack, options, () => stack('deploy', '-c', file))
  await stack('rm')
  return seconds
}

async function writeComposeFile(rack: Rack, options: ComposeOptions, image: string): Promise<void> {
  const service = {
    image,
    command: 'sleep 99999',
    stop_grace_period: '0s',
    healthcheck: { test: 'true', interval: `${options.checkSeconds}s` },
    // Swarm's virtual addresses need IPVS, which not every kernel has.
    deploy: { replicas, endpoint_mode: 'dnsrr' },
  }
  const names = Array.from({ length: options.services }, (_, at) => `s${at}`)
  const services = Object.fromEntries(names.map((name) => [name, service]))
  const input = JSON.stringify({ version: '3.8', services })
  await rack.sh('n1', ['sh', '-c', `cat > ${file}`], { input })
}

/** Polls the Docker engines directly, so that the same code observes all three systems. */
async function secondsUntilHealthy(
  rack: Rack,
  { services }: ComposeOptions,
  start: () => Promise<unknown>,
): Promise<number> {
  const startMs = rack.clock.monotonicMs()
  await start()
  await untilCount(rack, { health: ['healthy'] }, services * replicas)
  return (rack.clock.monotonicMs() - startMs) / 1000
}

function untilCount(rack: Rack, filters: object, count: number): Promise<true> {
  const path = `/containers/json?filters=${encodeURIComponent(JSON.stringify(filters))}`
  const wait = { what: `${count} containers match ${JSON.stringify(filters)}`, timeoutMs }
  return until(rack.clock, { ...wait, pollMs: 250 }, async () => {
    let found = 0
    for (const host of hostNames(rack)) {
      const socket = engineSocket(await rack.initPid(host))
      const list = await requestSocket(socket, { method: 'GET', path, timeoutMs })
      found += (JSON.parse(list) as unknown[]).length
    }
    return found === count ? true : undefined
  })
}
