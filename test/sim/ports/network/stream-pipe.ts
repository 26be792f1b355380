/**
 * One direction of a simulated TCP connection. Data arrives in order, without duplicates and without gaps.
 * While the network path is cut, data waits. It arrives a short time after the path works again, as with
 * retransmissions.
 *
 * One thing differs from TCP: a Raft frame may arrive twice, or after frames that were written later. The path's
 * `PathQuality` sets both probabilities. Both faults occur in real clusters, because each pair of members has several
 * connections. The receiver reads those connections in varying order. A frame may also arrive twice if it is resent
 * after a connection broke.
 */
import { frameKind } from '../../../../src/node/wire/kinds.ts'
import type { NetworkPath, SimulatedNetwork } from './network.ts'

export type Segment =
  | { readonly kind: 'data'; readonly bytes: Uint8Array }
  /** The end of the data. */
  | { readonly kind: 'fin' }

export interface PipeOptions {
  readonly from: string
  readonly to: string
  readonly onArrival: (segment: Segment) => void
  /** Called when the sender's kernel receives an acknowledgement. */
  readonly onAcknowledged: () => void
  /** Called when the last segment has arrived. */
  readonly onFinished: () => void
  /** Called when the sender's kernel closes the connection because data cannot be delivered. */
  readonly onBroken: (reason: string) => void
}

/** Linux first retransmits after 200 ms, and doubles the delay each time. */
const retransmitMs = 200
/**
 * Linux closes a connection after 15 retransmissions, about 924 s. A simulated connection breaks after more
 * than five losses in a row, so that packet loss sometimes breaks connections in the simulation too.
 */
const lossesInARowMax = 5
const giveUpMs = 924_000

/**
 * The longest delay of an overtaken message. Raft heartbeats are sent every 30 ms, so two of them can overtake it.
 */
const overtakenDelayMsMax = 80

export class StreamPipe {
  readonly #network: SimulatedNetwork
  readonly #options: PipeOptions
  readonly #path: NetworkPath
  /** The path of the acknowledgements. */
  readonly #returnPath: NetworkPath
  readonly #stopListening: () => void
  #queue: Segment[] = []
  #isArrivalScheduled = false
  #isDead = false
  #isFinishing = false
  #lossesInARow = 0
  #blockedSinceMs: number | undefined
  /** Bytes that were written and not acknowledged. */
  #unacknowledgedBytes = 0
  /** Bytes that have arrived, but are not acknowledged yet because the return path is cut. */
  #arrivedBytes = 0

  constructor(network: SimulatedNetwork, options: PipeOptions) {
    this.#network = network
    this.#options = options
    this.#path = network.path(options.from, options.to)
    this.#returnPath = network.path(options.to, options.from)
    this.#stopListening = network.onHealed(() => this.#retry())
  }

  get unacknowledgedBytes(): number {
    return this.#unacknowledgedBytes
  }

  send(segment: Segment): void {
    if (this.#isDead) return
    const outcome = isRaftMessage(segment) ? this.#path.outcomeOfMessage() : 'normal'
    if (outcome === 'repeated') this.#enqueue(segment)
    if (outcome === 'overtaken') this.#enqueueLater(segment)
    else this.#enqueue(segment)
  }

  /** If the connection ends during the delay, the segment is lost. */
  #enqueueLater(segment: Segment): void {
    const delayMs = this.#network.random.fraction() * overtakenDelayMsMax
    this.#network.time.after(delayMs, () => this.#enqueue(segment))
  }

  #enqueue(segment: Segment): void {
    if (this.#isDead || this.#isFinishing) return
    this.#isFinishing = segment.kind === 'fin'
    this.#queue.push(segment)
    if (segment.kind === 'data') this.#unacknowledgedBytes += segment.bytes.length
    this.#scheduleArrival(this.#path.delayMs())
  }

  /** Drops all data that has not arrived, without any callback. */
  kill(): void {
    this.#isDead = true
    this.#queue = []
    this.#stopListening()
  }

  /** Resends the waiting segments. Called whenever a part of the network recovers. */
  #retry(): void {
    if (this.#isDead) return
    this.#acknowledge()
    if (this.#queue.length > 0)
      this.#scheduleArrival(this.#network.random.fraction() * retransmitMs)
  }

  #scheduleArrival(delayMs: number): void {
    if (this.#isArrivalScheduled || this.#queue.length === 0) return
    this.#isArrivalScheduled = true
    this.#network.time.after(delayMs, this.#arrive)
  }

  readonly #arrive = (): void => {
    this.#isArrivalScheduled = false
    if (!this.#isDead) this.#deliverNext()
  }

  #deliverNext(): void {
    if (!this.#path.reachesProcess) {
      this.#waitForHealing()
      return
    }
    this.#blockedSinceMs = undefined
    if (this.#path.isLost()) {
      this.#lossesInARow += 1
      if (this.#lossesInARow > lossesInARowMax) this.#breakConnection('too many packets were lost')
      else this.#scheduleArrival(retransmitMs * 2 ** (this.#lossesInARow - 1))
      return
    }
    this.#lossesInARow = 0
    const segment = this.#queue.shift()
    if (segment === undefined) return
    if (segment.kind === 'data') this.#arrivedBytes += segment.bytes.length
    this.#options.onArrival(segment)
    if (segment.kind === 'fin') {
      this.kill()
      this.#options.onFinished()
      return
    }
    this.#acknowledge()
    // Segments that were written together arrive at the same time, but each as a separate event, so that
    // other events can run between them.
    this.#scheduleArrival(0)
  }

  #waitForHealing(): void {
    if (this.#blockedSinceMs !== undefined) return
    const sinceMs = this.#network.time.nowMs
    this.#blockedSinceMs = sinceMs
    const giveUp = (): void => {
      if (!this.#isDead && this.#blockedSinceMs === sinceMs)
        this.#breakConnection('the peer does not answer')
    }
    this.#network.time.after(giveUpMs, giveUp, { isLong: true })
  }

  #breakConnection(reason: string): void {
    this.kill()
    this.#options.onBroken(reason)
  }

  #acknowledge(): void {
    if (this.#arrivedBytes === 0 || !this.#returnPath.reachesProcess) return
    this.#unacknowledgedBytes -= this.#arrivedBytes
    this.#arrivedBytes = 0
    this.#options.onAcknowledged()
  }
}

/** Members write each Raft message as one frame: length, kind, payload. */
const isRaftMessage = (segment: Segment): boolean =>
  segment.kind === 'data' && segment.bytes.length > 4 && segment.bytes[4] === frameKind.raft
