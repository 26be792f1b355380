import t from 'tap'
import { type CleanupInput, cleanupOf, plainAsideOf } from '../../../src/core/volumes/cleanup.ts'
import { epochAfterRestore } from '../../../src/core/volumes/snapshots.ts'
import { a, b, c, nowMs, operation, operationId, set, setId, treeId } from './fixture.ts'

/** What machine `a` does. */
const stepsOf = (input: Partial<CleanupInput>) =>
  cleanupOf({
    machine: a,
    sets: [],
    operations: [],
    trees: [],
    snapshots: [],
    aside: [],
    recorded: new Set(),
    busy: new Set(),
    released: new Set(),
    isNeeded: () => false,
    ...input,
  })
const cleanup = (input: Partial<CleanupInput>): string[] =>
  stepsOf(input).map(({ kind, id }) => `${kind} ${id}`)
const tree = { id: treeId, isPooled: true, wasInstalled: true, volumes: ['data'] }
const snapshots = ['1-1-1', '1-2-2'].map((id) => ({ set: setId, id }))

t.test(
  'a volume leaves the engine after the commit of its move, unless it has come back',
  async (t) => {
    const moved = operation({ phase: 'starting' })
    t.same(cleanup({ operations: [operation({ phase: 'installing' })] }), [])
    t.same(cleanup({ operations: [operation({ phase: 'failed' })] }), [])
    t.same(cleanup({ operations: [moved] }), [`release ${operationId}`])
    t.same(cleanup({ operations: [moved], recorded: new Set(['data']) }), [])
    for (const phase of ['installing', 'starting'] as const) {
      const back = operation({ id: treeId, from: b, to: a, phase, startedMs: nowMs + 1 })
      t.same(cleanup({ operations: [moved, back] }), [])
    }
  },
)

t.test('a tree that may have been written is only set aside', async (t) => {
  t.same(cleanup({ trees: [tree], sets: [set()] }), [])
  t.same(cleanup({ trees: [tree] }), [`setTreeAside ${treeId}`])
  t.same(cleanup({ trees: [tree], recorded: new Set(['data']) }), [], 'it is in use without a set')
  t.same(cleanup({ trees: [{ ...tree, wasInstalled: false }] }), [`deleteTree ${treeId}`])
  for (const phase of ['copying', 'ready'] as const)
    t.same(
      cleanup({
        trees: [{ ...tree, wasInstalled: false }],
        operations: [operation({ id: treeId, phase })],
      }),
      [],
    )
})

t.test('old data is deleted only on the word of the operation that has replaced it', async (t) => {
  const input = { aside: [{ id: treeId }, { id: setId }], released: new Set([operationId]) }
  const done = operation({ phase: 'done', replaces: [treeId] })
  t.same(cleanup(input), [])
  t.same(cleanup({ ...input, operations: [done] }), [])
  t.same(cleanup({ ...input, operations: [{ ...done, deletesOldData: true }] }), [
    `deleteAside ${treeId}`,
  ])
  t.same(cleanup({ ...input, operations: [{ ...done, deletesOldData: true, from: c }] }), [])
})

t.test('a move into the pool does not delete its own tree after a failover', async (t) => {
  const pooled = { kind: 'pool', phase: 'done', from: a, to: a, policy: set().policy } as const
  const input = {
    aside: [{ id: operationId }, { id: plainAsideOf(operationId) }],
    operations: [operation({ ...pooled, deletesOldData: true })],
  }
  t.same(cleanup(input), [`deleteAside ${plainAsideOf(operationId)}`])
})

t.test('a later move keeps the data that only had the same name as an earlier one', async (t) => {
  const move = {
    id: '0'.repeat(16),
    phase: 'done',
    from: a,
    replaces: [operationId] as string[],
  } as const
  const input = {
    aside: [{ id: operationId }, { id: plainAsideOf(operationId) }],
    operations: [operation({ ...move, deletesOldData: true })],
    released: new Set([move.id]),
  }
  t.same(cleanup(input), [`deleteAside ${operationId}`])
})

t.test(
  'a former standby deletes its snapshots, but keeps the last copy of a forgotten set',
  async (t) => {
    t.same(cleanup({ snapshots, sets: [set({ owner: b, standbys: [a] })] }), [])
    t.same(cleanup({ snapshots, sets: [set({ owner: b, standbys: [c] })] }), [
      'deleteSnapshot 1-1-1',
      'deleteSnapshot 1-2-2',
    ])
    t.same(cleanup({ snapshots }), ['deleteSnapshot 1-1-1', 'setSnapshotAside 1-2-2'])
    const successor = operation({ kind: 'pool', from: b, phase: 'starting', replaces: [setId] })
    t.same(cleanup({ snapshots, operations: [successor] }), [])
  },
)

t.test('the tree of a failover is marked, even if its machine returns much later', async (t) => {
  const elsewhere = { trees: [tree], sets: [set({ owner: b, tree: operationId })] }
  const after = (kind: 'move' | 'failover') =>
    stepsOf({ ...elsewhere, operations: [operation({ kind, phase: 'done', replaces: [treeId] })] })
  t.has(after('move').at(-1), { cause: 'operation' })
  t.has(after('failover').at(-1), { cause: 'takeover' })
  t.has(stepsOf(elsewhere), [{ cause: 'takeover' }])
  t.has(stepsOf({ trees: [tree] }), [{ cause: 'forgotten' }])
})

t.test('a copy from before the restore of a snapshot is set aside, not deleted', async (t) => {
  const elsewhere = { owner: b, standbys: [c] }
  t.same(cleanup({ snapshots, sets: [set({ ...elsewhere, epoch: 2 })] }), [
    'deleteSnapshot 1-1-1',
    'deleteSnapshot 1-2-2',
  ])
  t.same(cleanup({ snapshots, sets: [set({ ...elsewhere, epoch: epochAfterRestore(1) })] }), [
    'deleteSnapshot 1-1-1',
    'setSnapshotAside 1-2-2',
  ])
})

t.test('data from after a move that the restored snapshot lacks is kept, and marked', async (t) => {
  const epoch = epochAfterRestore(1)
  const restored = { sets: [set({ owner: b, standbys: [a], epoch })] }
  const current = [1, 2, 3].map((number) => `${epoch}-${number}-9`)
  const holding = (...ids: string[]) => ({
    ...restored,
    snapshots: ids.map((id) => ({ set: setId, id })),
  })
  t.same(cleanup(holding('2-1-1', '2-2-2')), [], 'a failover may still need it')
  t.has(stepsOf(holding('2-1-1', '2-2-2', ...current)), [
    { kind: 'deleteSnapshot', id: '2-1-1' },
    { kind: 'setSnapshotAside', id: '2-2-2', cause: 'newer' },
  ])
  t.same(cleanup(holding('1-2-2', ...current)), ['deleteSnapshot 1-2-2'], 'the owner has that')
  t.has(stepsOf({ ...holding('2-2-2'), trees: [tree] }), [{ kind: 'setTreeAside', cause: 'newer' }])
})
