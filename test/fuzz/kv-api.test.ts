/**
 * Sends random valid and invalid requests to `/v1/kv`. Each must succeed or be refused with an
 * error code other than JGD_INTERNAL, and none may change a system key.
 */
import { ok } from 'node:assert'
import t from 'tap'
import { errorCodes } from '../../src/base/errors.ts'
import { machine, ids, makeNode, type Node } from '../node/api/fixture.ts'
import { anyCodePoint, fc } from '../support/fast-check.ts'

const key = fc.oneof(
  fc.constantFrom(
    'a',
    'a/b',
    '',
    '\0',
    '/jangada',
    '/jangada/',
    '/jangada0',
    '/jangada/x',
    '/',
    '~',
  ),
  fc.constantFrom('\ud800', '\udfff', '\u{10ffff}', '\uffff', 'k'.repeat(4096), 'k'.repeat(4097)),
  fc.constantFrom('\\xff', '/jangada\\xff', '\\x2fjangada/x', '/jangada/\\x00'),
  fc.string({ unit: anyCodePoint, maxLength: 6 }),
)
const value = fc.oneof(fc.constantFrom('', 'x', '/wD+', '='), fc.string({ unit: anyCodePoint }))
const encoding = fc.constantFrom(undefined, 'utf8', 'base64', 'hex')
const number = fc.constantFrom(undefined, 0, 1, 3, -1, 1.5, 1e15, Number.MAX_SAFE_INTEGER, 2 ** 60)
const toText = (input: number | undefined): string | undefined => input?.toString()
const optional = <T>(arbitrary: fc.Arbitrary<T>) => fc.option(arbitrary, { nil: undefined })
const lease = fc.constantFrom(undefined, undefined, 'none', '', 'l'.repeat(65))

/** Ways to select keys. The last one also generates invalid combinations. */
const keySelector = fc.oneof(
  fc.record({ key }),
  fc.record({ prefix: key }),
  fc.record({ from: key, end: optional(key) }),
  fc.record({ key: optional(key), prefix: optional(key), from: optional(key), end: optional(key) }),
)
const operation = fc.oneof(
  fc.tuple(keySelector, value).map(([at, written]) => ({ op: 'put', ...at, value: written })),
  keySelector.map((at) => ({ op: 'delete', ...at })),
  keySelector.map((at) => ({ op: 'get', ...at })),
  fc.record({
    op: fc.constantFrom('put', 'delete', 'get', 'drop'),
    key: optional(key),
    value: optional(value),
    encoding,
    lease,
    limit: number,
    revision: number,
    keysOnly: fc.constantFrom(undefined, true),
  }),
)
const compare = fc.record(
  {
    key,
    target: fc.constantFrom('value', 'version', 'modRevision', 'colour'),
    is: fc.constantFrom('=', '!=', '<', '>', undefined),
    to: fc.oneof(value, number, fc.constant(null)),
    encoding,
  },
  { requiredKeys: ['key', 'target', 'to'] },
)
const body = fc.oneof(
  fc.record({ value }),
  fc.record({ value, encoding, lease }),
  fc.record({ key, expected: fc.oneof(value, fc.constant(null)), value, encoding }),
  fc.record({ key, modRevision: number, value: fc.constant(null) }),
  fc.record({
    compare: fc.array(compare, { maxLength: 2 }),
    then: fc.array(operation, { maxLength: 3 }),
    else: fc.array(operation, { maxLength: 3 }),
  }),
  fc.record({ ttlMs: number }),
  fc.record({ quotaBytes: fc.constantFrom(1, -1, 2 ** 60, '1') }),
  fc.record({ revision: number }),
  fc.record({
    then: fc.tuple(fc.record({ op: fc.constant('get'), key, revision: number, limit: number })),
  }),
  fc.json().map((json): unknown => JSON.parse(json)),
  fc.constant(undefined),
)
const request = fc.record({
  method: fc.constantFrom('GET', 'PUT', 'POST', 'DELETE'),
  path: fc.constantFrom(
    '',
    '',
    '',
    '/cas',
    '/txn',
    '/txn',
    '/leases',
    '/leases/x/keepalive',
    '/leases/%00',
    '/quota',
    '/compact',
    '/nothing',
  ),
  query: fc
    .tuple(
      keySelector,
      fc.oneof(
        fc.constant({}),
        fc.record({
          after: optional(key),
          limit: number.map(toText),
          revision: number.map(toText),
          encoding,
          consistency: fc.constantFrom(undefined, 'local', 'eventual'),
          keysOnly: fc.constantFrom(undefined, '', 'no'),
        }),
      ),
    )
    .map(([at, more]): Record<string, string | undefined> => ({ ...at, ...more })),
  body,
})

/** Round-trips a value through JSON, as a real request would. This drops undefined fields. */
const toJson = (input: unknown): unknown =>
  input === undefined ? undefined : JSON.parse(JSON.stringify(input))

/** All system keys with their revisions. */
async function systemKeys({ store }: Node): Promise<string[]> {
  const { items } = await store.range({ key: '/jangada/', rangeEnd: '/jangada0' }, 'local')
  return items.map((item) => `${item.key} ${item.modRevision}`)
}

t.test('every request succeeds or is refused with an error code', async (t) => {
  const node = await makeNode()
  node.store.put(machine(ids.n1, 'n1'))
  const before = await systemKeys(node)
  const codeCounts = new Map<string, number>()
  await fc.assert(
    fc.property(request, async ({ method, path, query, body: requestBody }) => {
      const parameters = Object.entries(query).filter((entry): entry is [string, string] => {
        return entry[1] !== undefined
      })
      const url = `/v1/kv${path}?${new URLSearchParams(parameters).toString()}`
      const response = await node.ask(method, url, toJson(requestBody))
      const code: string = response.value?.error?.code ?? 'done'
      codeCounts.set(code, (codeCounts.get(code) ?? 0) + 1)
      if (code !== 'done') {
        ok(code in errorCodes && code !== 'JGD_INTERNAL', JSON.stringify(response.value))
      }
    }),
    { numRuns: 3000 },
  )
  t.same(await systemKeys(node), before, 'no system key has changed')
  for (const code of ['done', 'JGD_BAD_REQUEST', 'JGD_KEY_RESERVED', 'JGD_LEASE_UNKNOWN']) {
    t.ok((codeCounts.get(code) ?? 0) > 10, `${code}: ${codeCounts.get(code)}`)
  }
})
