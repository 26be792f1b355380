/** Records the client history of a real five-machine cluster while faults are injected. */
import { setTimeout as pause } from 'node:timers/promises'
import { SeededRandom } from '../support/random.ts'
import type { StatusReport } from '../../src/node/api/status/response-schemas.ts'
import { retryJangada, waitForStatus, votersOf } from '../../rack/demo/expected-state.ts'
import type { Rack } from '../../rack/rack.ts'
import { requestSocket } from '../../rack/host/socket.ts'
import { Clients } from './clients.ts'
import { type FaultName, Faults } from './faults.ts'
import type { Operation } from './operation.ts'

export const hostCount = 5
const pollMs = 250
/** The time before the first fault, in which clients write some keys. */
const firstFaultMs = 1000
const requestTimeoutMs = 1000
/** The longest time that the run waits until each kind of fault has occurred. */
const faultsMsMax = 120_000

export interface RunOptions {
  /** The minimum duration. The run then waits until each kind of fault has happened. */
  readonly seconds: number
  readonly faults: readonly FaultName[]
  readonly clients: number
  readonly seed: number
  readonly say: (line: string) => void
  /** If true, the run also waits until the leader has changed and a write has had an unknown outcome. */
  readonly needsDisruption?: boolean
}

export interface Run {
  readonly operations: readonly Operation[]
  /** The name of the leader's machine for each term. */
  readonly leaders: ReadonlyMap<number, string>
  readonly faults: Readonly<Record<FaultName, number>>
  /** The number of failed requests and unknown outcomes, by error. */
  readonly failures: ReadonlyMap<string, number>
}

/** The hosts of `rack` must already form a cluster. */
export async function runHistory(rack: Rack, options: RunOptions): Promise<Run> {
  const { seconds, clients: count, seed, say, needsDisruption = false } = options
  const random = new SeededRandom(seed)
  const sockets = await waitForFiveVoters(rack)
  const watch = new LeaderWatch(sockets)
  await watch.pollOnce()
  const names = rack.spec.hosts.map(({ name }) => name)
  const leader = (): string => watch.current ?? random.pick(names)
  const faults = new Faults({ rack, names: options.faults, random: random.fork(), leader, say })
  const prefix = `history/${random.uint32().toString(36)}/`
  const clients = new Clients({ clients: count, sockets, random: random.fork(), prefix })
  clients.start()
  watch.start()
  const startMs = performance.now()
  const elapsedMs = (): number => performance.now() - startMs
  try {
    await pause(firstFaultMs)
    const isDisrupted = (): boolean => watch.leaders.size > 1 && clients.hasUnknownOutcome
    const isComplete = (): boolean => faults.haveAllHappened && (!needsDisruption || isDisrupted())
    const needsMoreFaults = (): boolean => !isComplete() && elapsedMs() < faultsMsMax
    while (elapsedMs() < seconds * 1000 || needsMoreFaults()) {
      await (options.faults.length > 0 ? faults.injectOne() : pause(pollMs))
    }
  } finally {
    await Promise.all([clients.stop(), watch.stop()])
  }
  const operations = await clients.stop()
  return { operations, leaders: watch.leaders, faults: faults.counts, failures: clients.failures }
}

/** Waits until all five machines are voters. Resolves with the sockets of their APIs. */
async function waitForFiveVoters(rack: Rack): Promise<string[]> {
  const [first = ''] = rack.spec.hosts.map(({ name }) => name)
  await retryJangada(rack, first, 'cluster', 'quorum', '--voters', String(hostCount))
  await waitForStatus(rack, first, 'five voters', (status) => votersOf(status).length === hostCount)
  return Promise.all(
    rack.spec.hosts.map(async ({ name }) => {
      return `/proc/${await rack.initPid(name)}/root/run/jangada/jangada.sock`
    }),
  )
}

/** Polls every node for the current leader and term. */
class LeaderWatch {
  readonly #sockets: readonly string[]
  readonly leaders = new Map<number, string>()
  #polls: Promise<void>[] = []
  #isStopped = false

  constructor(sockets: readonly string[]) {
    this.#sockets = sockets
  }

  /** The leader of the highest known term. */
  get current(): string | undefined {
    return this.leaders.get(Math.max(...this.leaders.keys()))
  }

  start(): void {
    this.#polls = this.#sockets.map(async (socket) => {
      while (!this.#isStopped) {
        await this.#poll(socket)
        await pause(pollMs)
      }
    })
  }

  async pollOnce(): Promise<void> {
    await Promise.all(this.#sockets.map((socket) => this.#poll(socket)))
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(this.#polls)
  }

  async #poll(socket: string): Promise<void> {
    try {
      const request = { method: 'GET', path: '/v1/status', timeoutMs: requestTimeoutMs } as const
      const { term, leader } = JSON.parse(await requestSocket(socket, request)) as StatusReport
      if (typeof leader?.name === 'string') this.leaders.set(term, leader.name)
    } catch {
      // This node is killed, partitioned or paused. The other nodes answer.
    }
  }
}
