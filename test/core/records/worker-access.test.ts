/**
 * Tests what a restricted worker may read and write in the store. Whatever it proposes, it can change only facts about
 * itself.
 */
import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { type MachineId, machineId } from '../../../src/base/ids.ts'
import { isRestrictedLabel } from '../../../src/base/machines/restricted-label.ts'
import * as keyspace from '../../../src/core/records/keyspace.ts'
import { eventRecord } from '../../../src/core/records/schemas/event.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import type { StoredUnit } from '../../../src/core/records/schemas/unit.ts'
import type { Command, Compare, KeyValue, Operation } from '../../../src/core/store/types.ts'
import { admittedRecord } from '../../../src/core/trust/admission.ts'
import { mayRead, mayWatch, mayWrite } from '../../../src/core/records/worker-access.ts'
import { LocalStore } from '../../support/local-store.ts'
import { fc } from '../../support/fast-check.ts'
import * as volumeRecords from '../volumes/fixture.ts'

const worker = machineId('a'.repeat(32))
const other = machineId('b'.repeat(32))
const keyHash = (id: MachineId): string => `${id}${id}`

const machineOf = (id: MachineId): MachineRecord => ({
  v: 1,
  id,
  name: 'one',
  address: '10.0.0.1',
  keyHash: keyHash(id),
  metadata: { disk: 'ssd', zone: 'a' },
  overrides: { zone: 'a' },
  status: 'ready',
  statusSinceMs: 1,
  bootId: '',
  cpus: 1,
  memoryBytes: 1,
  roleCeiling: 'worker',
  durable: false,
  version: '',
  featureLevel: 1,
  architecture: 'amd64',
  liveRestore: true,
})

const placementOf = (machine: MachineId, unit: string) =>
  keyspace.placements.put(
    { v: 1, unit, machine, desired: 'launched', hash: 'h', placedMs: 1 },
    machine,
    unit,
  )

const volumeOf = (machine: MachineId, state?: 'present') =>
  keyspace.volumes.put(
    {
      v: 1,
      name: 'data',
      machine,
      driver: 'local',
      unit: 'web.service',
      sinceMs: 1,
      ...(state !== undefined && { state }),
    },
    machine,
    'data',
  )

function cluster(): LocalStore {
  const localStore = new LocalStore()
  for (const id of [worker, other]) {
    const applicant = {
      machineId: id,
      keyHash: keyHash(id),
      publicKey: '',
      name: 'one',
      macs: [],
      uuid: '',
      address: '10.0.0.1',
    }
    const admission = admittedRecord(
      undefined,
      applicant,
      { by: 'token', tokenId: '' },
      { roleCeiling: 'worker', sticky: false },
      1,
    )
    localStore.put(
      keyspace.admissions.put(admission, id),
      keyspace.machines.put(machineOf(id), id),
      volumeOf(id),
    )
  }
  localStore.put(placementOf(worker, 'web.service'), placementOf(other, 'database.service'), {
    kind: 'put',
    key: 'password',
    value: utf8('secret'),
  })
  return localStore
}

const transaction = (then: readonly Operation[], compare: readonly Compare[] = []): Command => ({
  kind: 'transaction',
  transaction: { compare, then, otherwise: [] },
})

/** Wraps the operations in a transaction that checks that their records have not changed. */
const guarded = (localStore: LocalStore, ...operations: readonly Operation[]): Command =>
  transaction(
    operations,
    operations.flatMap((operation) =>
      operation.kind === 'range'
        ? []
        : {
            target: 'modRevision',
            key: operation.key,
            is: '=',
            to: localStore.store.get(operation.key)?.modRevision ?? 0,
          },
    ),
  )

t.test('a worker registers itself, and cannot give itself another role', (t) => {
  const localStore = cluster()
  const may = (changes: Partial<MachineRecord>, id = worker): boolean => {
    const record = { ...machineOf(id), ...changes }
    return mayWrite(
      worker,
      guarded(localStore, keyspace.machines.put(record, id)),
      localStore.store,
    )
  }
  t.ok(may({ address: '10.0.0.7', bootId: 'new', cpus: 8, metadata: { disk: 'hdd', zone: 'a' } }))
  const refused: Record<string, Partial<MachineRecord>> = {
    'another role': { roleCeiling: 'voter' },
    'another key': { keyHash: keyHash(other) },
    'without a label set by an operator': { overrides: {} },
    'with another value for a label set by an operator': { metadata: { disk: 'ssd', zone: 'b' } },
    drained: { drain: { sinceMs: 1 } },
    'switched off, to silence the alert': { power: { state: 'off', cause: 'idle', sinceMs: 1 } },
    'exempt from the rate limit for replacements': { wakeFailed: true },
    'with losses of its own choice': { losses: { count: 0, lastMs: 0, earlierMs: 0 } },
    'shut down while it is ready': { hasShutDown: true },
    'seen off, so that its fenced units run twice': { seenOff: true },
    'marked as left': { status: 'left' },
    'with an invented condition': {
      conditions: [{ type: 'X', status: true, reason: '', message: '', sinceMs: 1 }],
    },
  }
  for (const [name, changes] of Object.entries(refused)) t.notOk(may(changes), name)
  t.notOk(may({}, other), 'it cannot write the record of another machine')
  const unguarded = transaction([keyspace.machines.put(machineOf(worker), worker)])
  t.notOk(mayWrite(worker, unguarded, localStore.store), 'a write must compare the revision')
  t.end()
})

t.test('a worker cannot store a deeply nested field, which the leader could not rewrite', (t) => {
  const localStore = cluster()
  const may = (levels: number): boolean[] => {
    const note: unknown = JSON.parse('['.repeat(levels) + ']'.repeat(levels))
    const machine = { ...machineOf(worker), note }
    const event = {
      ...eventRecord(1, { kind: 'x', severity: 'info', message: '', machine: worker }),
      note,
    }
    return [
      guarded(localStore, keyspace.machines.put(machine, worker)),
      transaction([keyspace.events.put(event, 'k')]),
    ].map((command) => mayWrite(worker, command, localStore.store))
  }
  t.same(may(3), [true, true], 'a newer release may add fields')
  t.same(may(40), [false, false])
  t.end()
})

t.test('only an operator gives a worker a restricted label', (t) => {
  const localStore = cluster()
  const may = (changes: Partial<MachineRecord>): boolean => {
    const record = { ...machineOf(worker), ...changes }
    const command = guarded(localStore, keyspace.machines.put(record, worker))
    return mayWrite(worker, command, localStore.store)
  }
  const secure = { 'restricted.zone': 'secure' }
  const metadata = { ...machineOf(worker).metadata, ...secure }
  const overrides = { zone: 'a', ...secure }
  t.notOk(may({ metadata }), 'the worker cannot give itself the label')
  t.notOk(may({ metadata, overrides }), 'the worker cannot claim that an operator set it')

  localStore.put(
    keyspace.machines.put({ ...machineOf(worker), cpus: 2, metadata, overrides }, worker),
  )
  t.ok(may({ metadata, overrides }), 'a label set by an operator stays when the worker restarts')
  t.notOk(may({ metadata: { ...metadata, 'restricted.zone': 'open' }, overrides }))
  t.notOk(may({ metadata: { ...metadata, 'restricted.disk': 'ssd' }, overrides }))
  t.notOk(may({ overrides }), 'the worker cannot remove the label')

  const removed = { zone: 'a', 'restricted.zone': null }
  localStore.put(keyspace.machines.put({ ...machineOf(worker), overrides: removed }, worker))
  t.notOk(may({ metadata, overrides: removed }), 'the worker cannot restore a removed label')
  t.end()
})

t.test('a worker cannot sign an event with the name of another machine', (t) => {
  const localStore = cluster()
  const rename = (id: MachineId, name: string) =>
    localStore.put(keyspace.machines.put({ ...machineOf(id), name }, id))
  const maySign = (name: string): boolean => {
    const author = { kind: 'node', name } as const
    const event = eventRecord(1, {
      kind: 'x',
      severity: 'info',
      message: '',
      machine: worker,
      author,
    })
    return mayWrite(worker, transaction([keyspace.events.put(event, 'k')]), localStore.store)
  }
  rename(other, 'two')
  t.ok(maySign('one'), 'it may use the name that it was admitted with')
  t.notOk(maySign('two'))
  t.notOk(maySign('three'), 'it cannot use a name that it has not registered')
  rename(worker, 'three')
  t.ok(maySign('three'))
  rename(worker, 'two')
  t.notOk(maySign('two'), 'taking the name of the other machine does not help')
  t.end()
})

t.test('a worker reports its events and volumes', (t) => {
  const localStore = cluster()
  const may = (...operations: readonly Operation[]): boolean =>
    mayWrite(worker, guarded(localStore, ...operations), localStore.store)
  const event = (machine: MachineId): Operation => {
    const record = eventRecord(1, { kind: 'x', severity: 'info', message: '', machine })
    return keyspace.events.put(record, keyspace.eventKey(1, 'ab'))
  }
  t.ok(mayWrite(worker, transaction([event(worker)]), localStore.store))
  t.notOk(
    mayWrite(worker, transaction([event(other)]), localStore.store),
    'it cannot report an event about another machine',
  )
  const own = eventRecord(1, { kind: 'x', severity: 'info', message: '', machine: worker })
  const padded = Object.assign(own, { note: 'x'.repeat(8192) })
  t.notOk(
    mayWrite(worker, transaction([keyspace.events.put(padded, 'k')]), localStore.store),
    'it cannot fill the store with large events',
  )
  const key = keyspace.events.prefix.padEnd(1025, 'k')
  const withLongKey = { ...keyspace.events.put(own, 'k'), key }
  t.notOk(mayWrite(worker, transaction([withLongKey]), localStore.store), 'or with long keys')
  const forged = eventRecord(1, {
    kind: 'x',
    severity: 'info',
    message: '',
    machine: worker,
    author: { kind: 'token', name: 'alice' },
  })
  t.notOk(
    mayWrite(worker, transaction([keyspace.events.put(forged, 'k')]), localStore.store),
    'it cannot report an event in the name of a user',
  )
  localStore.put(event(worker))
  t.notOk(
    mayWrite(worker, transaction([event(worker)]), localStore.store),
    'it cannot overwrite an event',
  )
  t.ok(may(volumeOf(worker, 'present')))
  t.notOk(may(volumeOf(other, 'present')))
  // This key holds the labels that an operator set before the machine registered. The worker may delete it only as part
  // of its registration.
  t.notOk(may({ kind: 'delete', key: keyspace.labels.key(worker) }), 'a delete alone is refused')
  const [first, second] = [1, 2].map((at) =>
    keyspace.events.put(
      eventRecord(at, { kind: 'x', severity: 'info', message: '', machine: worker }),
      keyspace.eventKey(at, 'cd'),
    ),
  )
  t.ok(mayWrite(worker, transaction([first!]), localStore.store))
  t.notOk(
    mayWrite(worker, transaction([first!, second!]), localStore.store),
    'two events are refused',
  )
  t.end()
})

t.test('a worker reads the labels of other containers only while it runs a proxy', async (t) => {
  const localStore = cluster()
  const { store } = localStore
  const range = { key: keyspace.descriptions.key('web.service', '0123456789ab') }
  const subnet = { v: 1, subnet: '10.192.0.0/22' } as const
  localStore.put(
    keyspace.overlaySubnets.put({ ...subnet, machine: worker, readsDescriptions: true }, worker),
    keyspace.overlaySubnets.put({ ...subnet, machine: other }, other),
  )
  t.ok(mayRead(worker, range, store))
  t.notOk(mayRead(other, range, store))
  t.notOk(mayWatch(worker, range, store), 'a watch would outlive the permission')
  t.notOk(mayRead(worker, keyspace.descriptions.range, store))
})

t.test('a worker reads its own units, but not users’ keys', (t) => {
  const { store } = cluster()
  const may = (range: { key: string; rangeEnd?: string }): boolean => mayRead(worker, range, store)
  t.ok(may(keyspace.machines.range))
  t.ok(may(keyspace.placements.under(worker)))
  t.ok(may({ key: keyspace.units.key('web.service') }))
  t.notOk(may({ key: keyspace.units.key('database.service') }), 'this unit runs elsewhere')
  t.notOk(may(keyspace.units.range))
  t.notOk(may(keyspace.placements.range))
  t.notOk(may(keyspace.placements.under(other)))
  t.notOk(may(keyspace.tokens.range))
  t.notOk(may(keyspace.sealedKeys.range))
  t.notOk(may({ key: 'password' }))
  t.notOk(may({ key: '', rangeEnd: '\uffff' }))
  t.notOk(
    mayWatch(worker, { key: keyspace.units.key('web.service') }, store),
    'it cannot watch its unit, which could move to another machine',
  )
  const guess = [{ target: 'value', key: 'password', is: '=', to: utf8('a') }] as const
  t.notOk(mayWrite(worker, transaction([], guess), store), 'a comparison is a read')
  t.end()
})

t.test('a worker reads only the revisions that its units point to', async (t) => {
  const localStore = cluster()
  const { store } = localStore
  const putUnit = (name: string, revision: string, more: Partial<StoredUnit> = {}) =>
    keyspace.units.put(
      { v: 1, name, revision, hash: revision, desired: 'launched', submittedMs: 1, ...more },
      name,
    )
  const behind = [{ revision: 'old', hash: 'old', machines: [worker] }]
  localStore.put(
    putUnit('web.service', 'a', { next: { revision: 'b' } }),
    putUnit('database.service', 'a'),
    putUnit('api@1.service', 'a'),
    putUnit('api@2.service', 'b'),
    putUnit('global.service', 'new', { behind }),
    placementOf(worker, 'api@1.service'),
    placementOf(other, 'api@2.service'),
    placementOf(worker, 'global.service'),
  )
  const { revisions } = keyspace
  const may = (service: string, id: string): boolean =>
    mayRead(worker, { key: revisions.key(service, id) }, store)
  t.same([may('web.service', 'a'), may('web.service', 'b')], [true, false], 'not before its turn')
  t.same([may('api@.service', 'a'), may('api@.service', 'b')], [true, false])
  t.same([may('global.service', 'old'), may('global.service', 'new')], [true, false])
  t.notOk(may('database.service', 'a'), 'this unit runs elsewhere')
  for (const range of [revisions.range, revisions.under('web.service'), keyspace.revisionsAndUnits])
    t.notOk(mayRead(worker, range, store) || mayWatch(worker, range, store), range.key)
  t.notOk(
    mayWatch(worker, { key: revisions.key('web.service', 'a') }, store),
    'a watch would outlive the permission',
  )
})

/** Any operation on any record: another machine's record, the worker's record with other contents, or a user's key. */
function anyOperation(localStore: LocalStore): fc.Arbitrary<Operation> {
  const keys = [...allItems(localStore).keys()]
  const values = [...allItems(localStore).values()].map(({ value }) => value)
  const key = fc.oneof(
    fc.constantFrom(...keys),
    fc.constantFrom(
      keyspace.labels.key(worker),
      keyspace.labels.key(other),
      keyspace.units.key('new.service'),
      keyspace.tokens.key('1'.repeat(16)),
    ),
  )
  const value = fc.oneof(
    fc.constantFrom(...values),
    fc
      .record({
        roleCeiling: fc.constantFrom('worker' as const, 'voter' as const),
        status: fc.constantFrom('ready' as const, 'left' as const),
        cpus: fc.nat(8),
        id: fc.constantFrom(worker, other),
        metadata: fc.constantFrom(
          { zone: 'a' },
          { disk: 'hdd', zone: 'a' },
          { zone: 'a', 'restricted.zone': 'secure' },
        ),
      })
      .map((changes) => keyspace.machines.encode({ ...machineOf(worker), ...changes })),
  )
  const ownRecord = fc
    .record({ cpus: fc.nat(64), label: fc.constantFrom('disk', 'restricted.zone') })
    .map(({ cpus, label }) => {
      const metadata = { zone: 'a', [label]: 'ssd' }
      return keyspace.machines.put({ ...machineOf(worker), cpus, metadata }, worker)
    })
  return fc.oneof(
    ownRecord,
    fc.record({ kind: fc.constant('put' as const), key, value }),
    fc.record({ kind: fc.constant('delete' as const), key }),
    fc.record({ kind: fc.constant('delete' as const), key, rangeEnd: fc.constant('\uffff') }),
  )
}

function allItems({ store }: LocalStore): ReadonlyMap<string, KeyValue> {
  const response = store.range({ key: '', rangeEnd: '\uffff' })
  if (response.kind !== 'range') throw new Error('the store cannot be read')
  return new Map(response.result.items.map((item) => [item.key, item]))
}

/**
 * The state that a worker must never change: all other records, and some fields of its own record. The worker's key
 * in `labels` is left out, because the worker deletes that key when it registers.
 */
function protectedState(localStore: LocalStore): unknown {
  const items = [...allItems(localStore)].filter(([key]) => key !== keyspace.labels.key(worker))
  return items.map(([key, item]) => {
    const own =
      key === keyspace.machines.key(worker) ? keyspace.machines.read(item)?.value : undefined
    if (own === undefined) return [key, item.value]
    const { id, status, roleCeiling, overrides, drain, conditions, metadata } = own
    const restrictedLabels = Object.entries(metadata).filter(([label]) => isRestrictedLabel(label))
    return [key, { id, status, roleCeiling, overrides, drain, conditions, restrictedLabels }]
  })
}

t.test('no allowed write changes other records or the worker’s protected fields', async (t) => {
  let allowed = 0
  const localStore = cluster()
  await fc.assert(
    fc.property(
      fc.array(anyOperation(localStore), { minLength: 1, maxLength: 3 }),
      fc.boolean(),
      (then, isGuarded) => {
        const changedStore = cluster()
        const command = isGuarded ? guarded(changedStore, ...then) : transaction(then)
        if (!mayWrite(worker, command, changedStore.store)) return
        allowed += 1
        const before = protectedState(changedStore)
        try {
          changedStore.apply(command)
        } catch {
          // The store refuses malformed transactions.
        }
        t.same(protectedState(changedStore), before)
      },
    ),
    { numRuns: 3000 },
  )
  t.ok(allowed > 50, `${allowed} writes were allowed`)
})

t.test(
  'a worker reads sets and operations, and writes only its own report on volumes',
  async (t) => {
    const localStore = cluster()
    const { operation, record, set } = volumeRecords
    const { store } = localStore
    const may = (put: Operation): boolean => mayWrite(worker, guarded(localStore, put), store)
    const report = (machine: string) => ({
      v: 1 as const,
      machine,
      copies: [],
      steps: [],
      aside: [],
    })
    t.ok(mayWatch(worker, keyspace.volumeOperationsAndSets, store))
    t.ok(mayRead(worker, { key: keyspace.volumeStores.key(worker) }, store))
    t.notOk(mayRead(worker, { key: keyspace.volumeStores.key(other) }, store))
    t.notOk(mayRead(worker, keyspace.volumeStores.range, store))
    t.ok(may(keyspace.volumeStores.put(report(worker), worker)))
    t.notOk(may(keyspace.volumeStores.put(report(other), worker)))
    t.notOk(may(keyspace.volumeStores.put(report(worker), other)))
    t.notOk(may(keyspace.volumeSets.put(set({ owner: worker }), set().id)))
    t.notOk(may(keyspace.volumeOperations.put(operation({ to: worker }), operation().id)))
    const free = record({ machine: worker })
    localStore.put(
      keyspace.volumes.put({ ...free, operation: 'move', isLocked: true }, worker, 'data'),
    )
    t.notOk(may(keyspace.volumes.put(free, worker, 'data')), 'it cannot end a lock')
  },
)
