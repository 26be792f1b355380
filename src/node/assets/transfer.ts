/** Limits the speed of large transfers between machines, and checks the received data. */
import { JangadaError } from '../../base/errors.ts'
import { type Clock, sleep } from '../../ports/clock.ts'

/** About a quarter of a 1 Gbit/s link, to leave bandwidth for heartbeats and Raft traffic. */
export const bytesPerSecondMax = 32 * 1024 * 1024
/** The shortest pause that the rate limiter makes. Shorter pauses would only waste CPU time. */
export const pauseMsMin = 20

/** Reads `chunks` no faster than `bytesPerSecondMax`. */
export async function* readSlowly(
  chunks: AsyncIterable<Uint8Array>,
  clock: Clock,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const startedMs = clock.monotonicMs()
  let bytes = 0
  for await (const chunk of chunks) {
    yield chunk
    bytes += chunk.length
    const aheadMs = startedMs + (bytes / bytesPerSecondMax) * 1000 - clock.monotonicMs()
    if (aheadMs > pauseMsMin) await sleep(clock, aheadMs, signal)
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
