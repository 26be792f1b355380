/**
 * People sign in to the dashboard of a real node with only a client certificate, following the steps in
 * docs/how-to/dashboard.md. Their browsers also check the certificate of the node.
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import type { Page } from 'puppeteer-core'
import t, { type Test } from 'tap'
import { examplesDirectory, jangada } from '../../rack/demo/expected-state.ts'
import { inNetwork } from '../../rack/network/network.ts'
import { runOrThrow } from '../../rack/processes/processes.ts'
import { confirm, press, seeText } from '../dashboard/person.ts'
import { readHostFile, startRack, unitsOn, waitFor } from '../scenarios/rack-fixture.ts'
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

const password = 'only for the import'

/** Adds a user, and resolves with the user's PKCS#12 file. */
async function addUser(name: string, scope: string): Promise<string> {
  const onHost = `/root/${name}.pem`
  await jangada(rack, 'n1', 'cluster', 'user', 'add', name, '--scope', scope, '--out', onHost)
  const pem = path.join(directory, `${name}.pem`)
  const p12 = path.join(directory, `${name}.p12`)
  await writeFile(pem, await readHostFile(rack, 'n1', onHost))
  const convert = ['openssl', 'pkcs12', '-export', '-in', pem, '-out', p12]
  await runOrThrow([...convert, '-passout', `pass:${password}`])
  return p12
}

/** Opens the unit's page in a new browser that has imported `file`. The browser closes when the test `t` ends. */
async function openWith(t: Test, file: string): Promise<Tab> {
  const browser = await launchChromium({
    programs,
    home: await mkdtemp(path.join(directory, 'home-')),
    authority,
    identity: { file, password, origin },
    prefix: inNetwork(rack.spec.switch.pid),
  })
  t.teardown(() => browser.close())
  t.comment(await browser.version())
  const tab = await openTab(browser, origin)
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
  const { page, problems } = await openWith(t, await addUser('bob', 'read'))
  t.equal(await sessionOf(page), 'Signed in as bob')
  await seeText(page, `hello 1: ${unit} on n1`)
  t.equal(await page.$('::-p-aria([name="Stop"][role="button"])'), null)
  t.same(problems, [])
  t.equal(await requestStop(page), 403)
  t.ok(await isRunning())
})

await t.test('a user with deploy scope can stop a unit, until the user is removed', async (t) => {
  const { page, problems } = await openWith(t, await addUser('alice', 'deploy'))
  t.equal(await sessionOf(page), 'Signed in as alice')
  await press(page, 'Stop')
  await confirm(page, `Stop ${unit}?`)
  await waitFor(rack, 'the container has stopped', async () => !(await isRunning()))
  await seeText(page, '1 stopped')
  const audit = await jangada(rack, 'n1', 'cluster', 'audit', '--user', 'alice')
  t.match(audit, `POST /v1/units/${encodeURIComponent(unit)}/state`)
  t.same(problems, [])
  t.equal(await requestStop(page), 200)

  await jangada(rack, 'n1', 'cluster', 'user', 'rm', 'alice')
  await seeText(page, 'This page is not up to date')
  t.equal(await requestStop(page), 403)
})

await t.test('the old user certificate and CA certificate work after a CA rotation', async (t) => {
  const file = await addUser('carol', 'deploy')
  await jangada(rack, 'n1', 'cluster', 'ca', 'rotate')
  const { page, problems } = await openWith(t, file)
  await press(page, 'Start')
  await waitFor(rack, 'the container runs', isRunning)
  t.same(problems, [])
})
