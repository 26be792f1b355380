/** The progress notifications and the limits of v3 watches, in simulated time. */
import t, { type Test } from 'tap'
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import { SeededRandom } from '../../../support/random.ts'
import { EtcdAccess } from '../../../../src/node/api/etcd/access.ts'
import { V3Node } from '../../../../src/node/api/etcd/v3/call.ts'
import { jsonCodec } from '../../../../src/node/api/etcd/v3/codecs.ts'
import { runStream } from '../../../../src/node/api/etcd/v3/dispatch.ts'
import { methods } from '../../../../src/node/api/etcd/v3/methods.ts'
import { SimulatedClock, SimulatedTime } from '../../../sim/ports/clock.ts'
import { makeNode } from '../fixture.ts'
import { base64, localClient } from './listening-node.ts'

const minuteMs = 60_000
const create = (fields = {}) => ({ create_request: { key: base64('a'), ...fields } })
const refusal = { watch_id: '-1', created: true, canceled: true, cancel_reason: /too many watches/ }
const accepted = { created: true, canceled: undefined }

async function start(t: Test) {
  const time = new SimulatedTime(new SeededRandom(1))
  const { store, context } = await makeNode({
    clock: new SimulatedClock(time, new SeededRandom(2)),
  })
  const node = new V3Node(context, new EtcdAccess(context))
  const method = methods.find(({ name }) => name === 'Watch/Watch')
  if (method?.kind !== 'stream') throw new Error('Watch is not a stream')
  /** Resolves when each request has its response. The returned `responses` also collects later responses. */
  const open = async (requests: readonly object[]) => {
    const closed = new AbortController()
    const close = (): void => closed.abort()
    t.teardown(close)
    const exchange = { node, client: localClient, codec: jsonCodec }
    const inputs = requests.map((each) => utf8(JSON.stringify(each)))
    const options = { signal: closed.signal, requiresLeader: false }
    const responses: Record<string, unknown>[] = []
    void (async () => {
      for await (const text of runStream(exchange, method, inputs, options))
        responses.push(JSON.parse(text))
    })()
    await time.runUntil(() => responses.length >= requests.length, minuteMs)
    await time.runFor(100)
    return { responses, close }
  }
  /** Returns the revision of the write. */
  const put = (key: string): string => {
    store.put({ kind: 'put', key, value: utf8('') })
    return String(store.store.revision)
  }
  return { time, node, open, put }
}

t.test(
  'only a watch with progress_notify gets the current revision every ten minutes',
  async (t) => {
    const { time, open, put } = await start(t)
    const { responses } = await open([
      create({ watch_id: 1 }),
      create({ watch_id: 2, progress_notify: true }),
    ])
    for (let round = 0; round < 2; round += 1) {
      responses.length = 0
      const revision = put('unwatched')
      await time.runFor(9.5 * minuteMs)
      t.same(responses, [])
      await time.runFor(0.6 * minuteMs)
      t.equal(responses.length, 1)
      t.match(responses[0], { watch_id: '2', header: { revision }, events: undefined })
    }
  },
)

t.test("a watch of a future revision reports the store's revision as its progress", async (t) => {
  const { time, open, put } = await start(t)
  const revision = put('a')
  const { responses } = await open([create({ progress_notify: true, start_revision: 1000 })])
  await time.runFor(11 * minuteMs)
  t.equal(responses.length, 2)
  t.hasStrict(responses[1], { header: { revision } })
})

t.test('a stream has at most 4,096 watches, and a cancellation frees capacity', async (t) => {
  const { open } = await start(t)
  const creations = Array.from({ length: 4097 }, () => create())
  const { responses } = await open([...creations, { cancel_request: { watch_id: 5 } }, create()])
  t.match(responses.slice(4095), [accepted, refusal, { watch_id: '5', canceled: true }, accepted])
  t.match((await open([create()])).responses, [accepted], 'another stream has its own limit')
})

t.test('a node has at most 16,384 watches, and a closed stream frees capacity', async (t) => {
  const { time, node, open } = await start(t)
  // Set the counter directly, because opening this many watches would take seconds.
  node.watches = 16_382
  const first = await open([create()])
  t.match((await open([create(), create()])).responses, [accepted, refusal])
  first.close()
  await time.runFor(100)
  t.match((await open([create(), create()])).responses, [accepted, refusal])
})
