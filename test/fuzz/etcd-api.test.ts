/**
 * Sends random and damaged input to etcd's v3 API. No request may fail with an internal error, change a system key,
 * or reveal one.
 */
import t from 'tap'
import { compareBytes, concat, toBase64, toLatin1, utf8 } from '../../src/base/encoding/bytes.ts'
import { grpcCodes, GrpcError, grpcFrame, GrpcFrameReader } from '../../src/base/protocols/grpc.ts'
import { createEtcdApi } from '../../src/node/api/etcd/etcd.ts'
import { binaryCodec, jsonCodec } from '../../src/node/api/etcd/v3/codecs.ts'
import { covers, keyOf, selectionOf } from '../../src/node/api/etcd/v3/keys.ts'
import { methods } from '../../src/node/api/etcd/v3/methods.ts'
import { localClient } from '../node/api/etcd/listening-node.ts'
import { makeNode } from '../node/api/fixture.ts'
import { fc } from '../support/fast-check.ts'

const knownKeys = [
  '',
  '\0',
  'a',
  'b',
  '/',
  '/jangada/',
  '/jangada/settings/cluster',
  '/jangada0',
  '~',
]
const key = fc
  .oneof(
    { weight: 6, arbitrary: fc.constantFrom(...knownKeys).map(utf8) },
    fc.constantFrom('\u{10ffff}', 'k'.repeat(4096), `${'k'.repeat(4096)}😀`).map(utf8),
    fc.uint8Array({ maxLength: 4 }),
  )
  .map(toBase64)
const number = fc.constantFrom(0, 0, 1, 2, -1, '9223372036854775807', '-9223372036854775808')
const choice = fc.integer({ min: 0, max: 5 })
const someFieldsOf = (fields: Record<string, fc.Arbitrary<unknown>>) =>
  fc.record(fields, { requiredKeys: 'key' in fields ? ['key'] : [] })
const flag = fc.boolean()
const range = someFieldsOf({
  key,
  range_end: key,
  limit: number,
  revision: number,
  min_mod_revision: number,
  sort_order: choice,
  sort_target: choice,
  keys_only: flag,
  serializable: flag,
})
const put = someFieldsOf({ key, value: key, lease: number, prev_kv: flag, ignore_value: flag })
const deletion = someFieldsOf({ key, range_end: key, prev_kv: flag })
const operations = fc.array(
  someFieldsOf({ request_range: range, request_put: put, request_delete_range: deletion }),
  { maxLength: 3 },
)
const compare = someFieldsOf({ key, result: choice, target: choice, version: number, value: key })
const lease = someFieldsOf({ ID: number, TTL: number, keys: flag })
const watch = someFieldsOf({
  key,
  range_end: key,
  start_revision: number,
  filters: fc.array(choice),
})
const requests: Readonly<Record<string, fc.Arbitrary<unknown>>> = {
  'KV/Range': range,
  'KV/Put': put,
  'KV/DeleteRange': deletion,
  'KV/Txn': someFieldsOf({
    compare: fc.array(compare, { maxLength: 2 }),
    success: operations,
    failure: operations,
  }),
  'KV/Compact': someFieldsOf({ revision: number }),
  'Watch/Watch': fc.record({ create_request: watch }),
}
const validCall = fc
  .constantFrom(...methods, ...methods.filter(({ name }) => name in requests))
  .chain((method) => fc.tuple(fc.constant(method), requests[method.name] ?? lease))
/** Overwrites some bytes. Most inputs stay intact, so that they get past the decoder. */
const damage = fc.oneof(
  fc.constant([]),
  fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 3 }),
)

function damaged(bytes: Uint8Array, changes: readonly (readonly [number, number])[]): Uint8Array {
  const copy = bytes.slice()
  for (const [at, byte] of changes) copy[at % copy.length] = byte
  return copy
}

/** A watch never ends by itself, so the client disconnects soon. */
function disconnectingSoon(): AbortSignal {
  const closed = new AbortController()
  setTimeout(() => closed.abort(), 2)
  return closed.signal
}

async function drain<T>(items: AsyncIterable<T>): Promise<T[]> {
  const collected: T[] = []
  for await (const item of items) collected.push(item)
  return collected
}

t.test('requests succeed or are refused, and never touch system keys', async (t) => {
  const { store, context } = await makeNode()
  const etcd = createEtcdApi(context)
  const systemKeys = () => store.store.range({ key: '/jangada/', rangeEnd: '/jangada0' })
  const itemsOf = (response: ReturnType<typeof systemKeys>) =>
    response.kind === 'range' && response.result.items
  const before = itemsOf(systemKeys())
  const viaGrpc = async (name: string, message: Uint8Array): Promise<string> => {
    const call = { path: `/etcdserverpb.${name}`, client: localClient, requiresLeader: false }
    if (!etcd.isStream(call.path)) return toLatin1(await etcd.unary(call, message))
    const messages = ReadableStream.from([message])
    return toLatin1(concat(await drain(etcd.stream(call, messages, disconnectingSoon()))))
  }
  const viaGateway = async (path: string, body: Uint8Array): Promise<string> => {
    const sent = { method: 'POST', path: `/v3/${path}`, query: '', contentType: '', body }
    const response = await etcd.http({ ...sent, client: localClient, signal: disconnectingSoon() })
    return typeof response.body === 'string' ? response.body : (await drain(response.body)).join('')
  }
  const property = fc.property(validCall, damage, async ([method, request], changes) => {
    const json = utf8(JSON.stringify(request))
    const descriptor = method.request.descriptor()
    const binary = binaryCodec.encode(
      descriptor,
      jsonCodec.decode(descriptor, json) as Record<string, unknown>,
    )
    const grpcResponse = await viaGrpc(method.name, damaged(binary, changes)).catch(
      (error: unknown) => {
        if (error instanceof GrpcError && error.code !== grpcCodes.internal) return ''
        throw error
      },
    )
    const gatewayResponse = await viaGateway(method.paths[0], damaged(json, changes))
    // No request contains the prefix `/jangada/adm`, so a response with this prefix has leaked a system key. `L2ph…`
    // is the prefix in base64.
    const revealsSystem = /\/jangada\/adm|"L2phbmdhZGEvYWRt/.test(grpcResponse + gatewayResponse)
    return !revealsSystem && !gatewayResponse.includes('code":13')
  })
  await fc.assert(property, { numRuns: 1000 })
  t.same(itemsOf(systemKeys()), before)
})

t.test('a range selects the same keys as a comparison of bytes', async (t) => {
  const bytes = fc
    .array(fc.constantFrom(0, 1, 0x7f, 0x80, 0xc3, 0xef, 0xf0, 0xff), {
      minLength: 1,
      maxLength: 3,
    })
    .map((list) => Uint8Array.from(list))
  const property = fc.property(bytes, bytes, bytes, (candidate, from, rangeEnd) => {
    const isBeforeEnd = rangeEnd.join() === '0' || compareBytes(candidate, rangeEnd) < 0
    const isWithin = compareBytes(candidate, from) >= 0 && isBeforeEnd
    return covers(selectionOf({ key: from, rangeEnd }), keyOf(candidate)) === isWithin
  })
  await fc.assert(property, { numRuns: 5000 })
  t.pass()
})

t.test('gRPC frames may be split anywhere, and invalid bytes are refused', async (t) => {
  const messages = fc.array(fc.uint8Array({ maxLength: 300 }))
  const isReadBack = fc.property(messages, fc.integer({ min: 1, max: 400 }), (sent, chunkBytes) => {
    const bytes = concat(sent.map(grpcFrame))
    const reader = new GrpcFrameReader(300)
    const read: Uint8Array[] = []
    for (let at = 0; at < bytes.length; at += chunkBytes) {
      read.push(...reader.read(bytes.subarray(at, at + chunkBytes)))
    }
    return (
      reader.bufferedBytes === 0 && read.map(toLatin1).join('|') === sent.map(toLatin1).join('|')
    )
  })
  await fc.assert(isReadBack)
  const staysBounded = fc.property(fc.array(fc.uint8Array({ max: 1 })), (chunks) => {
    const reader = new GrpcFrameReader(16)
    try {
      for (const chunk of chunks) reader.read(chunk)
      return reader.bufferedBytes < 16 + 5
    } catch (error) {
      return error instanceof GrpcError
    }
  })
  await fc.assert(staysBounded)
  t.pass()
})
