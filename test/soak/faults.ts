/** The faults of a soak. Partitions leave the client connected to all machines. */
import { setTimeout as sleep } from 'node:timers/promises'
import { nodeService } from '../../rack/cluster.ts'
import type { Rack } from '../../rack/rack.ts'
import { clusterHosts } from '../long/machines/https-site.ts'
import { blackout } from './checker.ts'
import type { Site } from './site.ts'

interface Fault {
  /** How many machines it hits. The default is one. */
  readonly machines?: number
  readonly lastsMsMax?: number
  readonly begin: (rack: Rack, host: string, victims: readonly string[]) => Promise<unknown>
  readonly end?: (rack: Rack, host: string) => Promise<unknown>
}

const except = (hosts: readonly string[], host: string) => hosts.filter((each) => each !== host)
const heal = (rack: Rack) => rack.heal()
const signal = (service: string, name: 'KILL' | 'STOP' | 'CONT') => (rack: Rack, host: string) =>
  rack.signalService(host, service, name)

const powerCut: Fault = {
  begin: (rack, host) => rack.powerOff(host),
  end: (rack, host) => rack.powerOn(host),
}

const faults: Readonly<Record<string, Fault>> = {
  'power cut': powerCut,
  'power cut of two': { ...powerCut, machines: 2 },
  [blackout]: { ...powerCut, machines: 3, lastsMsMax: 5000 },
  shutdown: { begin: (rack, host) => rack.exec(host, ['systemctl', 'poweroff', '--no-block']) },
  'pulled cable': { begin: (rack, host) => rack.cut(host), end: heal },
  partition: {
    begin: (rack, host) => rack.partition([host], except(clusterHosts, host)),
    end: heal,
  },
  'one-way partition': {
    begin: (rack, host) => rack.partition([host], except(clusterHosts, host), 'one-way'),
    end: heal,
  },
  'partition between two': {
    machines: 2,
    begin: (rack, host, victims) => rack.partition([host], except(victims, host)),
    end: heal,
  },
  'packet loss': { begin: (rack, host) => rack.loss(host, 20), end: heal },
  // No fence can stop a frozen machine (docs/explanation/placement.md), so it wakes before a failover.
  freeze: {
    lastsMsMax: 15_000,
    begin: (rack, host) => rack.freeze(host),
    end: (rack, host) => rack.thaw(host),
  },
  'hanging node': { begin: signal(nodeService, 'STOP'), end: signal(nodeService, 'CONT') },
  'hanging engine': { begin: signal('docker', 'STOP'), end: signal('docker', 'CONT') },
  'killed node': { lastsMsMax: 0, begin: signal(nodeService, 'KILL') },
  'killed engine': { lastsMsMax: 0, begin: signal('docker', 'KILL') },
  'killed applications': {
    lastsMsMax: 0,
    begin: (rack, host) => rack.sh(host, ['sh', '-c', 'docker ps -q | xargs -r docker kill']),
  },
}

export const faultNames = Object.keys(faults)

export class Faults {
  readonly #site: Site
  /** The machines of the current fault. Only that fault may switch them on. */
  #victims: readonly string[] = []
  #lastBoot: Promise<unknown> = Promise.resolve()

  constructor(site: Site) {
    this.#site = site
  }

  /** Hits the first of `candidates`, and resolves when the fault is over. */
  async inject(name: string, candidates: readonly string[], lastsMs: number): Promise<void> {
    const { rack } = this.#site
    const { machines = 1, lastsMsMax = Infinity, begin, end } = faults[name]!
    const hosts = candidates.slice(0, machines)
    this.#victims = hosts
    await this.#lastBoot
    const sinceMs = Date.now()
    await Promise.all(hosts.map((host) => this.#noteFailure(begin(rack, host, hosts))))
    await sleep(Math.min(lastsMs, lastsMsMax))
    if (end) await Promise.all(hosts.map((host) => this.#noteFailure(end(rack, host))))
    this.#victims = []
    this.#site.record({ kind: 'fault', sinceMs, name, hosts })
  }

  /** A host of a rack stays off after a reboot or a shutdown. This switches it on, until `stop`. */
  async keepHostsOn(stop: AbortSignal): Promise<void> {
    const { rack } = this.#site
    while (!stop.aborted) {
      for (const host of clusterHosts) {
        if ((await rack.isOn(host)) || this.#victims.includes(host)) continue
        const sinceMs = Date.now()
        this.#lastBoot = this.#noteFailure(rack.bootHost(host))
        await this.#lastBoot
        this.#site.record({ kind: 'fault', sinceMs, name: 'boot', hosts: [host] })
      }
      await sleep(1000)
    }
  }

  /** A step fails if its machine is just rebooting. */
  #noteFailure(step: Promise<unknown>): Promise<unknown> {
    return step.catch((error: unknown) => this.#site.record({ kind: 'note', text: String(error) }))
  }
}
