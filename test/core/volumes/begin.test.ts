import t from 'tap'
import { rebootMsMax } from '../../../src/base/machines/status.ts'
import {
  automaticRequest,
  bundleLoss,
  newOperation,
  type OperationRequest,
} from '../../../src/core/volumes/begin.ts'
import {
  a,
  b,
  c,
  copy,
  d,
  flapping,
  lost,
  nowMs,
  policy,
  readOnlyPool,
  record,
  set,
  setId,
  situation,
  type SituationOptions,
  treeId,
  user,
  withCondition,
} from './fixture.ts'

const anyMachine = [d, c, b, a].map((machine) => ({ machine, refusal: undefined }))
const begin = (request: OperationRequest, options: SituationOptions = {}) =>
  newOperation(request, situation(options), anyMachine)
const move = { kind: 'move', volume: 'data' } as const
const failover = { kind: 'failover', volume: 'data' } as const
const ownerLost = { machines: { [a]: lost(5000) } }
const unfenced = { users: [user('db.service', ['data'], { rules: { fencing: 'keep' } })] }
const missing = { records: [record({ state: 'missing' })] }

t.test(
  'a move goes to the named machine, else to a standby, else to the best machine',
  async (t) => {
    t.match(begin({ ...move, to: c }), { from: a, to: c, set: setId, replaces: [treeId] })
    t.equal(begin(move).to, b)
    const plain = begin(move, { sets: [] })
    t.same([plain.to, plain.set, plain.policy], [d, undefined, undefined])
  },
)

t.test('before a reboot, a volume moves to the standby that has rebooted', async (t) => {
  const copies = { sets: [set({ standbys: [b, c] })], reports: { [b]: copy(1), [c]: copy(2) } }
  const rebooted = { [b]: { statusSinceMs: 1 }, [c]: { statusSinceMs: nowMs } }
  const drain = { sinceMs: nowMs, byUpgrade: true } as const
  t.equal(begin(move, { ...copies, machines: rebooted }).to, b)
  t.equal(begin(move, { ...copies, machines: { ...rebooted, [a]: { drain } } }).to, c)
})

t.test('a volume that no longer asks for copies leaves the pool when it moves', async (t) => {
  const { set: kept, policy: next, replaces } = begin(move, { bundle: { policy: undefined } })
  t.same([kept, next, replaces], [undefined, undefined, [setId, treeId]])
  t.equal(
    begin(move, { bundle: { policy: undefined, users: [] } }).set,
    setId,
    'unless it is unused',
  )
})

t.test('a move that cannot work is refused with the reason', async (t) => {
  const refusals: [SituationOptions, string][] = [
    [{ records: [] }, 'JGD_NOT_FOUND'],
    [{ records: [record({ operation: 'other' })] }, 'JGD_CONFLICT'],
    [{ records: [record(), record({ name: 'log', machine: b })] }, 'JGD_CONFLICT'],
    [ownerLost, 'JGD_VOLUME_UNAVAILABLE'],
    [missing, 'JGD_VOLUME_UNAVAILABLE'],
    [{ bundle: { tie: 'a host path' } }, 'JGD_VOLUME_TIED'],
  ]
  for (const [options, code] of refusals) t.throws(() => begin(move, options), { code })
  t.throws(() => begin({ ...move, to: a }), /it is there already/)
  const full = [{ machine: b, refusal: 'too little memory' }]
  t.throws(() => newOperation(move, situation(), full), /on b, too little memory/)
})

t.test('a failover takes the newest copy on a ready machine', async (t) => {
  const options = {
    sets: [set({ standbys: [b, c, d] })],
    reports: { [b]: copy(9000), [c]: copy(8000), [d]: copy(7000) },
  }
  t.equal(begin(failover, { ...options, machines: { [a]: lost(5000), [d]: lost(1) } }).to, c)
  t.throws(() => begin(failover, { ...ownerLost, reports: {} }), /no complete copy/)
  t.throws(() => begin({ ...failover, to: c }, ownerLost), /no complete copy on c/)
  const records = [record(), record({ name: 'log' })]
  t.throws(
    () => begin(failover, { ...ownerLost, records }),
    /before volume log was added/,
    'a volume is not in the set',
  )
})

t.test('a failover or an import is refused while the owner may write', async (t) => {
  t.throws(() => begin(failover), /a is ready/)
  t.equal(begin(failover, missing).to, b)
  const options = { ...ownerLost, bundle: unfenced }
  for (const request of [
    failover,
    { kind: 'import', volume: 'data', imported: ['data'] },
  ] as const) {
    t.throws(() => begin(request, options), /db.service has no fencing/)
    t.equal(begin({ ...request, isOwnerOff: true }, options).to, b)
  }
})

t.test(
  'the loss ends when fencing has stopped the units, and without fencing only now',
  async (t) => {
    const snapshot = `1-1-${nowMs - 70_000}`
    const machines = { [a]: lost(60_000) }
    t.same(bundleLoss(situation({ machines }), snapshot), {
      copyMs: nowMs - 70_000,
      lossMs: 12_000,
    })
    t.equal(bundleLoss(situation({ machines, bundle: unfenced }), snapshot).lossMs, 70_000)
    t.equal(begin({ ...failover, maxLossMs: 7000 }, ownerLost).to, b)
    t.throws(
      () => begin({ ...failover, maxLossMs: 6000 }, ownerLost),
      /writes of 7 s, and its limit is 6 s/,
    )
  },
)

const failsOver = { policy: { ...policy, failover: { afterMs: 40_000, maxLossMs: 60_000 } } }
const automaticKind = (options: SituationOptions) =>
  automaticRequest(situation({ sets: [set(failsOver)], ...options }))?.kind

t.test('volumes leave a pool that cannot be written, and none fails over into one', async (t) => {
  const broken = { machines: { [a]: readOnlyPool(40_000) } }
  t.equal(automaticKind(broken), 'failover')
  t.equal(automaticKind({ machines: { [a]: readOnlyPool(39_999) } }), undefined)
  t.equal(begin({ kind: 'import', volume: 'data', imported: ['data'] }, broken).to, b)
  t.throws(() => begin(move, broken), /whose pool cannot be written/)
  t.equal(begin(move, { ...broken, sets: [] }).to, d, 'a plain volume is not affected')
  t.equal(begin(move, { machines: { [b]: readOnlyPool(0), [d]: readOnlyPool(0) } }).to, c)
  const machines = { [a]: lost(5000), [b]: readOnlyPool(0) }
  t.throws(() => begin(failover, { machines }), /no complete copy/)
})

t.test('a writer that may outlive the loss of its machine must report its stop', async (t) => {
  const machines = { [a]: readOnlyPool(40_000) }
  t.ok(begin(failover, { machines, bundle: unfenced }).needsStopReport)
  t.notOk(begin(failover, { machines }).needsStopReport, 'fencing stops it')
  t.ok(begin(move, { machines: { [a]: flapping(40_000) }, sets: [set(failsOver)] }).needsStopReport)
})

t.test('the time in which the pool was read-only is no loss', async (t) => {
  const lossMs = (owner: object) =>
    bundleLoss(situation({ machines: { [a]: owner } }), `1-1-${nowMs - 150_000}`).lossMs
  t.equal(lossMs(readOnlyPool(140_000)), 10_000)
  t.equal(lossMs({ ...readOnlyPool(140_000), ...lost(30_000) }), 10_000)
  t.equal(lossMs(readOnlyPool(160_000)), 150_000, 'the copy is newer than the fault')
  t.equal(lossMs(withCondition('PoolUnwritable', 140_000, 'Unusable')), 150_000)
})

t.test('a pool whose file was deleted causes no failover, which would lose writes', async (t) => {
  const kindWith = (reason: string) =>
    automaticKind({ machines: { [a]: withCondition('PoolUnwritable', 140_000, reason) } })
  t.equal(kindWith('Unusable'), 'failover')
  t.equal(kindWith('FileDeleted'), undefined)
})

t.test('the last copy can take over, although the file of its pool was deleted', async (t) => {
  const machines = { [a]: lost(5000), [b]: withCondition('PoolUnwritable', 0, 'FileDeleted') }
  t.equal(begin(failover, { machines }).to, b)
  const copies = { sets: [set({ standbys: [b, c] })], reports: { [b]: copy(1), [c]: copy(2) } }
  t.equal(begin(failover, { machines, ...copies }).to, c, 'but only if there is no other')
})

t.test('volumes leave an owner whose losses add up, but only for a steady standby', async (t) => {
  const machines = { [a]: flapping(40_000) }
  t.equal(automaticKind({ machines }), 'move')
  t.equal(automaticKind({ machines: { [a]: flapping(39_999) } }), undefined)
  t.equal(automaticKind({ machines: { ...machines, [b]: flapping(40_000) } }), undefined)
  t.equal(automaticKind({ machines, sets: [set()] }), undefined, 'no policy')
  t.equal(automaticKind({ machines, bundle: unfenced }), undefined)
  const arrived = [set({ ...failsOver, sinceMs: nowMs })]
  t.equal(automaticKind({ machines, sets: arrived }), undefined)
})

t.test('the leader begins what a policy or a drain asks for', async (t) => {
  const kind = (options: SituationOptions) => automaticRequest(situation(options))?.kind
  const sets = [set({ policy: { ...policy, failover: { afterMs: 5000, maxLossMs: 60_000 } } })]
  t.equal(kind({}), undefined)
  t.equal(kind({ sets: [], bundle: { policy } }), 'pool')
  t.equal(kind({ records: [record(), record({ name: 'log' })] }), 'pool')
  t.equal(kind(ownerLost), undefined)
  t.equal(kind({ sets, machines: { [a]: lost(4999) } }), undefined)
  t.equal(kind({ sets, ...ownerLost }), 'failover')
  t.equal(kind(missing), undefined)
  t.equal(kind({ sets, ...missing }), 'failover')
  const drained = (volumes?: 'all' | 'none') => ({
    machines: { [a]: { drain: { sinceMs: 0, ...(volumes && { volumes }) } } },
  })
  t.equal(kind(drained()), 'move')
  t.equal(kind({ ...drained(), reports: {} }), undefined)
  t.equal(kind({ ...drained('all'), sets: [] }), 'move')
  t.equal(kind(drained('none')), undefined)
})

t.test('a move avoids a standby that lacks room, unless it is named', async (t) => {
  const reports = { [b]: { ...copy(1), noRoomFor: [setId] } }
  t.equal(begin(move, { reports }).to, d)
  t.equal(begin({ ...move, to: b }, { reports }).to, b)
  t.equal(begin(failover, { ...ownerLost, reports }).to, b)
})

const rebootOf = (machine: string) => ({
  machine,
  bootId: situation().machine(machine)!.bootId,
  isRunning: true,
})

t.test('a draining standby is the last resort, until it is told to reboot', async (t) => {
  const reports = { [b]: copy(6000), [c]: copy(90_000) }
  const both = situation({ ...ownerLost, sets: [set({ standbys: [b, c] })], reports })
  const candidates = [
    { machine: b, refusal: 'the machine is drained', isOnlyDrained: true },
    { machine: c, refusal: undefined },
  ] as const
  const limited = { ...failover, maxLossMs: 60_000 }
  t.equal(newOperation(failover, both, candidates).to, c)
  t.equal(newOperation(limited, both, candidates).to, b)
  t.throws(() => newOperation(limited, { ...both, reboot: rebootOf(b) }, candidates), /its limit/)
})

t.test('a failover that loses writes waits for a planned reboot, but not forever', async (t) => {
  const after = (ms: number) => ({
    ...situation({ machines: { [a]: lost(ms) } }),
    reboot: rebootOf(a),
  })
  t.throws(() => newOperation(failover, after(5000), anyMachine), /reboots as planned/)
  t.equal(newOperation(failover, after(rebootMsMax), anyMachine).to, b)
})
