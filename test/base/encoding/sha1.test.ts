import { createHash } from 'node:crypto'
import t from 'tap'
import { toHex } from '../../../src/base/encoding/bytes.ts'
import { SeededRandom } from '../../support/random.ts'
import { sha1 } from '../../../src/base/encoding/sha1.ts'

t.test('the digest matches node:crypto for every length up to several blocks', async (t) => {
  const random = new SeededRandom(1)
  for (let length = 0; length <= 200; length += 1) {
    const input = random.bytes(length)
    t.equal(toHex(sha1(input)), createHash('sha1').update(input).digest('hex'), `${length} bytes`)
  }
  const long = random.bytes(100_003)
  t.equal(toHex(sha1(long)), createHash('sha1').update(long).digest('hex'))
})
