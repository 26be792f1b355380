/**
 * A token was checked only when a request began, and against a copy of the store that could be old. So a
 * watch or a terminal stayed open after its token had been revoked, and a lagging node still accepted the
 * revoked token.
 */
import t from 'tap'
import { encodeExecJson } from '../../../src/base/protocols/exec-frames.ts'
import { tokens } from '../../../src/core/records/keyspace.ts'
import { formatBearer, parseToken } from '../../../src/core/trust/token-text.ts'
import { createToken, deleteToken } from '../../../src/node/enrol/tokens.ts'
import { upToDateMs } from '../../../src/node/replica/store/freshness-check.ts'
import type { StoreAccess } from '../../../src/node/replica/store-access.ts'
import { openHttpClient } from '../../../src/platform/http/client.ts'
import { openListener } from '../../../src/platform/http/server.ts'
import type { ClientRequest } from '../../../src/ports/network/http-client.ts'
import {
  clock,
  ids,
  machine,
  makeNode,
  type Node,
  placement,
  silentLog,
  unitFile,
} from '../../node/api/fixture.ts'

const newToken = ({ context, init }: Pick<Node, 'context' | 'init'>) =>
  createToken(context, init.files.caCertificatePem, {
    scope: 'deploy',
    roleCeiling: 'worker',
    uses: 1,
    lifetimeMs: 60_000,
  })

t.test('a watch and a terminal end when their token is revoked', async (t) => {
  const node = await makeNode({
    // A terminal that echoes what the user types.
    async *unitExec(_place, _command, input) {
      yield { kind: 'stdout', bytes: new Uint8Array(1) }
      for await (const item of input) if (item.kind === 'bytes') yield { ...item, kind: 'stdout' }
    },
  })
  node.store.put(machine(ids.n1, 'n1'), placement('web.service', ids.n1))
  await node.ask('PUT', '/v1/units/web.service', { file: unitFile() })
  const address = { kind: 'tls', host: '127.0.0.1', port: 0, identity: node.init.files } as const
  const listener = await openListener(node.api, address, silentLog)
  t.teardown(() => listener.close())
  const { text, record } = await newToken(node)
  const token = parseToken(text)!
  const client = openHttpClient({
    kind: 'tls',
    host: '127.0.0.1',
    port: listener.port ?? 0,
    pin: token.pin,
    bearer: formatBearer(token),
  })
  const stop = Promise.withResolvers<void>()
  t.teardown(() => stop.resolve())
  async function* typing(): AsyncGenerator<Uint8Array> {
    yield* encodeExecJson('open', { command: ['sh'] })
    await stop.promise
  }
  const requests: ClientRequest[] = [
    { method: 'GET', path: '/v1/kv/watch?prefix=a' },
    {
      method: 'POST',
      path: '/v1/units/web.service/exec',
      body: { kind: 'stream', chunks: typing() },
    },
  ]
  const responses = await Promise.all(requests.map((request) => client.request(request)))
  const ends = responses.map(async ({ status, chunks }) => {
    for await (const _ of chunks);
    return `${status}, and no error`
  })
  const errors = Promise.all(ends.map((end) => end.catch(({ code }: { code: string }) => code)))
  await deleteToken(node.context, record.id)
  t.same(await errors, ['JGD_UNREACHABLE', 'JGD_UNREACHABLE'])
  const responseAfterwards = await client.request({ method: 'GET', path: '/v1/units' })
  t.equal(responseAfterwards.status, 401)
  for await (const _ of responseAfterwards.chunks);
})

t.test('a lagging node refreshes its copy of the store before it accepts a token', async (t) => {
  const { store } = await makeNode()
  let isBehind = false
  let laterMs = 0
  /** The stale results that the local copy returns while it is behind. */
  const oldResponses = new Map<string, Awaited<ReturnType<StoreAccess['range']>>>()
  const range: StoreAccess['range'] = async (request, consistency) => {
    if (consistency === 'linearizable') isBehind = false
    const old = isBehind ? oldResponses.get(request.key) : undefined
    return old ?? store.range(request, consistency)
  }
  const node = await makeNode({
    store: Object.assign(Object.create(store) as typeof store, { range }),
    clock: { ...clock, monotonicMs: () => clock.monotonicMs() + laterMs },
  })
  const { text: bearer, record } = await newToken(node)
  const ask = () => node.ask('GET', '/v1/kv?prefix=a', undefined, { listener: 'tls', bearer })
  t.equal((await ask()).status, 200)
  const key = tokens.key(record.id)
  oldResponses.set(key, await store.range({ key }, 'local'))
  await deleteToken(node.context, record.id)
  isBehind = true
  laterMs += upToDateMs
  t.match((await ask()).value.error, { code: 'JGD_TOKEN_INVALID' })
})
