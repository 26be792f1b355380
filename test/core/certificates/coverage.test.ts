/** Which certificate a name gets. */
import assert from 'node:assert/strict'
import t from 'tap'
import { chooseCertificates, covers } from '../../../src/core/certificates/coverage.ts'
import type { CertificateRecord } from '../../../src/core/records/schemas/certificate.ts'
import { fc } from '../../support/fast-check.ts'

const upload = (names: string[], notAfterMs: number): CertificateRecord => ({
  v: 1,
  name: names[0] ?? '',
  names,
  issuer: '',
  notBeforeMs: 0,
  notAfterMs,
  storedMs: 0,
  certificatePem: '',
  sealed: '',
})

t.test('the later expiry wins, and an upload wins against ACME', async (t) => {
  const old = upload(['www.a.test'], 1)
  const wildcard = upload(['*.a.test', 'a.test'], 2)
  const later = upload(['shop.a.test'], 3)
  const ordered = { ...upload(['a.test'], 4), directory: 'https://ca.test' }
  const { find, supersededBy } = chooseCertificates([old, wildcard, later, ordered])
  t.same(['www.a.test', 'a.test', 'shop.a.test'].map(find), [wildcard, wildcard, later])
  t.same(Object.fromEntries(supersededBy), { 'www.a.test': '*.a.test', 'a.test': '*.a.test' })
})

const hosts = ['a.test', 'b.test', 'a.b.test', 'c.b.test', 'x.a.b.test', 'x.c.b.test', 'x.b.test']
const anyName = fc.constantFrom(...hosts, '*.b.test', '*.a.b.test', '*.c.b.test')
const anyUpload = fc
  .tuple(fc.uniqueArray(anyName, { minLength: 1, maxLength: 3 }), fc.nat(3))
  .map(([names, notAfterMs]) => upload(names, notAfterMs))

t.test("both of Traefik's rules can only take the chosen certificate", async (t) => {
  const uploads = fc.uniqueArray(anyUpload, { selector: ({ name }) => name, maxLength: 6 })
  const identifierOf = ({ names }: CertificateRecord): string => names.toSorted().join()
  const property = fc.property(uploads, (all) => {
    const { served, find } = chooseCertificates(all)
    assert.deepEqual(chooseCertificates(all.toReversed()).served, served)
    for (const host of hosts) {
      const matching = served.filter((each) => covers(each, host))
      const exact = matching.filter(({ names }) => names.includes(host))
      const chosen = [find(host) ?? []].flat()
      assert.deepEqual(exact.length > 0 ? exact : matching, chosen)
      const sorted = matching.toSorted((a, b) => (identifierOf(a) < identifierOf(b) ? -1 : 1))
      assert.deepEqual(sorted.slice(-1), chosen)
    }
  })
  await t.resolves(fc.assert(property, { numRuns: 2000 }))
})
