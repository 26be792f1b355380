import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { index, term } from '../../../src/base/ids.ts'
import { members } from '../../../src/core/records/keyspace.ts'
import { Store } from '../../../src/core/store/store.ts'
import type { Command, Operation } from '../../../src/core/store/types.ts'
import { MemberDirectory } from '../../../src/node/replica/member-directory.ts'

function apply(store: Store, command: Command): void {
  store.apply(command, { index: index(store.appliedIndex + 1), term: term(1) })
}

function write(store: Store, operation: Operation): void {
  apply(store, {
    kind: 'transaction',
    transaction: { compare: [], then: [operation], otherwise: [] },
  })
}

const putOtherKey: Operation = { kind: 'put', key: 'other', value: utf8('value') }

function putMember(memberId: number): Operation {
  const machineId = String(memberId).repeat(32)
  const record = { memberId, machineId, address: '10.0.0.1:7382', incarnation: 'a', addedMs: 0 }
  return members.put({ v: 1, ...record }, String(memberId))
}

function createDirectory() {
  const store = new Store()
  const directory = new MemberDirectory()
  write(store, putMember(1))
  const ids = (): number[] => directory.readAll(store).map(({ id }) => id)
  return { store, directory, ids }
}

t.test('writes to other keys do not rebuild the cached list of members', async (t) => {
  const { store, directory } = createDirectory()
  const before = directory.readAll(store)
  write(store, putOtherKey)
  t.equal(directory.readAll(store), before)
})

t.test('added and removed members are noticed at once', async (t) => {
  const { store, ids } = createDirectory()
  t.same(ids(), [1])
  write(store, putMember(2))
  write(store, putOtherKey)
  t.same(ids(), [1, 2])
  write(store, { kind: 'delete', key: members.key('1') })
  t.same(ids(), [2])
})

t.test(
  'a new member is noticed even if the earlier writes do not fit in one history read',
  async (t) => {
    const { store, ids } = createDirectory()
    t.same(ids(), [1])
    for (let count = 0; count < 5000; count += 1) write(store, putOtherKey)
    write(store, putMember(2))
    t.same(ids(), [1, 2])
  },
)

t.test('a new member is noticed after its revision was compacted', async (t) => {
  const { store, ids } = createDirectory()
  t.same(ids(), [1])
  write(store, putMember(2))
  write(store, putOtherKey)
  apply(store, { kind: 'compact', revision: store.revision })
  t.same(ids(), [1, 2])
})
