import t from 'tap'
import { crossOriginError } from '../../../src/platform/http/cross-origin.ts'

t.test('only same-origin pages and non-browser clients may send write requests', async (t) => {
  const isRefused = (headers: object, method = 'POST'): boolean =>
    crossOriginError(method, { host: 'n1:7381', ...headers }) !== undefined
  t.notOk(isRefused({}), 'curl')
  t.notOk(isRefused({ 'sec-fetch-site': 'same-origin', origin: 'https://proxy' }), 'behind a proxy')
  t.ok(isRefused({ 'sec-fetch-site': 'cross-site' }))
  t.ok(isRefused({ 'sec-fetch-site': 'same-site' }), 'a container on another port of the machine')
  t.notOk(isRefused({ 'sec-fetch-site': 'cross-site' }, 'GET'), 'a link')
  t.comment('an old browser sends only its origin')
  t.notOk(isRefused({ origin: 'https://n1:7381' }))
  t.ok(isRefused({ origin: 'https://n1:8443' }))
  t.ok(isRefused({ origin: 'null' }))
})
