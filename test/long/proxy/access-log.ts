/**
 * The access log of the real Traefik. It needs `micromamba`, which installs Traefik.
 *
 *     npm run test:long -- access-log      (as root)
 */
import t from 'tap'
import { bringUpCluster, waitForNode } from '../../../rack/cluster.ts'
import { until } from '../../../rack/until.ts'
import { waitOptions } from '../../scenarios/compose-fixture.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import { deploy } from '../machines/https-site.ts'
import { oneProxy, smallShop, startOneProxy } from '../machines/one-proxy.ts'

t.setTimeout(1_800_000)

const rack = await startRack(t, { hosts: oneProxy.hosts })
await bringUpCluster(rack, { clusterHosts: oneProxy.clusterHosts })
await startOneProxy(rack)

const files = '/run/jangada/access-log/files'
const sh = (script: string) => rack.sh('n1', ['bash', '-ec', script], { timeoutMs: 300_000 })
const webId = async () => (await sh('docker ps -qlf name=shop-web')).trim()

/** Resolves with the different statuses. `[1-N]` in the path makes N requests. */
async function get(path: string, ...options: string[]): Promise<string> {
  const curl = ['curl', '-sk', '-o', '/dev/null', '-w', '%{http_code} ', ...options]
  const output = await rack.sh('n2', [...curl, `https://shop.test${path}`], { timeoutMs: 300_000 })
  return [...new Set(output.trim().split(' '))].join()
}

/** Each request adds about 15 KB to the log. */
const longRequests = (count: number) => get(`/${'x'.repeat(15_000)}/[1-${count}]`)

const outputOf = (script: string) =>
  until(rack.clock, waitOptions(script), async () => (await sh(`${script} || true`)) || undefined)
const lineOf = (path: string) => outputOf(`jangada logs https://shop.test --grep ${path}`)

await t.test('a line names its container, even after an update, and no secret', async (t) => {
  const oldId = await webId()
  await get('/old?key=hush', '-u', 'hush:hush', '-b', 'a=hush', '-H', 'X-Forwarded-For: 192.0.2.1')
  await deploy(rack, 'shop', { ...smallShop, version: '2' })
  await get('/new')
  t.equal(
    (await lineOf('/old')).replace(/\d+ms/, '1ms'),
    `n1 | ${rack.host('n2').address} GET shop.test/old 200 1ms shop-web-1 ${oldId}\n`,
  )
  t.match(await lineOf('/new'), await webId())
  t.equal(await sh('jangada logs https://shop.test --grep hush'), '')
  t.notMatch(await sh('jangada logs jangada-proxy -n 10000'), /hush|\/old/)
  t.notMatch(await sh(`cat ${files}/access.log`), 'own_', 'health checks take no room')
})

await t.test('a follower gets each request across a rotation', async (t) => {
  await sh(`systemd-run -u follower sh -c 'jangada logs https://shop.test -f -n 1 >/tmp/followed'`)
  await outputOf('cat /tmp/followed')
  t.equal(await longRequests(400), '200')
  await outputOf('jangada logs jangada-proxy --grep re-opening')
  await get('/last')
  await outputOf('grep /last /tmp/followed')
  t.equal(await sh('systemctl stop follower; grep -c /xxx /tmp/followed'), '400\n')
  t.match(await sh(`grep -l /last ${files}/[0-9]*`), /\/2$/m)
})

await t.test('without its node, the proxy serves on, and its file stays bounded', async (t) => {
  const proxy = 'docker ps -qf name=jangada-proxy -f health=healthy'
  const before = await outputOf(proxy)
  await sh('systemctl kill -s STOP --kill-who=main jangada')
  t.equal(await longRequests(600), '200')
  t.equal(Number(await sh(`stat -Lc %s ${files}/access.log`)), 8 * 2 ** 20)
  await sh('systemctl kill -s KILL --kill-who=main jangada')
  await waitForNode(rack, 'n1')
  await until(rack.clock, waitOptions('the log continues'), async () => {
    await get('/again')
    return (await sh('jangada logs https://shop.test --grep /again || true')) || undefined
  })
  t.equal(await outputOf(proxy), before)
})

await t.test('the proxy serves while the file system of its log is full', async (t) => {
  // The engine needs /run too, so the time is short.
  await sh('mount -o remount,size=$(($(df --output=used /run | tail -1) + 256))k /run')
  const statuses = await longRequests(50)
  const freeKb = Number(await sh('df --output=avail /run | tail -1; mount -o remount,size=1g /run'))
  t.equal(statuses, '200')
  t.ok(freeKb < 128, `${freeKb} KB were free`)
})
