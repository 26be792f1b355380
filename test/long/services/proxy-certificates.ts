/**
 * The certificates that clients get from the real Traefik, without a rack. It needs `micromamba`.
 *
 *     npm run test:long -- proxy-certificates
 */
import { X509Certificate } from 'node:crypto'
import t from 'tap'
import { chooseCertificates } from '../../../src/core/certificates/coverage.ts'
import type { CertificateRecord } from '../../../src/core/records/schemas/certificate.ts'
import { selfSignedCertificate, startTraefik } from '../../support/traefik.ts'
import { webCertificate } from '../../support/web-certificate.ts'

t.setTimeout(900_000)

/** The names of a certificate, the days until it expires, and whether it was ordered. */
type Stored = readonly [names: string, days: number, source?: 'acme']

// prettier-ignore
const cases: Readonly<Record<string, readonly Stored[]>> = {
  'a renewal with another name': [['www.a.test', 1], ['a.test www.a.test', 90]],
  'a renewal in another order': [['a.test www.a.test', 1], ['www.a.test a.test', 90]],
  'a wildcard after an expired certificate': [['www.a.test', -1], ['*.a.test', 90]],
  'an exact name after a wildcard': [['*.a.test a.test', 30], ['www.a.test', 90]],
  'one common name': [['a.test www.a.test', 90], ['www.a.test b.test', 30]],
  'an upload after an order': [['www.a.test', 90, 'acme'], ['a.test', 90, 'acme'], ['*.a.test', 30]],
  'two wildcards': [['*.a.test', 90], ['*.www.a.test www.a.test', 30]],
  'no certificate': [],
}
const names = ['a.test', 'www.a.test', 'shop.a.test', 'x.www.a.test', 'b.test']
const hosts = names.map((host) => ({ v: 1, host, service: 'web.service' }) as const)

async function recordOf([text, days, source]: Stored): Promise<CertificateRecord> {
  const own = text.split(' ')
  const { certificatePem, keyPem } = await webCertificate(own, -9, days)
  return {
    v: 1,
    name: own[0] ?? '',
    names: own,
    ...(source && { directory: 'https://ca.test' }),
    issuer: '',
    notBeforeMs: 0,
    notAfterMs: days,
    storedMs: 0,
    certificatePem,
    sealed: keyPem,
  }
}

const defaultCertificate = await selfSignedCertificate()
const traefik = await startTraefik()
t.teardown(traefik.stop)

for (const [title, stored] of Object.entries(cases)) {
  await t.test(`clients get what the list shows: ${title}`, async (t) => {
    const { served, find } = chooseCertificates(await Promise.all(stored.map(recordOf)))
    const certificates = served.map((each) => ({ ...each, keyPem: each.sealed }))
    const listed = names.map(
      (name) =>
        new X509Certificate((find(name) ?? defaultCertificate).certificatePem).fingerprint256,
    )
    // Where Traefik has a choice, it chooses at random after each reload.
    for (let reloads = 0; reloads < 5; reloads += 1) {
      await traefik.load({ hosts, endpoints: [], certificates, defaultCertificate })
      const answers = await Promise.all(names.map(traefik.ask))
      t.same(
        answers.map(({ fingerprint }) => fingerprint),
        listed,
      )
    }
  })
}
