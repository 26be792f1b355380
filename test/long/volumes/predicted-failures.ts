/**
 * Prediction against outcome, with the production example and `x-failover`: asks `what-if` for each machine in turn, and
 * cuts its power. On each machine, a client writes numbered rows to PostgreSQL over one connection without time limits.
 * It also serves responses that never end, which a client outside reads through Traefik.
 *
 *     npm run test:long -- predicted-failures     (as root)
 */
import t, { type Test } from 'tap'
import type { WhatIfResponse } from '../../../src/node/api/machines/response-schemas.ts'
import { client, clusterHosts } from '../machines/https-site.ts'
import { startShopRack } from '../machines/shop-rack.ts'
import { examplesDirectory, jangada } from '../../../rack/demo/expected-state.ts'
import { until } from '../../../rack/until.ts'

type Loss = WhatIfResponse['losses'][number]

/** Prints the time that each acknowledged row has. Its second connection only listens, so it sends nothing that could fail. */
const writer = `import { setTimeout as sleep } from 'node:timers/promises'
const { openDatabase } = await import('./database.js')
const pool = openDatabase({ connectionTimeoutMillis: 500, idleTimeoutMillis: 0 })
async function keep(name, use) {
  for (;; await sleep(100)) {
    const connection = await pool.connect().catch(() => undefined)
    if (connection === undefined) continue
    const broken = new Promise((resolve) => connection.on('error', resolve))
    console.log(name, Date.now())
    await Promise.race([broken, use(connection).then(() => broken, () => undefined)])
    connection.release(true)
  }
}
const { createServer } = await import('node:http')
const own = 'name-' + crypto.randomUUID()
console.log(own)
createServer((request, response) => response.write(own)).listen(8000)
keep('listening', (connection) => connection.query('LISTEN news'))
keep('writing', async (connection) => {
  await connection.query('CREATE TABLE IF NOT EXISTS beats (ms bigint)')
  for (;; await sleep(200)) {
    const ms = Date.now()
    await connection.query('INSERT INTO beats VALUES ($1)', [ms])
    console.log('stored', ms)
  }
})`

const override = `services:
  writer:
    build: web
    command: node writer.js
    restart: always
    init: true
    x-hosts: ['news.example.com:8000']
    networks: [default, data]
    secrets: [db-password]
    environment: { PGHOST: db, PGUSER: postgres }
    deploy: { mode: global }
volumes: { db: { x-failover: true } }`

const address = '10.77.0.50'
const timeout = 900_000
t.setTimeout(5 * timeout)
const rack = await startShopRack(t)
const shell = (host: string, script: string) =>
  rack.sh(host, ['sh', '-ec', script], { timeoutMs: timeout })
const containerOf = (service: string): string => `$(docker ps -qf name=shop-${service})`
const eventually = (what: string, holds: () => Promise<boolean>) =>
  until(
    rack.clock,
    { what, timeoutMs: 300_000, pollMs: 1000 },
    async () => (await holds()) || undefined,
  )

async function containersOn(hosts: readonly string[]) {
  const found: { host: string; id: string; service: string }[] = []
  for (const host of hosts) {
    // A hook's container would pass for the replacement that follows it.
    const list = `docker ps --format '{{.ID}} {{.Names}} {{.Labels}}' | sed '/\\.pre-start-/d'`
    const listing = await shell(host, list)
    for (const [, id = '', name] of listing.matchAll(/^(\w+) .*jangada.unit=([\w-]+@?)/gm))
      found.push({ host, id, service: `${name}.service` })
  }
  return found
}

/** The times that the host's writer has printed after `word`. */
async function timesOf(host: string, word: string): Promise<number[]> {
  const { stdout } = await rack.exec(host, ['sh', '-c', `docker logs ${containerOf('writer')}`])
  return stdout
    .split('\n')
    .flatMap((line) => (line.startsWith(`${word} `) ? Number(line.split(' ')[1]) : []))
}

async function waitUntilServed(hosts: readonly string[]): Promise<void> {
  const sinceMs = Date.now()
  for (const host of hosts)
    await eventually(`${host} writes`, async () =>
      (await timesOf(host, 'stored')).some((ms) => ms > sinceMs),
    )
  const order = [
    'curl',
    '-skf',
    '-m',
    '5',
    '-X',
    'POST',
    'https://shop.example.com/products/1/orders',
  ]
  await eventually('the shop takes orders', async () => (await rack.exec(client, order)).code === 0)
}

async function waitUntilSafe(): Promise<void> {
  await waitUntilServed(clusterHosts)
  await eventually(
    'the cluster would survive each loss',
    async () => (await rack.exec('n1', ['jangada', 'machine', 'what-if'])).code === 0,
  )
}

async function compareContainers(
  t: Test,
  loss: Loss,
  before: Awaited<ReturnType<typeof containersOn>>,
  others: string[],
) {
  const expected = loss.services.reduce(
    (count, { stopped, replaced }) => count - stopped + replaced,
    before.length,
  )
  await eventually(
    'the replacements run',
    async () => (await containersOn(others)).length === expected,
  )
  const after = await containersOn(others)
  for (const [name, old] of Map.groupBy(before, ({ service }) => service)) {
    const {
      stopped = 0,
      replaced = 0,
      to = [],
    } = loss.services.find(({ service }) => service === name) ?? {}
    const started = after.filter(
      ({ service, id }) => service === name && !old.some((each) => each.id === id),
    )
    const seen = {
      stopped: old.filter(({ id }) => !after.some((each) => each.id === id)).length,
      replaced: started.length,
      to: [...new Set(started.map(({ host }) => host))],
    }
    t.same(seen, { stopped, replaced, to }, name)
  }
}

/** Compares the rows that were acknowledged since `sinceMs` with those that the database has. */
async function compareRows(t: Test, lossMs: number, sinceMs: number, others: string[]) {
  const acknowledged = (await Promise.all(others.map((host) => timesOf(host, 'stored')))).flat()
  const owner = (await containersOn(others)).find(({ service }) => service === 'shop-db@.service')!
  const rows = await shell(
    owner.host,
    `docker exec ${owner.id} psql -U postgres -Atc 'SELECT ms FROM beats'`,
  )
  const kept = new Set(rows.split('\n').map(Number))
  const lost = acknowledged.filter((ms) => ms > sinceMs && !kept.has(ms))
  const lostMs = lost.length === 0 ? 0 : Math.max(...lost) - Math.min(...lost) + 1
  t.ok(
    lostMs <= lossMs,
    `${lost.length} rows of ${lostMs} ms are lost, and at most ${lossMs} ms were predicted`,
  )
}

/** The listener connects again only if its old connection has been reset. */
async function reportReconnections(t: Test, owner: string, cutMs: number, others: string[]) {
  const log = await shell(
    owner,
    `docker logs -t ${containerOf('db')} 2>&1 | grep 'ready to accept'`,
  )
  const readyMs = Date.parse(log.split(' ')[0]!)
  t.comment(`PostgreSQL is ready ${readyMs - cutMs} ms after the cut`)
  for (const host of others)
    for (const word of ['writing', 'listening']) {
      const first = async () => (await timesOf(host, word)).find((ms) => ms > cutMs)
      await eventually(`${host} is ${word} again`, async () => (await first()) !== undefined)
      t.comment(
        `${host} is ${word} again ${(await first())! - readyMs} ms after PostgreSQL was ready`,
      )
    }
}

/** Opens endless responses through `entry`, until four come from the victim. Resolves with a check that those have ended. */
async function openStreams(victim: string, entry: string): Promise<() => Promise<boolean>> {
  const name = (
    await shell(victim, `docker logs ${containerOf('writer')} | grep '^name-' | tail -n 1`)
  ).trim()
  const files = `/run/stream-${victim}`
  const curl = `curl -skN --resolve news.example.com:443:${rack.host(entry).address} https://news.example.com/`
  const count = async (line: string) =>
    Number(await shell(client, `grep -slx '${line}' ${files}.* | wc -l`))
  let opened = 0
  await eventually('the responses have begun', async () => {
    if ((await count(name)) >= 4) return true
    opened += 1
    await rack.sh(client, [
      'systemd-run',
      'sh',
      '-c',
      `(${curl}; echo ' ended') >${files}.${opened}`,
    ])
    return false
  })
  return async () => (await count(name)) === 0
}

await t.test('the shop starts', { timeout }, async (t) => {
  await jangada(rack, 'n1', 'address', 'add', address)
  await rack.sh('n1', ['cp', '-r', `${examplesDirectory}/shop`, '/run/shop'])
  await rack.sh('n1', ['tee', '/run/shop/web/writer.js'], { input: writer })
  await rack.sh('n1', ['tee', '/run/shop/compose.override.yaml'], { input: override })
  t.comment(
    await shell(
      'n1',
      'cd /run/shop; openssl rand -hex 16 >db-password.txt; jangada compose up 2>&1',
    ),
  )
})

let failovers = 0
let lastCutMs = 0
for (const victim of clusterHosts)
  await t.test(`the loss of ${victim} is as predicted`, { timeout }, async (t) => {
    const others = clusterHosts.filter((host) => host !== victim)
    await waitUntilSafe()
    const haveStreamsEnded = await openStreams(victim, others[0]!)
    const before = await containersOn(clusterHosts)
    t.comment(await jangada(rack, victim, 'machine', 'what-if', victim))
    const answer = await jangada(rack, victim, 'machine', 'what-if', victim, '--json')
    const loss = (JSON.parse(answer) as WhatIfResponse).losses[0]!
    await rack.powerOff(victim)
    const cutMs = Date.now()
    await waitUntilServed(others)
    const failover = loss.services.find(({ outcome }) => outcome === 'fails-over')
    if (failover !== undefined) {
      failovers += 1
      await reportReconnections(t, failover.to[0]!, cutMs, others)
    }
    await compareContainers(t, loss, before, others)
    await compareRows(t, failover?.lossMs ?? 0, lastCutMs, others)
    for (const { to = '' } of loss.addresses)
      t.match(await shell(to, `ip route get ${address}`), /^local /, 'the address')
    await eventually('the responses through the proxy have ended', haveStreamsEnded)
    t.comment(
      `the responses through the proxy have ended within ${Date.now() - cutMs} ms of the cut`,
    )
    lastCutMs = cutMs
    await rack.powerOn(victim)
  })

await t.test('the database has failed over', async (t) => t.ok(failovers > 0))
