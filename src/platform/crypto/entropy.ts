/** Implements `ports/Entropy` with the kernel's random numbers. */
import { randomBytes, randomInt } from 'node:crypto'
import { assert } from '../../base/assert.ts'
import type { Entropy } from '../../ports/entropy.ts'

/** `crypto.randomInt` accepts only ranges below 2^48. */
const rangeMax = 2 ** 48 - 1

export function kernelEntropy(): Entropy {
  return {
    bytes: (length) => {
      // A copy, because `randomBytes` may return a slice of a pool that other code can read.
      return new Uint8Array(randomBytes(length))
    },
    integer: (min, max) => {
      assert(Number.isSafeInteger(min) && Number.isSafeInteger(max), 'bounds are safe integers')
      assert(max >= min && max - min < rangeMax, 'the range is not empty and below 2^48')
      return randomInt(min, max + 1)
    },
  }
}
