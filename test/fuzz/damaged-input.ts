/** Sends damaged input to the code that reads it. The same seed always gives the same input. */
import { toHex } from '../../src/base/encoding/bytes.ts'
import { SeededRandom } from '../support/random.ts'
import { mutateSample } from './netboot.ts'
import type { Receiver } from './receivers.ts'

export interface DamagedInputResult {
  /** The number of times that `Receive` returned each outcome. */
  readonly counts: Readonly<Record<string, number>>
  /** The longest time that one input took. */
  readonly slowestMs: number
}

/**
 * An input that seems slow is repeated up to this many times, and the shortest time counts. The garbage collector or
 * other programs may have caused the delay.
 */
const repeats = 20

/** Sends `count` inputs. If the receiver throws, rejects with an error that shows the input. */
export async function sendDamagedInput(
  { name, samples, open }: Receiver,
  count: number,
  seed: number,
): Promise<DamagedInputResult> {
  const random = new SeededRandom(seed)
  const stop = new AbortController()
  // The receiver gets its own random generator, so that it cannot affect the sequence of inputs.
  const receive = await open(new SeededRandom(seed + 1), stop.signal)
  const counts: Record<string, number> = {}
  let slowestMs = 0
  const receiveTimed = async (input: Uint8Array): Promise<number> => {
    const beganMs = performance.now()
    const pending = receive(input)
    const result = typeof pending === 'string' ? pending : await pending
    counts[result] = (counts[result] ?? 0) + 1
    return performance.now() - beganMs
  }
  for (let number = 1; number <= count; number += 1) {
    const input = mutateSample(random, samples)
    try {
      let ms = await receiveTimed(input)
      for (let repeat = 0; repeat < repeats && ms > slowestMs; repeat += 1) {
        ms = Math.min(ms, await receiveTimed(input))
      }
      slowestMs = Math.max(slowestMs, ms)
    } catch (cause) {
      throw new Error(`${name}: input ${number} of seed ${seed}: ${toHex(input)}`, { cause })
    }
  }
  stop.abort()
  return { counts, slowestMs }
}
