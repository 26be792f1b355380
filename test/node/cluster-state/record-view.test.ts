/**
 * A view is an in-memory copy of the records of one kind. It loads a long list in parts, and its updates can be paused.
 */
import t from 'tap'
import { revision } from '../../../src/base/ids.ts'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import { crashes } from '../../../src/core/records/keyspace.ts'
import type { KeyValue, StoreEvent } from '../../../src/core/store/types.ts'
import { follow } from '../../../src/node/cluster-state/follow.ts'
import { ChangeTrackingView, RecordView } from '../../../src/node/cluster-state/record-view.ts'
import { LocalStore } from '../../support/local-store.ts'
import { silentLog } from '../api/fixture.ts'
import { slowClock } from '../api/slow-clock.ts'

const ignore = (): void => undefined
const name = (n: number): string => `u${n}.service`
const crashOf = (n: number) => {
  const unit = name(n)
  const loop = { hash: '', failures: [], untilMs: 0, startLimitHit: false, message: '' }
  return crashes.put({ v: 1, unit, ...loop }, unit)
}
function crashItem(n: number, at: number): KeyValue {
  const operation = crashOf(n)
  if (operation.kind !== 'put') throw new Error('expected a put')
  const { key, value } = operation
  const revisions = { createRevision: revision(at), modRevision: revision(at), version: 1 }
  return { key, value, ...revisions, lease: undefined }
}
const items = (count: number, at: number): KeyValue[] =>
  Array.from({ length: count }, (_, n) => crashItem(n, at))
const put = (n: number, at: number): StoreEvent => ({ kind: 'put', item: crashItem(n, at) })

t.test('a view keeps its records until the new list is read completely', (t) => {
  const view = new RecordView(crashes, ignore)
  view.reset(items(1, 1), revision(1))
  const parts = view.resetYielding(items(1000, 2), revision(2))
  let pauses = 0
  while (parts.next().done !== true) {
    pauses += 1
    t.equal(view.items.size, 1)
    t.equal(view.revision, 1)
  }
  t.ok(pauses > 10)
  t.equal(view.items.size, 1000)
  t.equal(view.revision, 2)
  t.end()
})

t.test('changes to a paused view are applied afterwards, in order', (t) => {
  const view = new ChangeTrackingView(crashes, ignore)
  view.reset(items(2, 1), revision(1))
  view.pause()
  view.change([put(2, 2)], revision(2))
  view.reset(items(1, 3), revision(3))
  t.equal(view.items.size, 2)
  t.equal(view.revision, 1)
  const resuming = view.resume()
  resuming.next()
  t.equal(view.items.size, 3)
  view.change([put(5, 4)], revision(4))
  t.equal(view.items.size, 3, 'the view stays paused until all earlier changes are applied')
  runWithoutYielding(resuming)
  t.same([...view.items.keys()], [crashItem(0, 1).key, crashItem(5, 1).key])
  t.equal(view.revision, 4)
  view.change([put(6, 5)], revision(5))
  t.equal(view.revision, 5)
  t.end()
})

t.test('a view returns all changed keys, a few at a time', (t) => {
  const view = new ChangeTrackingView(crashes, ignore)
  const take = (): string[] => {
    const takenKeys = new Set<string>()
    for (;;) {
      const keys = view.takeChangedKeys(3)
      t.ok(keys.length <= 3)
      for (const key of keys) takenKeys.add(key)
      if (keys.length < 3) return [...takenKeys].toSorted()
    }
  }
  const keysOf = (...numbers: number[]): string[] => numbers.map((n) => crashItem(n, 1).key)
  view.reset(items(5, 1), revision(1))
  t.same(view.takeChangedKeys(3), keysOf(0, 1, 2))
  view.change(
    [put(1, 2), { kind: 'delete', key: crashItem(4, 1).key, revision: revision(2) }],
    revision(2),
  )
  t.same(take(), keysOf(1, 3, 4), 'the remaining initial keys and the later changes follow')
  t.same(take(), [])
  view.reset(items(2, 3), revision(3))
  t.same(take(), keysOf(0, 1, 2, 3), 'keys that are missing from the new list count as changed')
  view.markAllChanged()
  t.same(take(), keysOf(0, 1))
  t.end()
})

t.test('after a reset, the change callback can already take all changed keys', (t) => {
  const takenKeys: string[] = []
  const view: ChangeTrackingView<unknown, [string]> = new ChangeTrackingView(crashes, () =>
    takenKeys.push(...view.takeChangedKeys()),
  )
  view.reset(items(3, 1), revision(1))
  t.equal(takenKeys.length, 3)
  t.end()
})

t.test('a long list does not block the event loop', async (t) => {
  const store = new LocalStore()
  const count = 3000
  for (let at = 0; at < count; at += 500) {
    store.put(...Array.from({ length: 500 }, (_, n) => crashOf(at + n)))
  }
  const clock = slowClock(1)
  const stop = new AbortController()
  await new Promise<void>((resolve) => {
    const copy = new RecordView(crashes, resolve)
    const { signal } = stop
    void follow({ store, clock, log: silentLog, range: crashes.range, copy, signal })
  })
  stop.abort()
  t.ok(clock.loopReleases > 10, `${clock.loopReleases} pauses`)
})
