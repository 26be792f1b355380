/**
 * A Compose file with each key of `x-hosts` on three machines, with a real Traefik and real clients.
 *
 *     npm run test:long -- routes      (as root)
 */
import path from 'node:path'
import t from 'tap'
import { busyboxImage } from '../../../rack/lifecycle/images.ts'
import { until } from '../../../rack/until.ts'
import { inNetwork } from '../../../rack/network/network.ts'
import { projectOn, waitOptions } from '../../scenarios/compose-fixture.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import { ana, ben } from '../../support/site-routes.ts'
import { importProxyImage } from '../machines/https-site.ts'
import {
  appScript,
  certificatePem,
  checkSite,
  curlAt,
  keyPem,
  pem,
  port,
  siteRoutes,
} from '../machines/routes-clients.ts'

t.setTimeout(1_800_000)
const rack = await startRack(t, { hosts: 3, cluster: {} })
const entrance = {
  address: `${rack.host('n1').address}:443`,
  prefix: inNetwork(rack.spec.switch.pid),
}
const curl = curlAt(entrance)
const shop = projectOn(rack, 'shop')
const mounted = ['/lib', '/lib64', path.join(import.meta.dirname, '../../..'), process.execPath]

const serviceOf = (name: keyof typeof siteRoutes, replicas: number) => ({
  image: busyboxImage,
  restart: 'always',
  stop_grace_period: '0s',
  'x-hosts': siteRoutes[name],
  command: [process.execPath, appScript, String(port)],
  environment: { PEM: pem },
  volumes: mounted.map((each) => `${each}:${each}:ro`),
  healthcheck: { test: `wget -qO- 127.0.0.1:${port}`, interval: '3s', start_period: '120s' },
  deploy: { replicas, update_config: { order: 'start-first', monitor: '1s' } },
})

/** Several requests in a row, so that they reach both proxies. */
const untilServed = (url: string, ...flags: readonly string[]) =>
  until(rack.clock, waitOptions(`${url} is served`), async () => {
    for (let count = 0; count < 10; count += 1) {
      const response = await curl(url, '-m', '10', ...flags).catch(() => undefined)
      if (response?.['status'] !== '200') return undefined
    }
    return true
  })

await t.test('real clients use each key', async (t) => {
  await importProxyImage(rack)
  const services = {
    web: serviceOf('web', 2),
    api: serviceOf('api', 1),
    idle: serviceOf('idle', 0),
  }
  await shop.write(
    'compose.yaml',
    JSON.stringify({ services, secrets: { staff: { file: 'staff' } } }),
  )
  await shop.write('staff', ana)
  await shop.write('cert.pem', certificatePem)
  await shop.write('key.pem', keyPem)
  await shop.run('jangada cluster set acme-directory=off')
  await shop.run('jangada secret certificate add cert.pem key.pem')
  t.comment(await shop.run('jangada compose up'))
  await untilServed('shop.test/team', '-b', 'session=ana')
  await checkSite(t, entrance)
})

await t.test('the login holds during an update that changes its users', async (t) => {
  await shop.write('staff', ben)
  const done = new AbortController()
  const update = shop.run('jangada compose up').finally(() => done.abort())
  const statuses = new Set<string | undefined>()
  await until(rack.clock, { what: 'the update ends', timeoutMs: 200_000 }, async () => {
    statuses.add((await curl('shop.test/admin'))['status'])
    return done.signal.aborted || undefined
  })
  await update
  t.same([...statuses], ['401'])
  await untilServed('shop.test/admin', '-u', 'ben:secret')
  t.has(await curl('shop.test/admin', '-u', 'ana:secret'), { status: '401' })
})

await t.test('a load balancer becomes trusted', async (t) => {
  const own = (await curl('shop.test/'))['x-forwarded-for']
  await shop.run(`jangada cluster set proxy-trusted-ranges=${own}`)
  t.ok(await untilServed('shop.test/office', '-H', 'X-Forwarded-For: 192.0.2.1'))
})
