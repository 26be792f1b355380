/**
 * Checks every response of the store against the reference model: results of random commands,
 * random ranges at random revisions, and watches from any revision.
 */
import { deepStrictEqual, ok } from 'node:assert'
import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { revision, term } from '../../../src/base/ids.ts'
import { decodeCommand, encodeCommand } from '../../../src/core/store/command-codec.ts'
import type {
  Command,
  Compare,
  EventBatch,
  Operation,
  RangeRequest,
  Transaction,
} from '../../../src/core/store/types.ts'
import { fc } from '../../support/fast-check.ts'
import { compact, grant, TestStore, revoke } from './fixture.ts'
import { PlainModel } from './plain-model.ts'

const maxRevisions = 15

const key = fc.constantFrom('a', 'a/1', 'a/2', 'b', 'b/1', 'c', '\u{1f600}', '\ufffd')
const end = fc.constantFrom(undefined, undefined, 'a0', 'b', 'b0', '\uffff', '')
const value = fc.constantFrom('', '1', '2', '\0', 'long'.repeat(20)).map(utf8)
const lease = fc.constantFrom(undefined, undefined, undefined, 'l1', 'l2', 'l3')
const smallNumber = fc.nat(30)

const withoutUndefined = <T extends object>(all: T): T =>
  Object.fromEntries(Object.entries(all).filter(([, one]) => one !== undefined)) as T

const rangeRequest: fc.Arbitrary<RangeRequest> = fc
  .record({
    key,
    rangeEnd: end,
    limit: fc.constantFrom(undefined, 0, 1, 2, 3),
    revision: fc.option(smallNumber.map(revision), { nil: undefined, freq: 2 }),
    keysOnly: fc.constantFrom(undefined, true, undefined),
  })
  .map((request) => withoutUndefined(request) as RangeRequest)

const anyOperation: fc.Arbitrary<Operation> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc
      .record({ kind: fc.constant('put' as const), key, value, lease })
      .map((operation) => withoutUndefined(operation) as Operation),
  },
  {
    weight: 3,
    arbitrary: fc
      .record({ kind: fc.constant('delete' as const), key, rangeEnd: end })
      .map((operation) => withoutUndefined(operation) as Operation),
  },
  {
    weight: 1,
    arbitrary: rangeRequest.map((range): Operation => ({ kind: 'range', range })),
  },
)

const compare: fc.Arbitrary<Compare> = fc.oneof(
  fc.record({
    target: fc.constantFrom('version' as const, 'createRevision' as const, 'modRevision' as const),
    key,
    is: fc.constantFrom('=' as const, '!=' as const, '<' as const, '>' as const),
    to: fc.nat(6),
  }),
  fc.record({
    target: fc.constant('value' as const),
    key,
    is: fc.constantFrom('=' as const, '!=' as const),
    to: value,
  }),
)

const branch = fc.array(anyOperation, { maxLength: 3 })
const anyCommand: fc.Arbitrary<Command> = fc.oneof(
  {
    weight: 12,
    arbitrary: fc
      .record({
        compare: fc.array(compare, { maxLength: 2 }),
        then: branch,
        otherwise: branch,
        term: fc.constantFrom(undefined, undefined, undefined, term(1), term(2)),
      })
      .map((transaction): Command => ({
        kind: 'transaction',
        transaction: withoutUndefined(transaction) as Transaction,
      })),
  },
  { weight: 2, arbitrary: smallNumber.map(compact) },
  { weight: 2, arbitrary: fc.constantFrom('l1', 'l2', 'l3').map((id) => grant(id)) },
  {
    weight: 1,
    arbitrary: fc
      .tuple(fc.constantFrom('l1', 'l2', 'l3'), fc.constantFrom(undefined, 1, 2))
      .map(([id, inTerm]) => revoke(id, inTerm)),
  },
)

type Step =
  | { readonly kind: 'command'; readonly command: Command; readonly termIncrease: 0 | 1 }
  | { readonly kind: 'range'; readonly range: RangeRequest }
  | { readonly kind: 'watch'; readonly from: number; readonly range: RangeRequest }
const anyStep: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc
      .tuple(
        anyCommand,
        fc.nat(30).map((n) => (n === 0 ? 1 : 0)),
      )
      .map(([command, termIncrease]): Step => ({
        kind: 'command',
        command,
        termIncrease,
      })),
  },
  { weight: 2, arbitrary: rangeRequest.map((range): Step => ({ kind: 'range', range })) },
  {
    weight: 3,
    arbitrary: fc
      .tuple(fc.nat(15), rangeRequest)
      .map(([from, range]): Step => ({ kind: 'watch', from, range })),
  },
)

/** Encodes and decodes a command, as the log does. */
function encodeAndDecode(original: Command): Command {
  const decoded = decodeCommand(encodeCommand(original))
  if (decoded.kind !== 'command') throw new Error(decoded.kind)
  return decoded.command
}

t.test('the store gives the same responses as the plain model', async (t) => {
  const outcomes = new Map<string, number>()
  const count = (what: string): void => void outcomes.set(what, (outcomes.get(what) ?? 0) + 1)
  await fc.assert(
    fc.property(fc.array(anyStep, { maxLength: 90, size: 'max' }), (steps) => {
      const testStore = new TestStore({ maxRevisions, maxBytes: 100_000_000 })
      const model = new PlainModel(maxRevisions)
      let inTerm = 1
      for (const step of steps) {
        if (step.kind === 'command') {
          inTerm += step.termIncrease
          const expected = model.apply(step.command, inTerm)
          const { result, batch } = testStore.apply(encodeAndDecode(step.command), inTerm)
          deepStrictEqual(result, expected)
          count(result.kind === 'refused' ? result.reason : result.kind)
          const everything = { key: '\0', rangeEnd: '\uffff\uffff' }
          const events = batch === undefined ? [] : model.events(model.revision, everything)
          deepStrictEqual(batch === undefined ? [] : [batch], events)
        } else if (step.kind === 'range') {
          deepStrictEqual(testStore.store.range(step.range), model.range(step.range))
        } else {
          const events = readAll(testStore, step.from, step.range)
          if (events === 'compacted') ok(step.from < model.compactRevision)
          else deepStrictEqual(events, model.events(step.from, step.range))
          count(events === 'compacted' ? 'watch too late' : 'watch')
        }
        deepStrictEqual(
          [testStore.store.revision, testStore.store.compactRevision],
          [model.revision, model.compactRevision],
        )
      }
      deepStrictEqual(
        testStore.store.leaseRows('').leases,
        [...model.leases]
          .toSorted(([a], [b]) => (a < b ? -1 : 1))
          .map(([id, ttlMs]) => {
            const keys = [...model.currentItems.values()].filter((item) => item.lease === id).length
            return { id, ttlMs, keys }
          }),
      )
    }),
    { numRuns: 150 },
  )
  const kinds = ['transaction', 'leaseGranted', 'leaseRevoked', 'compacted', 'watch']
  const refusals = ['staleTerm', 'leaseUnknown', 'leaseExists', 'futureRevision', 'malformed']
  for (const what of [...kinds, ...refusals, 'watch too late']) {
    t.ok((outcomes.get(what) ?? 0) > 2, `${what}: ${outcomes.get(what)}`)
  }
})

function readAll(
  testStore: TestStore,
  from: number,
  range: RangeRequest,
): EventBatch[] | 'compacted' {
  const batches: EventBatch[] = []
  for (let at = from; ;) {
    const response = testStore.store.history(revision(at), range.key, range.rangeEnd)
    if (response.kind === 'compacted') return 'compacted'
    batches.push(...response.batches)
    if (response.next > testStore.store.revision) return batches
    at = response.next
  }
}
