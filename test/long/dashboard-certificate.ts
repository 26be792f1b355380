/**
 * People sign in to the dashboard of a real node with a named token, following the steps in
 * docs/how-to/dashboard.md. Their browsers also check the certificate of the node.
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import type { Page } from 'puppeteer-core'
import t, { type Test } from 'tap'
import { examplesDirectory, jangada } from '../../rack/demo/expected-state.ts'
import { inNetwork } from '../../rack/network/network.ts'
import { confirm, press, seeText, signIn } from '../dashboard/person.ts'
import { startRack, unitsOn, waitFor } from '../scenarios/rack-fixture.ts'
import { openTab, type Tab } from '../support/browser.ts'
import { launchChromium, unpackChromium } from '../support/full-chromium.ts'

t.setTimeout(1_200_000)

const directory = await mkdtemp(path.join(tmpdir(), 'jangada-certificates-'))
t.teardown(() => rm(directory, { recursive: true, force: true }))
const programs = path.join(directory, 'programs')
await unpackChromium(programs)

const rack = await startRack(t, { hosts: 1, cluster: {} })
const origin = `https://${rack.host('n1').address}:7381`
const unit = 'hello@1.service'
await jangada(rack, 'n1', 'submit', path.join(examplesDirectory, 'hello@.service'))
await jangada(rack, 'n1', 'start', unit)
const authority = path.join(directory, 'ca.pem')
await writeFile(authority, await jangada(rack, 'n1', 'cluster', 'ca', 'show'))

const addToken = async (name: string, scope: string): Promise<string> =>
  (await jangada(rack, 'n1', 'token', 'add', name, '--scope', scope)).trim()

/** Opens the unit's page in a new browser, which closes when the test `t` ends. */
async function openWith(t: Test, token: string): Promise<Tab> {
  const browser = await launchChromium({
    programs,
    home: await mkdtemp(path.join(directory, 'home-')),
    authority,
    prefix: inNetwork(rack.spec.switch.pid),
  })
  t.teardown(() => browser.close())
  t.comment(await browser.version())
  const tab = await openTab(browser, origin)
  await signIn(tab.page, origin, token)
  await tab.page.goto(`${origin}/unit?name=${unit}`)
  await seeText(tab.page, 'live')
  return tab
}

const sessionOf = (page: Page) => page.evaluate('document.querySelector(".session [title]").title')
const isRunning = async (): Promise<boolean> => (await unitsOn(rack, 'n1')).includes(unit)

/** Makes the page send the same request as the "Stop" button, and resolves with the HTTP status. */
const requestStop = (page: Page) =>
  page.evaluate(`fetch('/v1/units/${unit}/state', {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: '{"desired":"loaded"}',
  }).then(({ status }) => status)`)

await t.test('a user with read scope sees logs, but cannot stop a unit', async (t) => {
  const { page, problems } = await openWith(t, await addToken('bob', 'read'))
  t.equal(await sessionOf(page), 'Signed in as bob')
  await seeText(page, `hello 1: ${unit} on n1`)
  t.equal(await page.$('::-p-aria([name="Stop"][role="button"])'), null)
  t.same(problems, [])
  t.equal(await requestStop(page), 403)
  t.ok(await isRunning())
})

await t.test('a user with deploy scope can stop a unit, until the token is revoked', async (t) => {
  const { page, problems } = await openWith(t, await addToken('alice', 'deploy'))
  t.equal(await sessionOf(page), 'Signed in as alice')
  await press(page, 'Stop')
  await confirm(page, `Stop ${unit}?`)
  await waitFor(rack, 'the container has stopped', async () => !(await isRunning()))
  await seeText(page, '1 stopped')
  const audit = await jangada(rack, 'n1', 'cluster', 'audit', '--caller', 'alice')
  t.match(audit, `POST /v1/units/${encodeURIComponent(unit)}/state`)
  t.same(problems, [])
  t.equal(await requestStop(page), 200)

  await jangada(rack, 'n1', 'token', 'rm', 'alice')
  await seeText(page, 'This page is not up to date')
})

await t.test('the old token and CA certificate work after a CA rotation', async (t) => {
  const token = await addToken('carol', 'deploy')
  await jangada(rack, 'n1', 'cluster', 'ca', 'rotate')
  const { page, problems } = await openWith(t, token)
  await press(page, 'Start')
  await waitFor(rack, 'the container runs', isRunning)
  t.same(problems, [])
})
