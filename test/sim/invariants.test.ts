/** Tests that invariants detect violations. */
import t from 'tap'
import type { Member } from '../../src/node/replica/member/member.ts'
import { SeededRandom } from '../support/random.ts'
import { committedEntries } from './invariants/committed-entries.ts'
import type { Invariant } from './invariants/invariant.ts'
import { leases } from './invariants/leases.ts'
import { logMatching } from './invariants/log-matching.ts'
import { memberIds } from './invariants/member-ids.ts'
import { checkOpenFiles } from './invariants/open-files.ts'
import { placementRules } from './invariants/placement-rules.ts'
import { stateOrdering } from './invariants/state-ordering.ts'
import type { LeaseHolders } from './actors/lease-holders.ts'
import type { SimulatedMachine } from './machine.ts'
import { SimulatedDisk } from './ports/disk/disk.ts'
import { RaftLogs } from './raft-logs.ts'
import type { SimulatedCluster } from './cluster.ts'

/** The state of a fake member: the terms of its log entries from index 1 on, and its indexes. */
interface MemberState {
  readonly id: number
  readonly terms: readonly number[]
  readonly commit?: number
  readonly applied?: number
  readonly content?: string
  readonly role?: string
}

function fakeMember({
  id,
  terms,
  commit = 0,
  applied = 0,
  content = '',
  role,
}: MemberState): Member {
  const lastIndex = terms.length
  const entries = terms.map((term, at) => ({
    kind: 'normal',
    index: at + 1,
    term,
    data: Buffer.from(`${content}${at}`),
  }))
  const config = { voters: [1, 2, 3], outgoing: [], learners: [] }
  const numbers = { firstIndex: 1, lastIndex, durableIndex: lastIndex, commit, applied }
  const member = {
    id,
    status: () => ({ ...numbers, role: role ?? 'follower', config }),
    raft: { entriesFrom: (from: number) => entries.slice(from - 1) },
  }
  return member as unknown as Member
}

/**
 * Checks the members in this order. Returns the violation that the invariant reports; undefined when there is
 * none.
 */
function violationOf(
  make: (cluster: SimulatedCluster) => Invariant,
  states: readonly MemberState[],
): string | undefined {
  const logs = new RaftLogs()
  const cluster = {
    raftLogs: logs,
    machineOfMember: () => undefined,
  } as unknown as SimulatedCluster
  const invariant = make(cluster)
  try {
    for (const state of states) invariant.logChanged?.(logs.readChanges(fakeMember(state)))
    return undefined
  } catch (error) {
    return (error as Error).message
  }
}

t.test(
  '`log matching` detects entries with the same index and term, but different content or predecessors',
  async (t) => {
    const first = { id: 1, terms: [1, 1, 2] }
    t.equal(violationOf(logMatching, [first, { id: 2, terms: [1, 1, 2] }]), undefined)
    t.equal(
      violationOf(logMatching, [first, { id: 2, terms: [1, 1, 1] }]),
      undefined,
      'entries of different terms may differ',
    )
    const replaced = { id: 2, terms: [1, 1, 2] }
    t.equal(violationOf(logMatching, [first, { id: 2, terms: [1, 1, 1] }, replaced]), undefined)
    t.match(
      violationOf(logMatching, [first, { ...first, id: 2, content: 'x' }]),
      'different content',
    )
    const differentPredecessors = [
      { id: 1, terms: [1, 1, 3] },
      { id: 2, terms: [1, 2, 3] },
    ]
    t.match(violationOf(logMatching, differentPredecessors), 'has term 2 and others 1')
  },
)

t.test('`committed entries` detects two committed entries at one index', async (t) => {
  const leader = { id: 1, terms: [1, 1], commit: 2 }
  t.equal(violationOf(committedEntries, [leader, { id: 2, terms: [1, 2], commit: 1 }]), undefined)
  const other = { id: 2, terms: [1, 2], commit: 2 }
  t.match(violationOf(committedEntries, [leader, other]), 'committed entry 2 of term 2, not of 1')
})

t.test('`state ordering` detects an entry that is applied before it is committed', async (t) => {
  t.equal(violationOf(stateOrdering, [{ id: 1, terms: [1, 1], commit: 2, applied: 1 }]), undefined)
  t.match(violationOf(stateOrdering, [{ id: 1, terms: [1, 1], commit: 1, applied: 2 }]), 'member 1')
  t.match(violationOf(stateOrdering, [{ id: 1, terms: [1], commit: 2, applied: 1 }]), 'member 1')
})

t.test(
  '`member ids` detects an id on a second machine, and an id that is used again',
  async (t) => {
    const run = (runs: readonly (readonly [string, number])[]) => (): void => {
      const invariant = memberIds()
      for (const [name, id] of runs) {
        const store = { member: { id } } as unknown as Parameters<
          NonNullable<Invariant['member']>
        >[1]
        invariant.member?.({ name } as unknown as SimulatedMachine, store)
      }
    }
    t.doesNotThrow(
      run([
        ['m1', 1],
        ['m2', 5],
        ['m1', 9],
      ]),
    )
    t.throws(
      run([
        ['m1', 1],
        ['m2', 1],
      ]),
      { message: /which belongs to m1/ },
    )
    t.throws(
      run([
        ['m1', 1],
        ['m1', 9],
        ['m1', 1],
      ]),
      { message: /again, after 9/ },
    )
  },
)

t.test('`leases` detects a key that is deleted before its lease expires', async (t) => {
  const deletedAfter = (afterMs: number) => (): void => {
    const lease = { ttlMs: 2000, lastKeepAliveMs: 1000 }
    const holders = { leaseOf: () => lease, abandoned: new Set() } as unknown as LeaseHolders
    const cluster = { time: { nowMs: 1000 + afterMs } } as unknown as SimulatedCluster
    const event = { kind: 'delete', key: 'lease/1' }
    const batch = { revision: 7, events: [event] }
    leases(cluster, holders).revision?.(
      batch as unknown as Parameters<NonNullable<Invariant['revision']>>[0],
    )
  }
  t.doesNotThrow(deletedAfter(2000))
  t.throws(deletedAfter(1900), { message: /lease of 2000 ms/ })
})

t.test('`placement rules` allows old placements of moved units to end one by one', async (t) => {
  const machine = { id: 'a'.repeat(32), name: 'm1', status: 'ready', metadata: {} }
  const service = '[Service]\nExecStart=/usr/bin/docker run busybox\n'
  const units = [
    { name: 'cache.service', file: service, hash: 'h', desired: 'launched' },
    {
      name: 'web.service',
      file: `${service}[X-Fleet]\nMachineOf=cache.service\n`,
      hash: 'h',
      desired: 'launched',
    },
  ]
  /** Checks the deletion of the placement of cache.service, while web.service stays placed. */
  const deleteCache = (webPlacementFields: object) => (): void => {
    const web = { unit: 'web.service', machine: machine.id, desired: 'launched', hash: 'h' }
    const records = {
      newestRevision: 7,
      machines: { values: [machine], items: new Map() },
      units: { values: units },
      placements: { values: [{ ...web, ...webPlacementFields }] },
      crashes: { values: [] },
    }
    const key = `/jangada/placements/${machine.id}/cache.service`
    placementRules({ records } as unknown as SimulatedCluster).revision?.({
      revision: 7,
      events: [{ kind: 'delete', key }],
    } as unknown as Parameters<NonNullable<Invariant['revision']>>[0])
  }
  t.throws(deleteCache({}), { message: /cache.service is not on that machine/ })
  t.doesNotThrow(deleteCache({ moving: { untilMs: Number.MAX_SAFE_INTEGER } }))
})

t.test('a file that stays open is found, unless the node appends to it', async (t) => {
  const disk = new SimulatedDisk(new SeededRandom(1))
  const cluster = { machines: [{ name: 'm1', disk }] } as unknown as SimulatedCluster
  const mount = disk.mount()
  const open = (path: string) => mount.open(path, { create: true })
  await mount.makeDirectory('wal/segments')
  await open('wal/segments/1.log')
  await open('wal/segments/2.log')
  const inUse = await open('state.new')
  await t.resolves(checkOpenFiles(cluster, () => Promise.all([inUse.close(), open('peers.new')])))
  await t.rejects(
    checkOpenFiles(cluster, async () => undefined),
    { name: 'Violation', message: /peers\.new/ },
  )
})
