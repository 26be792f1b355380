/**
 * The production example under random faults during random operations. `test/soak/checker.ts` judges the recorded history.
 * It stays in `.cache/soak/SEED`, with its timeline and the machines' journals. The test needs root and `micromamba`.
 *
 *     npm run test:long -- soak --minutes 30 --seed 7
 *     npm run test:long -- soak --operation move --fault 'power cut'     (only these; both may be repeated)
 *     npm run test:long -- soak --plant                                  (breaks each assertion, and expects it to fail)
 */
import assert from 'node:assert/strict'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { loadavg } from 'node:os'
import path from 'node:path'
import { parseArgs } from 'node:util'
import t from 'tap'
import { containersOn } from '../../rack/demo/view.ts'
import { orUndefined } from '../../rack/until.ts'
import { waitFor } from '../scenarios/rack-fixture.ts'
import { waitForCopy } from '../scenarios/volume-fixture.ts'
import { type Assertion, assertions, check } from '../soak/checker.ts'
import { faultNames, Faults } from '../soak/faults.ts'
import {
  query,
  recordEvents,
  recordInventories,
  recordRows,
  saveJournals,
} from '../soak/observers.ts'
import { openAlerts, recover, type RecoveryOptions } from '../soak/recovery.ts'
import { operationNames, planRounds, playRound, readRoles } from '../soak/rounds.ts'
import { Site } from '../soak/site.ts'
import { timeline, timeText } from '../soak/timeline.ts'
import { SeededRandom } from '../support/random.ts'
import { client, clusterHosts } from './machines/https-site.ts'
import { startShopRack } from './machines/shop-rack.ts'

const { values: options } = parseArgs({
  options: {
    minutes: { type: 'string', default: '60' },
    seed: { type: 'string', default: String(Date.now() % 1_000_000) },
    operation: { type: 'string', multiple: true, default: operationNames },
    fault: { type: 'string', multiple: true, default: faultNames },
    plant: { type: 'boolean', default: false },
  },
})
const random = new SeededRandom(Number(options.seed))
const durationMs = Number(options.minutes) * 60_000
assert.ok(durationMs > 0, '--minutes is a positive number')
for (const name of options.fault)
  assert.ok(faultNames.includes(name), `faults: ${faultNames.join(', ')}`)
for (const name of options.operation)
  assert.ok(operationNames.includes(name), `operations: ${operationNames.join(', ')}`)

const timeout = durationMs + 3_600_000
t.setTimeout(timeout)
const directory = path.join(import.meta.dirname, '../../.cache/soak', options.seed)
rmSync(directory, { recursive: true, force: true })
mkdirSync(directory, { recursive: true })
t.comment(`seed ${options.seed}; the results go to ${directory}`)

const rack = await startShopRack(t)
const site = new Site(rack, path.join(directory, 'history.jsonl'))
const faults = new Faults(site)

async function removeShop(): Promise<void> {
  await site.run('jangada compose down')
  const isEmpty = async () => (await containersOn(rack, clusterHosts)).length === 0
  await waitFor(rack, 'the proxies have gone too', isEmpty)
}

/** Resolves with whether the cluster has recovered from `disturb`. */
async function runRound(name: string, disturb: () => Promise<unknown>, recovery?: RecoveryOptions) {
  const sinceMs = Date.now()
  const text = `${name}, at a load of ${Math.round(loadavg()[0]!)}`
  process.stderr.write(`${timeText(sinceMs)} ${text}\n`)
  site.record({ kind: 'note', text })
  await disturb()
  const problems = await recover(site, recovery)
  site.record({ kind: 'round', sinceMs, problems })
  if (problems.length > 0) return false
  await recordRows(site)
  await recordEvents(site)
  await recordInventories(site, 'between')
  return true
}

async function soak(): Promise<void> {
  const endMs = Date.now() + durationMs
  for (const round of planRounds(random, options)) {
    if (Date.now() > endMs) break
    const name = `${round.operation} with ${round.faults.map((fault) => fault.name).join(' and ')}`
    if (!(await runRound(name, () => playRound(site, faults, round)))) return
  }
  await runRound('a last backup, and the end of all alerts', backUp, { moreProblems: openAlerts })
}

/** A deleted row, a second database that stays, and a firewall at the client, of which the cluster cannot know. */
async function plant(): Promise<void> {
  await query(site, 'DELETE FROM numbers WHERE number = (SELECT min(number) FROM numbers)')
  await recordRows(site)
  const database = 'docker run -d -e POSTGRES_HOST_AUTH_METHOD=trust postgres:17'
  await site.attempt((await readRoles(site)).third, `${database}; docker create postgres:17`)
  const firewall = 'iptables -A OUTPUT -p tcp --dport 443 -j DROP'
  await runRound('a firewall', () => site.attempt(client, firewall), { checksMax: 40 })
}

const backUp = () => site.run('jangada backup run', 'backup')

await t.test('the soak runs to its end', { timeout }, async (t) => {
  const stop = new AbortController()
  const power = faults.keepHostsOn(stop.signal)
  t.teardown(() => {
    stop.abort()
    return power
  })
  await site.deploy()
  await waitForCopy(rack, 'shop_db')
  await removeShop()
  await recordInventories(site, 'before')
  // A rollback needs two revisions.
  await site.run('jangada compose up --no-wait; date >key.txt; jangada compose up')
  await site.startClient()
  assert.ok(await runRound('a first backup', backUp), 'the shop is ready')
  await (options.plant ? plant() : soak())
  await site.stopClient()
  await removeShop()
  await recordInventories(site, 'after', options.plant ? 1 : undefined)
})

await t.test('its history is sound', { timeout }, async (t) => {
  await orUndefined(recordEvents(site))
  const history = site.history()
  writeFileSync(path.join(directory, 'timeline.txt'), timeline(history))
  t.same(await saveJournals(site, directory), [], 'no node has crashed')

  for (const [name, violations] of Object.entries(check(history))) {
    const assertion = assertions[name as Assertion]
    for (const { sinceMs, text } of violations) t.comment(`${timeText(sinceMs)} ${text}`)
    const [first] = violations
    if (options.plant) t.ok(first, `it is not true that ${assertion}`)
    else if (first === undefined) t.pass(assertion)
    else t.fail(assertion, { timeline: timeline(history, first.sinceMs - 60_000, first.atMs) })
  }
})
