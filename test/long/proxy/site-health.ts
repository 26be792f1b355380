/**
 * What the cluster says and does when a site fails, with the real Traefik and under steady requests. It needs `micromamba`.
 *
 *     npm run test:long -- site-health      (as root)
 */
import path from 'node:path'
import t from 'tap'
import { busyboxImage } from '../../../rack/lifecycle/images.ts'
import { requestNode } from '../../../rack/demo/view.ts'
import { bringUpCluster } from '../../../rack/cluster.ts'
import { until } from '../../../rack/until.ts'
import type { TimeSeries } from '../../../src/core/metrics/history.ts'
import { projectOn, waitOptions } from '../../scenarios/compose-fixture.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import type { ReceivedAlert } from '../machines/health-visitors.ts'
import {
  client,
  clusterHosts,
  importProxyImage,
  pointNames,
  waitUntilServed,
} from '../machines/https-site.ts'

t.setTimeout(1_800_000)
const repository = path.join(import.meta.dirname, '../../..')
const program = (name: string) => [
  process.execPath,
  path.join(import.meta.dirname, '../machines', name),
]
const rack = await startRack(t, { hosts: 4 })
const shop = projectOn(rack, 'shop')
const plain = { image: busyboxImage, restart: 'always', init: true }

/** The health check asks for `checked`. */
async function deploy(
  version: string,
  update: object,
  checked: string | null = '/alive',
  flags = '',
) {
  const test = `wget -qO- 127.0.0.1:8000${checked}`
  const web = {
    ...plain,
    'x-hosts': ['shop.test:8000'],
    command: [...program('health-app.ts'), version],
    volumes: ['/lib', '/lib64', repository].map((each) => `${each}:${each}:ro`),
    depends_on: ['db'],
    ...(checked && { healthcheck: { test, interval: '2s', start_period: '60s' } }),
    deploy: { replicas: 3, update_config: update },
  }
  await shop.write(
    'compose.yaml',
    JSON.stringify({ services: { web, db: { ...plain, command: 'httpd -f' } } }),
  )
  const result = await shop.shell(`jangada compose up ${flags} 2>&1`)
  t.comment(result.stdout)
  return result
}

const waitFor = <T>(what: string, find: () => Promise<T | undefined>) =>
  until(rack.clock, { ...waitOptions(what), timeoutMs: 180_000, pollMs: 1000 }, find)

const waitForOutput = (command: string, pattern: RegExp) =>
  waitFor(
    `${command} prints ${pattern}`,
    async () => pattern.exec((await shop.shell(command)).stdout)?.input,
  )

const alertSince = (sinceMs: number, pattern: RegExp) =>
  waitFor(`the alert ${pattern}`, async () => {
    const all = JSON.parse(
      await rack.sh(client, ['curl', '-s', 'localhost:9000']),
    ) as ReceivedAlert[]
    const found = all.find(({ atMs, text }) => atMs >= sinceMs && pattern.test(text))
    if (found) t.comment(`after ${Math.round((found.atMs - sinceMs) / 1000)} s: ${found.text}`)
    return found?.text
  })

const onEachMachine = async (script: string): Promise<string> =>
  (await Promise.all(clusterHosts.map((host) => rack.sh(host, ['sh', '-c', script])))).join('')

const runningVersions = async () =>
  (await onEachMachine("docker ps --no-trunc --format '{{.Command}}'"))
    .match(/(?<=app\.ts )[\w-]+/g)
    ?.toSorted()

const waitForVersions = (...wanted: readonly string[]) =>
  waitFor(
    `the versions ${wanted.join()}`,
    async () => String(await runningVersions()) === wanted.join() || undefined,
  )

await bringUpCluster(rack, { clusterHosts })
await importProxyImage(rack)
await pointNames(rack, 'shop.test', 'blog.test')
await shop.run('jangada address add 10.77.0.50')
await deploy('1', {})
await waitUntilServed(rack, 'shop.test')
await rack.sh(client, ['systemd-run', ...program('health-visitors.ts')])
await shop.run(
  `echo http://${rack.host(client).address}:9000/ | jangada alert receiver add ops --type webhook`,
)

await t.test(
  'requests are in the history, the list and /metrics, and an autoscaler reads them',
  async (t) => {
    for (const subject of ['hosts/shop.test', 'services/shop-web@.service']) {
      const series = await waitFor(`the rate of ${subject}`, async () => {
        const history = JSON.parse(
          await requestNode(rack, 'n2', 'GET', `/v1/${subject}/requests/history`),
        ) as TimeSeries
        const rates = history.series['requestsPerSecond'] ?? []
        return rates.some((rate) => Math.abs((rate ?? 0) - 20) < 3) ? history.series : undefined
      })
      t.ok(series['latencyP95Ms']?.some(Boolean), subject)
    }
    t.comment(await waitForOutput('jangada hosts', /^shop\.test +[1-9][\d.]*\/s /m))
    const metrics = await onEachMachine('curl -s localhost:7380/metrics')
    t.match(metrics, /^jangada_host_requests_total\{.*shop.test.*2xx"\} [1-9]/m)
    t.match(metrics, /^jangada_service_request_duration_seconds_bucket\{.*Inf"\} [1-9]/m)
    await shop.run('jangada service autoscale set shop/web --min 3 --max 4 --requests 2')
    await waitForVersions('1', '1', '1', '1')
    await shop.run('jangada service autoscale rm shop/web')
    await deploy('1', {})
    await waitForVersions('1', '1', '1')
  },
)

const bothFigures = /[1-9]\d* of \d+ requests \(\d+ %\) with 5xx, and the old one 0 of [1-9]/

await t.test('a healthy version that fails on one path stops after its first batch', async (t) => {
  t.match(await deploy('broken-1', {}), { code: 1, stdout: bothFigures })
  t.same(await runningVersions(), ['1', '1', 'broken-1'])
  await shop.run('jangada compose rollback')
  const rollsBack = { order: 'start-first', failure_action: 'rollback' }
  const result = await deploy('broken-2', rollsBack)
  t.match(result, { code: 1, stdout: bothFigures })
  t.notMatch(result.stdout, /shop-web-[23]: (?:pulling|starting)/)
  await waitForVersions('1', '1', '1')
})

await t.test('refused connections that no client has seen fail no update', async (t) => {
  t.has(await deploy('slow', { failure_action: 'rollback' }, null), { code: 0 })
})

const outages = [
  { version: '2', checked: '/alive', before: 'slow', alert: 'JangadaHostErrors' },
  { version: '4', checked: '/', before: '3', alert: 'JangadaHostDown' },
]
for (const { version, checked, before, alert } of outages) {
  await t.test(
    `an outage of the database rolls nothing back, with a check of ${checked}`,
    async (t) => {
      if (checked === '/') await deploy(before, {}, checked)
      await deploy(version, { failure_action: 'rollback', monitor: '15s' }, checked, '--no-wait')
      await waitFor('the new version serves', async () => {
        return (
          (await rack.sh(client, ['curl', '-sk', 'https://shop.test/'])) === version || undefined
        )
      })
      const sinceMs = Date.now()
      await shop.run('jangada stop shop-db-1')
      t.match(
        await alertSince(sinceMs, new RegExp(`^firing critical ${alert}`)),
        /shop\.test.*shop-db/,
      )
      await shop.run('jangada start shop-db-1')
      await waitForVersions(version, version, version)
      await shop.run('jangada compose up')
      t.match(
        await shop.run('jangada compose history --json'),
        /"submit"(?![^]*automatic-rollback)/,
      )
      await alertSince(sinceMs, new RegExp(`^resolved critical ${alert}`))
    },
  )
}

const blog = projectOn(rack, 'blog')
const blogWeb = { ...plain, command: 'httpd -f', 'x-hosts': ['blog.test:80'] }

await t.test('a migration that waits for a lock raises a critical alert', async (t) => {
  const web = { ...blogWeb, pre_start: [{ command: 'sleep ${LOCK:-0}' }] }
  await blog.write('compose.yaml', JSON.stringify({ services: { web } }))
  await blog.run('jangada compose up')
  const sinceMs = Date.now()
  await blog.run('LOCK=1d jangada compose up --no-wait')
  t.match(await alertSince(sinceMs, /^firing critical JangadaHostDown: blog/), 'blog-web')
  t.match((await blog.shell('jangada status')).stdout, /blog\.test is down[^]*blog-web .* ago/)
})

await t.test("a login in Traefik's labels is refused", async (t) => {
  const labels = [
    'traefik.http.routers.admin.middlewares=login',
    'traefik.http.middlewares.login.basicauth.users=admin:HASH',
  ]
  await blog.write('compose.yaml', JSON.stringify({ services: { web: { ...blogWeb, labels } } }))
  const { code, stderr } = await blog.shell('jangada compose up')
  t.not(code, 0)
  t.match(stderr, /traefik/)
})
