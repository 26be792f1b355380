/**
 * Tests every page and every action of the dashboard in Chromium. The node has its real listeners, API and store, and
 * the test simulates the leader and the agents. The screenshots are in `.cache/screenshots`.
 */
import { execFileSync } from 'node:child_process'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import path from 'node:path'
import t, { type Test } from 'tap'
import type { JobStatusRecord } from '../../src/core/records/schemas/job.ts'
import * as keyspace from '../../src/core/records/keyspace.ts'
import { listRecords } from '../../src/node/cluster-state/follow.ts'
import { readLocalRecord } from '../../src/node/cluster-state/record-access.ts'
import { openListener } from '../../src/platform/http/server.ts'
import { embeddedStaticFiles } from '../../src/platform/static-files.ts'
import {
  fileOf,
  idOf,
  pendingId,
  runOn,
  sampleCluster,
  createTokenText,
} from '../node/api/dashboard/sample-cluster.ts'
import { judge } from '../node/api/dashboard/sample-shop.ts'
import * as upkeep from '../node/api/dashboard/sample-upkeep.ts'
import { machine, silentLog } from '../node/api/fixture.ts'
import { rollOut } from '../node/api/rollouts.ts'
import {
  accessibilityViolations,
  launchBrowser,
  openTab,
  saveScreenshot,
} from '../support/browser.ts'
import { screens, setColorScheme, type Tab } from '../support/browser.ts'
import { runs } from '../support/unit-state.ts'
import { brokenWords, click, confirm, fill, press, seeText, signIn } from './person.ts'
import { addHosts } from '../node/api/dashboard/sample-hosts.ts'

t.setTimeout(600_000)

execFileSync(process.execPath, [path.join(import.meta.dirname, '../../scripts/dashboard.mjs')])
const stop = new AbortController()
const staticFiles = embeddedStaticFiles()
const node = await sampleCluster(stop.signal, { staticFiles })
await upkeep.addScheduledService(node)
await upkeep.addUpgrade(node)
upkeep.addBackups(node)
const host = '127.0.0.1'
const plain = await openListener(node.api, { kind: 'plain', host, port: 0 }, silentLog)
const tls = await openListener(
  node.api,
  { kind: 'tls', host, port: 0, identity: node.init.files },
  silentLog,
)
const publicOrigin = `http://${host}:${plain.port}`
const origin = `https://${host}:${tls.port}`
const browser = await launchBrowser()
t.teardown(async () => {
  await browser.close()
  stop.abort()
  await Promise.all([plain.close(), tls.close()])
})

/** The URL of each page, and a text that appears once the page has loaded completely. */
const pages = {
  cluster: ['/', 'n12 is lost'],
  machines: ['/machines', 'DiskPressure'],
  machine: ['/machine?name=n11', '96 % full'],
  applications: ['/applications', '7 / 8'],
  project: ['/project?name=shop&revision=4', '+image: ghcr.io/acme/shop:2.4.1'],
  service: ['/unit?name=web@.service', 'GET /cart 200 <b>12 ms</b>'],
  compose: ['/unit?name=shop-web@.service', '4 (current)'],
  container: ['/unit?name=shop-web@3.service', 'instance of shop / web'],
  unit: ['/unit?name=mail.service', 'Placed on n5'],
  hosts: ['/hosts', 'mail.example.com'],
  jobs: ['/jobs', 'Next run'],
  job: ['/job?name=load', 'NAME=rui'],
  events: ['/events', 'no heartbeat'],
  members: ['/members', 'up to date'],
  boots: ['/boots', '7c3e7c3e'],
  volumes: ['/volumes', 'first copy'],
  backups: ['/backups', 'MiB so far'],
  upgrade: ['/upgrade', 'no space for the binary'],
  'scheduled-project': ['/project?name=reports', 'Next run'],
  'scheduled-service': ['/unit?name=reports-daily@.service', 'Next run'],
  'what-if': ['/what-if', 'is only on n3'],
  keys: ['/keys?name=/config/shop/currency', 'EUR'],
  settings: ['/settings', 'admission'],
} as const

/** Opens a tab that is closed after the test. The tab signs in with `token` if given, or uses the public port. */
async function tabFor(t: Test, token?: string): Promise<Tab> {
  const tab = await openTab(browser, token === undefined ? publicOrigin : origin)
  t.teardown(() => tab.page.browserContext().close())
  if (token !== undefined) await signIn(tab.page, origin, token)
  return tab
}

const desiredOf = async (unit: string): Promise<string | undefined> =>
  (await readLocalRecord(node.store, keyspace.units, unit))?.value.desired

t.test(
  'every page is accessible, on a desktop in light mode and on a phone in dark mode',
  async (t) => {
    const { page, problems } = await tabFor(t, node.init.adminToken)
    addHosts(t, node)
    for (const [screen, scheme] of [
      ['desktop', 'light'],
      ['phone', 'dark'],
    ] as const) {
      await page.setViewport(screens[screen])
      await setColorScheme(page, scheme)
      for (const [name, [url, text]] of Object.entries(pages)) {
        await page.goto(`${origin}${url}`)
        await seeText(page, text)
        await page.waitForFunction(
          `document.querySelectorAll('figure').length === document.querySelectorAll('canvas').length`,
        )
        await saveScreenshot(page, `dashboard-${name}-${screen}`)
        t.same(await accessibilityViolations(page), [], `${name} on a ${screen}`)
        const width = await page.evaluate('document.documentElement.scrollWidth')
        t.equal(width, screens[screen].width, 'the page does not scroll sideways')
        t.same(await brokenWords(page), [], `no word of ${name} is broken`)
        const shown = await page.evaluate('document.title + document.body.innerText')
        t.notMatch(shown, /shop-\w+@\d*\.service(?!['"])/, 'containers have their short names')
      }
    }
    t.same(problems, [])
  },
)

t.test('the pages can be read and filtered without JavaScript', async (t) => {
  const { page, problems } = await tabFor(t, node.init.adminToken)
  addHosts(t, node)
  await page.setJavaScriptEnabled(false)
  for (const [name, [url, text]] of Object.entries(pages)) {
    let shown = ''
    const expected = name === 'service' ? 'Conflicts=web@*.service' : text
    // On a busy computer, the first response may leave out the parts that come from other machines.
    for (let loads = 0; loads < 10 && !shown.includes(expected); loads += 1) {
      await page.goto(`${origin}${url}`)
      shown = String(await page.evaluate('document.querySelector("main").innerText'))
    }
    t.match(shown, expected, name)
  }
  await page.goto(`${origin}/unit?name=web@.service`)
  await Promise.all([page.waitForNavigation(), page.click('[href^="/logs"]')])
  t.match(await page.evaluate('document.body.innerText'), 'web-2 | listening on port 80')
  await page.goto(`${origin}/machines`)
  await page.type('[type=search]', 'rack-3')
  await page.click('[type=checkbox]')
  await Promise.all([page.waitForNavigation(), page.keyboard.press('Enter')])
  const names = '[...document.querySelectorAll("td:first-child")].map((cell) => cell.innerText)'
  t.same(await page.evaluate(names), ['n12', 'n11'])
  t.same(problems, [])
})

t.test('the page on the public port updates live, and offers no action', async (t) => {
  const { page, problems } = await tabFor(t)
  await page.goto(`${publicOrigin}/status`)
  await seeText(page, '1 machine is lost, 1 unit is failing')
  t.same(await accessibilityViolations(page), [])
  runOn(node, 'db.service', 2, { run: runs.failed })
  await seeText(page, '2 units are failing')
  runOn(node, 'db.service', 2)
  await seeText(page, '1 unit is failing')

  const { leadership } = node.store
  node.store.leadership = { ...leadership, hasQuorum: false, staleForMs: 61_000 }
  await seeText(page, 'The data is at least 1 min old')
  node.store.leadership = leadership
  await page.goto(`${publicOrigin}/unit?name=mail.service`)
  await seeText(page, 'live')
  t.equal(await page.evaluate('document.querySelectorAll("button").length'), 0)
  t.notMatch(await page.content(), 'hunter2')
  t.same(problems, [])
})

t.test('the summary does not contradict the alert of a machine that has recovered', async (t) => {
  const { page } = await tabFor(t)
  const before = await listRecords(node.store, keyspace.machines, 'local')
  const timers = { v: 1 as const, present: [], absent: [{ subject: idOf(12), elapsedMs: 0 }] }
  t.teardown(() => {
    node.store.put(...before.map(({ value }) => keyspace.machines.put(value, value.id)))
    node.store.put({ kind: 'delete', key: keyspace.alertTimers.key('JangadaMachineLost') })
  })
  await page.goto(`${publicOrigin}/`)
  node.store.put(machine(idOf(11), 'n11'), machine(idOf(12), 'n12'))
  await seeText(page, '12 / 12\nsee the alert')
  node.store.put(keyspace.alertTimers.put(timers, 'JangadaMachineLost'))
  await seeText(page, '12 / 12\nall ready')
  await seeText(page, 'Recovered')
  t.equal(await page.$('.alerts .bad'), null)
})

t.test('a person follows a rolling reboot from the first page', async (t) => {
  const { page, problems } = await tabFor(t, await createTokenText(node, 'read'))
  t.teardown(() => node.store.put({ kind: 'delete', key: keyspace.reboots.key('current') }))
  await page.goto(`${origin}/`)
  await upkeep.addReboot(node, 12)
  await seeText(page, 'rebooting')
  await Promise.all([page.waitForNavigation(), click(page, '.more [href="/upgrade"]')])
  await seeText(page, '2 of 5 machines')
  t.equal(
    await page.evaluate('document.querySelector(".more [aria-current]").pathname'),
    '/upgrade',
  )
  await saveScreenshot(page, 'dashboard-reboot-desktop')
  await upkeep.addReboot(node, 12, { state: 'failed', reason: 'n12 has not come back' })
  await seeText(page, 'The reboot has stopped: n12 has not come back.')
  t.same(problems, [])
})

t.test('a page says when its node is gone, and recovers by itself', async (t) => {
  const first = await openListener(node.api, { kind: 'plain', host, port: 0 }, silentLog)
  const { page } = await tabFor(t)
  await page.goto(`http://${host}:${first.port}/unit?name=db.service`)
  await first.close()
  await seeText(page, 'The node did not answer.')
  runOn(node, 'db.service', 2, { run: { state: 'running', health: 'unhealthy' } })
  const second = await openListener(
    node.api,
    { kind: 'plain', host, port: first.port ?? 0 },
    silentLog,
  )
  t.teardown(() => second.close())
  await seeText(page, 'running, unhealthy')
  t.notMatch(await page.evaluate('document.body.innerText'), 'not up to date')
})

t.test(
  "a project's page follows a rollout, and a service's page begins with its Compose text",
  async (t) => {
    const { page, problems } = await tabFor(t, await createTokenText(node, 'read'))
    const follow = (text: string) =>
      Promise.all([page.waitForNavigation(), click(page, `main a::-p-text(${text})`)])
    await page.goto(`${origin}/applications`)
    await follow('shop')
    await seeText(page, 'shop / web is progressing · 3 of 4 updated, 3 of 4 ready')
    await seeText(page, 'shop-web-3 is not ready yet')
    await seeText(page, 'shop_pgdata')
    await seeText(page, 'rollback to 1 · token ana')
    t.ok(await page.$('td a[href="https://10.77.0.1:443/"]'), 'an address is a link')
    t.equal(await page.$('button'), null, 'the scope read gets no button')
    await follow('Changes')
    await seeText(page, '-image: ghcr.io/acme/shop:2.3.0')
    runOn(node, 'shop-web@3.service', 3, { run: { state: 'running', health: 'healthy' } })
    await judge(node, 'shop-web@.service', 4)
    await seeText(page, 'Revision 4 (current) succeeded')
    t.equal(await page.$('.rollout'), null)

    await page.goto(`${origin}/unit?name=shop-web@.service`)
    await seeText(page, 'postgres://shop:${DB_PASSWORD}@db')
    t.equal(await page.title(), 'shop / web · Jangada')
    t.equal(await page.evaluate('document.querySelector("h2").innerText'), 'Compose file')
    t.notMatch(await page.evaluate('document.body.innerText'), /swordfish|ExecStart/)
    await click(page, 'summary')
    await seeText(page, 'ExecStart')
    t.same(problems, [])
  },
)

t.test('a person stops, starts and scales units', async (t) => {
  const { page, problems } = await tabFor(t, await createTokenText(node, 'deploy'))
  await page.goto(`${origin}/unit?name=db.service`)
  await press(page, 'Stop')
  await seeText(page, 'Stop db.service?')
  t.same(await accessibilityViolations(page), [], 'the dialog is accessible')
  await saveScreenshot(page, 'dashboard-dialog-desktop')
  await page.keyboard.press('Escape')
  await press(page, 'Stop')
  t.equal(await desiredOf('db.service'), 'launched', 'nothing happens without a confirmation')
  await confirm(page, 'Stop db.service?')
  await seeText(page, 'The cluster stops db.service.')
  t.equal(await desiredOf('db.service'), 'loaded')
  await press(page, 'Start')
  await seeText(page, 'The cluster starts db.service.')
  t.equal(await desiredOf('db.service'), 'launched')

  await page.goto(`${origin}/unit?name=web@.service`)
  const instances = () => Promise.all([2, 3, 4].map((at) => desiredOf(`web@${at}.service`)))
  await fill(page, '.scale input', '4')
  await press(page, 'Scale')
  await confirm(page, 'This starts web@4.service.')
  await seeText(page, '1 waiting, 3 running')
  t.same(await instances(), ['launched', 'launched', 'launched'])
  await seeText(page, 'to 4 instances')
  await fill(page, '.scale input', '2')
  await press(page, 'Scale')
  await confirm(page, 'This stops 2 units.')
  await seeText(page, 'to 2 instances')
  t.same(await instances(), ['launched', 'inactive', 'inactive'])
  // Wait until the page has caught up: the button acts on the units that the page shows, and changes reach the page
  // only after the response.
  for (const at of [3, 4]) await seeText(page, `web@${at}.service was stopped and unloaded`)
  await seeText(page, '3 running, 1 stopped')
  await press(page, 'Stop')
  await confirm(page, 'Stop 2 units?')
  await seeText(page, 'The cluster stops 2 units.')
  await page.reload()
  await press(page, 'Start')
  await seeText(page, 'The cluster starts 2 units.')
  t.same(
    await instances(),
    ['launched', 'inactive', 'inactive'],
    'a start does not undo the scaling',
  )
  await node.ask('PUT', '/v1/units/web@8080.service', { desired: 'launched' })
  await page.waitForSelector('.scale', { hidden: true })
  t.same(problems, [])
})

t.test(
  'a person starts a unit that has ended, and the page stops updating when the token is revoked',
  async (t) => {
    const { value: unit } = (await readLocalRecord(node.store, keyspace.units, 'mail.service'))!
    const ended = {
      exit: { isFailure: true },
      message: 'exit code 1',
      atMs: 1,
      machine: idOf(5),
    } as const
    node.store.put(keyspace.units.put({ ...unit, ended }, unit.name))
    const { token, id } = (await node.ask('POST', '/v1/tokens', { role: 'deploy' })).value
    const { page } = await tabFor(t, token)
    await page.goto(`${origin}/unit?name=mail.service`)
    await press(page, 'Start')
    await seeText(page, 'The cluster starts mail.service.')
    await rollOut(node)
    const record = (await readLocalRecord(node.store, keyspace.units, unit.name))?.value
    t.same([record?.desired, record?.ended], ['launched', undefined])
    await node.ask('DELETE', `/v1/tokens/${id}`)
    await seeText(page, 'This page is not up to date')
  },
)

t.test('a person restarts a template, and rolls it back', async (t) => {
  const { page, problems } = await tabFor(t, await createTokenText(node, 'deploy'))
  const template = '/v1/units/browser@.service'
  const unit = async () =>
    (await readLocalRecord(node.store, keyspace.units, 'browser@7.service'))?.value
  await judge(node, 'browser@.service', 40)
  await node.ask('PUT', template, { file: fileOf('A person', 'chromium:157'), replace: true })
  await page.goto(`${origin}/unit?name=browser@.service&revision=2`)
  await seeText(page, '+ExecStart=/usr/bin/docker run chromium:157')
  await press(page, 'Roll back: revision 1')
  await confirm(page, 'Roll browser@.service back to revision 1?')
  await seeText(page, 'Revision 3 (current)')
  t.match((await node.ask('GET', `${template}/revisions`)).value.revisions[2], { file: /:156/ })
  const before = await unit()
  await press(page, 'Restart')
  await confirm(page, 'Restart 40 units?')
  await seeText(page, 'The cluster restarts 40 units.')
  t.notSame(await unit(), before)
  t.same(problems, [])
})

t.test('a person restarts, stops and scales Compose services, and rolls them back', async (t) => {
  const { page, problems } = await tabFor(t, await createTokenText(node, 'deploy'))
  const recordOf = async (name: string) =>
    (await readLocalRecord(node.store, keyspace.services, `shop-${name}@.service`))?.value
  const act = async (button: string, question: string, result: string): Promise<void> => {
    await press(page, button)
    await confirm(page, question)
    await seeText(page, result)
  }
  await page.goto(`${origin}/unit?name=shop-web@1.service`)
  await press(page, 'Restart')
  await seeText(page, 'Restart shop-web-1?')
  await judge(node, 'shop-web@.service', 4)
  await page.goto(`${origin}/unit?name=shop-web@.service`)
  await seeText(page, 'Compose file')
  await act('Restart', 'Restart shop / web?', 'The cluster restarts shop / web.')
  t.has(
    [await recordOf('web'), await recordOf('db')],
    [{ restartRequests: 1 }, { restartRequests: 0 }],
  )
  await fill(page, '.scale input', '5')
  await act('Scale', 'This adds 1 container.', 'Revision 5 (current)')
  t.has(await recordOf('web'), { replicas: 5 })
  await seeText(page, 'Answers only through the proxy')

  await page.goto(`${origin}/project?name=shop`)
  await press(page, 'Retry: revision 2')
  await seeText(page, 'This revision has failed.')
  await page.keyboard.press('Escape')
  await act('Roll back: revision 1', 'Roll shop back to revision 1?', 'Revision 6 (current)')
  const { services } = (await node.ask('GET', '/v1/projects/shop/revision')).value
  t.match(services[1], { name: 'web', replicas: 4, file: /shop:2\.3\.0/ })
  await act('Restart', 'Restart shop?', 'The cluster restarts shop.')
  t.has(await recordOf('db'), { restartRequests: 1 })
  await act('Stop', 'Stop shop?', 'The cluster stops shop.')
  t.has(await recordOf('db'), { desired: 'loaded' })
  await judge(node, 'shop-db@.service', 0, { phase: 'stopped' })
  await press(page, 'Start')
  await seeText(page, 'The cluster starts shop.')
  t.has(await recordOf('db'), { desired: 'launched' })
  t.same(problems, [])
})

t.test('a Compose service without containers keeps its page', async (t) => {
  const services = [{ name: 'app', file: fileOf('Blog', 'ghost'), replicas: 0, ports: [] }]
  await node.ask('PUT', '/v1/projects/blog', { services, basedOn: 0, start: [] })
  const { page } = await tabFor(t, await createTokenText(node, 'deploy'))
  await page.goto(`${origin}/unit?name=blog-app@.service`)
  await fill(page, '.scale input', '1')
  await press(page, 'Scale')
  await confirm(page, 'Scale blog / app to 1?')
  await seeText(page, 'Revision 2 (current)')
})

t.test('a person watches a job, stops it, reruns it and removes it', async (t) => {
  const { page, problems } = await tabFor(t, await createTokenText(node, 'deploy'))
  const change = async (changes: Partial<JobStatusRecord>): Promise<void> => {
    const status = (await readLocalRecord(node.store, keyspace.jobStatuses, 'load'))!.value
    node.store.put(keyspace.jobStatuses.put({ ...status, ...changes }, 'load'))
  }
  await page.goto(`${origin}/job?name=load`)
  const message = 'its results cannot be stored'
  await change({ done: 4000, isBlocked: true, message, publicMessage: message })
  await seeText(page, 'Its results cannot be stored.')
  await press(page, 'Stop')
  await confirm(page, 'Stop the job load?')
  await seeText(page, 'The cluster stops the job load.')
  const end = { state: 'stopped', endedMs: Date.now(), running: 0, waiting: 0 } as const
  await change(end)
  await press(page, 'Rerun')
  await confirm(page, 'Rerun 1,000 rows of the job load?')
  await seeText(page, 'The job load runs again.')
  // Wait until the page shows the rerun. Until then, it has the buttons of the previous run.
  await seeText(page, 'Time left')
  await change(end)
  await press(page, 'Remove')
  await confirm(page, 'Remove the job load?')
  await seeText(page, 'The cluster has no job load.')
  t.same(problems, [])
})

t.test('a person drains a machine with the keyboard alone', async (t) => {
  const { page, problems } = await tabFor(t, await createTokenText(node, 'deploy'))
  const tabTo = async (text: string): Promise<void> => {
    const isFocused = `document.activeElement.innerText.split(/\\s/)[0] === '${text}'`
    for (let presses = 0; presses < 50 && !(await page.evaluate(isFocused)); presses += 1) {
      await page.keyboard.press('Tab')
    }
  }
  await page.goto(`${origin}/`)
  await tabTo('n3')
  await Promise.all([page.waitForNavigation(), page.keyboard.press('Enter')])
  await seeText(page, 'Drain')
  await tabTo('Drain')
  await page.keyboard.press('Enter')
  await seeText(page, 'Drain n3?')
  await tabTo('Drain')
  await page.keyboard.press('Enter')
  await seeText(page, 'draining')
  await seeText(page, 'The units of n3 move')
  const drainOf = async () =>
    (await readLocalRecord(node.store, keyspace.machines, idOf(3)))?.value.drain
  t.ok(await drainOf())
  t.equal(await page.evaluate('document.activeElement.innerText'), 'End drain', 'the focus returns')
  await page.keyboard.press('Enter')
  await seeText(page, 'n3 accepts units again.')
  t.equal(await drainOf(), undefined)
  t.same(problems, [])
})

t.test('an administrator admits a machine, and reads why an action has failed', async (t) => {
  const { page, problems } = await tabFor(t, node.init.adminToken)
  await page.goto(`${origin}/boots`)
  const { leadership } = node.store
  await press(page, 'Admit n13')
  node.store.leadership = { ...leadership, hasQuorum: false }
  await confirm(page, '7c3e'.repeat(16))
  await seeText(page, 'No leader with a quorum of voters is known.')
  t.match(problems.splice(0), [/503/], 'Chromium logs the response')
  node.store.leadership = leadership
  await press(page, 'Admit n13')
  await confirm(page, 'Admit n13?')
  await seeText(page, 'n13 is admitted.')
  const admission = await readLocalRecord(node.store, keyspace.admissions, pendingId)
  t.equal(admission?.value.state, 'approved')
  await page.waitForFunction(`!document.body.innerText.includes('Waiting for admission')`)
  t.same(problems, [])
})

t.test('an alert is silenced with a reason, and the silence is ended', async (t) => {
  const { page, problems } = await tabFor(t, node.init.adminToken)
  await page.setViewport(screens.phone)
  await page.goto(origin)
  await press(page, 'Silence: n12 is lost')
  await fill(page, '[name=reason]', 'new power supply')
  await fill(page, '[name=hours]', '2')
  await saveScreenshot(page, 'dashboard-silence-form-phone')
  t.same(await accessibilityViolations(page), [])
  await click(page, '.silence .primary')
  await seeText(page, 'New power supply')
  const [silence] = (await node.ask('GET', '/v1/silences')).value.silences as object[]
  t.has(silence, { matchers: { rule: 'JangadaMachineLost', machine: 'n12' }, leftMs: 7_200_000 })

  // The leader marks the alert.
  const key = ['JangadaMachineLost', idOf(12)] as const
  const { value: alert } = (await readLocalRecord(node.store, keyspace.alerts, ...key))!
  node.store.put(keyspace.alerts.put({ ...alert, silencedBy: 's' }, ...key))
  await seeText(page, 'n12 is lost (silenced)')
  await page.setViewport(screens.desktop)
  await saveScreenshot(page, 'dashboard-silence-desktop')
  t.same(await accessibilityViolations(page), [])
  await press(page, 'End the silence of rule JangadaMachineLost, machine n12')
  await confirm(page, 'End this silence?')
  await page.waitForFunction(`!document.body.innerText.includes('New power supply')`)
  node.store.put(keyspace.alerts.put(alert, ...key))
  t.same(problems, [])
})

t.test('another site cannot use a signed-in browser to send an action request', async (t) => {
  const action = `${origin}/v1/machines/n4/undrain`
  await node.ask('POST', '/v1/machines/n4/drain', {})
  const other = createServer((_, response) => response.end()).listen(0, host)
  t.teardown(() => other.close())
  const { page } = await tabFor(t, node.init.adminToken)
  await page.goto(`http://${host}:${(other.address() as AddressInfo).port}`)
  const [response] = await Promise.all([
    page.waitForResponse(action),
    page.evaluate(
      `fetch('${action}', { method: 'POST', mode: 'no-cors', credentials: 'include' }).catch(() => {})`,
    ),
  ])
  t.equal(response.status(), 403)
  t.ok((await readLocalRecord(node.store, keyspace.machines, idOf(4)))?.value.drain)
})

t.test('the script and the style sheet have at most 150 kB when compressed', async (t) => {
  let bytes = 0
  for (const name of ['dashboard.js', 'dashboard.css', 'icon.svg']) {
    bytes += (await staticFiles.find('dashboard', name)?.gzipped())?.length ?? Infinity
  }
  t.ok(bytes <= 150_000, `${bytes} bytes`)
})
