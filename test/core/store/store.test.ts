import t from 'tap'
import { revision, term } from '../../../src/base/ids.ts'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { SnapshotRestore } from '../../../src/core/store/snapshot-restore.ts'
import type { ApplyResult, Operation } from '../../../src/core/store/types.ts'
import {
  maxKeysDeletedTogether,
  maxOperationsPerTransaction,
  maxRangeBytes,
} from '../../../src/core/store/types.ts'
import {
  compact,
  deletion,
  eventsOf,
  readableStateOf,
  get,
  grant,
  itemsOf,
  TestStore,
  put,
  read,
  revoke,
  transaction,
} from './fixture.ts'

const outcome = (result: ApplyResult): string =>
  result.kind === 'refused' ? result.reason : result.kind

t.test('only transactions that change something get a new revision', async (t) => {
  const testStore = new TestStore()
  t.equal(testStore.store.revision, 0)
  testStore.write(put('a', '1'), put('b', '2'))
  t.equal(testStore.store.revision, 1)
  t.equal(testStore.write(get('a')).batch, undefined)
  t.equal(testStore.write(deletion('nothing')).batch, undefined)
  t.equal(testStore.store.revision, 1)
  testStore.write(put('a', '1'))
  t.equal(testStore.store.revision, 2, 'writing the same value again is a change')
  const response = testStore.store.range({ key: 'a' })
  t.match(response, { result: { items: [{ createRevision: 1, modRevision: 2, version: 2 }] } })
  testStore.write(deletion('a'))
  testStore.write(put('a', '3'))
  t.match(testStore.store.range({ key: 'a' }), {
    result: { items: [{ createRevision: 4, version: 1 }] },
  })
})

t.test('comparisons decide which branch runs', async (t) => {
  const testStore = new TestStore()
  const create = (key: string) =>
    transaction([put(key)], [{ target: 'version', key, is: '=', to: 0 }], [get(key)])
  t.match(testStore.apply(create('a')).result, { succeeded: true, revision: 1 })
  const second = testStore.apply(create('a')).result
  t.match(second, { succeeded: false, revision: 1, results: [{ kind: 'range' }] })
  const compareHolds = (compare: Parameters<typeof transaction>[1]): boolean => {
    const { result } = testStore.apply(transaction([], compare))
    return result.kind === 'transaction' && result.succeeded
  }
  testStore.write(put('a', 'new'))
  t.ok(compareHolds([{ target: 'value', key: 'a', is: '=', to: utf8('new') }]))
  t.notOk(compareHolds([{ target: 'value', key: 'a', is: '=', to: utf8('newer') }]))
  t.notOk(
    compareHolds([{ target: 'value', key: 'absent', is: '=', to: utf8('') }]),
    'a missing key does not equal any value, not even an empty one',
  )
  t.ok(compareHolds([{ target: 'value', key: 'absent', is: '!=', to: utf8('') }]))
  t.ok(compareHolds([{ target: 'modRevision', key: 'a', is: '>', to: 1 }]))
  t.ok(compareHolds([{ target: 'createRevision', key: 'a', is: '<', to: 2 }]))
  t.notOk(
    compareHolds([
      { target: 'version', key: 'a', is: '=', to: 2 },
      { target: 'version', key: 'a', is: '!=', to: 2 },
    ]),
    'all comparisons must hold',
  )
})

t.test('operations of a transaction see the effects of the earlier ones', async (t) => {
  const testStore = new TestStore()
  testStore.write(put('a'), put('b'))
  const { result, batch } = testStore.write(
    deletion('a', 'c'),
    get('a', 'z'),
    put('c'),
    get('a', 'z'),
  )
  t.match(result, { results: [{ deleted: 2 }, {}, {}, {}] })
  if (result.kind !== 'transaction') throw new Error('expected a transaction')
  const results = result.results.map((operationResult) =>
    operationResult.kind === 'range' ? itemsOf(operationResult.result) : operationResult.kind,
  )
  t.same(results, ['delete', [], 'put', ['c=c']])
  t.same(eventsOf([batch!]), ['2: -a', '2: -b', '2: c=c'])
})

t.test('a transaction guarded by a term is refused in any other term', async (t) => {
  const testStore = new TestStore()
  const guarded = { compare: [], then: [put('a')], otherwise: [], term: term(3) }
  const command = { kind: 'transaction', transaction: guarded } as const
  t.equal(outcome(testStore.apply(command, 2).result), 'staleTerm')
  t.equal(outcome(testStore.apply(command, 3).result), 'transaction')
  t.equal(outcome(testStore.apply(command, 4).result), 'staleTerm')
  t.equal(testStore.store.revision, 1)
})

t.test('malformed transactions are refused and change nothing', async (t) => {
  const testStore = new TestStore()
  const bad: Record<string, Operation[]> = {
    'a key put twice': [put('a'), put('a', '2')],
    'put and deleted': [put('a'), deletion('a')],
    'deleted as part of a range': [deletion('a', 'b'), put('aa')],
    'an empty key': [put('')],
    'a lone surrogate': [put('\ud800')],
    'too many': Array.from({ length: maxOperationsPerTransaction + 1 }, (_, i) => put(`k${i}`)),
    'too large': [put('a', 'x'.repeat(900_000)), put('b', 'x'.repeat(900_000))],
  }
  for (const [name, operations] of Object.entries(bad)) {
    t.equal(outcome(testStore.write(...operations).result), 'malformed', name)
  }
  t.equal(testStore.store.revision, 0)
})

t.test('if one operation is refused, the whole transaction is refused', async (t) => {
  const testStore = new TestStore()
  t.equal(outcome(testStore.write(put('a'), put('b', 'b', 'no-such-lease')).result), 'leaseUnknown')
  t.equal(outcome(testStore.write(put('a'), get('a', undefined, 7)).result), 'futureRevision')
  t.same(read(testStore.store, 'a'), [])
  for (let at = 0; at <= maxKeysDeletedTogether; at += 400) {
    testStore.write(...Array.from({ length: 400 }, (_, i) => put(`k${at + i}`)))
  }
  t.equal(outcome(testStore.write(put('a'), deletion('k', 'l')).result), 'tooManyKeys')
  t.same(read(testStore.store, 'a'), [])
})

t.test('past revisions can be read until they are compacted', async (t) => {
  const testStore = new TestStore()
  for (const value of ['1', '2', '3']) testStore.write(put('a', value))
  testStore.write(deletion('a'))
  testStore.write(put('b'))
  t.same(read(testStore.store, 'a', undefined, 2), ['a=2'])
  t.same(read(testStore.store, 'a', 'z', 4), [])
  t.equal(read(testStore.store, 'a', 'z', 6), 'futureRevision')
  t.equal(outcome(testStore.apply(compact(6)).result), 'futureRevision')
  t.match(testStore.apply(compact(3)).result, { kind: 'compacted', revision: 3 })
  t.equal(read(testStore.store, 'a', undefined, 2), 'compacted')
  t.same(read(testStore.store, 'a', undefined, 3), ['a=3'])
  t.match(
    testStore.apply(compact(1)).result,
    { revision: 3 },
    'the compact revision never goes back',
  )
  const watch = testStore.store.history(revision(3), 'a', 'z')
  t.same(watch.kind === 'history' && eventsOf(watch.batches), ['3: a=3', '4: -a', '5: b=b'])
  t.match(testStore.store.history(revision(2), 'a', 'z'), { kind: 'compacted', compactRevision: 3 })
})

t.test('compaction frees memory in small steps', async (t) => {
  const testStore = new TestStore()
  for (let at = 0; at < 2000; at += 1) testStore.write(put(`k${at % 10}`, String(at)))
  for (let at = 0; at < 10; at += 1) testStore.write(deletion(`k${at}`))
  testStore.write(put('last'))
  testStore.apply(compact(testStore.store.revision))
  let steps = 0
  while (testStore.store.sweep(100)) steps += 1
  t.ok(steps >= 19, `${steps} steps`)
  t.equal(testStore.store.stats().liveKeys, 1)
  const chunks = [...testStore.store.snapshotChunks()]
  t.ok(
    chunks.reduce((sum, chunk) => sum + chunk.length, 0) < 100,
    'deleted keys left nothing behind',
  )
})

t.test('a key that is deleted and created again survives the sweep', async (t) => {
  const testStore = new TestStore()
  testStore.write(put('a', '1'))
  testStore.write(deletion('a'))
  testStore.write(put('a', '2'))
  testStore.apply(compact(3))
  testStore.store.sweep(100)
  t.same(read(testStore.store, 'a'), ['a=2'])
})

t.test('a snapshot omits compacted deletions, even before the sweep', async (t) => {
  const testStore = new TestStore()
  testStore.write(put('a'))
  testStore.write(deletion('a'))
  testStore.write(put('b'))
  testStore.apply(compact(3))
  const restore = new SnapshotRestore()
  for (const chunk of testStore.store.snapshotChunks()) restore.push(chunk)
  const result = restore.finish()
  t.equal(result.kind, 'restored')
  t.same(
    result.kind === 'restored' && readableStateOf(result.store),
    readableStateOf(testStore.store),
  )
})

t.test('history is bounded by revisions and by bytes', async (t) => {
  const byRevisions = new TestStore({ maxRevisions: 10, maxBytes: 1_000_000 })
  for (let at = 1; at <= 25; at += 1) byRevisions.write(put('a', String(at)))
  t.equal(byRevisions.store.compactRevision, 16)
  t.same(read(byRevisions.store, 'a', undefined, 16), ['a=16'])
  const byBytes = new TestStore({ maxRevisions: 1000, maxBytes: 10_000 })
  for (let at = 1; at <= 25; at += 1) byBytes.write(put('a', 'x'.repeat(1000)))
  t.ok(byBytes.store.stats().historyBytes <= 10_000)
  t.ok(byBytes.store.compactRevision > 10 && byBytes.store.compactRevision < 25)
})

t.test('a watch catches up in parts, without gaps or repeats', async (t) => {
  const testStore = new TestStore()
  for (let at = 1; at <= 3000; at += 1)
    testStore.write(put(at % 3 === 0 ? 'c' : `a${at % 7}`, `${at}`))
  const revisions: number[] = []
  let from = revision(0)
  let calls = 0
  while (from <= testStore.store.revision) {
    const response = testStore.store.history(from, 'a', 'b')
    if (response.kind !== 'history') throw new Error('the history was compacted')
    revisions.push(...response.batches.map((batch) => batch.revision))
    from = response.next
    calls += 1
  }
  t.ok(calls > 1)
  t.same(
    revisions,
    Array.from({ length: 3000 }, (_, i) => i + 1).filter((at) => at % 3 !== 0),
  )
  t.same(testStore.store.history(revision(9999), 'a', 'b'), {
    kind: 'history',
    batches: [],
    next: 9999,
  })
})

t.test('a long range is truncated, and can be continued', async (t) => {
  const testStore = new TestStore()
  const value = 'x'.repeat(1_000_000)
  for (let at = 0; at < 7; at += 1) testStore.write(put(`k${at}`, value))
  const first = testStore.store.range({ key: 'k', rangeEnd: 'l' })
  if (first.kind !== 'range') throw new Error('the range cannot be read')
  t.ok(first.result.more)
  // Each item is a 1,000,000-byte value plus a 2-byte key. Its overhead is too small to change the result.
  t.equal(first.result.items.length, Math.floor(maxRangeBytes / 1_000_002))
  const rest = testStore.store.range({ key: `${first.result.items.at(-1)?.key}\0`, rangeEnd: 'l' })
  t.match(rest, { result: { more: false, items: { length: 3 } } })
  t.match(testStore.store.range({ key: 'k', rangeEnd: 'l', limit: 2 }), {
    result: { more: true, items: { length: 2 } },
  })
  const keys = testStore.store.range({ key: 'k', rangeEnd: 'l', keysOnly: true })
  t.match(keys, { result: { more: false, items: { length: 7 } } })
})

t.test('all reads of a transaction share one limit on the response size', async (t) => {
  const testStore = new TestStore()
  testStore.write(put('big', 'x'.repeat(1_000_000)))
  const gets = Array.from(
    { length: 100 },
    () => ({ kind: 'range', range: { key: 'big' } }) as const,
  )
  const { result } = testStore.apply(transaction(gets))
  if (result.kind !== 'transaction') throw new Error('expected a transaction')
  const items = result.results.map((operationResult) =>
    operationResult.kind === 'range' ? operationResult.result.items.length : 0,
  )
  // Each item is a 1,000,000-byte value plus a 3-byte key. Its overhead is too small to change the result.
  t.equal(
    items.reduce((sum, count) => sum + count, 0),
    Math.floor(maxRangeBytes / 1_000_003),
  )
  t.match(
    result.results.at(-1),
    { result: { items: [], more: true } },
    'a truncated read reports that there is more',
  )
})

t.test('a revoked lease deletes its keys, a bounded number at a time', async (t) => {
  const testStore = new TestStore()
  t.equal(outcome(testStore.apply(grant('l')).result), 'leaseGranted')
  t.equal(outcome(testStore.apply(grant('l')).result), 'leaseExists')
  for (let at = 0; at < 1000; at += 500) {
    testStore.write(...Array.from({ length: 500 }, (_, i) => put(`k${at + i}`, 'x', 'l')))
  }
  testStore.write(put('k1', 'freed'), put('other', 'x'))
  t.equal(outcome(testStore.apply(revoke('l', 5), 4).result), 'staleTerm')
  // k1 no longer belongs to the lease. The first command deletes 512 of the 999 other keys.
  t.match(testStore.apply(revoke('l', 5), 5).result, { kind: 'leaseRevoked', left: 487 })
  t.equal(testStore.store.lease('l'), undefined, 'a keep-alive cannot save the lease now')
  t.equal(outcome(testStore.apply(transaction([put('late', 'x', 'l')]), 5).result), 'leaseUnknown')
  t.match(testStore.apply(revoke('l'), 5).result, { left: 0 })
  t.equal(outcome(testStore.apply(revoke('l'), 5).result), 'leaseUnknown')
  t.same(read(testStore.store, 'a', 'z'), ['k1=freed', 'other=x'])
  t.same(testStore.store.leasesAfter('', 9), [])
})

t.test('a key belongs to the last lease that it was written with', async (t) => {
  const testStore = new TestStore()
  testStore.apply(grant('first'))
  testStore.apply(grant('second'))
  testStore.write(put('a', '1', 'first'))
  testStore.write(put('a', '2', 'second'))
  t.match(testStore.apply(revoke('first')).result, { left: 0 })
  t.same(read(testStore.store, 'a'), ['a=2'])
  t.same(eventsOf([testStore.apply(revoke('second')).batch!]), ['3: -a'])
})

t.test('a stored value holds no reference to the buffer of its log entry', async (t) => {
  const testStore = new TestStore()
  const buffer = new Uint8Array(1_000_000).fill(7)
  testStore.write({ kind: 'put', key: 'a', value: buffer.subarray(10, 20) })
  const response = testStore.store.range({ key: 'a' })
  t.equal(response.kind === 'range' && response.result.items[0]?.value.buffer.byteLength, 10)
})
