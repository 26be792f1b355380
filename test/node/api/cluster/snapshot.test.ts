/** `GET /v1/snapshot`: the whole state of the cluster, for admins. */
import t from 'tap'
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import { JangadaError } from '../../../../src/base/errors.ts'
import type { ApiContext } from '../../../../src/node/api/context.ts'
import { type ApiCall, callApi } from '../../../support/call-api.ts'
import { makeNode } from '../fixture.ts'

async function respondWith(
  saveSnapshot: ApiContext['saveSnapshot'],
  client: ApiCall['client'] = {},
) {
  const { api } = await makeNode(saveSnapshot === undefined ? {} : { saveSnapshot })
  return callApi(api, { method: 'GET', url: '/v1/snapshot', client })
}

t.test('a snapshot is streamed as it is made, and ends when the client disconnects', async (t) => {
  let isClosed = false
  const { status, chunks = [] } = await respondWith(async function* () {
    try {
      yield utf8('a')
      yield utf8('b')
      yield utf8('c')
    } finally {
      isClosed = true
    }
  })
  t.equal(status, 200)
  const received: unknown[] = []
  for await (const chunk of chunks) {
    received.push(chunk)
    if (received.length === 2) break
  }
  t.same(received, [utf8('a'), utf8('b')])
  t.ok(isClosed, 'the source of the snapshot is closed')
})

t.test('an error before the first byte is returned with its error code', async (t) => {
  const refused = await respondWith(async function* () {
    yield await Promise.reject(new JangadaError('JGD_NO_QUORUM', 'there is no leader'))
  })
  t.match(refused, { status: 503, value: { error: { code: 'JGD_NO_QUORUM' } } })
  const none = await respondWith(undefined)
  t.match(none, { status: 404, value: { error: { code: 'JGD_NOT_FOUND' } } })
})

t.test('a snapshot needs an admin token', async (t) => {
  let saves = 0
  const save = async function* () {
    saves += 1
    yield utf8('a')
  }
  const withoutToken = await respondWith(save, { listener: 'tls' })
  t.match(withoutToken, { status: 401, value: { error: { code: 'JGD_UNAUTHENTICATED' } } })
  t.equal(
    (await respondWith(save, { listener: 'plain' })).status,
    404,
    'the plain listener does not serve snapshots',
  )
  t.equal(saves, 0)
})
