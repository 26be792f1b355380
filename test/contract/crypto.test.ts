import t from 'tap'
import { SeededRandom } from '../support/random.ts'
import { nodeCrypto } from '../../src/platform/crypto/crypto.ts'
import { simulatedCrypto } from '../sim/ports/crypto.ts'
import { cryptoContract } from './crypto.ts'

t.test('node:crypto', async (t) => cryptoContract(t, () => nodeCrypto()))
t.test('simulated', async (t) => cryptoContract(t, () => simulatedCrypto(new SeededRandom(7))))
