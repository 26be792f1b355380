import t from 'tap'
import { entriesOf, lineOfEntry, planRotation } from '../../../src/core/proxy/access-log.ts'
import { proxyUnitFile } from '../../../src/core/proxy/traefik.ts'
import { proxySettingsOf } from '../../../src/core/records/settings.ts'
import { entry } from '../../support/access-log.ts'

const textOf = (path: string, changes = {}) =>
  lineOfEntry(entry('shop', 'a.test', path, changes))?.text

t.test('a line names the container, and has no query string', async (t) => {
  t.same(lineOfEntry(entry('shop', 'a.test', '/cart?key=secret')), {
    timeUs: Date.UTC(2026, 4, 1, 12, 0, 3) * 1000 + 189_568,
    serial: 371,
    stream: 'stdout',
    text: '192.0.2.7 GET a.test/cart 200 7ms shop-web-1 3f2a9c1b7d4e',
  })
  t.match(textOf('/', { ServiceURL: undefined, DownstreamStatus: 503 }), / 503 7ms - -$/)
})

t.test('a client controls neither columns nor terminals', async (t) => {
  t.match(textOf('/a b\n\u001b\u009b\ud800'), ' a.test/a%20b%0A%1B%C2%9B%EF%BF%BD 200 ')
  t.match(textOf('/', { ClientHost: '192.0.2.1, 192.0.2.2' }), /^192.0.2.1,192.0.2.2 GET/)
  t.match(textOf(`/${'x'.repeat(5000)}`), /\/x{993}… 200/)
})

t.test('a damaged entry is left out', async (t) => {
  for (const json of ['', 'null', '{}', entry('shop', 'a.test', '/').slice(0, -5)])
    t.equal(lineOfEntry(json), undefined)
})

t.test('only the router decides whose request it is', async (t) => {
  const all = [
    entry('shop', 'a.test', '/'),
    entry('shop-admin', 'a.test', '/'),
    entry('shop', '*.a.test', '/', { RequestHost: 'b.a.test' }),
    entry('blog', 'b.test', '/?"RouterName":"shop+a.test+%2F"'),
    entry('shop', 'a.test', '/', { RouterName: undefined }),
  ]
  const found = (id: Parameters<typeof entriesOf>[1]) =>
    entriesOf(all.join(''), id).map((each) => all.indexOf(`${each}\n`))
  t.same(found({ host: 'a.test', owner: 'shop' }), [0])
  t.same(found({ host: 'a.test' }), [0, 1])
  t.same(found({ host: '*.a.test' }), [2])
})

t.test('rotation keeps 24 MiB beside the newest file', async (t) => {
  const plan = (...sizes: number[]) =>
    planRotation(sizes.map((size, at) => ({ number: at + 1, bytes: size * 2 ** 20 })))
  t.same(plan(), { current: 1, expired: [] })
  t.same(plan(8, 8, 8, 3), { current: 4, expired: [] })
  t.same(plan(8, 8, 8, 4), { current: 5, expired: [1] })
  t.same(plan(0, 0, 0, 0, 0, 0, 0, 0), { current: 8, expired: [1] })
})

t.test('a Traefik that knows the option does not even write query strings', async (t) => {
  const settings = proxySettingsOf(undefined)
  t.match(proxyUnitFile(settings), 'queryparameters.defaultmode=drop')
  t.notMatch(proxyUnitFile({ ...settings, image: 'traefik:v3.7.1' }), 'queryparameters')
})
