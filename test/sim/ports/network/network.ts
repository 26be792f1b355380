/**
 * The network paths between named hosts: which hosts reach each other, how long packets take, and which
 * packets are lost. The two directions of a path are separate, because real faults often affect only one.
 * This class transfers no data: streams and datagrams ask it whether a packet arrives, and it notifies them
 * when a path works again.
 */
import { assert } from '../../../../src/base/assert.ts'
import type { SeededRandom } from '../../../../src/base/random.ts'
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

const qualities = [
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

export class SimulatedNetwork {
  readonly time: SimulatedTime
  readonly random: SeededRandom
  /** The number of packets or Raft messages with each of these faults. */
  readonly counts = { lost: 0, repeated: 0, overtaken: 0 }
  readonly #defaultQuality: PathQuality
  readonly #quality = new PathTable<PathQuality>()
  readonly #cut = new PathTable<true>()
  /** Hosts without power: no packet reaches them or leaves them. */
  readonly #poweredOff = new Set<string>()
  /** Hosts whose process is paused: the kernel receives packets, but the process does not read them. */
  readonly #paused = new Set<string>()
  readonly #healListeners = new Set<() => void>()

  constructor(
    time: SimulatedTime,
    random: SeededRandom,
    defaultQuality: PathQuality = switchQuality,
  ) {
    this.time = time
    this.random = random
    this.#defaultQuality = defaultQuality
  }

  /** Blocks all packets from `from` to `to`. The other direction does not change. */
  cut(from: string, to: string): void {
    this.#cut.set(from, to, true)
  }

  heal(from: string, to: string): void {
    if (this.#cut.delete(from, to)) this.#notifyListeners()
  }

  /** Same as `heal` for each path, but listeners are notified only once. */
  healPaths(paths: readonly (readonly [from: string, to: string])[]): void {
    const healed = paths.filter(([from, to]) => this.#cut.delete(from, to))
    if (healed.length > 0) this.#notifyListeners()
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
    this.#cut.clear()
    this.#quality.clear()
    this.#notifyListeners()
  }

  setQuality(from: string, to: string, quality: Partial<PathQuality>): void {
    const newQuality = { ...this.qualityOf(from, to), ...quality }
    assert(
      newQuality.delayMsMin <= newQuality.delayMsMax,
      'the smallest delay is not above the largest',
    )
    const isDefault = qualities.every((name) => newQuality[name] === this.#defaultQuality[name])
    if (isDefault) this.#quality.delete(from, to)
    else this.#quality.set(from, to, newQuality)
  }

  /** Resets the qualities in `names` to their default values. */
  restoreQuality(from: string, to: string, names: readonly string[]): void {
    const restored = qualities.filter((name) => names.includes(name))
    this.setQuality(
      from,
      to,
      Object.fromEntries(restored.map((name) => [name, this.#defaultQuality[name]])),
    )
  }

  qualityOf(from: string, to: string): PathQuality {
    return this.#quality.get(from, to) ?? this.#defaultQuality
  }

  /** Switches a host off. From now on no packet reaches or leaves it. */
  powerOff(host: string): void {
    this.#poweredOff.add(host)
  }

  powerOn(host: string): void {
    if (this.#poweredOff.delete(host)) this.#notifyListeners()
  }

  pauseHost(host: string): void {
    this.#paused.add(host)
  }

  resumeHost(host: string): void {
    if (this.#paused.delete(host)) this.#notifyListeners()
  }

  isUp(host: string): boolean {
    return !this.#poweredOff.has(host)
  }

  isPaused(host: string): boolean {
    return this.#paused.has(host)
  }

  /** Whether a packet can arrive at the other host now. Random loss is separate (`isLost`). */
  canReach(from: string, to: string): boolean {
    return this.isUp(from) && this.isUp(to) && this.#cut.get(from, to) === undefined
  }

  /** The delay of one packet. */
  delayMs(from: string, to: string): number {
    const { delayMsMin, delayMsMax } = this.qualityOf(from, to)
    return delayMsMin + this.random.fraction() * (delayMsMax - delayMsMin)
  }

  isLost(from: string, to: string): boolean {
    const { lossProbability } = this.qualityOf(from, to)
    const isLost = lossProbability > 0 && this.random.chance(lossProbability)
    if (isLost) this.counts.lost += 1
    return isLost
  }

  /** Decides whether a Raft message arrives normally, twice, or after later messages. */
  outcomeOfMessage(from: string, to: string): 'normal' | 'repeated' | 'overtaken' {
    const { repeatProbability, overtakeProbability } = this.qualityOf(from, to)
    const drawEvent = (probability: number): boolean =>
      probability > 0 && this.random.chance(probability)
    if (drawEvent(repeatProbability)) {
      this.counts.repeated += 1
      return 'repeated'
    }
    if (!drawEvent(overtakeProbability)) return 'normal'
    this.counts.overtaken += 1
    return 'overtaken'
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

/** A sparse map from directed paths to values. It is read several times per packet. */
class PathTable<T> {
  readonly #byFrom = new Map<string, Map<string, T>>()

  get(from: string, to: string): T | undefined {
    return this.#byFrom.get(from)?.get(to)
  }

  set(from: string, to: string, value: T): void {
    const byTo = this.#byFrom.get(from)
    if (byTo === undefined) this.#byFrom.set(from, new Map([[to, value]]))
    else byTo.set(to, value)
  }

  /** Returns whether the direction had a value. */
  delete(from: string, to: string): boolean {
    return this.#byFrom.get(from)?.delete(to) ?? false
  }

  clear(): void {
    this.#byFrom.clear()
  }
}
