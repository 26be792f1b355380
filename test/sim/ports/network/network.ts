/**
 * The network paths between named hosts: which hosts reach each other, how long packets take, and which
 * packets are lost. The two directions of a path are separate, because real faults often affect only one.
 * This class transfers no data: streams and datagrams ask it whether a packet arrives, and it notifies them
 * when a path works again.
 */
import { assert } from '../../../../src/base/assert.ts'
import type { SeededRandom } from '../../../support/random.ts'
import type { SimulatedTime } from '../clock.ts'

export interface PathQuality {
  /** One-way delay, uniformly distributed between the two values. */
  readonly delayMsMin: number
  readonly delayMsMax: number
  /** The probability that one packet is lost, independent of other packets. */
  readonly lossProbability: number
  /** The probabilities that a Raft message arrives twice, or that later messages overtake it. */
  readonly repeatProbability: number
  readonly overtakeProbability: number
}

const qualityFields = [
  'delayMsMin',
  'delayMsMax',
  'lossProbability',
  'repeatProbability',
  'overtakeProbability',
] as const satisfies readonly (keyof PathQuality)[]

/** The quality of a path between two machines on one switch. */
const switchQuality: PathQuality = {
  delayMsMin: 0.05,
  delayMsMax: 0.3,
  lossProbability: 0,
  repeatProbability: 0,
  overtakeProbability: 0,
}

/** The state of one host. */
class NetworkHost {
  /** Without power, no packet reaches the host or leaves it. */
  hasPower = true
  /** While its process is paused, the host's kernel receives packets, but the process does not read them. */
  isPaused = false
  /** The paths from this host, by their destination. */
  readonly paths = new Map<string, NetworkPath>()
}

/**
 * One direction between two hosts. A connection caches its two path objects, because it reads them several times per
 * packet.
 */
export class NetworkPath {
  readonly from: NetworkHost
  readonly to: NetworkHost
  readonly #network: SimulatedNetwork
  isCut = false
  quality: PathQuality

  constructor(network: SimulatedNetwork, from: NetworkHost, to: NetworkHost) {
    this.#network = network
    this.from = from
    this.to = to
    this.quality = network.defaultQuality
  }

  /** Whether a packet can arrive at the other host now. Random loss is separate (`isLost`). */
  get isOpen(): boolean {
    return !this.isCut && this.from.hasPower && this.to.hasPower
  }

  /** True if a packet can arrive now and the receiving process is not paused. */
  get reachesProcess(): boolean {
    return this.isOpen && !this.to.isPaused
  }

  /** The delay of one packet. */
  delayMs(): number {
    const { delayMsMin, delayMsMax } = this.quality
    return delayMsMin + this.#network.random.fraction() * (delayMsMax - delayMsMin)
  }

  /** Decides whether one packet is lost. */
  isLost(): boolean {
    return this.#drawFault('lost', this.quality.lossProbability)
  }

  /** Decides whether a Raft message arrives normally, twice, or after later messages. */
  outcomeOfMessage(): 'normal' | 'repeated' | 'overtaken' {
    if (this.#drawFault('repeated', this.quality.repeatProbability)) return 'repeated'
    return this.#drawFault('overtaken', this.quality.overtakeProbability) ? 'overtaken' : 'normal'
  }

  #drawFault(fault: keyof SimulatedNetwork['counts'], probability: number): boolean {
    const happens = probability > 0 && this.#network.random.chance(probability)
    if (happens) this.#network.counts[fault] += 1
    return happens
  }
}

export class SimulatedNetwork {
  readonly time: SimulatedTime
  readonly random: SeededRandom
  /** The number of packets or Raft messages with each of these faults. */
  readonly counts = { lost: 0, repeated: 0, overtaken: 0 }
  /** What each host has written to its streams, and how many it has tried to open. */
  readonly sent = new Map<string, { bytes: number; connections: number }>()
  /** Sees each write to a stream. */
  onWrite: ((host: string, bytes: Uint8Array) => void) | undefined
  readonly defaultQuality: PathQuality
  readonly #hosts = new Map<string, NetworkHost>()
  readonly #healListeners = new Set<() => void>()

  constructor(
    time: SimulatedTime,
    random: SeededRandom,
    defaultQuality: PathQuality = switchQuality,
  ) {
    this.time = time
    this.random = random
    this.defaultQuality = defaultQuality
  }

  /** Always returns the same object for the same direction. */
  path(from: string, to: string): NetworkPath {
    const host = this.#host(from)
    let path = host.paths.get(to)
    if (path === undefined) {
      path = new NetworkPath(this, host, this.#host(to))
      host.paths.set(to, path)
    }
    return path
  }

  #host(name: string): NetworkHost {
    let host = this.#hosts.get(name)
    if (host === undefined) {
      host = new NetworkHost()
      this.#hosts.set(name, host)
    }
    return host
  }

  /** Blocks all packets from `from` to `to`. The other direction does not change. */
  cut(from: string, to: string): void {
    this.path(from, to).isCut = true
  }

  heal(from: string, to: string): void {
    this.healPaths([[from, to]])
  }

  /** Same as `heal` for each path, but listeners are notified only once. */
  healPaths(paths: readonly (readonly [from: string, to: string])[]): void {
    const cutPaths = paths.map(([from, to]) => this.path(from, to)).filter(({ isCut }) => isCut)
    for (const path of cutPaths) path.isCut = false
    if (cutPaths.length > 0) this.#notifyListeners()
  }

  /** Cuts both directions between every host of one side and every host of the other side. */
  partition(side: readonly string[], other: readonly string[]): void {
    for (const a of side) {
      for (const b of other) {
        this.cut(a, b)
        this.cut(b, a)
      }
    }
  }

  /** Heals every path and resets its quality. */
  healAll(): void {
    for (const host of this.#hosts.values()) {
      for (const path of host.paths.values()) {
        path.isCut = false
        path.quality = this.defaultQuality
      }
    }
    this.#notifyListeners()
  }

  setQuality(from: string, to: string, quality: Partial<PathQuality>): void {
    const path = this.path(from, to)
    const newQuality = { ...path.quality, ...quality }
    assert(
      newQuality.delayMsMin <= newQuality.delayMsMax,
      'the smallest delay is not above the largest',
    )
    path.quality = newQuality
  }

  /** Resets the `PathQuality` fields listed in `names` to their default values. */
  restoreQuality(from: string, to: string, names: readonly string[]): void {
    const restored = qualityFields.filter((name) => names.includes(name))
    this.setQuality(
      from,
      to,
      Object.fromEntries(restored.map((name) => [name, this.defaultQuality[name]])),
    )
  }

  /** Switches a host off. From now on no packet reaches or leaves it. */
  powerOff(name: string): void {
    this.#host(name).hasPower = false
  }

  sentBy(host: string): { bytes: number; connections: number } {
    const sent = this.sent.get(host) ?? { bytes: 0, connections: 0 }
    this.sent.set(host, sent)
    return sent
  }

  powerOn(name: string): void {
    const host = this.#host(name)
    if (host.hasPower) return
    host.hasPower = true
    this.#notifyListeners()
  }

  pauseHost(name: string): void {
    this.#host(name).isPaused = true
  }

  resumeHost(name: string): void {
    const host = this.#host(name)
    if (!host.isPaused) return
    host.isPaused = false
    this.#notifyListeners()
  }

  isPaused(name: string): boolean {
    return this.#host(name).isPaused
  }

  /**
   * Calls `listener` when a path, a host or a process works again. Returns a function that removes the
   * listener.
   */
  onHealed(listener: () => void): () => void {
    this.#healListeners.add(listener)
    return () => this.#healListeners.delete(listener)
  }

  #notifyListeners(): void {
    for (const listener of this.#healListeners) listener()
  }
}
