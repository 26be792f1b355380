/** Sending a change to many watchers must not block the node. */
import t from 'tap'
import type { Test } from 'tap'
import { fromUtf8 } from '../../../../src/base/encoding/bytes.ts'
import type { Clock } from '../../../../src/ports/clock.ts'
import { callApi } from '../../../support/call-api.ts'
import { makeNode } from '../fixture.ts'
import { slowClock } from '../slow-clock.ts'

async function openWatch(
  t: Test,
  node: Awaited<ReturnType<typeof makeNode>>,
  keys: Readonly<Record<string, string>> = { key: 'big' },
): Promise<AsyncIterator<Uint8Array | string>> {
  const disconnect = new AbortController()
  t.teardown(() => disconnect.abort())
  const url = `/v1/kv/watch?${new URLSearchParams(keys).toString()}`
  const response = await callApi(node.api, {
    method: 'GET',
    url,
    client: { disconnectSignal: disconnect.signal },
  })
  if (response.chunks === undefined) throw new Error('a watch is a stream')
  const chunks = response.chunks[Symbol.asyncIterator]()
  await chunks.next()
  return chunks
}

t.test('a large value for 200 watchers is sent over many turns of the event loop', async (t) => {
  const clock: Clock & { loopReleases: number } = slowClock(0)
  const node = await makeNode({ clock })
  const watches = await Promise.all(Array.from({ length: 200 }, () => openWatch(t, node)))
  const value = 'x'.repeat(200_000)
  const received = Promise.all(watches.map((watch) => watch.next()))
  const before = clock.loopReleases
  await node.ask('PUT', '/v1/kv?key=big', { value })
  const texts = (await received).map((chunk) => fromUtf8(chunk.value as Uint8Array))
  t.match(texts[0], /^event: change\nid: \d+\ndata: \{"revision":\d+,"events":\[\{"kind":"put"/)
  t.ok(texts[0]?.includes(value))
  t.ok(
    texts.every((text) => text === texts[0]),
    'every watcher gets the same text',
  )
  const turns = clock.loopReleases - before
  t.ok(turns >= 30, `40 MB went out in ${turns} turns`)
})

t.test(
  'a large transaction for watchers of different keys is encoded over many turns of the loop',
  async (t) => {
    const node = await makeNode()
    const key = (number: number): string => `t/${String(number).padStart(3, '0')}`
    const numbers = Array.from({ length: 100 }, (_, number) => number)
    const watches = await Promise.all(
      numbers.map((from) => openWatch(t, node, { from: key(from), end: 't/9' })),
    )
    const then = numbers.map((number) => ({ op: 'put', key: key(number), value: 'x'.repeat(9000) }))
    const received = Promise.all(watches.map((watch) => watch.next()))
    const encoded = t.capture(JSON, 'stringify', JSON.stringify)
    let charactersMax = 0
    let turn = setImmediate(function count() {
      const texts = encoded().map((call) => ('returned' in call ? call.returned : ''))
      charactersMax = Math.max(charactersMax, texts.join('').length)
      turn = setImmediate(count)
    })
    await node.ask('POST', '/v1/kv/txn', { then })
    const chunks = await received
    clearImmediate(turn)
    t.ok(charactersMax < 2_000_000, `${charactersMax} characters in one turn`)
    const counts = chunks.map(
      (chunk) => fromUtf8(chunk.value as Uint8Array).match(/"kind":"put"/g)?.length,
    )
    t.same(
      counts,
      numbers.map((from) => 100 - from),
      'each watcher gets its own keys',
    )
  },
)
