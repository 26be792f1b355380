/**
 * A real Traefik on the loopback address serves each key of `x-hosts`, also from two revisions that differ.
 *
 *     npm run test:long -- proxy-routes
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import t from 'tap'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import { addCounts, failedOf, noRequests } from '../../../src/base/network/requests.ts'
import {
  isBackend,
  parseProxyMetrics,
  type ProxyMetrics,
  responsesSince,
} from '../../../src/core/proxy/metrics.ts'
import type { EndpointRecord } from '../../../src/core/records/schemas/overlay.ts'
import { compose } from '../../core/compose/helpers.ts'
import { ana, ben, containerWith, hostRecordsOf } from '../../support/site-routes.ts'
import { startTraefik } from '../../support/traefik.ts'
import {
  appScript,
  certificatePem,
  checkSite,
  containersAt,
  curlAt,
  keyPem,
  pem,
  port,
  siteRoutes,
} from '../machines/routes-clients.ts'

t.setTimeout(1_800_000)
const balancer = '127.0.0.99'
const trustedRanges = [balancer, '198.51.100.0/24']
const traefik = await startTraefik({ trustedRanges })
const app = spawn(process.execPath, [appScript, String(port)], { env: { PEM: pem } })
t.teardown(async () => {
  app.kill()
  await traefik.stop()
})
await once(app.stdout, 'data')
const entrance = { address: `127.0.0.1:${traefik.port}`, prefix: [] }
const curl = curlAt(entrance)
const statusOf = async (url: string, ...flags: string[]) => (await curl(url, ...flags))['status']
const logins: Record<string, string[]> = { staff: [ana, ben], admins: [ben], malformed: ['ana'] }
const shop = `shop.test:${port}`

const load = (...all: EndpointRecord[]) =>
  traefik.load({
    hosts: hostRecordsOf(all),
    endpoints: all.filter(({ isReady }) => isReady),
    certificates: [],
    defaultCertificate: { certificatePem, keyPem },
    usersOf: (_host, name) => logins[name],
    trustedRanges,
  })

function containerOf(number: number, service: keyof typeof siteRoutes): EndpointRecord {
  const services = { web: { image: 'a', 'x-hosts': siteRoutes[service] } }
  const file = compose(
    JSON.stringify({ services, secrets: { staff: { external: true } } }),
  ).unitFile()
  return containerWith(number, file.match(/(?<=ServiceHost=).*/g)!, {
    service,
    isReady: service !== 'idle',
  })
}

await t.test('real clients use each key', async (t) => {
  await load(
    ...(['web', 'web', 'api', 'idle'] as const).map((each, at) => containerOf(at + 1, each)),
  )
  await checkSite(t, entrance)
})

await t.test('the counts of requests have no errors that clients have not seen', async (t) => {
  const read = async () => runWithoutYielding(parseProxyMetrics(await traefik.metrics()))
  const ofBackends = (before: ProxyMetrics | undefined, now: ProxyMetrics) =>
    runWithoutYielding(responsesSince(before, now))
      .filter(({ source }) => isBackend(source))
      .reduce((sum, { counts }) => addCounts(sum, counts), noRequests)
  const first = await read()
  t.match(await traefik.metrics(), 'protocol="grpc"')
  t.equal(failedOf(ofBackends(undefined, first)), 0, 'gRPC and WebSockets have succeeded')
  const refusing = containerWith(2, ['shop.test:1'], { revision: 'b' })
  await load(containerWith(1, [shop]), refusing)
  for (let request = 0; request < 6; request += 1) t.equal(await statusOf('shop.test/'), '200')
  const second = await read()
  t.same(ofBackends(first, second).slice(0, 4), [6, 0, 0, 0])
  await load(refusing)
  t.equal(await statusOf('shop.test/'), '502')
  t.same(
    ofBackends(second, await read()).slice(0, 4),
    [0, 0, 0, 1],
    'four attempts are one request',
  )
  await load(containerOf(1, 'web'), containerOf(3, 'api'))
})

await t.test("behind a trusted load balancer, ranges apply to the client's address", async (t) => {
  const via = (clients: string) => ['--interface', balancer, '-H', `X-Forwarded-For: ${clients}`]
  t.has(await curl('shop.test/office', ...via('192.0.2.1')), {
    'x-forwarded-for': `192.0.2.1, ${balancer}`,
  })
  t.equal(await statusOf('shop.test/office', ...via('2001:db8::1, 198.51.100.7')), '200')
  t.equal(await statusOf('shop.test/office', ...via('192.0.2.1, 203.0.113.1')), '403')
  t.equal(await statusOf('shop.test/office', ...via('192.0.2.1'), ...via('203.0.113.1')), '403')
  t.equal(await statusOf('shop.test/lan', ...via('203.0.113.1')), '403')
  t.equal(await statusOf('shop.test/lan', '--interface', balancer), '403')
})

await t.test('a route that cannot check its clients answers 503', async (t) => {
  for (const rule of ['login=missing', 'login=malformed', 'forward-auth=https://auth.test']) {
    await load(containerWith(1, [shop, `${shop},path=/admin,${rule}`]))
    t.same([await statusOf('shop.test/admin'), await statusOf('shop.test/')], ['503', '200'], rule)
  }
})

await t.test('a shared route has the logins of all its files', async (t) => {
  const rules = ['', ',login=staff', ',login=admins']
  await load(
    ...rules.map((rule, at) => containerWith(at + 1, [shop + rule], { revision: `r${at}` })),
  )
  t.same(await containersAt(entrance, 'shop.test/', '-u', 'ana:secret'), [undefined])
  t.equal((await containersAt(entrance, 'shop.test/', '-u', 'ben:secret')).length, 3)
})

await t.test('each revision gets requests as its own file says, also after a retry', async (t) => {
  await load(
    containerWith(1, [`${shop},path=/a,strip-path=true`]),
    containerWith(2, [`shop.test:${port + 2},path=/a,protocol=https`], { revision: 'b' }),
    containerWith(3, ['shop.test:1,path=/a,strip-path=true'], { revision: 'c' }),
    containerWith(4, [`${shop},path=/A`]),
  )
  const seen = new Set<string>()
  for (let count = 0; count < 12; count += 1) {
    const { container, url } = await curl('shop.test/a/a/b%2Fc')
    seen.add(`${container} ${url}`)
  }
  t.same([...seen].toSorted(), ['127.0.0.1 /a/b%2Fc', '127.0.0.2 /a/a/b%2Fc'])
  t.equal(await statusOf('shop.test/a/../b'), '400')
})

await t.test('a session keeps its container while others come and go', async (t) => {
  const replica = (number: number, revision: string) =>
    containerWith(number, [`${shop},sticky=true`], { revision })
  await load(replica(5, 'b'))
  const { cookies = '' } = await curl('shop.test/')
  await load(replica(1, 'a'), replica(2, 'b'), replica(5, 'b'), replica(6, 'c'))
  t.same(await containersAt(entrance, 'shop.test/', '-b', cookies), ['127.0.0.5'])
  await load(replica(6, 'c'))
  t.same(await containersAt(entrance, 'shop.test/', '-b', cookies), ['127.0.0.6'])
})

await t.test('the longest names fit into the file', async (t) => {
  const host = `${'a.'.repeat(124)}tests`
  const path = '/a'.repeat(50)
  const names = { project: 'p'.repeat(200), service: 's'.repeat(200), revision: 'r'.repeat(64) }
  await load(containerWith(1, [`${host}:${port},path=${path},strip-path=true`], names))
  t.has(await curl(host + path), { url: '/' })
})
