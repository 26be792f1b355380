/** Limits the speed and the number of large transfers between machines. */
import { JangadaError } from '../../base/errors.ts'
import { type Clock, sleep } from '../../ports/clock.ts'

/** About a quarter of a 1 Gbit/s link, to leave bandwidth for heartbeats and Raft traffic. */
export const bytesPerSecondMax = 32 * 1024 * 1024
/** The shortest pause that the rate limiter makes. Shorter pauses would only waste CPU time. */
const pauseMsMin = 20

/** All chunks that pass through one throttle together are no faster than `bytesPerSecondMax`. */
export class Throttle {
  readonly #clock: Clock
  /** When the bytes that have passed would be sent at the full rate, on the monotonic clock. */
  #sentAtMs = -Infinity

  constructor(clock: Clock) {
    this.#clock = clock
  }

  async *read(chunks: AsyncIterable<Uint8Array>, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      const nowMs = this.#clock.monotonicMs()
      // A reader may make up for a short delay, such as a late timer.
      this.#sentAtMs = Math.max(nowMs - pauseMsMin, this.#sentAtMs)
      this.#sentAtMs += (chunk.length / bytesPerSecondMax) * 1000
      const aheadMs = this.#sentAtMs - nowMs
      if (aheadMs > pauseMsMin) await sleep(this.#clock, aheadMs, signal)
      yield chunk
    }
  }
}

/** The bytes that another node sends in a streaming call. */
export async function* onlyBytes(items: AsyncIterable<unknown>): AsyncGenerator<Uint8Array> {
  for await (const item of items) {
    if (!(item instanceof Uint8Array)) {
      throw new JangadaError(
        'JGD_BAD_REQUEST',
        'the other node sent an item that is not binary data',
      )
    }
    yield item
  }
}

/** Two, so that a machine can retry while its broken transfer still counts as active. */
const transfersPerMachineMax = 2

/**
 * Limits the transfers that this node sends at the same time, in total and per receiver, so that one compromised worker
 * cannot use up the whole limit.
 */
export class TransferLimit {
  readonly #transfersMax: number
  readonly #perMachineMax: number
  /** The receiver of each transfer in progress. Invariant: at most `transfersMax` entries. */
  readonly #receivers: string[] = []

  constructor(transfersMax: number, perMachineMax = transfersPerMachineMax) {
    this.#perMachineMax = perMachineMax
    this.#transfersMax = transfersMax
  }

  /** Yields the chunks to send to `machine`. If a limit is reached, throws JGD_OVERLOADED instead. */
  async *send(machine: string, read: () => AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    const toMachine = this.#receivers.filter((each) => each === machine).length
    if (toMachine >= this.#perMachineMax || this.#receivers.length >= this.#transfersMax) {
      throw new JangadaError('JGD_OVERLOADED', 'this node already sends too many files')
    }
    this.#receivers.push(machine)
    try {
      yield* read()
    } finally {
      this.#receivers.splice(this.#receivers.indexOf(machine), 1)
    }
  }
}
