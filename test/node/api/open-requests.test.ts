/** A streaming response ends when its client loses access. */
import t from 'tap'
import { fromUtf8, utf8 } from '../../../src/base/encoding/bytes.ts'
import { encodeExecJson } from '../../../src/base/protocols/exec-frames.ts'
import { tokens } from '../../../src/core/records/keyspace.ts'
import type { ApiClient } from '../../../src/node/api/route.ts'
import { createToken, deleteToken } from '../../../src/node/enrol/tokens.ts'
import { callApi } from '../../support/call-api.ts'
import { fixedLogs, linesOf } from '../../support/fixed-logs.ts'
import { ids, machine, makeNode, type Node, placement, unitFile } from './fixture.ts'

/** Output that never ends, like that of `jangada logs --follow`. */
async function* untilStopped(signal: AbortSignal): AsyncGenerator<Uint8Array> {
  yield utf8('started\n')
  await new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve()))
}

async function startNode(): Promise<Node> {
  const node = await makeNode({
    logs: fixedLogs({
      async *follow(signal) {
        for await (const bytes of untilStopped(signal)) yield linesOf([fromUtf8(bytes)])
      },
    }),
    async *unitExec(_place, _command, _input, signal) {
      for await (const bytes of untilStopped(signal)) yield { kind: 'stdout', bytes }
    },
  })
  node.store.put(machine(ids.n1, 'n1'), placement('web.service', ids.n1))
  await node.ask('PUT', '/v1/units/web.service', { file: unitFile() })
  return node
}

async function newToken({ context, init }: Node, lifetimeMs = 60_000) {
  const request = { scope: 'deploy', roleCeiling: 'worker', uses: 1, lifetimeMs } as const
  return createToken(context, init.files.caCertificatePem, request)
}

interface Followed {
  /** The code of the error that ends the response. */
  readonly end: Promise<string>
}

/** Sends the request, and reads the first chunk of the response. */
async function follow({ api }: Node, url: string, client: Partial<ApiClient>): Promise<Followed> {
  async function* input(): AsyncGenerator<Uint8Array> {
    yield* encodeExecJson('open', { command: ['sh'] })
    await new Promise(() => undefined)
  }
  const isExec = url.endsWith('/exec')
  const response = await callApi(api, {
    method: isExec ? 'POST' : 'GET',
    url,
    ...(isExec && { body: input() }),
    client: { listener: 'tls', ...client },
  })
  const chunks = response.chunks?.[Symbol.asyncIterator]()
  if (chunks === undefined) throw new Error(`${url}: ${JSON.stringify(response.value)}`)
  await chunks.next()
  const readToEnd = async (): Promise<string> => {
    try {
      while ((await chunks.next()).done !== true);
      return 'it ended without an error'
    } catch (error) {
      return (error as { code: string }).code
    }
  }
  return { end: readToEnd() }
}

const streamingPaths = [
  '/v1/kv/watch?prefix=a',
  '/v1/logs?unit=web.service&follow',
  '/v1/units/web.service/exec',
]

t.test('revoking a token ends its streams, but not the streams of other tokens', async (t) => {
  const node = await startNode()
  const revoked = await newToken(node)
  const other = await newToken(node)
  const opened = await Promise.all(
    streamingPaths.map((url) => follow(node, url, { bearer: revoked.text })),
  )
  const stop = new AbortController()
  const client = { bearer: other.text, disconnectSignal: stop.signal }
  const { end: continued } = await follow(node, '/v1/logs?unit=web.service&follow', client)
  await deleteToken(node.context, revoked.record.id)
  for (const { end } of opened) t.equal(await end, 'JGD_TOKEN_INVALID')
  t.equal(await Promise.race([continued, Promise.resolve('it continues')]), 'it continues')
  stop.abort()
  t.equal(await continued, 'it ended without an error')
})

t.test('streams end when their token expires', async (t) => {
  const node = await startNode()
  const { text: bearer, record } = await newToken(node)
  const { end } = await follow(node, '/v1/kv/watch?prefix=a', { bearer })
  node.store.put(tokens.put({ ...record, expiresMs: 1 }, record.id))
  t.equal(await end, 'JGD_TOKEN_EXPIRED')
})

t.test('a request does nothing if its token is revoked before the body is complete', async (t) => {
  const node = await startNode()
  const request = { scope: 'admin', roleCeiling: 'worker', uses: 1, lifetimeMs: 60_000 } as const
  const caCertificatePem = node.init.files.caCertificatePem
  const { text: bearer, record } = await createToken(node.context, caCertificatePem, request)
  const tokensBefore = (await node.ask('GET', '/v1/tokens')).value.tokens.length
  // The server reads the body only after it has accepted the token, so this revocation comes after that check.
  async function* slowBody(): AsyncGenerator<Uint8Array> {
    yield utf8('{"role":"admin"')
    await deleteToken(node.context, record.id)
    yield utf8('}')
  }
  const refused = await node.ask('POST', '/v1/tokens', undefined, {
    listener: 'tls',
    bearer,
    upload: slowBody(),
    headers: { 'content-type': 'application/json', 'transfer-encoding': 'chunked' },
  })
  t.equal(refused.value.error?.code, 'JGD_TOKEN_INVALID')
  t.equal((await node.ask('GET', '/v1/tokens')).value.tokens.length, tokensBefore - 1)
})

t.test('streams end when the permissions of their client change', async (t) => {
  const node = await startNode()
  const { text: bearer, record } = await newToken(node)
  const { end } = await follow(node, '/v1/logs?unit=web.service&follow', { bearer })
  node.store.put(tokens.put({ ...record, units: ['web*'] }, record.id))
  t.equal(await end, 'JGD_FORBIDDEN')
})
