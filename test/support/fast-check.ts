/** fast-check with a fixed seed, so that a property test has the same result in every run. */
// oxlint-disable-next-line no-restricted-imports
import * as fc from 'fast-check'

const defaultSeed = 1
const text = process.env['JANGADA_TEST_SEED'] || String(defaultSeed)
if (!/^-?\d+$/.test(text)) throw new Error(`JANGADA_TEST_SEED must be an integer, not "${text}"`)
fc.configureGlobal({ seed: Number(text) })

export { fc }

const firstSurrogate = 0xd800
const surrogateCount = 0x800

/**
 * Any code point but a surrogate, for `fc.string({ unit: anyCodePoint })`. The built-in `unit: 'binary'` generates the
 * same values, but makes fast-check spend a second on building a map of them. That map stays in memory.
 */
export const anyCodePoint = fc.nat(0x10ffff - surrogateCount).map(
  (index) => String.fromCodePoint(index < firstSurrogate ? index : index + surrogateCount),
  // Given this inverse mapping, fast-check also tries its dangerous strings, such as `__proto__`.
  (value) => {
    if (typeof value !== 'string' || !/^\P{Surrogate}$/u.test(value))
      throw new Error('not a code point')
    const codePoint = value.codePointAt(0)!
    return codePoint < firstSurrogate ? codePoint : codePoint - surrogateCount
  },
)
