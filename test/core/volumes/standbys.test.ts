import t from 'tap'
import {
  chooseStandbys,
  lossOf,
  replaceStandbyAfterMs,
} from '../../../src/core/volumes/standbys.ts'
import {
  a,
  b,
  c,
  copy,
  d,
  flapping,
  lost,
  machine,
  nowMs,
  readOnlyPool,
  set,
  situation,
  type SituationOptions,
} from './fixture.ts'

const choose = (standbys: string[], options: SituationOptions = {}): string =>
  chooseStandbys(set({ standbys }), situation(options), [a, b, c, d])
    .map((id) => id[0])
    .join('')
const inRack = { metadata: { 'failure-domain': 'one' } }
const longLost = { [b]: lost(replaceStandbyAfterMs) }

t.test('a standby is in another failure domain if possible, and can have a pool', async (t) => {
  t.equal(choose([]), 'c', 'b has a copy already')
  t.equal(choose([], { reports: {} }), 'b')
  t.equal(choose([], { reports: {}, machines: { [a]: inRack, [b]: inRack } }), 'c')
  t.equal(
    choose([], { reports: {}, machines: { [a]: inRack, [b]: inRack, [c]: inRack, [d]: inRack } }),
    'b',
  )
  t.equal(choose([], { reports: { [b]: { poolProblem: 'no btrfs' } } }), 'c')
})

t.test(
  'a standby stays during a reboot and an upgrade, and until its replacement has a copy',
  async (t) => {
    t.equal(choose([b], { machines: { [b]: lost(replaceStandbyAfterMs - 1) } }), 'b')
    t.equal(choose([b], { machines: { [b]: { drain: { sinceMs: 0, byUpgrade: true } } } }), 'b')
    t.equal(choose([b], { machines: { [b]: { drain: { sinceMs: 0 } } } }), 'cb')
    t.equal(choose([b], { machines: longLost }), 'cb')
    t.equal(choose([c, b], { machines: longLost, reports: { [b]: copy(1), [c]: copy(1) } }), 'c')
    t.equal(choose([b], { machines: { [b]: { status: 'left' } } }), 'c')
  },
)

t.test(
  'a standby is replaced if its losses add up, or if its pool cannot be written',
  async (t) => {
    t.equal(choose([b], { machines: { [b]: flapping(replaceStandbyAfterMs - 1) } }), 'b')
    for (const fault of [flapping(replaceStandbyAfterMs), readOnlyPool(0)])
      t.equal(choose([b], { machines: { [b]: fault, [c]: fault } }), 'db')
  },
)

t.test('an outgoing standby stays until its replacement has a copy, or fails', async (t) => {
  const replacing = set({ standbys: [c, b], outgoing: b })
  const next = (report: ReturnType<typeof copy>) =>
    chooseStandbys(replacing, situation({ reports: { [b]: copy(1), [c]: report } }), [])
  t.same(next({}), [c, b])
  t.same(next(copy(1)), [c])
  t.same(next({ noRoomFor: [replacing.id] }), [b])
})

t.test('replacements that fail do not push out the only copy', async (t) => {
  const problem = { poolProblem: 'no btrfs' }
  const reports = { [b]: copy(1), [c]: problem, [d]: problem }
  t.match(choose([d, c, b], { machines: longLost, reports }), 'b')
})

t.test(
  'a copy from the future, or an owner without its data, does not make the loss look small',
  async (t) => {
    const times = { fencedAfterMs: 2000, nowMs }
    t.equal(lossOf(`1-1-${nowMs + 90_000}`, machine(a, lost(1)), times).lossMs, 90_000)
    t.equal(lossOf(`1-1-${nowMs - 90_000}`, machine(a), times).lossMs, 90_000)
  },
)

t.test('the loss includes the writes until the owner is fenced, or was seen off', async (t) => {
  const owner = machine(a, { status: 'lost', statusSinceMs: nowMs - 5000 })
  const snapshot = `1-1-${nowMs - 15_000}`
  const times = { fencedAfterMs: 30_000, nowMs }
  t.equal(lossOf(snapshot, owner, times).lossMs, 40_000)
  t.equal(lossOf(snapshot, { ...owner, seenOff: true }, times).lossMs, 15_000)
})

t.test('a standby that has not joined a restored cluster yet keeps its copy', async (t) => {
  const known = situation({ reports: {} })
  const restored = { ...known, machine: (id: string) => (id === b ? undefined : known.machine(id)) }
  t.same(chooseStandbys(set(), restored, []), [b])
  t.same(chooseStandbys(set(), restored, [c]), [c, b], 'until its replacement has one')
})
