/**
 * Operates a real cluster through the dashboard in Chromium: six hosts in three failure domains. One host loses power.
 * Every action must have its effect on real containers. The test saves screenshots in
 * `.cache/screenshots`.
 */
import type { AddressInfo } from 'node:net'
import path from 'node:path'
import t from 'tap'
import { examplesDirectory, jangada } from '../../rack/demo/expected-state.ts'
import { containersOn, isRunning, requestNode } from '../../rack/demo/view.ts'
import { forwardPort } from '../../rack/forward.ts'
import { inNetwork } from '../../rack/network/network.ts'
import { pointAtGraphStart, seeProgress } from '../dashboard/job-progress.ts'
import { confirm, fill, press, seeText, signIn } from '../dashboard/person.ts'
import { startRack, unitsOn, waitFor } from '../scenarios/rack-fixture.ts'
import {
  accessibilityViolations,
  launchBrowser,
  openTab,
  saveScreenshot,
} from '../support/browser.ts'
import { screens, setColorScheme } from '../support/browser.ts'

t.setTimeout(1_200_000)

const hosts = ['n1', 'n2', 'n3', 'n4', 'n5', 'n6']
const metadata = Object.fromEntries(
  hosts.map((host, at) => [host, { 'failure-domain': `rack-${'abc'[at % 3]}` }]),
)
const rack = await startRack(t, { hosts: hosts.length, cluster: { metadata, workers: ['n5'] } })
const browser = await launchBrowser(inNetwork(rack.spec.switch.pid))
t.teardown(() => browser.close())

/** A unit that does a little work every two seconds, and logs a line about it. */
const worker = `[Unit]
Description=Checks files
[Service]
Restart=always
ExecStart=/usr/bin/docker run --pull never --init -m 64m busybox:jangada sh -c 'while :; do \\
  n=$$((RANDOM %% 900 + 100)); head -c $\${n}k /dev/urandom >/tmp/f; \\
  echo "checked $$n KiB: $$(sha256sum /tmp/f | cut -c1-16)"; sleep 2; done'
`
const compose = ['compose', '-f', path.join(examplesDirectory, 'compose/compose.yaml')]
await requestNode(rack, 'n1', 'PUT', '/v1/units/worker@.service', { file: worker })
await jangada(rack, 'n1', 'submit', path.join(examplesDirectory, 'hello@.service'))
await jangada(rack, 'n1', 'start', 'hello@{1..8}', 'worker@{1..2}')
await jangada(rack, 'n1', ...compose, 'up')

const origin = `https://${rack.host('n2').address}:7381`
const { page, problems } = await openTab(browser, origin)
const { token } = JSON.parse(await requestNode(rack, 'n1', 'POST', '/v1/tokens', { role: 'admin' }))
await signIn(page, origin, token)
const countRunning = async (prefix: string, on = hosts): Promise<number> =>
  (await Promise.all(on.map((host) => unitsOn(rack, host))))
    .flat()
    .filter((unit) => unit.startsWith(prefix)).length
const waitForRunning = (prefix: string, count: number, on = hosts) =>
  waitFor(rack, `${count} of ${prefix} run`, async () => (await countRunning(prefix, on)) === count)

await t.test('a template is scaled, stopped and started, and shows its logs', async (t) => {
  await page.goto(`${origin}/unit?name=worker@.service`)
  await fill(page, '.scale input', '4')
  await press(page, 'Scale')
  await confirm(page, 'Scale worker@.service to 4?')
  await waitForRunning('worker@', 4)
  await seeText(page, 'worker-4 checked')
  await press(page, 'Stop')
  await confirm(page, 'Stop 4 units?')
  await waitForRunning('worker@', 0)
  await press(page, 'Start')
  await waitForRunning('worker@', 4)
  await seeText(page, '4 running')
  t.same(problems, [])
})

await t.test('a Compose service is scaled, and its project rolled back', async (t) => {
  await page.goto(`${origin}/unit?name=counter-store@.service`)
  await seeText(page, '1 (current) succeeded')
  await seeText(page, 'Compose file')
  await fill(page, '.scale input', '2')
  await press(page, 'Scale')
  await confirm(page, 'Scale counter / store to 2?')
  await waitForRunning('counter-store@', 2)
  await seeText(page, 'Revision 2 (current) succeeded')
  await press(page, 'Roll back: revision 1')
  await confirm(page, 'Roll counter back')
  await waitForRunning('counter-store@', 1)
  t.same(problems, [])
})

/** Row 2 fails. The rows after the sixth wait until their host has the file `/run/gate/open`. */
const gatedJob = `[Service]
ExecStart=/usr/bin/docker run --pull never --init -v /run/gate:/gate busybox:jangada sh -c '\\
  if [ $$N -eq 2 ]; then echo "row $$N is broken"; exit 1; fi; \\
  while [ $$N -gt 6 ] && [ ! -e /gate/open ]; do sleep 1; done'
`

await t.test('the page of a job follows its progress, in numbers and graphs', async (t) => {
  await rack.sh('n1', ['sh', '-c', 'cat >/run/gated.service'], { input: gatedJob })
  const options = ['--range', '1..12', '--parallel', '3', '--allow-failures', '1', '--detach']
  await jangada(rack, 'n1', 'job', 'start', '/run/gated.service', ...options)
  await page.goto(`${origin}/job?name=gated`)
  const rate = /^[1-9][\d.]*\/(s|min)$/
  const duration = /^\d+ (s|min)/
  await seeProgress(page, {
    Done: '5 / 12',
    Failed: '1',
    Running: '3',
    Rate: rate,
    'Time left': duration,
    percent: '41',
    'graph Rate': /^[1-9][\d.]*\/(s|min), At most .*, drawn$/,
    'graph Running': '3, At most 3, drawn',
    'graph Done': '5, At most 5, drawn',
    'graph Failed': '1, At most 1, drawn',
  })
  const { jobs } = JSON.parse(await jangada(rack, 'n1', 'job', 'ls', '--json'))
  t.has(jobs, [{ total: 12, done: 5, failed: 1, running: 3 }], 'the command line agrees')
  await seeText(page, 'row 2 is broken')
  await saveScreenshot(page, 'rack-job')

  // The page is not reloaded, so the new values must arrive as live updates.
  for (const host of hosts) await rack.sh(host, ['sh', '-c', 'mkdir -p /run/gate; >/run/gate/open'])
  await seeProgress(page, {
    Done: '11 / 12',
    Failed: '1',
    Running: '0',
    'Mean rate': rate,
    Duration: duration,
    percent: '91',
    'graph Running': '0, At most 3, drawn',
    'graph Done': '11, At most 11, drawn',
    'graph Failed': '1, At most 1, drawn',
  })
  await seeText(page, 'succeeded')
  await pointAtGraphStart(page, 'Done')
  await seeProgress(page, { 'graph Done': '0, At most 11, drawn' })
  t.same(problems, [])
  await page.mouse.move(0, 0)
  await page.goto(`${origin}/`)
  await jangada(rack, 'n1', 'job', 'rm', 'gated')
})

await t.test('a new cluster says that it has no backup, and has had no upgrade', async (t) => {
  await page.goto(`${origin}/backups`)
  await seeText(page, 'There is no backup')
  await page.goto(`${origin}/upgrade`)
  await seeText(page, 'None yet. Start one with jangada cluster upgrade')
  t.same(problems, [])
})

await t.test('a machine is drained', async (t) => {
  await page.goto(`${origin}/machine?name=n5`)
  await press(page, 'Drain')
  await confirm(page, 'Drain n5?')
  await waitForRunning('hello@', 0, ['n5'])
  await waitForRunning('hello@', 8)
  await press(page, 'End drain')
  await seeText(page, 'n5 accepts units again')
  t.same(problems, [])
})

await t.test('a restricted worker serves the dashboard on both ports', async (t) => {
  for (const url of [
    `http://${rack.host('n5').address}:7380`,
    `https://${rack.host('n5').address}:7381`,
  ]) {
    const tab = await openTab(browser, url)
    if (url.startsWith('https')) await signIn(tab.page, url, token)
    await tab.page.goto(`${url}/unit?name=hello@1.service`)
    await jangada(rack, 'n1', 'stop', 'hello@1')
    await seeText(tab.page, '1 stopped')
    if (url.startsWith('https')) await press(tab.page, 'Start')
    else await jangada(rack, 'n1', 'start', 'hello@1')
    await seeText(tab.page, '1 running')
    t.same(tab.problems, [], url)
    await tab.page.browserContext().close()
  }
})

await t.test(
  'a program outside of the rack reaches the dashboard through a forwarded port',
  async (t) => {
    const server = await forwardPort(rack, 'n3', 7380, 0)
    t.teardown(() => void server.close())
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
    t.match(await (await fetch(url, { headers: { connection: 'close' } })).text(), 'served by n3')
  },
)

await t.test('the first page shows a power cut, and its alert', async (t) => {
  await page.goto(`${origin}/`)
  const samples = `JSON.parse(document.getElementById('screen').textContent).view.page.details.graphs?.[0].lines[0].values.length`
  // Wait until the graphs in the screenshots have a few minutes of data.
  while (Number((await page.evaluate(samples)) ?? 0) < 24) {
    await new Promise((resolve) => setTimeout(resolve, 5000))
    await page.reload()
  }
  const containers = async (): Promise<string[]> =>
    (await containersOn(rack, hosts.slice(0, -1))).filter(isRunning).map(({ id }) => id)
  const before = await containers()
  await rack.powerOff('n6')
  await seeText(page, '1 machine is lost')
  await page.waitForSelector('.alerts', { timeout: 300_000 })
  const after = await containers()
  t.same(
    before.filter((id) => !after.includes(id)),
    [],
    'the other containers keep running',
  )
  const pictures = [
    ['cluster', '/', 'desktop', 'light'],
    ['service', '/unit?name=worker@.service', 'desktop', 'dark'],
    ['phone', '/', 'phone', 'dark'],
  ] as const
  for (const [name, url, screen, scheme] of pictures) {
    await page.setViewport(screens[screen])
    await setColorScheme(page, scheme)
    await page.goto(`${origin}${url}`)
    await page.waitForSelector('canvas')
    if (name === 'service') await seeText(page, 'KiB: ')
    await saveScreenshot(page, `rack-${name}`)
    t.same(await accessibilityViolations(page), [], name)
  }
  t.same(problems, [])
})
