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
  Log,
  put,
  read,
  revoke,
  transaction,
} from './fixture.ts'

const outcome = (result: ApplyResult): string =>
  result.kind === 'refused' ? result.reason : result.kind

t.test('only transactions that change something get a new revision', async (t) => {
  const log = new Log()
  t.equal(log.store.revision, 0)
  log.write(put('a', '1'), put('b', '2'))
  t.equal(log.store.revision, 1)
  t.equal(log.write(get('a')).batch, undefined)
  t.equal(log.write(deletion('nothing')).batch, undefined)
  t.equal(log.store.revision, 1)
  log.write(put('a', '1'))
  t.equal(log.store.revision, 2, 'writing the same value again is a change')
  const response = log.store.range({ key: 'a' })
  t.match(response, { result: { items: [{ createRevision: 1, modRevision: 2, version: 2 }] } })
  log.write(deletion('a'))
  log.write(put('a', '3'))
  t.match(log.store.range({ key: 'a' }), { result: { items: [{ createRevision: 4, version: 1 }] } })
})

t.test('comparisons decide which branch runs', async (t) => {
  const log = new Log()
  const create = (key: string) =>
    transaction([put(key)], [{ target: 'version', key, is: '=', to: 0 }], [get(key)])
  t.match(log.apply(create('a')).result, { succeeded: true, revision: 1 })
  const second = log.apply(create('a')).result
  t.match(second, { succeeded: false, revision: 1, results: [{ kind: 'range' }] })
  const compareHolds = (compare: Parameters<typeof transaction>[1]): boolean => {
    const { result } = log.apply(transaction([], compare))
    return result.kind === 'transaction' && result.succeeded
  }
  log.write(put('a', 'new'))
  t.ok(compareHolds([{ target: 'value', key: 'a', is: '=', to: utf8('new') }]))
  t.notOk(compareHolds([{ target: 'value', key: 'a', is: '=', to: utf8('newer') }]))
  t.notOk(
    compareHolds([{ target: 'value', key: 'absent', is: '=', to: utf8('') }]),
    'a missing key equals nothing',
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
  const log = new Log()
  log.write(put('a'), put('b'))
  const { result, batch } = log.write(deletion('a', 'c'), get('a', 'z'), put('c'), get('a', 'z'))
  t.match(result, { results: [{ deleted: 2 }, {}, {}, {}] })
  if (result.kind !== 'transaction') throw new Error('expected a transaction')
  const results = result.results.map((operationResult) =>
    operationResult.kind === 'range' ? itemsOf(operationResult.result) : operationResult.kind,
  )
  t.same(results, ['delete', [], 'put', ['c=c']])
  t.same(eventsOf([batch!]), ['2: -a', '2: -b', '2: c=c'])
})

t.test('a term guard refuses every other term', async (t) => {
  const log = new Log()
  const guarded = { compare: [], then: [put('a')], otherwise: [], term: term(3) }
  const command = { kind: 'transaction', transaction: guarded } as const
  t.equal(outcome(log.apply(command, 2).result), 'staleTerm')
  t.equal(outcome(log.apply(command, 3).result), 'transaction')
  t.equal(outcome(log.apply(command, 4).result), 'staleTerm')
  t.equal(log.store.revision, 1)
})

t.test('malformed transactions are refused and change nothing', async (t) => {
  const log = new Log()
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
    t.equal(outcome(log.write(...operations).result), 'malformed', name)
  }
  t.equal(log.store.revision, 0)
})

t.test('one refused operation refuses the whole transaction', async (t) => {
  const log = new Log()
  t.equal(outcome(log.write(put('a'), put('b', 'b', 'no-such-lease')).result), 'leaseUnknown')
  t.equal(outcome(log.write(put('a'), get('a', undefined, 7)).result), 'futureRevision')
  t.same(read(log.store, 'a'), [])
  for (let at = 0; at <= maxKeysDeletedTogether; at += 400) {
    log.write(...Array.from({ length: 400 }, (_, i) => put(`k${at + i}`)))
  }
  t.equal(outcome(log.write(put('a'), deletion('k', 'l')).result), 'tooManyKeys')
  t.same(read(log.store, 'a'), [])
})

t.test('past revisions can be read until they are compacted', async (t) => {
  const log = new Log()
  for (const value of ['1', '2', '3']) log.write(put('a', value))
  log.write(deletion('a'))
  log.write(put('b'))
  t.same(read(log.store, 'a', undefined, 2), ['a=2'])
  t.same(read(log.store, 'a', 'z', 4), [])
  t.equal(read(log.store, 'a', 'z', 6), 'futureRevision')
  t.equal(outcome(log.apply(compact(6)).result), 'futureRevision')
  t.match(log.apply(compact(3)).result, { kind: 'compacted', revision: 3 })
  t.equal(read(log.store, 'a', undefined, 2), 'compacted')
  t.same(read(log.store, 'a', undefined, 3), ['a=3'])
  t.match(log.apply(compact(1)).result, { revision: 3 }, 'the compact revision never goes back')
  const watch = log.store.history(revision(3), 'a', 'z')
  t.same(watch.kind === 'history' && eventsOf(watch.batches), ['3: a=3', '4: -a', '5: b=b'])
  t.match(log.store.history(revision(2), 'a', 'z'), { kind: 'compacted', compactRevision: 3 })
})

t.test('compaction frees memory in small steps', async (t) => {
  const log = new Log()
  for (let at = 0; at < 2000; at += 1) log.write(put(`k${at % 10}`, String(at)))
  for (let at = 0; at < 10; at += 1) log.write(deletion(`k${at}`))
  log.write(put('last'))
  log.apply(compact(log.store.revision))
  let steps = 0
  while (log.store.sweep(100)) steps += 1
  t.ok(steps >= 19, `${steps} steps`)
  t.equal(log.store.stats().liveKeys, 1)
  const chunks = [...log.store.snapshotChunks()]
  t.ok(
    chunks.reduce((sum, chunk) => sum + chunk.length, 0) < 100,
    'deleted keys left nothing behind',
  )
})

t.test('a key that is deleted and created again survives the sweep', async (t) => {
  const log = new Log()
  log.write(put('a', '1'))
  log.write(deletion('a'))
  log.write(put('a', '2'))
  log.apply(compact(3))
  log.store.sweep(100)
  t.same(read(log.store, 'a'), ['a=2'])
})

t.test('a deletion below the compact revision is not in a snapshot, swept or not', async (t) => {
  const log = new Log()
  log.write(put('a'))
  log.write(deletion('a'))
  log.write(put('b'))
  log.apply(compact(3))
  const restore = new SnapshotRestore()
  for (const chunk of log.store.snapshotChunks()) restore.push(chunk)
  const result = restore.finish()
  t.equal(result.kind, 'restored')
  t.same(result.kind === 'restored' && readableStateOf(result.store), readableStateOf(log.store))
})

t.test('history is bounded by revisions and by bytes', async (t) => {
  const byRevisions = new Log({ maxRevisions: 10, maxBytes: 1_000_000 })
  for (let at = 1; at <= 25; at += 1) byRevisions.write(put('a', String(at)))
  t.equal(byRevisions.store.compactRevision, 16)
  t.same(read(byRevisions.store, 'a', undefined, 16), ['a=16'])
  const byBytes = new Log({ maxRevisions: 1000, maxBytes: 10_000 })
  for (let at = 1; at <= 25; at += 1) byBytes.write(put('a', 'x'.repeat(1000)))
  t.ok(byBytes.store.stats().historyBytes <= 10_000)
  t.ok(byBytes.store.compactRevision > 10 && byBytes.store.compactRevision < 25)
})

t.test('a watch catches up in parts, without gaps or repeats', async (t) => {
  const log = new Log()
  for (let at = 1; at <= 3000; at += 1) log.write(put(at % 3 === 0 ? 'c' : `a${at % 7}`, `${at}`))
  const revisions: number[] = []
  let from = revision(0)
  let calls = 0
  while (from <= log.store.revision) {
    const response = log.store.history(from, 'a', 'b')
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
  t.same(log.store.history(revision(9999), 'a', 'b'), { kind: 'history', batches: [], next: 9999 })
})

t.test('a long range is truncated, and can be continued', async (t) => {
  const log = new Log()
  const value = 'x'.repeat(1_000_000)
  for (let at = 0; at < 7; at += 1) log.write(put(`k${at}`, value))
  const first = log.store.range({ key: 'k', rangeEnd: 'l' })
  if (first.kind !== 'range') throw new Error('the range cannot be read')
  t.ok(first.result.more)
  // A row has a value of 1,000,000 bytes and a key of 2. Its overhead is too small to change the result.
  t.equal(first.result.items.length, Math.floor(maxRangeBytes / 1_000_002))
  const rest = log.store.range({ key: `${first.result.items.at(-1)?.key}\0`, rangeEnd: 'l' })
  t.match(rest, { result: { more: false, items: { length: 3 } } })
  t.match(log.store.range({ key: 'k', rangeEnd: 'l', limit: 2 }), {
    result: { more: true, items: { length: 2 } },
  })
  const keys = log.store.range({ key: 'k', rangeEnd: 'l', keysOnly: true })
  t.match(keys, { result: { more: false, items: { length: 7 } } })
})

t.test('all reads of a transaction share one limit on the response size', async (t) => {
  const log = new Log()
  log.write(put('big', 'x'.repeat(1_000_000)))
  const gets = Array.from(
    { length: 100 },
    () => ({ kind: 'range', range: { key: 'big' } }) as const,
  )
  const { result } = log.apply(transaction(gets))
  if (result.kind !== 'transaction') throw new Error('expected a transaction')
  const items = result.results.map((operationResult) =>
    operationResult.kind === 'range' ? operationResult.result.items.length : 0,
  )
  // A row has a value of 1,000,000 bytes and a key of 3. Its overhead is too small to change the result.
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
  const log = new Log()
  t.equal(outcome(log.apply(grant('l')).result), 'leaseGranted')
  t.equal(outcome(log.apply(grant('l')).result), 'leaseExists')
  for (let at = 0; at < 1000; at += 500) {
    log.write(...Array.from({ length: 500 }, (_, i) => put(`k${at + i}`, 'x', 'l')))
  }
  log.write(put('k1', 'freed'), put('other', 'x'))
  t.equal(outcome(log.apply(revoke('l', 5), 4).result), 'staleTerm')
  // k1 no longer belongs to the lease. The first command deletes 512 of the 999 other keys.
  t.match(log.apply(revoke('l', 5), 5).result, { kind: 'leaseRevoked', left: 487 })
  t.equal(log.store.lease('l'), undefined, 'a keep-alive cannot save it now')
  t.equal(outcome(log.apply(transaction([put('late', 'x', 'l')]), 5).result), 'leaseUnknown')
  t.match(log.apply(revoke('l'), 5).result, { left: 0 })
  t.equal(outcome(log.apply(revoke('l'), 5).result), 'leaseUnknown')
  t.same(read(log.store, 'a', 'z'), ['k1=freed', 'other=x'])
  t.same(log.store.leasesAfter('', 9), [])
})

t.test('a key belongs to the last lease that it was written with', async (t) => {
  const log = new Log()
  log.apply(grant('first'))
  log.apply(grant('second'))
  log.write(put('a', '1', 'first'))
  log.write(put('a', '2', 'second'))
  t.match(log.apply(revoke('first')).result, { left: 0 })
  t.same(read(log.store, 'a'), ['a=2'])
  t.same(eventsOf([log.apply(revoke('second')).batch!]), ['3: -a'])
})

t.test('a stored value does not keep its log entry in memory', async (t) => {
  const log = new Log()
  const buffer = new Uint8Array(1_000_000).fill(7)
  log.write({ kind: 'put', key: 'a', value: buffer.subarray(10, 20) })
  const response = log.store.range({ key: 'a' })
  t.equal(response.kind === 'range' && response.result.items[0]?.value.buffer.byteLength, 10)
})
