/** When certificates are ordered, renewed and deleted. */
import t from 'tap'
import { chooseCertificates, isPublicName } from '../../../src/core/certificates/coverage.ts'
import { type CertificateFacts, hostFactsOf } from '../../../src/core/certificates/host-state.ts'
import {
  certificatesMax,
  openOrdersMax,
  planCertificates,
} from '../../../src/core/certificates/plan.ts'
import type { CertificateRecord } from '../../../src/core/records/schemas/certificate.ts'

const minuteMs = 60_000
const dayMs = 1440 * minuteMs
const host = 'shop.jangada.dev'
const directory = 'https://ca.test/dir'

/** Valid from day 0 to day 90. */
const certificate = (name = host, changes: Partial<CertificateRecord> = {}): CertificateRecord => ({
  v: 1,
  name,
  names: [name],
  directory,
  issuer: '',
  certificatePem: '',
  sealed: '',
  notBeforeMs: 0,
  notAfterMs: 90 * dayMs,
  storedMs: 0,
  ...changes,
})
function uploaded(name: string): CertificateRecord {
  const { directory: _directory, ...record } = certificate(name)
  return record
}
const failed = (count: number, lastMs: number) => [
  { v: 1, host, directory, failures: { count, lastMs, cause: '' } } as const,
]
const order = (name = host) =>
  ({ v: 1, host: name, directory, url: '', startedMs: 0, sealed: '' }) as const

const factsWith = (changes: Partial<CertificateFacts>): CertificateFacts => ({
  nowMs: 0,
  directory: { url: directory, isDefault: true },
  hosts: [host],
  certificates: [],
  orders: [],
  attempts: [],
  ...changes,
})
const plan = (changes: Partial<CertificateFacts>, isProxyReady = true) =>
  planCertificates(factsWith(changes), isProxyReady)
const isOrdered = (changes: Partial<CertificateFacts>): boolean => plan(changes).start.length > 0

t.test(
  'a certificate is renewed after two thirds of its lifetime, or for another directory',
  async (t) => {
    const certificates = [certificate()]
    t.notOk(isOrdered({ certificates, nowMs: 60 * dayMs - 1 }))
    t.ok(isOrdered({ certificates, nowMs: 60 * dayMs }))
    t.ok(isOrdered({ certificates, directory: { url: 'https://other', isDefault: false } }))
    t.notOk(isOrdered({ certificates, nowMs: 60 * dayMs, directory: undefined }), 'ACME is off')
  },
)

t.test('a clock that is years ahead orders fewer than five certificates a week', async (t) => {
  const certificates = [certificate(host, { storedMs: 1000 * dayMs })]
  t.notOk(isOrdered({ certificates, nowMs: 1002 * dayMs - 1 }))
  t.ok(isOrdered({ certificates, nowMs: 60 * dayMs }), 'and delays no renewal after its correction')
})

t.test('failing orders stay below five an hour, and never stop', async (t) => {
  const minutes: number[] = []
  for (let minute = 0; minute < 600; minute += 1) {
    const attempts = minutes.length === 0 ? [] : failed(minutes.length, minutes.at(-1)! * minuteMs)
    if (isOrdered({ attempts, nowMs: minute * minuteMs })) minutes.push(minute)
  }
  t.same(minutes, [0, 1, 5, 21, 85, 325, 565])
  t.ok(isOrdered({ attempts: failed(9, 1000 * dayMs) }), 'a wrong clock has written the failure')
  t.ok(isOrdered({ attempts: failed(9, 0), directory: { url: 'https://other', isDefault: false } }))
})

t.test('an order waits for a proxy, unless an operator asks for it', async (t) => {
  t.match(plan({}, false), { start: { length: 0 }, waitsForProxy: true })
  const attempts = [{ ...failed(9, 0)[0]!, isRequested: true } as const]
  t.same(plan({ attempts }, false).start, [host])
})

t.test('open orders are limited, and failing names wait for the others', async (t) => {
  const others = Array.from({ length: 20 }, (_, at) => `${at}.jangada.dev`)
  const { start } = plan({
    hosts: [host, ...others],
    attempts: failed(1, 0),
    orders: [order(others[0])],
    nowMs: dayMs,
  })
  t.same(start, others.slice(1, openOrdersMax))
})

t.test('the default directory gets no private names, but another one does', async (t) => {
  const hosts = [
    'localhost',
    'nas',
    'a.test',
    'a.internal',
    'a.local',
    'a.lan',
    'a.home.arpa',
    'a.localhost',
  ]
  t.notOk(isOrdered({ hosts: [...hosts, 'example.com', 'shop.example.org', '10.0.0.1'] }))
  t.same(plan({ hosts, directory: { url: directory, isDefault: false } }).start, hosts)
  t.ok(['test.com', 'myexample.com', 'a.land', 'example.com.br'].every(isPublicName))
})

t.test('an uploaded wildcard wins for one label', async (t) => {
  const wildcard = uploaded('*.jangada.dev')
  const hosts = [host, 'jangada.dev', `a.${host}`]
  const { start, obsolete } = plan({
    hosts,
    certificates: [wildcard],
    orders: [order()],
    nowMs: 89 * dayMs,
  })
  t.same([start, obsolete.orders], [hosts.slice(1), [host]])
  const apex = certificate('jangada.dev')
  t.same(chooseCertificates([certificate(), wildcard, apex]).served, [wildcard, apex])
})

t.test('a certificate and a back-off outlive their host name for a while', async (t) => {
  const gone = {
    hosts: [],
    certificates: [certificate(), uploaded('a.test')],
    attempts: failed(3, 0),
  }
  t.same(plan({ ...gone, orders: [order()] }).obsolete, {
    orders: [host],
    attempts: [],
    certificates: [],
  })
  t.same(plan({ ...gone, nowMs: 91 * dayMs }).obsolete, {
    orders: [],
    attempts: [host],
    certificates: [host],
  })
  t.same(
    plan({ certificates: [certificate()], nowMs: 91 * dayMs }).obsolete.certificates,
    [],
    'it is in use',
  )
  const many = Array.from({ length: certificatesMax }, (_, at) =>
    certificate(`${at}.dev`, { notAfterMs: dayMs - at }),
  )
  t.same(plan({ certificates: [certificate(), ...many] }).obsolete.certificates, [
    many.at(-1)?.name,
  ])
})

const wildcardHost = '*.jangada.dev'
const dns = { provider: 'rfc2136', domains: ['jangada.dev'], resolvers: [], image: 'lego' }

t.test('a wildcard without the DNS challenge says what it needs', async (t) => {
  const hosts = [wildcardHost]
  t.notOk(isOrdered({ hosts }))
  t.match(
    hostFactsOf(factsWith({ hosts }))[0]?.obstacle,
    /needs the DNS challenge. Next: set acme-dns/,
  )
  const elsewhere = factsWith({ hosts, dns: { ...dns, domains: ['gada.dev'] } })
  t.match(hostFactsOf(elsewhere)[0]?.obstacle, /add jangada.dev to acme-dns-domains/)
})

t.test('DNS challenges need no proxy, and take turns beside the HTTP challenges', async (t) => {
  const hosts = ['jangada.dev', host, wildcardHost, 'other.dev']
  t.same(plan({ hosts, dns }, false).start, [wildcardHost])
  const { url: _url, ...open } = order()
  t.same(plan({ hosts, dns, orders: [open] }).start, ['other.dev'])
  t.same(plan({ orders: [open] }).obsolete.orders, [host], 'the challenge was turned off')
  t.same(plan({ dns, orders: [order()] }).obsolete.orders, [host], 'or on')
})

t.test('a renewal goes before new names, unless it keeps failing', async (t) => {
  const fresh = '*.blog.jangada.dev'
  const facts = { dns, hosts: [fresh, host], certificates: [certificate()], nowMs: 60 * dayMs }
  t.same(plan(facts).start, [host])
  t.same(plan({ ...facts, attempts: failed(2, 0) }).start, [host])
  t.same(plan({ ...facts, attempts: failed(3, 0) }).start, [fresh])
})

t.test('an ordered wildcard serves the names below it, and ends their failures', async (t) => {
  const certificates = [certificate(wildcardHost, { storedMs: 1 })]
  const facts = { dns, certificates, attempts: failed(3, 0) }
  t.match(plan({ ...facts, nowMs: dayMs }), {
    start: { length: 0 },
    obsolete: { attempts: [host] },
  })
  t.match(plan({ ...facts, nowMs: 60 * dayMs }), {
    start: [host],
    obsolete: { attempts: { length: 0 } },
  })
})

t.test('a name is not ordered again and again while an old wildcard lasts longer', async (t) => {
  const old = certificate(wildcardHost, { directory: 'https://other', notAfterMs: 365 * dayMs })
  t.ok(isOrdered({ certificates: [old] }))
  t.notOk(isOrdered({ certificates: [old, certificate()] }))
})
