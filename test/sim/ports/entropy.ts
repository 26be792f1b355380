/** Implements `ports/Entropy` with the seed, so that every run of a seed has the same keys and nonces. */
import type { SeededRandom } from '../../support/random.ts'
import type { Entropy } from '../../../src/ports/entropy.ts'

export function seededEntropy(random: SeededRandom): Entropy {
  return {
    bytes: (length) => random.bytes(length),
    integer: (min, max) => wideInteger(random, min, max),
  }
}

/** Needed because `Entropy.integer` allows ranges of up to 48 bits, but `SeededRandom.integer` supports only 32. */
function wideInteger(random: SeededRandom, min: number, max: number): number {
  if (max - min < 0x1_0000_0000) return random.integer(min, max)
  const fraction = (random.uint32() * 0x1_0000 + random.integer(0, 0xffff)) / 2 ** 48
  return min + Math.floor(fraction * (max - min + 1))
}
