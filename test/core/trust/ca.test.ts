import t from 'tap'
import { SeededRandom } from '../../support/random.ts'
import { previousCasMax } from '../../../src/base/previous-cas.ts'
import type { CaCertificateRecord } from '../../../src/core/records/schemas/trust.ts'
import { isRotating, issuerChain, rotatedRecord } from '../../../src/core/trust/ca.ts'

const first: CaCertificateRecord = { v: 1, certificatePem: 'CA 0', createdMs: 1 }

/**
 * The CA record after `count` rotations. Certificates are placeholder texts: `CA 2` is a CA certificate, and `link 2 to
 * 3` is a certificate for the key of CA 3, signed by CA 2.
 */
const afterRotations = (count: number): CaCertificateRecord =>
  Array.from({ length: count }).reduce<CaCertificateRecord>((record, _, at) => {
    const next = { certificatePem: `CA ${at + 1}`, linkPem: `link ${at} to ${at + 1}` }
    return rotatedRecord(record, next, at + 2)
  }, first)

t.test('each certificate in the chain is signed by the next one, back to the oldest CA', (t) => {
  for (let count = 0; count < 12; count += 1) {
    const chain = issuerChain(afterRotations(count)).trimEnd().split('\n')
    const oldest = Math.max(0, count - previousCasMax)
    const links = Array.from({ length: count - oldest }, (_, at) => {
      return `link ${count - at - 1} to ${count - at}`
    })
    t.same(chain, [...links, `CA ${oldest}`])
  }
  t.end()
})

t.test('a rotation continues until every ready machine has a new certificate', (t) => {
  const random = new SeededRandom(1)
  const rotated = afterRotations(1)
  const { secretsOutdated, ...encrypted } = rotated
  t.equal(secretsOutdated, true)
  for (let round = 0; round < 200; round += 1) {
    const machines = Array.from({ length: random.integer(0, 5) }, () => ({
      status: (['ready', 'lost', 'left'] as const)[random.integer(0, 2)]!,
      ...(random.integer(0, 2) > 0 && { caKeyHash: ['old', 'new'][random.integer(0, 1)]! }),
    }))
    const isWaiting = machines.some((each) => each.status === 'ready' && each.caKeyHash !== 'new')
    t.equal(isRotating(encrypted, 'new', machines), isWaiting)
    t.equal(isRotating(rotated, 'new', machines), true, 'secrets have not been re-encrypted yet')
    t.equal(isRotating(first, 'new', machines), false, 'there was no rotation')
  }
  t.end()
})
