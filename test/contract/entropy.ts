/** Tests that every implementation of `ports/Entropy` must pass. */
import type { Test } from 'tap'
import { toHex } from '../../src/base/encoding/bytes.ts'
import type { Entropy } from '../../src/ports/entropy.ts'

export function entropyContract(t: Test, entropy: Entropy): void {
  t.test('bytes have the requested length, and do not repeat', (t) => {
    for (const length of [0, 1, 16, 1000]) t.equal(entropy.bytes(length).length, length)
    const distinct = new Set(Array.from({ length: 1000 }, () => toHex(entropy.bytes(16))))
    t.equal(distinct.size, 1000)
    t.end()
  })

  t.test('the caller owns the returned bytes', (t) => {
    const first = entropy.bytes(32)
    const before = toHex(first)
    entropy.bytes(32).fill(0)
    t.equal(toHex(first), before)
    t.equal(first.buffer.byteLength, 32, 'the buffer is not part of a pool')
    t.end()
  })

  t.test('integers reach both bounds and nothing beyond', (t) => {
    const distinct = new Set(Array.from({ length: 1000 }, () => entropy.integer(-2, 3)))
    t.same(
      [...distinct].toSorted((a, b) => a - b),
      [-2, -1, 0, 1, 2, 3],
    )
    t.equal(entropy.integer(5, 5), 5)
    t.end()
  })

  t.test('integers cover both halves of a wide range', (t) => {
    const max = 2 ** 40
    const drawn = Array.from({ length: 200 }, () => entropy.integer(0, max))
    t.ok(drawn.every((value) => Number.isSafeInteger(value) && value >= 0 && value <= max))
    t.ok(Math.max(...drawn) > max / 2, 'a value is in the upper half')
    t.ok(Math.min(...drawn) < max / 2, 'a value is in the lower half')
    t.end()
  })

  t.test('an empty range fails an assertion', (t) => {
    t.throws(() => entropy.integer(2, 1), { name: 'AssertionError' })
    t.end()
  })
  t.end()
}
