/** Runs commands over the TLS listener, with a token that has a narrow scope or is limited to some units. */
import t from 'tap'
import { createToken } from '../../../src/node/enrol/tokens.ts'
import type { HttpClient } from '../../../src/ports/network/http-client.ts'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { unitFile } from '../../node/api/fixture.ts'
import { makeTestCluster, passTime, simulateAgents, type TestCluster } from './fixture.ts'
import { db, setUpShop } from './compose/shop.ts'
import { putEvent } from '../../../src/node/cluster-state/events.ts'

/** Creates a token with these permissions. Returns an environment in which commands send that token. */
async function withToken(
  { node }: Pick<TestCluster, 'node'>,
  permissions: Pick<Parameters<typeof createToken>[2], 'scope' | 'units' | 'machines' | 'project'>,
): Promise<{ openNode: () => HttpClient }> {
  const request = { roleCeiling: 'worker', uses: 1, lifetimeMs: 60_000, ...permissions } as const
  const { text: bearer } = await createToken(
    node.context,
    node.init.files.caCertificatePem,
    request,
  )
  const client: HttpClient = {
    request: async ({ method, path, body }) => {
      const value = body?.kind === 'json' ? body.value : undefined
      const response = await node.ask(method, path, value, { listener: 'tls', bearer })
      const chunks = (async function* () {
        yield utf8(response.text)
      })()
      return { status: response.status, chunks }
    },
  }
  return { openNode: () => client }
}

t.test('a team works with its own units as if there were no others', async (t) => {
  const cluster = await makeTestCluster(t)
  const { jangada, files, node } = cluster
  simulateAgents(t, node)
  files.set('web-1.service', unitFile())
  files.set('db.service', unitFile())
  t.match(await jangada('start db.service'), { code: 0 })
  const team = await withToken(cluster, { scope: 'deploy', units: ['web-*'] })
  t.match(await jangada('unit plan web-1.service', team), { code: 0, out: /web-1\.service +start/ })
  t.match(await jangada('start web-1.service', team), { code: 0 })
  for (const line of [
    'ps',
    'ps web-1',
    'units',
    'unit files',
    'status',
    'status web-1',
    'why web-1',
    'cat web-1',
    'machines',
    'machine top',
    'volumes',
    'events',
    'unit rebalance',
    'version',
    'restart web-1',
    'stop web-*',
    'destroy web-1',
  ]) {
    const { code, out, err } = await jangada(line, team)
    t.equal(code, 0, `${line}: ${err}`)
    t.notMatch(out, 'db.service', line)
  }
  for (const line of ['stop db', 'destroy db', 'cat db', 'logs db', 'kv ls', 'machine drain n1']) {
    t.match(await jangada(line, team), { code: 1, err: /JGD_FORBIDDEN[^]*next: / }, line)
  }
  t.match(await jangada('units'), { out: /db\.service/ })
})

t.test('a dashboard sees states with a monitor token', async (t) => {
  const cluster = await makeTestCluster(t)
  const { jangada, files, node } = cluster
  simulateAgents(t, node)
  files.set('web.service', unitFile())
  t.match(await jangada('start web.service'), { code: 0 })
  const monitor = await withToken(cluster, { scope: 'monitor' })
  t.match(await jangada('units', monitor), { code: 0, out: /web\.service/ })
  for (const line of [
    'status',
    'machines',
    'cluster members',
    'machine top',
    'events',
    'version',
  ]) {
    t.match(await jangada(line, monitor), { code: 0 }, line)
  }
  t.match(await jangada('cat web', monitor), { code: 1, err: /needs "read"/ })
})

t.test('with a monitor token, the status names a failed unit without its message', async (t) => {
  const cluster = await makeTestCluster(t)
  const { jangada, files, node } = cluster
  simulateAgents(t, node, () => 'fails')
  files.set('web.service', unitFile())
  await jangada('start web.service')
  await passTime(node, 2000)
  const { out } = await jangada('status', await withToken(cluster, { scope: 'monitor' }))
  t.match(out, 'web.service is blocked, 0 of 1 ready: it has failed\n')
})

t.test('CI deploys a spread project with a token for that project', async (t) => {
  const shop = await setUpShop(t)
  const ci = await withToken(shop, { scope: 'deploy', project: 'shop' })
  const run = async (line: string) => t.match(await shop.compose(line, ci), { code: 0 }, line)
  for (const version of [1, 2]) {
    const keys = 'ports: ["80:80"], volumes: [/data], depends_on: [db], secrets: [key], scale: 2'
    shop.write(
      db,
      `web: {image: "web:${version}", ${keys}}\nsecrets: {key: {environment: FROM_SHELL}}`,
    )
    await run('up')
  }
  for (const line of ['ps', 'ls', 'history', 'logs', 'scale web=1', 'rollback', 'stop', 'down'])
    await run(line)
  t.match(await shop.compose('-p shop-admin up', ci), {
    err: /no access to the project shop-admin/,
  })
})

t.test('names and their candidates reveal nothing of another project', async (t) => {
  const shop = await setUpShop(t)
  shop.write(db)
  await shop.compose('up')
  await shop.compose('-p vault up')
  const message = 'shop-db@1.service waits for vault-db@1.service'
  const event = {
    kind: 'unit.launched',
    severity: 'info',
    message,
    unit: 'shop-db@1.service',
  } as const
  shop.node.store.put(putEvent(shop.node.context, event))
  const ci = await withToken(shop, { scope: 'deploy', project: 'shop' })
  t.match((await shop.jangada('events')).out, 'shop-db-1 waits for vault-db-1')
  t.match((await shop.jangada('events', ci)).out, 'shop-db-1 waits for another unit')
  t.match((await shop.jangada('status shop-bd', ci)).err, 'did you mean shop-db?')
  for (const line of ['status vault-bd', 'stop vault', 'why vault', 'ps vault-bd']) {
    const all = await shop.jangada(line)
    t.match(all.out + all.err, /vault-db|placed/, line)
    const { code, out, err } = await shop.jangada(line, ci)
    t.equal(code, 1, line)
    t.notMatch(out + err, 'vault-db', line)
  }
  await shop.compose('-p vault down')
  t.match((await shop.jangada('service autoscale show vault')).err, 'vault-db')
  t.notMatch((await shop.jangada('service autoscale show vault', ci)).err, 'vault-db')
})

t.test('a token for one instance sees it, and cannot count the others', async (t) => {
  const cluster = await makeTestCluster(t)
  const { jangada, node } = cluster
  simulateAgents(t, node)
  await node.ask('PUT', '/v1/units/web@.service', { file: unitFile() })
  await jangada('start web@{1..9}')
  const one = await withToken(cluster, { scope: 'read', units: ['web@9.service'] })
  t.match((await jangada('ps', one)).out, /^web +ready +1\/1 /m)
  t.match((await jangada('ps web-9', one)).out, /^web-9 +running/m)
  t.match((await jangada('status', one)).out, /^units +1 of 1 /m)
  const { out } = await jangada('events --fields message', one)
  t.match(out, 'web@9')
  t.notMatch(out, /[0-8]|another unit/)
})
