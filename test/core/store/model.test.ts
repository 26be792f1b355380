/**
 * Compares the store with a naive store that keeps a full copy for each revision. Also checks that a snapshot
 * restores the same state, even if commands are applied while the snapshot is being read.
 */
import { deepStrictEqual, strictEqual } from 'node:assert'
import t from 'tap'
import { revision } from '../../../src/base/ids.ts'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { SnapshotRestore } from '../../../src/core/store/snapshot-restore.ts'
import type { Command, Operation } from '../../../src/core/store/types.ts'
import type { HistoryLimits } from '../../../src/core/store/versions.ts'
import { fc } from '../../support/fast-check.ts'
import {
  compact,
  deletion,
  readableStateOf,
  grant,
  TestStore,
  put,
  read,
  revoke,
  transaction,
} from './fixture.ts'

const key = fc.constantFrom('a', 'ab', 'b', 'ba', 'c', 'd', 'é')
const lease = fc.constantFrom('l1', 'l2')
const write: fc.Arbitrary<Operation> = fc.oneof(
  fc.tuple(key, fc.nat(99)).map(([at, value]) => put(at, String(value))),
  fc.tuple(key, fc.nat(99), lease).map(([at, value, id]) => put(at, String(value), id)),
  key.map((at) => deletion(at)),
  fc.tuple(key, key).map(([from, to]) => deletion(from, to)),
)
const anyCommand: fc.Arbitrary<Command> = fc.oneof(
  {
    weight: 10,
    arbitrary: fc.array(write, { minLength: 1, maxLength: 3 }).map((all) => transaction(all)),
  },
  {
    weight: 3,
    arbitrary: fc
      .tuple(key, write, write)
      .map(([at, then, otherwise]) =>
        transaction([then], [{ target: 'version', key: at, is: '>', to: 1 }], [otherwise]),
      ),
  },
  { weight: 2, arbitrary: fc.nat(40).map(compact) },
  { weight: 2, arbitrary: lease.map((id) => grant(id)) },
  { weight: 1, arbitrary: lease.map((id) => revoke(id)) },
)

interface ModelItem {
  value: string
  version: number
  lease: string | undefined
}

/** The plainest model: a full copy of everything for each revision. */
class Model {
  readonly states: Map<string, ModelItem>[] = [new Map()]
  readonly leases = new Set<string>()
  /** The oldest revision that can be read; 0 until something is compacted. */
  compactRevision = 0

  get now(): Map<string, ModelItem> {
    return this.states.at(-1) as Map<string, ModelItem>
  }

  apply(command: Command): void {
    if (command.kind === 'leaseGrant') this.leases.add(command.id)
    else if (command.kind === 'compact') {
      if (command.revision < this.states.length)
        this.compactRevision = Math.max(this.compactRevision, command.revision)
    } else if (command.kind === 'leaseRevoke') {
      const keys = [...this.now].filter(([, item]) => item.lease === command.id).map(([at]) => at)
      if (this.leases.delete(command.id)) this.#run(keys.map((at) => deletion(at)))
    } else {
      const { compare, then, otherwise } = command.transaction
      const holds = compare.every(
        (c) => c.target === 'version' && (this.now.get(c.key)?.version ?? 0) > c.to,
      )
      if ([then, otherwise].some((branch) => writesTwice(branch))) return
      this.#run(holds ? then : otherwise)
    }
  }

  #run(operations: readonly Operation[]): void {
    const next = new Map(this.now)
    let changed = false
    for (const operation of operations) {
      if (operation.kind === 'put') {
        if (operation.lease !== undefined && !this.leases.has(operation.lease)) return
        const version = (next.get(operation.key)?.version ?? 0) + 1
        next.set(operation.key, {
          value: fromUtf8(operation.value),
          version,
          lease: operation.lease,
        })
        changed = true
      } else if (operation.kind === 'delete') {
        for (const at of next.keys()) if (covers(operation, at)) changed = next.delete(at)
      }
    }
    if (changed) this.states.push(next)
  }
}

const covers = (range: { key: string; rangeEnd?: string }, at: string): boolean =>
  range.rangeEnd === undefined ? at === range.key : at >= range.key && at < range.rangeEnd

function writesTwice(operations: readonly Operation[]): boolean {
  const puts = operations.flatMap((operation) => (operation.kind === 'put' ? [operation.key] : []))
  const deletes = operations.filter((operation) => operation.kind === 'delete')
  return (
    new Set(puts).size < puts.length || puts.some((at) => deletes.some((each) => covers(each, at)))
  )
}

const show = (state: Map<string, ModelItem>): string[] =>
  [...state]
    .map(([at, { value }]) => `${at}=${value}`)
    .toSorted((a, b) => (a.split('=')[0]! < b.split('=')[0]! ? -1 : 1))

t.test('the store equals the plain model at every revision that can be read', async () => {
  await fc.assert(
    fc.property(fc.array(anyCommand, { maxLength: 60, size: 'max' }), (commands) => {
      const testStore = new TestStore()
      const model = new Model()
      for (const command of commands) {
        testStore.apply(command)
        model.apply(command)
      }
      strictEqual(testStore.store.revision, model.states.length - 1)
      strictEqual(testStore.store.compactRevision, model.compactRevision)
      for (let at = 1; at < model.states.length; at += 1) {
        const expected = at < model.compactRevision ? 'compacted' : show(model.states[at]!)
        deepStrictEqual(read(testStore.store, '\0', '\uffff', at), expected)
      }
      // Start just before the compact revision. Replaying the retained events must produce the current state.
      const replayed = new Map(model.states[Math.max(0, model.compactRevision - 1)])
      const response = testStore.store.history(revision(model.compactRevision), '\0', '\uffff')
      if (response.kind !== 'history') throw new Error('cannot read from the compact revision on')
      for (const { events } of response.batches) {
        for (const event of events) {
          const at = event.kind === 'put' ? event.item.key : event.key
          if (event.kind === 'delete') replayed.delete(at)
          else {
            const { value, version } = event.item
            replayed.set(at, { value: fromUtf8(value), version, lease: undefined })
          }
        }
      }
      deepStrictEqual(show(replayed), show(model.now))
    }),
    { numRuns: 150 },
  )
})

t.test('a snapshot is point-in-time, even if commands are applied while it is read', async () => {
  const limits: HistoryLimits = { maxRevisions: 12, maxBytes: 100_000 }
  const setup = fc.record({
    before: fc.array(anyCommand, { maxLength: 50, size: 'max' }),
    during: fc.array(anyCommand, { maxLength: 50, size: 'max' }),
    chunkBytes: fc.integer({ min: 1, max: 200 }),
    pieceBytes: fc.integer({ min: 1, max: 100 }),
  })
  await fc.assert(
    fc.property(setup, ({ before, during, chunkBytes, pieceBytes }) => {
      const testStore = new TestStore(limits)
      for (const command of before) testStore.apply(command)
      const stateAtStart = readableStateOf(testStore.store)
      const reader = testStore.store.snapshotChunks(chunkBytes)
      const restore = new SnapshotRestore(limits)
      const rest = during[Symbol.iterator]()
      for (const chunk of reader) {
        for (let at = 0; at < chunk.length; at += pieceBytes) {
          strictEqual(restore.push(chunk.subarray(at, at + pieceBytes)), undefined)
        }
        const next = rest.next()
        if (next.done !== true) testStore.apply(next.value)
        testStore.store.sweep(1000)
      }
      const result = restore.finish()
      if (result.kind === 'fault') throw new Error(result.reason)
      deepStrictEqual(readableStateOf(result.store), stateAtStart)
    }),
    { numRuns: 150 },
  )
})

t.test('a restored store continues exactly like the store that it came from', async () => {
  const limits: HistoryLimits = { maxRevisions: 12, maxBytes: 3000 }
  await fc.assert(
    fc.property(
      fc.array(anyCommand, { maxLength: 40, size: 'max' }),
      fc.array(anyCommand, { maxLength: 40, size: 'max' }),
      (before, after) => {
        const testStore = new TestStore(limits)
        for (const command of before) testStore.apply(command)
        const restore = new SnapshotRestore(limits)
        for (const chunk of testStore.store.snapshotChunks()) restore.push(chunk)
        const result = restore.finish()
        if (result.kind === 'fault') throw new Error(result.reason)
        for (const command of after) {
          const applied = testStore.apply(command)
          const { appliedIndex, appliedTerm } = testStore.store
          deepStrictEqual(
            result.store.apply(command, { index: appliedIndex, term: appliedTerm }),
            applied,
          )
        }
        deepStrictEqual(readableStateOf(result.store), readableStateOf(testStore.store))
      },
    ),
    { numRuns: 150 },
  )
})

t.test('a corrupted snapshot is either rejected or restores a readable store', async (t) => {
  let faults = 0
  const change = fc.tuple(fc.nat(), fc.integer({ min: 1, max: 255 }))
  await fc.assert(
    fc.property(
      fc.array(anyCommand, { minLength: 5, maxLength: 30, size: 'max' }),
      fc.array(change, { minLength: 1, maxLength: 3 }),
      (commands, changes) => {
        const testStore = new TestStore()
        for (const command of commands) testStore.apply(command)
        const [chunk] = [...testStore.store.snapshotChunks()]
        for (const [at, bits] of changes) chunk![at % chunk!.length]! ^= bits
        const restore = new SnapshotRestore()
        restore.push(chunk!)
        const result = restore.finish()
        if (result.kind === 'fault') faults += 1
        else readableStateOf(result.store)
      },
    ),
    { numRuns: 1000 },
  )
  t.ok(faults > 200, `${faults} faults`)
  const restore = new SnapshotRestore()
  t.match(restore.push(Uint8Array.of(2, 0, 0, 0, 1, 9)), { cause: 'version' })
  t.match(new SnapshotRestore().finish(), { cause: 'damaged' })
})

t.test('an abandoned snapshot releases the history', async (t) => {
  const testStore = new TestStore({ maxRevisions: 5, maxBytes: 1_000_000 })
  testStore.write(put('a'))
  const reader = testStore.store.snapshotChunks(1)
  reader.next()
  for (let at = 0; at < 50; at += 1) testStore.write(put('a', String(at)))
  t.notOk(testStore.store.sweep(1000))
  reader.return()
  let swept = 0
  while (testStore.store.sweep(1)) swept += 1
  t.ok(swept > 30, `${swept} swept`)
})
