/** Limits on the response to one transaction or range, whatever keys the store holds. */
import t from 'tap'
import type { Operation, RangeResult } from '../../../src/core/store/types.ts'
import {
  maxKeysExamined,
  maxOperationsPerTransaction,
  maxRangeBytes,
  maxRowsPerRange,
  rowOverheadBytes,
} from '../../../src/core/store/types.ts'
import { compact, deletion, get, TestStore, put, transaction } from './fixture.ts'
import { countScannedKeys } from './scanned-keys.ts'

/** Writes `count` keys `k00000`, `k00001` and so on, in transactions of the maximum length. */
function fill(testStore: TestStore, count: number, value = ''): void {
  for (let from = 0; from < count; from += maxOperationsPerTransaction) {
    const length = Math.min(maxOperationsPerTransaction, count - from)
    testStore.write(...Array.from({ length }, (_, i) => put(keyAt(from + i), value)))
  }
}

const keyAt = (n: number): string => `k${String(n).padStart(5, '0')}`

function readRanges(testStore: TestStore, ...operations: Operation[]): RangeResult[] {
  const { result } = testStore.apply(transaction(operations))
  if (result.kind !== 'transaction') throw new Error(`the result is ${result.kind}`)
  return result.results.flatMap((operationResult) =>
    operationResult.kind === 'range' ? operationResult.result : [],
  )
}

t.test(
  'a range in a transaction has a bounded number of rows, and says when there are more',
  async (t) => {
    const testStore = new TestStore()
    fill(testStore, maxRowsPerRange + 1)
    const rangeWithLargeLimit = { key: 'k', rangeEnd: 'l', limit: 5000 }
    for (const operation of [
      get('k', 'l'),
      { kind: 'range', range: rangeWithLargeLimit } as const,
    ]) {
      const [result] = readRanges(testStore, operation)
      t.match(result, { more: true, items: { length: maxRowsPerRange } })
    }
    t.match(readRanges(testStore, get('k', keyAt(maxRowsPerRange)))[0], {
      more: false,
      items: { length: maxRowsPerRange },
    })
  },
)

t.test('each row has an overhead, and all ranges of a transaction share one bound', async (t) => {
  const testStore = new TestStore()
  fill(testStore, 2000, 'x'.repeat(200))
  const gets = Array.from({ length: maxOperationsPerTransaction }, () => get('k', 'l'))
  const results = readRanges(testStore, ...gets)
  const rows = results.reduce((sum, { items }) => sum + items.length, 0)
  t.equal(rows, Math.floor(maxRangeBytes / (6 + 200 + rowOverheadBytes)))
  t.ok(results.every(({ more }) => more))
})

t.test('a range without a limit is bounded by the cost of its rows', async (t) => {
  const testStore = new TestStore()
  fill(testStore, 40_000)
  t.match(testStore.store.range({ key: 'k', rangeEnd: 'l' }), {
    result: { more: true, items: { length: Math.floor(maxRangeBytes / (6 + rowOverheadBytes)) } },
  })
})

/** The number of keys that `work` visits in the store's ordered map. */
function keysScannedBy(work: () => void): number {
  const count = countScannedKeys()
  work()
  count.stop()
  return count.scanned
}

const repeated = (n: number, operation: Operation): Operation[] =>
  Array.from({ length: n }, () => operation)

t.test('keys skipped by a read at an old revision count toward the shared bound', async (t) => {
  const testStore = new TestStore()
  testStore.write(put('a'), put('z'))
  fill(testStore, maxKeysExamined + 1000)
  let results: RangeResult[] = []
  const gets = [...repeated(500, get('b', 'zz', 1)), get('a'), get('k', 'l')]
  const scanned = keysScannedBy(() => (results = readRanges(testStore, ...gets)))
  t.ok(scanned <= maxKeysExamined + gets.length, `${scanned} keys`)
  t.match(results[0], { items: [], more: true }, 'the range ends before it reaches z')
  t.match(results[499], { items: [], more: true })
  t.match(
    results[500],
    { items: [{ key: 'a' }], more: false },
    'a single current key is always returned',
  )
  t.match(results[501], { items: [], more: true })
  t.match(readRanges(testStore, get(keyAt(1500), 'zz', 1)), [
    { items: [{ key: 'z' }], more: false },
  ])
})

t.test('versions skipped by a read at an old revision count toward the bound too', async (t) => {
  const testStore = new TestStore()
  testStore.write(put('a', 'first'), put('b', 'first'))
  for (let n = 0; n <= maxKeysExamined; n += 1) testStore.write(put('a', String(n)))
  const [first, second, third] = readRanges(
    testStore,
    get('a', undefined, 1),
    get('b', 'c', 1),
    get('b'),
  )
  t.match(
    first,
    { items: [{ modRevision: 1 }], more: false },
    'a single key is found, whatever the cost',
  )
  t.match(second, { items: [], more: true })
  t.match(third, { items: [{ key: 'b' }], more: false })
})

t.test('a sweep of compacted revisions changes no response', async (t) => {
  // A *sweep* frees the memory of compacted revisions. In the first store, transactions sweep some of them. In the
  // second, an open snapshot prevents all sweeping. The third is swept completely.
  const testStores = [new TestStore(), new TestStore(), new TestStore()] as const
  const responses = testStores.map((testStore, n) => {
    fill(testStore, 25_000)
    const pinned = testStore.store.snapshotChunks()
    if (n !== 1) pinned.return()
    for (let at = 0; at < 5; at += 1)
      testStore.write(deletion(keyAt(at * 5000), keyAt(at * 5000 + 5000)))
    const compactRevision = testStore.store.revision - 2
    testStore.apply(compact(compactRevision))
    if (n === 2) while (testStore.store.sweep(1000));
    const gets = [get('a', 'z'), get('a', 'z', compactRevision), get(keyAt(5), keyAt(24_999))]
    return [
      readRanges(testStore, ...gets),
      readRanges(testStore, get('k', 'l')),
      readRanges(testStore, get('k', 'l', compactRevision)),
    ]
  })
  t.same(responses[1], responses[0], 'an unswept store gives the same responses')
  t.same(responses[2], responses[0], 'a fully swept store gives the same responses')
})

t.test('compacted keys that are not yet swept are examined a few times at most', async (t) => {
  const testStore = new TestStore()
  fill(testStore, 25_000)
  for (let at = 0; at < 5; at += 1)
    testStore.write(deletion(keyAt(at * 5000), keyAt(at * 5000 + 5000)))
  testStore.write(put('other'))
  testStore.apply(compact(testStore.store.revision))
  const scanned = keysScannedBy(() => readRanges(testStore, ...repeated(512, get('k', 'l'))))
  t.ok(scanned < 100_000, `${scanned} keys`)
})

t.test('overlapping deletes examine each key once', async (t) => {
  const testStore = new TestStore()
  fill(testStore, 10_000)
  for (const from of [0, 5000]) testStore.write(deletion(keyAt(from), keyAt(from + 5000)))
  testStore.write(put(keyAt(3)), put(keyAt(4)), put(keyAt(7000)), put('z'))
  const dels = [
    deletion(keyAt(4), keyAt(6)),
    deletion(keyAt(4)),
    deletion('k', 'l'),
    deletion('z'),
    ...repeated(500, deletion('j', 'm')),
  ]
  let counts: number[] = []
  const scanned = keysScannedBy(() => {
    const { result } = testStore.apply(transaction(dels))
    if (result.kind !== 'transaction') throw new Error(result.kind)
    counts = result.results.map((operationResult) =>
      operationResult.kind === 'delete' ? operationResult.deleted : -1,
    )
  })
  t.same(counts, [1, 0, 2, 1, ...Array.from({ length: 500 }, () => 0)])
  t.ok(scanned < 20_000, `${scanned} keys`)
  // One transaction may delete at most 5000 keys (`maxKeysDeletedTogether`).
  fill(testStore, 5001)
  t.match(
    testStore.apply(transaction([deletion('a'), ...repeated(9, deletion('j', 'm'))])).result,
    {
      kind: 'refused',
      reason: 'tooManyKeys',
    },
  )
  t.match(
    testStore.apply(transaction([deletion('k', keyAt(2500)), deletion(keyAt(2500), keyAt(5000))]))
      .result,
    {
      results: [{ deleted: 2500 }, { deleted: 2500 }],
    },
  )
})
