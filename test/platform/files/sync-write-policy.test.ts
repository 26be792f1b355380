/**
 * Tests which writes are synchronous, that is, made on the main thread rather than in the thread pool. A "sync", in
 * contrast, is a call of fdatasync. All times are in milliseconds.
 */
import t from 'tap'
import { SyncWritePolicy } from '../../../src/platform/files/sync-write-policy.ts'

const smallWrite = 400

t.test('before the first sync no write is synchronous', async (t) => {
  t.notOk(new SyncWritePolicy().mayWriteSynchronously(smallWrite, 0))
})

t.test('after a fast sync small writes are synchronous, large ones are not', async (t) => {
  const policy = new SyncWritePolicy()
  policy.syncStarted()
  policy.syncEnded(0.3)
  t.ok(policy.mayWriteSynchronously(smallWrite, 0))
  t.notOk(policy.mayWriteSynchronously(1_000_000, 0))
})

t.test('no write runs on the main thread during an fdatasync, or after a slow one', async (t) => {
  const policy = new SyncWritePolicy()
  policy.syncEnded(0.3)
  policy.syncStarted()
  t.notOk(policy.mayWriteSynchronously(smallWrite, 0), 'the disk may be busy')
  policy.syncEnded(80)
  t.notOk(policy.mayWriteSynchronously(smallWrite, 0), 'the last fdatasync was slow')
  policy.syncStarted()
  policy.syncEnded(5)
  t.ok(policy.mayWriteSynchronously(smallWrite, 0), 'the last fdatasync was fast')
})

t.test('after one slow write, no write is synchronous for a while', async (t) => {
  const policy = new SyncWritePolicy()
  policy.syncEnded(0.3)
  policy.recordSynchronousWrite(0.02, 1000)
  t.ok(policy.mayWriteSynchronously(smallWrite, 1001))
  policy.recordSynchronousWrite(40, 2000)
  policy.syncEnded(0.3)
  t.notOk(policy.mayWriteSynchronously(smallWrite, 11_000))
  t.ok(policy.mayWriteSynchronously(smallWrite, 12_001))
})
