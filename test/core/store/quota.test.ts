/** Tests which commands a nearly full store accepts. The numbers are small enough to check by hand. */
import t from 'tap'
import { term } from '../../../src/base/ids.ts'
import {
  quotaAllows,
  keyOverheadBytes,
  systemReserveBytes,
  usedBytes,
} from '../../../src/core/store/quota.ts'
import type { Command, Operation } from '../../../src/core/store/types.ts'
import { compact, deletion, grant, TestStore, put, revoke, transaction } from './fixture.ts'

/**
 * An eighth of the quota is reserved for system keys, so users have 70,000 bytes. Each key counts 256 bytes in addition
 * to its value.
 */
const quotaBytes = 80_000
const isUserData = (key: string): boolean => !key.startsWith('/sys/')

function admits(testStore: TestStore, command: Command | readonly Operation[]): boolean {
  const submitted = 'kind' in command ? command : transaction(command)
  return quotaAllows({ store: testStore.store, command: submitted, quotaBytes, isUserData })
}
const value = (bytes: number): string => 'x'.repeat(bytes)

t.test('`usedBytes` counts the live keys, but not their history', async (t) => {
  const testStore = new TestStore()
  t.equal(usedBytes(testStore.store), 0)
  testStore.write(put('ab', value(10)))
  t.equal(usedBytes(testStore.store), 12 + keyOverheadBytes)
  for (let n = 0; n < 100; n += 1) testStore.write(put('ab', value(10)))
  t.equal(usedBytes(testStore.store), 12 + keyOverheadBytes)
  testStore.apply(grant('l'))
  t.ok(usedBytes(testStore.store) > 12 + keyOverheadBytes, 'a lease uses bytes')
  testStore.apply(revoke('l'))
  testStore.write(deletion('ab'))
  t.equal(usedBytes(testStore.store), 0)
})

t.test('users can fill all but the reserve, and the system can still write', async (t) => {
  const testStore = new TestStore()
  t.equal(systemReserveBytes(quotaBytes), 10_000)
  testStore.write(put('a', value(69_000)))
  t.ok(admits(testStore, [put('b', value(400))]))
  t.notOk(admits(testStore, [put('b', value(600))]), 'a write beyond the user quota is refused')
  t.notOk(admits(testStore, [put('b', value(400)), put('c', value(400))]), 'the sizes are added up')
  t.notOk(
    admits(testStore, [put('/sys/x', ''), put('b', value(600))]),
    'adding a system key does not let a user write use the reserve',
  )
  t.ok(admits(testStore, [put('/sys/x', value(9000))]), 'the reserve is for the system')
  t.notOk(admits(testStore, [put('/sys/x', value(10_500))]), 'the reserve is bounded too')
  const large = transaction([put('/sys/x', value(70_000))])
  if (large.kind !== 'transaction') throw new Error('expected a transaction')
  const leaderCommand = { ...large, transaction: { ...large.transaction, term: term(3) } }
  t.ok(admits(testStore, leaderCommand), 'the leader’s own decisions are admitted')
})

t.test('a full store still admits commands that free space or need none', async (t) => {
  const testStore = new TestStore()
  testStore.write(put('a', value(75_000)), put('k', 'old'))
  t.ok(admits(testStore, [deletion('a')]))
  t.ok(admits(testStore, [deletion('a', 'z')]))
  t.ok(admits(testStore, [put('k', 'new')]), 'the new value has the same length')
  t.notOk(admits(testStore, [put('k', 'longer')]))
  t.ok(admits(testStore, [put('a', value(70_000)), put('new', value(100))]), 'the total shrinks')
  t.ok(admits(testStore, compact(0)))
  t.ok(admits(testStore, revoke('l')))
  t.notOk(admits(testStore, grant('l')))
  testStore.write(put('/sys/y', value(10_000)))
  t.ok(
    admits(testStore, [put('/sys/event', value(2000))]),
    'small system writes are admitted even beyond the quota',
  )
  t.notOk(admits(testStore, [put('/sys/unit', value(20_000))]))
})

t.test('a transaction is judged by the branch that needs more space', async (t) => {
  const testStore = new TestStore()
  testStore.write(put('a', value(69_500)))
  t.notOk(admits(testStore, transaction([], [], [put('b', value(1000))])))
  t.notOk(admits(testStore, transaction([put('b', value(1000))], [], [deletion('a')])))
  t.ok(admits(testStore, transaction([deletion('a')], [], [deletion('b')])))
})

t.test('a key that is deleted several times frees its space once', async (t) => {
  const testStore = new TestStore()
  testStore.write(put('full', value(60_000)))
  testStore.write(put('small', value(9000)))
  const many = Array.from({ length: 5 }, () => deletion('small'))
  t.notOk(admits(testStore, [put('new', value(40_000)), ...many]))
  t.ok(admits(testStore, [put('new', value(5000)), ...many]))
})
