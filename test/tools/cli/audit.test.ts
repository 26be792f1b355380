import t from 'tap'
import type { AuditEntry } from '../../../src/node/audit/audit-entry.ts'
import { readAuditCall } from '../../../src/node/audit/messages.ts'
import { answering, ids, unitFile } from '../../node/api/fixture.ts'
import { makeTestCluster } from './fixture.ts'

t.test(
  'jangada cluster audit lists changes, and filters them by time, token and unit',
  async (t) => {
    const { jangada, files } = await makeTestCluster(t)
    files.set('web.service', unitFile())
    await jangada('submit web.service')
    await jangada('kv put a 1')
    const { out, code } = await jangada('cluster audit --since 1h')
    t.match(out, /^WHEN +CALLER +ADDRESS +NODE +REQUEST +RESULT +REVISION\n/)
    t.match(out, /root +- +n1 +POST \/v1\/unit-changes\?action=submit web\.service +ok +\d+\n/)
    t.match(out, /PUT \/v1\/kv\?key=a +ok/)
    t.equal(code, 0)
    t.notMatch((await jangada('cluster audit --unit web')).out, /kv/)
    t.match(await jangada('cluster audit --caller abc'), {
      code: 0,
      out: '',
      err: /no entry matches/,
    })
    t.match(await jangada('cluster audit --until 1h'), { out: '' })
    t.match(await jangada('cluster audit --since yesterday'), {
      code: 2,
      err: /neither a time nor/,
    })
    const json = JSON.parse((await jangada('cluster audit --json -n 1')).out) as {
      entries: unknown[]
    }
    t.equal(json.entries.length, 1)
    await jangada('destroy web absent')
    t.match(
      (await jangada('cluster audit --unit web')).out,
      /action=destroy web\.service +ok +\d+\n$/,
    )
    t.match((await jangada('cluster audit --unit absent')).out, /absent\.service +JGD_UNIT_UNKNOWN/)
  },
)

t.test(
  'the requests about a unit include its restarts, and those for its service and project',
  async (t) => {
    const { node, jangada, files } = await makeTestCluster(t)
    const requestsAbout = async (unit: string): Promise<string[]> => {
      const { out } = await jangada(`cluster audit --json --unit ${unit}`)
      const { entries } = JSON.parse(out) as { entries: AuditEntry[] }
      return entries.map((entry) => `${entry.method} ${entry.unit ?? entry.url}`)
    }
    files.set('api@.service', unitFile())
    await jangada('start --no-block api@.service api@1 api@2')
    await node.ask('POST', '/v1/restarts', { units: ['api@1.service'] })
    const [template, first, second] = ['', '1', '2'].map((each) => `POST api@${each}.service`)
    t.same(await requestsAbout('api@1'), [template, first, first])
    t.same(await requestsAbout('api'), [template, first, second, first])

    const deploy = (project: string, name: string) => {
      const services = [{ name, file: unitFile(), replicas: 1, ports: [] }]
      return node.ask('PUT', `/v1/projects/${project}`, { services, start: [], basedOn: 0 })
    }
    await deploy('shop', 'web')
    await deploy('shop-admin', 'web')
    t.same(await requestsAbout('shop-admin-web'), ['PUT /v1/projects/shop-admin'])
    await node.ask('DELETE', '/v1/projects/shop')
    t.same(await requestsAbout('shop-web@1'), ['PUT /v1/projects/shop', 'DELETE /v1/projects/shop'])
  },
)

t.test('jangada cluster audit --follow prints each entry once', async (t) => {
  const { jangada } = await makeTestCluster(t)
  await jangada('kv put a 1')
  const stop = new AbortController()
  let rounds = 0
  const followed = await jangada('cluster audit --follow --json', {
    signal: stop.signal,
    sleep: async () => {
      rounds += 1
      if (rounds === 2) await jangada('kv put b 1')
      if (rounds === 5) stop.abort()
    },
  })
  const urls = followed.out
    .trim()
    .split('\n')
    .map((line) => (JSON.parse(line) as { url: string }).url)
  t.same(urls, ['/v1/kv?key=a', '/v1/kv?key=b'])
})

t.test('jangada cluster audit --follow shows all nodes even if one clock is ahead', async (t) => {
  const entry = (url: string, aheadMs: number): AuditEntry => ({
    atMs: Date.now() + aheadMs,
    caller: 'root',
    address: '',
    method: 'PUT',
    url,
    result: 'ok',
  })
  const entries = { [ids.n1]: [entry('/first', 0)], [ids.n2]: [entry('/ahead', 86_400_000)] }
  const { jangada } = await makeTestCluster(t, {
    answers: [answering(readAuditCall, async (machine) => entries[machine] ?? [])],
  })
  const stop = new AbortController()
  let rounds = 0
  const { out } = await jangada('cluster audit --follow --json', {
    signal: stop.signal,
    sleep: async () => {
      rounds += 1
      if (rounds === 2) entries[ids.n1]?.push(entry('/second', 0))
      if (rounds === 4) stop.abort()
    },
  })
  const urls = [...out.matchAll(/"url":"([^"]+)"/g)].map(([, url]) => url)
  t.same(urls, ['/first', '/ahead', '/second'])
})
