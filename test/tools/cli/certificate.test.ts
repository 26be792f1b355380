/** Uploaded certificates, and the settings of ACME, with real keys. */
import { X509Certificate } from 'node:crypto'
import t from 'tap'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import {
  acmeOrders,
  certificates,
  hosts,
  systemPrefix,
} from '../../../src/core/records/keyspace.ts'
import { NetworkAcme } from '../../../src/platform/http/acme.ts'
import { makeNode, type Node } from '../../node/api/fixture.ts'
import { webCertificate as issue } from '../../support/web-certificate.ts'
import { makeTestCluster } from './fixture.ts'

const claim = ({ store }: Node, ...names: string[]) =>
  store.put(...names.map((host) => hosts.put({ v: 1, host, service: 'web.service' }, host)))

async function everything({ store }: Node): Promise<string> {
  const { items } = await store.range({ key: systemPrefix, rangeEnd: '/jangada0' }, 'local')
  return items.map(({ value }) => fromUtf8(value)).join('\n')
}

t.test('a wildcard is uploaded, listed with its host names, and removed', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t)
  const { certificatePem, keyPem } = await issue(['*.Shop.test', 'shop.test'])
  const file = 'both.pem'
  files.set(file, keyPem + certificatePem)
  t.match(await jangada(['secret', 'certificate', 'add', file, file]), {
    code: 0,
    out: /^Certificate for \*\.shop\.test, shop\.test stored, valid until \d/,
  })
  t.notMatch(await everything(node), /PRIVATE KEY/, 'the key is not stored as a part of the chain')
  t.match((await jangada('certificates')).out, /- +\*\.shop\.test +upload +unused/)
  claim(node, 'www.shop.test', 'a.b.shop.test')
  const { out } = await jangada('cert ls')
  t.match(out, /www\.shop\.test +\*\.shop\.test +upload +valid until/)
  t.match(
    out,
    /a\.b\.shop\.test +- +- +no certificate: no public CA can validate this name\. Next: /,
  )
  t.match(await jangada('cert renew www.shop.test'), {
    code: 1,
    err: /its certificate was uploaded/,
  })
  t.match(await jangada('cert renew other.test'), { code: 1, err: /no service has the host name/ })
  t.match(await jangada('cert rm *.shop.test'), { code: 0 })
  t.match(await jangada('cert rm *.shop.test'), { code: 1, err: /JGD_NOT_FOUND/ })
  t.match(await jangada(['cert', 'add', file, `${file}.not`]), { code: 2, err: /does not exist/ })
})

/** Changes the first certificate of a chain. Its end is the second of two times in the form YYMMDDhhmmssZ. */
function endingInMonth13(chainPem: string): string {
  const der = new X509Certificate(chainPem).raw.toString('latin1')
  const changed = der.replace(/(\d{12}Z[^]{2}\d\d)\d\d/, (_, before: string) => `${before}13`)
  return new X509Certificate(Buffer.from(changed, 'latin1')).toString()
}

t.test('a wrong certificate is refused with the cause, and changes nothing', async (t) => {
  const node = await makeNode()
  const good = await issue(['shop.test', 'www.shop.test'])
  const upload = ({ certificatePem, keyPem }: Omit<typeof good, 'rootPem'>) =>
    node.ask('POST', '/v1/certificates', { certificatePem, keyPem })
  t.equal((await upload(good)).status, 200)
  claim(node, 'www.shop.test')
  const before = await everything(node)
  const narrower = await issue(['shop.test'])
  for (const [body, message] of [
    [{ ...good, keyPem: narrower.keyPem }, /key does not belong to the first certificate/],
    [{ certificatePem: good.keyPem, keyPem: good.certificatePem }, /chain has no certificate/],
    [{ ...good, keyPem: good.certificatePem }, /no private key/],
    [
      { ...good, certificatePem: good.certificatePem.slice(0, -100) },
      /certificate 2 of the chain cannot be parsed/,
    ],
    [await issue(['shop.test'], -9, -2), /expired on \d/],
    [await issue(['shop.test'], 2), /not valid before/],
    [await issue(['shop.test'], -1, 30, 'other.test'), /other\.test is missing/],
    [{ ...good, certificatePem: endingInMonth13(good.certificatePem) }, /dates/],
    [await issue(['10.0.0.1']), /no DNS name/],
  ] as const) {
    t.match((await upload(body)).value.error, { code: 'JGD_CERTIFICATE_INVALID', message })
  }
  t.match((await upload(narrower)).value.error, {
    code: 'JGD_CONFLICT',
    message: /not valid for www\.shop\.test/,
  })
  t.equal(await everything(node), before)
  t.equal((await upload(await issue(['shop.test', '*.shop.test']))).status, 200)
  t.equal(
    (await node.store.range(certificates.range, 'local')).items.length,
    1,
    'it has replaced the first',
  )
})

t.test('an upload that would leave a host name without its certificate is refused', async (t) => {
  const { node, files, jangada } = await makeTestCluster(t)
  const add = async (names: string[], days: number) => {
    const { certificatePem, keyPem } = await issue(names, -1, days)
    files.set('both.pem', keyPem + certificatePem)
    return jangada('cert add both.pem both.pem')
  }
  claim(node, 'a.test', 'b.test', 'c.test')
  t.match(await add(['a.test', 'b.test'], 30), { code: 0 })
  const before = await everything(node)
  t.match(await add(['b.test', 'c.test'], 60), { code: 1, err: /not valid for a\.test/ })
  t.match(await add(['b.test'], 60), { code: 1, err: /not valid for a\.test/ })
  t.match(await add(['b.test', 'c.test'], 10), { code: 1, err: /cannot be served for c\.test/ })
  t.equal(await everything(node), before)

  t.match(await add(['b.test', 'a.test'], 10), { code: 0, out: /not served.*rm 'a\.test'/s })
  t.match((await jangada('cert ls')).out, /- +b\.test +upload +superseded by a\.test/)
  t.match(await jangada('cert rm a.test'), { code: 0 })
  t.match((await jangada('cert ls')).out, /a\.test +b\.test +upload +valid/)
})

t.test('an ACME directory that cannot be used is refused with the cause', async (t) => {
  const node = await makeNode({ acme: new NetworkAcme() })
  const set = (settings: Record<string, string>) => node.ask('PATCH', '/v1/settings', { settings })
  const { rootPem: root, keyPem } = await issue(['ca.test'])
  const before = await everything(node)
  t.match(
    (await set({ 'acme-directory': 'https://127.0.0.1:1/dir', 'acme-root': root })).value.error,
    {
      code: 'JGD_ACME_DIRECTORY',
      message: /127\.0\.0\.1:1\/dir: connect ECONNREFUSED/,
    },
  )
  t.match(await set({ 'acme-directory': 'http://127.0.0.1:1/dir' }), { status: 400 })
  t.match(await set({ 'acme-root': root }), { status: 400, text: /set or reset both/ })
  t.match(await set({ 'acme-root': keyPem }), {
    status: 400,
    text: /PRIVATE KEY-----: expected one certificate/,
  })
  t.equal(await everything(node), before)

  claim(node, 'shop.jangada.dev')
  t.equal((await set({ 'acme-directory': 'off', 'acme-email': 'ops@example.com' })).status, 200)
  t.match((await node.ask('GET', '/v1/certificates')).value.hosts, [
    { state: 'none', message: /acme-directory is off/ },
  ])
})

t.test(
  'a stranger gets the response to no other challenge than that of an open order',
  async (t) => {
    const node = await makeNode()
    const order = {
      v: 1,
      host: 'a.test',
      directory: '',
      url: '',
      startedMs: 0,
      sealed: '',
    } as const
    node.store.put(acmeOrders.put({ ...order, keyAuthorization: 'token.thumb' }, order.host))
    const get = (token: string) =>
      node.ask('GET', `/.well-known/acme-challenge/${token}`, undefined, { listener: 'plain' })
    t.match(await get('token'), { status: 200, text: /^token\.thumb$/ })
    for (const token of ['tok', 'token.thumb', '%00'])
      t.match(await get(token), { status: /40[04]/ })
  },
)
