import t from 'tap'
import { SeededRandom } from '../support/random.ts'
import { kernelEntropy } from '../../src/platform/crypto/entropy.ts'
import { seededEntropy } from '../sim/ports/entropy.ts'
import { entropyContract } from './entropy.ts'

t.test("the kernel's entropy source", (t) => entropyContract(t, kernelEntropy()))
t.test('the seeded entropy source', (t) => entropyContract(t, seededEntropy(new SeededRandom(3))))

t.test('the same seed gives the same sequence', (t) => {
  const draw = (seed: number): Uint8Array => seededEntropy(new SeededRandom(seed)).bytes(32)
  t.same(draw(5), draw(5))
  t.notSame(draw(5), draw(6))
  t.end()
})
