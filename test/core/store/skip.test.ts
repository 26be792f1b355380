/**
 * A cluster that is recovered from a snapshot skips revisions, so that it never uses a revision
 * that the old cluster used after the snapshot.
 */
import t from 'tap'
import { index, revision, term } from '../../../src/base/ids.ts'
import { SnapshotRestore } from '../../../src/core/store/snapshot-restore.ts'
import type { Store } from '../../../src/core/store/store.ts'
import { compact, deletion, grant, TestStore, put, read, revoke } from './fixture.ts'

function restored(store: Store): Store {
  const restore = new SnapshotRestore()
  for (const piece of store.snapshotChunks()) restore.push(piece)
  const finished = restore.finish()
  if (finished.kind === 'fault') throw new Error(finished.reason)
  return finished.store
}

for (const writes of [0, 1, 300]) {
  t.test(
    `after ${writes} writes, revisions continue far ahead and the state is the same`,
    async (t) => {
      const testStore = new TestStore()
      testStore.apply(grant('lease'))
      for (let n = 0; n < writes; n += 1)
        testStore.write(put(`k${n % 7}`, String(n)), put('on', 'x', 'lease'))
      if (writes > 1) testStore.write(deletion('k3'))
      const before = read(testStore.store, 'a', 'z')
      const newRevision = testStore.store.revision + 1000
      testStore.store.skipTo(revision(newRevision))
      t.same(read(testStore.store, 'a', 'z'), before)
      t.same(testStore.store.history(revision(1), 'a', 'z'), {
        kind: 'compacted',
        compactRevision: newRevision,
      })
      testStore.write(put('new'))
      t.equal(testStore.store.get('new')?.createRevision, newRevision + 1)
      testStore.apply(compact(testStore.store.revision))

      const restoredStore = restored(testStore.store)
      t.same(restoredStore.stats(), testStore.store.stats())
      t.same(read(restoredStore, 'a', 'z'), read(testStore.store, 'a', 'z'))
      const position = { index: index(10_000), term: term(1) }
      restoredStore.apply(
        {
          kind: 'transaction',
          transaction: { compare: [], then: [deletion('new')], otherwise: [] },
        },
        position,
      )
      restoredStore.apply(revoke('lease'), position)
      t.same(restoredStore.history(revision(newRevision + 2), 'new', undefined).kind, 'history')
      t.equal(restoredStore.get('on'), undefined, 'revoking the lease deleted its key')
      t.equal(restored(restoredStore).revision, restoredStore.revision)
    },
  )
}
