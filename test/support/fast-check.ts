/** fast-check with a fixed seed, so that a property test has the same result in every run. */
import fc from 'fast-check'

const defaultSeed = 1
const text = process.env['JANGADA_TEST_SEED'] || String(defaultSeed)
if (!/^-?\d+$/.test(text)) throw new Error(`JANGADA_TEST_SEED must be an integer, not "${text}"`)
fc.configureGlobal({ seed: Number(text) })

export default fc
