/**
 * Runs the production example, with `x-failover`, under `stress-ng` at a load of 25 for each core, and updates it in the
 * middle. The load is a service of each host, so the nodes keep the priority that their service file gives them.
 *
 *     npm run test:long -- overloaded-hosts [MINUTES]     (as root; at least 4, by default 10)
 */
import { availableParallelism, loadavg } from 'node:os'
import t from 'tap'
import { examplesDirectory, jangada } from '../../../rack/demo/expected-state.ts'
import { sleep } from '../../../src/ports/clock.ts'
import { startShopRack } from '../machines/shop-rack.ts'

const loadMs = Number(process.argv[2] ?? 10) * 60_000
const hosts = ['n1', 'n2', 'n3']
const timeoutMs = 900_000

const timeout = loadMs + 3 * timeoutMs

t.setTimeout(timeout)
const rack = await startShopRack(t)
const inShop = (script: string) =>
  rack.sh('n1', ['sh', '-ec', `cd /run/shop; ${script}`], { timeoutMs })
const databases = () =>
  Promise.all(
    hosts.map((host) => rack.sh(host, ['docker', 'ps', '-q', '--filter', 'ancestor=postgres:17'])),
  )

await t.test('overload kills no database, and status names it', { timeout }, async (t) => {
  await jangada(rack, 'n1', 'address', 'add', '10.77.0.50')
  await rack.sh('n1', ['cp', '-r', `${examplesDirectory}/shop`, '/run/shop'])
  await inShop(`openssl rand -hex 16 >db-password.txt
  echo 'volumes: { db: { x-failover: true } }' >compose.override.yaml
  jangada compose up`)
  const before = await databases()
  t.equal(before.filter((ids) => ids.trim() !== '').length, 1)
  t.match(await jangada(rack, 'n1', 'cat', 'shop-db@1.service'), 'VolumeFailoverAfter=')

  const workers = String(Math.ceil((25 * availableParallelism()) / hosts.length))
  const limit = `${(loadMs + timeoutMs) / 1000}s`
  for (const host of hosts)
    await rack.sh(host, [
      'systemd-run',
      '--unit=load',
      'stress-ng',
      '--cpu',
      workers,
      '--timeout',
      limit,
    ])
  await sleep(rack.clock, loadMs / 2)
  await Promise.all([
    inShop('patch -p1 <version-2.patch; jangada compose up'),
    sleep(rack.clock, loadMs / 2),
  ])

  const status = await rack.exec('n1', ['jangada', 'status'])
  t.comment(`the load is ${loadavg()[0]?.toFixed(0)}\n${status.stdout}`)
  t.match(status.stdout, /overloaded/i)
  for (const host of hosts) await rack.sh(host, ['systemctl', 'stop', 'load'])
  t.same(await databases(), before, 'the database has kept its container')
  const events = await jangada(rack, 'n1', 'events', '--json', '--since', '1d')
  t.match(events, 'machine.ready', 'the events reach back to the start')
  t.notMatch(events, /machine\.lost|unit\.fenced/)
})
