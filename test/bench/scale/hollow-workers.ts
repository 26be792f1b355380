/** Starts the processes of the hollow workers in the network namespace of one host, and routes their addresses there. */
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import path from 'node:path'
import { joinToken } from '../../../rack/cluster.ts'
import { inNetwork } from '../../../rack/network/network.ts'
import type { Rack } from '../../../rack/rack.ts'
import { addressOf, type Command, type Counts, hollowSubnet } from './messages.ts'

const workersPerProcess = 1000
const nodeFlags = [
  '--max-old-space-size=8192',
  '--min-semi-space-size=32',
  '--max-semi-space-size=32',
]

export class HollowWorkers {
  readonly #rack: Rack
  readonly #host: string
  readonly #processes: ChildProcess[] = []
  readonly #ended = new AbortController()
  readonly size: number

  /** `host` must run no node. */
  constructor(rack: Rack, host: string, size: number) {
    this.#rack = rack
    this.#host = host
    this.size = size
  }

  get pids(): readonly number[] {
    return this.#processes.map(({ pid }) => pid!)
  }

  /** Resolves when the processes have loaded their code. */
  async open(clone = path.join(import.meta.dirname, '../../..')): Promise<void> {
    await this.#rack.sh(this.#host, ['ip', 'route', 'add', 'local', hollowSubnet, 'dev', 'lo'])
    const [program = '', ...inside] = inNetwork(await this.#rack.initPid(this.#host))
    const script = path.resolve(clone, 'test/bench/scale/hollow-process.ts')
    while (this.#processes.length < Math.max(2, this.size / workersPerProcess)) {
      const argv = [...inside, process.execPath, ...nodeFlags, script]
      const child = spawn(program, argv, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] })
      child.on('exit', () => this.#ended.abort(new Error('a process of hollow workers has ended')))
      this.#processes.push(child)
    }
    await this.count()
  }

  /** A host forgets the route when it loses power. */
  async routeFrom(host: string): Promise<void> {
    const gateway = this.#rack.host(this.#host).address
    await this.#rack.sh(host, ['ip', 'route', 'add', hollowSubnet, 'via', gateway])
  }

  /** All use the same token and the same node. Does not wait for them. */
  async join(host: string): Promise<void> {
    const token = await joinToken(this.#rack, host, [], this.size)
    const { address } = this.#rack.host(host)
    const all = Array.from({ length: this.size }, (_, number) => number)
    const numbersOf = (at: number) => all.filter((number) => number % this.#processes.length === at)
    await this.#send((at) => ({ kind: 'join', numbers: numbersOf(at), token, address }))
  }

  /** Cuts the power of the first `count` machines. Their packets are dropped, because a dead machine closes no connection. */
  async powerOff(count: number): Promise<void> {
    const rule = `ip saddr ${addressOf(0)}-${addressOf(count - 1)} drop`
    const table = `table ip power { chain out { type filter hook output priority 0; ${rule}; }; }`
    await this.#rack.sh(this.#host, ['nft', table])
    await this.#send(() => ({ kind: 'power-off', below: count }))
  }

  /** Does not wait for them. */
  async powerOn(): Promise<void> {
    await this.#rack.sh(this.#host, ['nft', 'delete table ip power'])
    await this.#send(() => ({ kind: 'power-on' }))
  }

  async count(): Promise<Counts> {
    const total = { acknowledged: 0, placed: 0, running: 0, updated: 0, stopped: 0 }
    for (const counts of await this.#send(() => ({ kind: 'count' })))
      for (const key of Object.keys(total) as (keyof Counts)[]) total[key] += counts[key]
    return total
  }

  close(): void {
    for (const child of this.#processes) child.kill('SIGKILL')
  }

  /** Invariant: one call at a time. */
  #send(commandOf: (at: number) => Command): Promise<readonly Counts[]> {
    this.#ended.signal.throwIfAborted()
    return Promise.all(
      this.#processes.map(async (child, at) => {
        child.send(commandOf(at))
        const [counts] = await once(child, 'message', { signal: this.#ended.signal })
        return counts as Counts
      }),
    )
  }
}
