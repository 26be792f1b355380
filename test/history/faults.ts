/** Injects one fault at a time into a cluster of five machines, usually on the leader's machine. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { SeededRandom } from '../support/random.ts'
import { nodeService } from '../../rack/cluster.ts'
import type { Rack } from '../../rack/rack.ts'

export const faultNames = ['kill', 'partition', 'pause'] as const
export type FaultName = (typeof faultNames)[number]

const leaderFaultProbability = 0.7
const durationMsMin = 700
const durationMsMax = 2000
/** The time between two faults, in which writes succeed again. */
const recoveryMs = 1200

export interface FaultsOptions {
  readonly rack: Rack
  readonly names: readonly FaultName[]
  readonly random: SeededRandom
  /** Returns the name of the last known leader's machine. */
  readonly leader: () => string
  readonly say: (line: string) => void
}

export class Faults {
  readonly #options: FaultsOptions
  readonly #hosts: readonly string[]
  readonly counts: Record<FaultName, number> = { kill: 0, partition: 0, pause: 0 }
  #remaining: FaultName[] = []

  constructor(options: FaultsOptions) {
    this.#options = options
    this.#hosts = options.rack.spec.hosts.map(({ name }) => name)
  }

  get haveAllHappened(): boolean {
    return this.#options.names.every((name) => this.counts[name] > 0)
  }

  /** Injects one fault, ends it, and waits for `recoveryMs`. */
  async injectOne(): Promise<void> {
    const { random, names } = this.#options
    if (this.#remaining.length === 0) this.#remaining = random.shuffle(names)
    const name = this.#remaining.pop()
    if (name !== undefined) {
      await this.#inject(name)
      this.counts[name] += 1
    }
    await sleep(recoveryMs)
  }

  async #inject(name: FaultName): Promise<void> {
    const { rack, random, leader, say } = this.#options
    const isFirst = Object.values(this.counts).every((count) => count === 0)
    const isLeader = isFirst || random.chance(leaderFaultProbability)
    const host = isLeader ? leader() : random.pick(this.#hosts)
    const durationMs = random.integer(durationMsMin, durationMsMax)
    switch (name) {
      case 'kill':
        say(`${host} is killed`)
        // systemd restarts the node.
        await rack.signalService(host, nodeService, 'KILL')
        await sleep(durationMs)
        return
      case 'partition':
        await this.#partition(host, durationMs)
        return
      case 'pause':
        say(`${host} is paused for ${durationMs} ms`)
        await rack.freeze(host)
        await sleep(durationMs)
        await rack.thaw(host)
    }
  }

  /** Cuts the network between one or two machines and the others, in one direction or in both. */
  async #partition(host: string, durationMs: number): Promise<void> {
    const { rack, random, say } = this.#options
    const others = random.shuffle(this.#hosts.filter((name) => name !== host))
    const isolated = random.chance(0.3) ? [host, ...others.splice(0, 1)] : [host]
    const isOneWay = random.chance(0.3)
    const [from, to] = random.chance(0.5) ? [isolated, others] : [others, isolated]
    say(`${from.join(' ')} ${isOneWay ? '→' : '↔'} ${to.join(' ')} cut for ${durationMs} ms`)
    await rack.partition(from, to, isOneWay ? 'one-way' : 'both')
    await sleep(durationMs)
    await rack.heal()
  }
}
