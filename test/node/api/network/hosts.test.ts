import t from 'tap'
import type { HostsResponse } from '../../../../src/node/api/network/hosts.ts'
import { createTokenText, sampleCluster } from '../dashboard/sample-cluster.ts'
import { addHosts } from '../dashboard/sample-hosts.ts'

t.test('each route has its own state, and a limited token sees only its own', async (t) => {
  const stop = new AbortController()
  t.teardown(() => stop.abort())
  const node = await sampleCluster(stop.signal)
  addHosts(t, node)
  const list = async (limits: object): Promise<string[]> => {
    const bearer = await createTokenText(node, 'read', limits)
    const { text } = await node.ask('GET', '/v1/hosts', undefined, { listener: 'tls', bearer })
    const { hosts } = JSON.parse(text) as HostsResponse
    return hosts.map(({ host, path, ready, state }) => `${host}${path} ${ready} ${state}`)
  }
  const shop = ['/ 1 up', '/admin 1 down', '/old 0 up'].map((each) => `shop.example.com${each}`)
  t.same(await list({}), ['mail.example.com/ 0 down', ...shop])
  t.same(await list({ project: 'shop' }), shop)
  t.same(await list({ project: 'blog' }), [])
})
