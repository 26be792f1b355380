import t from 'tap'
import { revision, term } from '../../../src/base/ids.ts'
import {
  commandFormat,
  commandKinds,
  decodeCommand,
  encodeCommand,
} from '../../../src/core/store/command-codec.ts'
import { Store } from '../../../src/core/store/store.ts'
import { type Command, maxValueBytes } from '../../../src/core/store/types.ts'
import { index } from '../../../src/base/ids.ts'
import { fc } from '../../support/fast-check.ts'

t.test('the codec has these kinds of commands and no others', async (t) => {
  t.same(commandKinds, { transaction: 1, leaseGrant: 2, leaseRevoke: 3, compact: 4 })
  for (let kind = 0; kind < 256; kind += 1) {
    const decoded = decodeCommand(Uint8Array.of(commandFormat, kind))
    if (kind > 4 || kind === 0)
      t.same(decoded, { kind: 'malformed', reason: `the command has the unknown kind ${kind}` })
    else t.match(decoded, { kind: 'malformed', reason: 'the bytes end too early' })
  }
})

const key = fc
  .string({ minLength: 1, maxLength: 40, unit: 'grapheme' })
  .filter((text) => text.isWellFormed())
const bytes = fc.uint8Array({ maxLength: 300 })
const natural = fc.maxSafeNat()
const lease = fc.string({
  minLength: 1,
  maxLength: 24,
  unit: fc.constantFrom('0', '7', 'a', 'f'),
})
const optional = { requiredKeys: ['key'] as ['key'] }
const range = fc.record(
  {
    key,
    rangeEnd: key,
    limit: natural,
    revision: natural.map(revision),
    keysOnly: fc.constant(true),
  },
  optional,
)
const operation = fc.oneof(
  fc.record(
    { kind: fc.constant('put' as const), key, value: bytes, lease },
    { requiredKeys: ['kind', 'key', 'value'] },
  ),
  fc.record(
    { kind: fc.constant('delete' as const), key, rangeEnd: key },
    { requiredKeys: ['kind', 'key'] },
  ),
  fc.record({ kind: fc.constant('range' as const), range }),
)
const compare = fc.oneof(
  fc.record({
    target: fc.constantFrom('version' as const, 'createRevision' as const, 'modRevision' as const),
    key,
    is: fc.constantFrom('=' as const, '!=' as const, '<' as const, '>' as const),
    to: natural,
  }),
  fc.record({
    target: fc.constant('value' as const),
    key,
    is: fc.constantFrom('=' as const, '!=' as const),
    to: bytes,
  }),
)
const command: fc.Arbitrary<Command> = fc.oneof(
  fc.record({
    kind: fc.constant('transaction' as const),
    transaction: fc.record(
      {
        compare: fc.array(compare, { maxLength: 5 }),
        then: fc.array(operation, { maxLength: 8 }),
        otherwise: fc.array(operation, { maxLength: 8 }),
        term: natural.map(term).filter((value) => value < Number.MAX_SAFE_INTEGER),
      },
      { requiredKeys: ['compare', 'then', 'otherwise'] },
    ),
  }),
  fc.record({ kind: fc.constant('leaseGrant' as const), id: lease, ttlMs: natural }),
  fc.record({
    kind: fc.constant('leaseRevoke' as const),
    id: lease,
    term: fc.option(fc.nat().map(term), { nil: undefined }),
  }),
  fc.record({ kind: fc.constant('compact' as const), revision: natural.map(revision) }),
)

t.test('every command is decoded as it was encoded', async (t) => {
  await fc.assert(
    fc.property(command, (original) => {
      const decoded = decodeCommand(encodeCommand(original))
      t.same(decoded, { kind: 'command', command: original })
    }),
    { numRuns: 300 },
  )
})

t.test('corrupted bytes are rejected, or give a command that the store survives', async (t) => {
  const store = new Store()
  let accepted = 0
  await fc.assert(
    fc.property(
      command,
      fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 4 }),
      fc.nat(),
      (original, changes, cut) => {
        const encoded = encodeCommand(original)
        for (const [at, byte] of changes) encoded[at % encoded.length] = byte
        const mutated = encoded.subarray(0, cut % 5 === 0 ? cut % encoded.length : encoded.length)
        const decoded = decodeCommand(mutated)
        if (decoded.kind !== 'command') return
        accepted += 1
        store.apply(decoded.command, { index: index(accepted), term: term(1) })
      },
    ),
    { numRuns: 3000 },
  )
  t.ok(accepted > 0)
})

t.test('random bytes never crash the decoder', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), (randomBytes) => {
      decodeCommand(randomBytes)
      decodeCommand(Uint8Array.of(1, 1, ...randomBytes))
    }),
    { numRuns: 5000 },
  )
})

t.test(
  'a newer format is not reported as malformed, because skipping it would make members diverge',
  async (t) => {
    t.same(decodeCommand(Uint8Array.of(2, 1, 0, 0)), { kind: 'newerFormat', format: 2 })
    t.match(decodeCommand(Uint8Array.of()), { kind: 'malformed' })
  },
)

t.test('an oversized value that is already in the log is refused without a crash', async (t) => {
  const value = new Uint8Array(maxValueBytes + 1)
  const transactions = [
    { compare: [], then: [{ kind: 'put', key: 'k', value }] },
    { compare: [{ target: 'value', key: 'k', is: '=', to: value }], then: [] },
  ] as const
  for (const each of transactions) {
    const long = { kind: 'transaction', transaction: { ...each, otherwise: [] } } as const
    const decoded = decodeCommand(encodeCommand(long))
    if (decoded.kind !== 'command') throw new Error(JSON.stringify(decoded))
    const store = new Store()
    const { result } = store.apply(decoded.command, { index: index(1), term: term(1) })
    t.match(result, { kind: 'refused', reason: 'malformed' })
  }
})
