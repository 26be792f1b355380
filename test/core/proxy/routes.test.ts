import t from 'tap'
import { parseUsers } from '../../../src/base/network/logins.ts'
import { routesIn, withNewestLogins } from '../../../src/core/proxy/host-records.ts'
import { forwardedRouterNameOf, parseRouterName } from '../../../src/core/proxy/names.ts'
import { findAuthServer, routesOf } from '../../../src/core/proxy/routes.ts'
import { traefikRoutesOf } from '../../../src/core/proxy/traefik-routes.ts'
import { ana, ben, containerWith, hostRecordsOf } from '../../support/site-routes.ts'

const open = containerWith(1, ['a.test:80'])
const rules = 'login=staff,allow=10.0.0.0/8,forward-auth=https://auth.test'
const guarded = containerWith(2, [`a.test:80,${rules}`], { isReady: false })
const expected = {
  logins: ['staff'],
  allowLists: [['10.0.0.0/8']],
  forwardAuths: ['https://auth.test'],
}

t.test(
  'a route has the access rules of every file, wherever the proxy learns of them first',
  async (t) => {
    t.has(routesOf(hostRecordsOf([open, guarded]), [open]), [expected])
    t.has(routesOf(hostRecordsOf([open]), [open, guarded]), [expected])
    const both = containerWith(3, ['*.a.test:80', `admin.a.test:80,${rules}`])
    t.has(routesOf(hostRecordsOf([both]).slice(0, 1), [both])[1], {
      host: 'admin.a.test',
      ...expected,
    })
  },
)

t.test("another project's container adds no route and no rule", async (t) => {
  const own = containerWith(1, ['a.test:80', '*.a.test:80'])
  const lines = [`a.test:80,${rules}`, 'a.test:80,path=/x', 'x.a.test:80']
  const hosts = hostRecordsOf([own])
  t.same(
    routesOf(hosts, [own, containerWith(2, lines, { project: 'blog' })]),
    routesOf(hosts, [own]),
  )
})

t.test('a redirect begins when no file serves the route any more', async (t) => {
  const hosts = hostRecordsOf([containerWith(2, ['a.test,redirect=https://b.test'])])
  t.equal(routesOf(hosts, [open])[0]?.redirect, undefined)
  t.equal(routesOf(hosts, [])[0]?.redirect?.url, 'https://b.test')
})

t.test("forward authentication reaches only the owner's own server", async (t) => {
  const all = [
    containerWith(1, ['a.test:80', '*.a.test:80', `b.test:80,${rules}`]),
    containerWith(2, ['a.test:81,path=/auth,strip-path=true', 'auth.test:81']),
    containerWith(3, ['blog.test:80'], { project: 'blog' }),
  ]
  const byHost = Map.groupBy(routesOf(hostRecordsOf(all), all), ({ host }) => host)
  const find = (url: string) =>
    findAuthServer(byHost, { owner: 'shop', host: 'a.test', path: '/admin' }, `https://${url}`)
  t.has(find('a.test/auth/?a=b'), { server: { port: 81 }, target: '/?a=b' })
  t.has(find('auth.test'), { server: { port: 81 }, target: '/' })
  for (const url of ['blog.test', 'localhost', 'a.test', 'a.test/authx', 'x.a.test', 'b.test'])
    t.equal(find(url), undefined, url)
})

t.test('no shorter path stands in for a removed authentication server', async (t) => {
  const site = containerWith(1, ['a.test:80', 'a.test:80,path=/app'])
  const asker = { owner: 'shop', host: 'admin.a.test', path: '/' }
  for (const path of ['/verify', '/app/verify']) {
    const find = (...all: (typeof site)[]) => {
      const byHost = Map.groupBy(routesOf(hostRecordsOf(all), all), ({ host }) => host)
      return findAuthServer(byHost, asker, `https://a.test${path}`)
    }
    const auth = containerWith(2, [`a.test:81,path=${path}`])
    t.has(find(site, auth), { server: { port: 81 }, target: path })
    t.equal(find(site), undefined)
  }
})

t.test('the open routes of a protected service take no user names and no tunnels', async (t) => {
  const all = [
    containerWith(1, [`a.test:80,${rules}`, 'open.test:80']),
    containerWith(2, ['other.test:80'], { service: 'shop-other@.service' }),
  ]
  const { routers, middlewares } = traefikRoutesOf(routesOf(hostRecordsOf(all), all), {})
  t.has(middlewares['anonymous'], { headers: { customRequestHeaders: { 'Remote-User': '' } } })
  t.has(routers['shop+open.test+%2F'], { middlewares: ['headers', 'anonymous', 'retry'] })
  t.match(routers['own_refuse+open.test'], { rule: 'Upgrade' })
  t.has(routers['shop+other.test+%2F'], { middlewares: ['headers', 'retry'] })
  t.notOk(routers['own_refuse+other.test'])
})

t.test('a login has only users with hashes of a bounded cost', async (t) => {
  t.same(parseUsers(`# staff\r\n${ana}\r\n\n${ben}\n`), [ana, ben])
  for (const text of ['', 'ana:secret', `${ana}\nother`, `{${ana}`, ana.replace('$05$', '$13$')])
    t.equal(parseUsers(text), undefined, text)
})

t.test('the requests of a load balancer count for their route', async (t) => {
  const route = { owner: 'shop', host: '*.a.test', path: '/api' }
  t.same(parseRouterName(`${forwardedRouterNameOf(route)}@file`), route)
})

t.test('the newest login replaces only those of the same service and route', async (t) => {
  const all = [
    containerWith(1, ['a.test:80,login=old', 'a.test:80,path=/x,login=old']),
    containerWith(2, ['a.test:80,login=new', 'a.test:80,path=/x']),
    containerWith(3, ['a.test:80,login=other'], { service: 'shop-api@.service' }),
  ]
  const newest = hostRecordsOf([all[1]!]).flatMap(routesIn)
  const hosts = hostRecordsOf(all).map((each) => withNewestLogins(each, newest))
  t.same(
    routesOf(hosts, all).map(({ logins }) => logins),
    [['new', 'other'], ['old']],
  )
})
