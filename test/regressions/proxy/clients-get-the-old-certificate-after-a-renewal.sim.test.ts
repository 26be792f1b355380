/** Traefik ignores dates, so it must get only one certificate for a name. `test/long/services/proxy-certificates.ts` asks Traefik itself. */
import t from 'tap'
import type { CertificateList } from '../../../src/node/api/certificates/certificates.ts'
import { routesOfProxies } from '../../sim/helpers/certificate-helpers.ts'
import { startCluster, timeoutMs } from '../../sim/helpers/cluster-helpers.ts'
import { request, submitUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'
import { simulatedServerCertificate } from '../../sim/ports/crypto.ts'

t.setTimeout(300_000)

const dayMs = 86_400_000
const keyPem = `SIMULATED PRIVATE KEY ${'0'.repeat(32)}`

t.test('after each renewal, the proxies have only the certificate of the list', async (t) => {
  const cluster = await startCluster(3)
  const hosts = 'ServiceHost=a.test:80\nServiceHost=www.a.test:80'
  await submitUnit(cluster, 'site.service', unitFile(`OverlayNetwork=site\n${hosts}`))
  await cluster.runUntil(() => routesOfProxies(cluster).length === 2, timeoutMs)
  const renewals = [
    ['www.a.test'],
    ['a.test', 'www.a.test'],
    ['www.a.test', 'a.test'],
    ['*.a.test', 'a.test'],
  ]
  for (const [at, names] of renewals.entries()) {
    const notAfterMs = Date.UTC(2030, 0) + at * dayMs
    const certificatePem = simulatedServerCertificate(keyPem, names, 0, notAfterMs)
    await request(cluster, 'POST', '/v1/certificates', { certificatePem, keyPem })
    await cluster.runFor(2000)
    const list = await request<CertificateList>(cluster, 'GET', '/v1/certificates')
    t.match(list.hosts.at(-1), { host: 'www.a.test', certificate: names[0], notAfterMs })
    for (const { tls } of routesOfProxies(cluster))
      t.same(tls?.certificates, [{ certFile: certificatePem, keyFile: keyPem }], names.join())
  }
})

t.test('no host name falls back to an expired certificate', async (t) => {
  const cluster = await startCluster(3)
  await submitUnit(
    cluster,
    'site.service',
    unitFile('OverlayNetwork=site\nServiceHost=www.a.test:80'),
  )
  const upload = (names: string[], validMs: number) => {
    const notAfterMs = cluster.machines[0]!.process!.clock.wallMs() + validMs
    const certificatePem = simulatedServerCertificate(keyPem, names, 0, notAfterMs)
    return request(cluster, 'POST', '/v1/certificates', { certificatePem, keyPem })
  }
  await upload(['old.test', 'www.a.test'], 5000)
  await cluster.runFor(10_000)

  await upload(['*.a.test'], dayMs)
  const list = await request<CertificateList>(cluster, 'GET', '/v1/certificates')
  t.match(list.hosts, [{ certificate: '*.a.test' }], 'a wildcard is a renewal too')

  await request(cluster, 'DELETE', `/v1/certificates/${encodeURIComponent('*.a.test')}`)
  await upload(['www.a.test', 'b.test'], dayMs)
  await t.rejects(upload(['b.test'], 2 * dayMs), /JGD_CONFLICT/)

  await upload(['*.a.test'], 3 * dayMs)
  const servedAfter = async (stepMs: number) => {
    for (const machine of cluster.machines) machine.stepWallClock(stepMs)
    await cluster.runFor(16_000)
    return (await request<CertificateList>(cluster, 'GET', '/v1/certificates')).hosts[0]
      ?.certificate
  }
  t.equal(await servedAfter(2 * dayMs), '*.a.test', 'also if the old one expires only later')
  t.equal(await servedAfter(-2 * dayMs), 'www.a.test', 'and a wrong clock does no lasting harm')
})
