/**
 * Autoscaling up and down on three hosts. A Compose service scales with the CPU load of real requests. One template
 * scales with a number from a password-protected URL, and another with the memory of its containers.
 *
 *     npm run test:long -- autoscale      (as root)
 */
import t from 'tap'
import type { AutoscalerRow } from '../../../src/node/api/autoscalers/response-schemas.ts'
import type { EventsResponse } from '../../../src/node/api/response-schemas.ts'
import { jangada } from '../../../rack/demo/expected-state.ts'
import { containersOn, isRunning } from '../../../rack/demo/view.ts'
import { until } from '../../../rack/until.ts'
import { serviceDefaults, pageAt, projectOn } from '../../scenarios/compose-fixture.ts'
import { startRack } from '../../scenarios/rack-fixture.ts'
import { UnitClient, unitFile } from '../../scenarios/unit-client.ts'

t.setTimeout(1_800_000)

const hosts = ['n1', 'n2', 'n3']
const rack = await startRack(t, { hosts: 3, cluster: {} })
const shop = projectOn(rack, 'shop')
const downAfterSeconds = 20

/** For each request, this script counts to 20,000 to use CPU time. */
const work = `#!/bin/sh
i=0; while [ $i -lt 20000 ]; do i=$((i + 1)); done
printf 'Content-Type: text/plain\\r\\n\\r\\ndone\\n'
`
const composeFile = `services:
  web: { ${serviceDefaults}, command: "httpd -f -p 8000 -h /www", ports: ["8080:8000"],
    volumes: ["./www:/www:ro"], deploy: { resources: { reservations: { cpus: "0.1" } } } }
  queue: { ${serviceDefaults}, ports: ["8081:8000"],
    command: [sh, -c, "mkdir /q; echo /:ann:secret >/q.conf; exec httpd -f -p 8000 -h /q -c /q.conf"] }
`

const countOf = async (prefix: string): Promise<number> =>
  (await containersOn(rack, hosts)).filter(
    (each) => isRunning(each) && each.unit.startsWith(prefix),
  ).length

const lastRound = async (target: string): Promise<AutoscalerRow['lastRound']> =>
  (
    JSON.parse(
      await jangada(rack, 'n2', 'service', 'autoscale', 'show', target, '--json'),
    ) as AutoscalerRow
  ).lastRound

/** Waits until `condition` is true, and prints how long that took. */
async function waitUntil(what: string, condition: () => Promise<boolean>): Promise<void> {
  const beganMs = rack.clock.monotonicMs()
  const wait = { what, timeoutMs: 240_000, pollMs: 1000 }
  await until(rack.clock, wait, async () => (await condition()) || undefined)
  const seconds = (rack.clock.monotonicMs() - beganMs) / 1000
  t.comment(`${what} after ${seconds.toFixed(0)} s`)
}

const print = async (...line: string[]): Promise<void> =>
  t.comment(`jangada ${line.join(' ')}\n${await jangada(rack, 'n3', ...line)}`)

await shop.write('compose.yaml', composeFile)
await shop.write('www/cgi-bin/work', work)
await shop.run('chmod +x www/cgi-bin/work && jangada compose up --spread')
await pageAt(rack, 'n1', 'http://127.0.0.1:8080/cgi-bin/work', /done/)

// Fill the memory of cache@1 now, so that its usage has been measured by the time the memory test begins. Files in
// /dev/shm count as used memory, unlike the page cache.
const units = new UnitClient(rack, 'n1')
const inCache = (...line: string[]) => jangada(rack, 'n1', 'exec', 'cache@1', '--', ...line)
await units.submit('cache@.service', unitFile(''))
await units.start('cache@1.service')
await units.waitUntilActive('cache@1.service')
await inCache('dd', 'if=/dev/zero', 'of=/dev/shm/data', 'bs=1048576', 'count=50')

await t.test('a service scales up under CPU load, and down when the load ends', async (t) => {
  const settings = ['shop/web', '--max=6', '--cpu=50%', `--down-after=${downAfterSeconds}s`]
  await jangada(rack, 'n2', 'service', 'autoscale', 'set', ...settings)
  const requests = 'while :; do curl -s http://127.0.0.1:8080/cgi-bin/work & sleep 0.25; done'
  await rack.sh('n1', ['systemd-run', '--unit=load', 'sh', '-c', requests])
  await waitUntil('web has grown', async () => (await countOf('shop-web@')) > 1)
  await waitUntil('all instances are measured', async () => {
    const { from, to, readings } = (await lastRound('shop/web')) ?? {}
    return from === to && readings?.[0]?.note === ''
  })
  await print('service', 'autoscale', 'show', 'shop/web')
  t.notMatch(await shop.run('jangada compose up'), /scaled|updated/, '"up" keeps the instances')
  await rack.sh('n1', ['systemctl', 'stop', 'load'])
  await waitUntil('web has shrunk', async () => (await countOf('shop-web@')) === 1)
  const { projects } = JSON.parse(await shop.run('jangada compose ls --json'))
  t.equal(projects[0].number, 1, 'scaling created no project revision')
  await print('events', '--unit', 'shop-web@.service')
  await print('service', 'autoscale', 'set', ...settings, '--dry-run')
  const preview = await jangada(
    rack,
    'n3',
    'service',
    'autoscale',
    'set',
    ...settings,
    '--dry-run',
    '--json',
  )
  t.ok(JSON.parse(preview).replay.changes.length > 0, 'the dry run finds the load in the history')
})

await t.test(
  'a template scales by a URL, and keeps its instances while the URL fails',
  async (t) => {
    const inQueue = (script: string) => shop.run(`jangada compose exec -T queue sh -c '${script}'`)
    await units.submit('worker@.service', unitFile(''))
    await inQueue('echo 25 >/q/length')
    const settings = `--min 0 --max 6 --per-instance 10 --down-after ${downAfterSeconds}s`
    const url = 'http://ann:secret@127.0.0.1:8081/length'
    await shop.run(`echo ${url} | jangada service autoscale set worker@ --url - ${settings}`)
    await waitUntil('three workers run', async () => (await countOf('worker@')) === 3)
    await inQueue('rm /q/length')
    let firstFailureMs = Infinity
    await waitUntil('the URL has failed for two windows', async () => {
      const nowMs = rack.clock.monotonicMs()
      const hasFailed = (await lastRound('worker@'))?.reason.includes('HTTP 404') === true
      if (hasFailed) firstFailureMs = Math.min(firstFailureMs, nowMs)
      return nowMs - firstFailureMs > 2000 * downAfterSeconds
    })
    await print('service', 'autoscale', 'ls')
    t.equal(await countOf('worker@'), 3)
    await inQueue('echo 0 >/q/length')
    await waitUntil('no worker runs', async () => (await countOf('worker@')) === 0)
    await print('events', '--unit', 'worker@.service')
  },
)

await t.test('a template scales up and down with its memory use', async (t) => {
  // The first instance holds 50 MiB. Expect three instances, assuming that an idle one uses less than 5 MiB.
  await jangada(
    rack,
    'n2',
    'service',
    'autoscale',
    'set',
    'cache@',
    '--max=6',
    '--memory=20M',
    '--down-after=0s',
  )
  await waitUntil('three caches run', async () => (await countOf('cache@')) === 3)
  await inCache('rm', '/dev/shm/data')
  await waitUntil('one cache runs', async () => (await countOf('cache@')) === 1)
  await print('events', '--unit', 'cache@.service')
  const listed = await jangada(rack, 'n1', 'events', '--unit', 'cache@.service', '--json')
  const changes = (JSON.parse(listed) as EventsResponse).events
    .map(({ message }) => message)
    .filter((message) => message.includes('was scaled'))
  t.match(changes[0], /from 1 to 3: memory needs 3 \(5\d(\.\d)? MiB per instance, target 20 MiB\)$/)
  t.match(changes.at(-1), /to 1: memory needs [01] \(\d(\.\d)? MiB per instance/)
})
