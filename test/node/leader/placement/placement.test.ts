/**
 * The placement controller computes large plans in time slices. Between slices, records may change, and the leader term
 * may end.
 */
import t, { type Test } from 'tap'
import { JangadaError } from '../../../../src/base/errors.ts'
import { term } from '../../../../src/base/ids.ts'
import { placements, units } from '../../../../src/core/records/keyspace.ts'
import type { UnitRecord } from '../../../../src/core/records/schemas/unit.ts'
import { isEvent } from '../../../../src/core/records/worker-access.ts'
import type { Operation } from '../../../../src/core/store/types.ts'
import { readEvents } from '../../../../src/node/cluster-state/events.ts'
import { explainCall } from '../../../../src/node/leader/placement/explanation.ts'
import { unitOf } from '../../../../src/node/workloads/jobs/instance-units.ts'
import type { ControllerContext } from '../../../../src/node/leader/context.ts'
import type { MayMoveInstance } from '../../../../src/node/leader/placement/instance-moves.ts'
import { eventBudget } from '../../../../src/node/leader/placement/events.ts'
import { PlacementController } from '../../../../src/node/leader/placement/placement.ts'
import type { MemberStore } from '../../../../src/node/replica/store/member-store.ts'
import { LocalStore } from '../../../support/local-store.ts'
import {
  clock,
  entropy,
  ids,
  machine,
  makeNode,
  placement,
  silentLog,
  unitFile,
} from '../../api/fixture.ts'

const file = unitFile('busybox sleep 60')
const unit = (name: string, changes: Partial<UnitRecord> = {}): Operation =>
  units.put({ v: 1, name, file, hash: 'h', desired: 'launched', submittedMs: 0, ...changes }, name)
const newUnits = (count: number, changes: Partial<UnitRecord> = {}): Operation[] =>
  Array.from({ length: count }, (_, n) => unit(`new-${n}.service`, changes))

interface Leader {
  readonly leaderTerm: AbortController
  /** The monotonic time of a controller that was started with `mayMove`. */
  nowMs: number
  /** Called between two slices of work. */
  onTurn: () => void
  /** Called after the scheduler has made a plan. */
  onPlan: () => void
  /** Called with each transaction before it is committed. */
  onCommit: (then: readonly Operation[]) => void
}

/**
 * Starts the controller. With `tinySlices`, each time slice ends after a few steps. With `mayMove`, the monotonic clock
 * stands still until the test sets `Leader.nowMs`, so no timeout expires.
 */
function startController(
  t: Test,
  store: LocalStore,
  { tinySlices, mayMove }: { readonly tinySlices: boolean; readonly mayMove?: MayMoveInstance },
): Leader & { readonly controller: PlacementController } {
  const leader: Leader = {
    leaderTerm: new AbortController(),
    nowMs: 0,
    onTurn: () => undefined,
    onPlan: () => undefined,
    onCommit: () => undefined,
  }
  let nowMs = 0
  const controllerClock = {
    ...clock,
    // Shorten the timers, so that the test does not wait seconds for the summary event of a large plan.
    after: (delayMs: number, fire: () => void) => clock.after(Math.min(delayMs, 250), fire),
    ...(tinySlices && { monotonicMs: () => (nowMs += 1) }),
    ...(mayMove && { monotonicMs: () => leader.nowMs }),
    atEndOfLoopTurn: (fire: () => void) => {
      leader.onTurn()
      clock.atEndOfLoopTurn(fire)
    },
  }
  const transact: LocalStore['transact'] = (request) => {
    leader.onCommit(request.then)
    return store.transact(request)
  }
  const context: ControllerContext = {
    store: { range: store.range, watch: store.watch, transact } as unknown as MemberStore,
    clock: controllerClock,
    entropy,
    log: silentLog,
    metrics: { count: () => undefined, gauge: () => undefined, observe: () => leader.onPlan() },
  }
  const { signal } = leader.leaderTerm
  t.teardown(() => leader.leaderTerm.abort())
  const leaderTerm = { term: term(1), electedMs: 0, signal }
  const controller = new PlacementController(context, leaderTerm, () => 0, {
    mayMoveInstance: mayMove,
  })
  controller.start()
  return Object.assign(leader, { controller })
}

async function keysOf(store: LocalStore): Promise<readonly string[]> {
  return (await store.range(placements.range, 'local')).items.map(({ key }) => key)
}

async function until(condition: () => Promise<boolean> | boolean): Promise<void> {
  while (!(await condition())) await new Promise((resolve) => setTimeout(resolve, 2))
}

t.test('the units of a lost machine do not wait for thousands of new units', async (t) => {
  const store = new LocalStore()
  const metadata = { new: 'yes' }
  store.put(machine(ids.n1, 'n1'), machine(ids.n2, 'n2', { metadata }))
  store.put(unit('running.service'), placement('running.service', ids.n1))
  // All new units go to n2, so their plan stays valid when n1 is lost.
  const onN2 = { file: unitFile('busybox true', '[X-Fleet]\nMachineMetadata=new=yes'), hash: 'n2' }
  const count = 2500
  const all = newUnits(count, onN2)
  for (let at = 0; at < count; at += 500) store.put(...all.slice(at, at + 500))
  const leader = startController(t, store, { tinySlices: false })
  const placed: string[] = []
  leader.onCommit = (then) => {
    if (placed.length === 0) store.put(machine(ids.n1, 'n1', { status: 'lost' }))
    for (const each of then) if (each.kind === 'put') placed.push(each.key)
  }
  await until(() => placed.length > count)
  const position = placed.findIndex((key) => key.endsWith('/running.service'))
  t.ok(position >= 0 && position < count / 2, `${position} units are placed earlier`)
})

for (const [what, desired] of [
  ['are stopped', 'inactive'],
  ['have changed', 'loaded'],
] as const) {
  t.test(
    `the units of a lost machine do not wait for thousands of units that ${what}`,
    async (t) => {
      const store = new LocalStore()
      store.put(machine(ids.n1, 'n1'), machine(ids.n2, 'n2'))
      store.put(unit('running.service'), placement('running.service', ids.n1))
      const count = 3000
      for (let n = 0; n < count; n += 1) {
        const name = `old-${n}.service`
        store.put(unit(name, { desired }), placement(name, ids.n2))
      }
      const leader = startController(t, store, { tinySlices: false })
      const written: string[] = []
      leader.onCommit = (then) => {
        if (written.length === 0) store.put(machine(ids.n1, 'n1', { status: 'lost' }))
        for (const each of then) {
          if (each.kind !== 'range' && each.key.startsWith(placements.prefix))
            written.push(each.key)
        }
      }
      await until(() => written.length > count)
      const position = written.findIndex((key) => key.endsWith('/running.service'))
      t.ok(position >= 0 && position < count / 2, `${position} placements are written earlier`)
    },
  )
}

t.test('the next plan is smaller if records have changed during planning', async (t) => {
  const store = new LocalStore()
  store.put(machine(ids.n1, 'n1'))
  const count = 2000
  const all = newUnits(count)
  for (let at = 0; at < count; at += 500) store.put(...all.slice(at, at + 500))
  const leader = startController(t, store, { tinySlices: false })
  const changedPlans = 5
  let plans = 0
  let placed = 0
  const placedByPlan = new Map<number, number>()
  leader.onPlan = () => (plans += 1)
  leader.onCommit = (then) => {
    // The transaction fails, because its plan used the old record of the machine.
    if (plans <= changedPlans) {
      store.put(machine(ids.n1, 'n1'))
      return
    }
    const { length } = then.filter((each) => !isEvent(each))
    placed += length
    placedByPlan.set(plans, (placedByPlan.get(plans) ?? 0) + length)
  }
  await until(() => placed === count)
  t.same([...placedByPlan.values()], [1024, count - 1024], 'a small plan, then the rest')
})

t.test('a unit that is started again during planning is not stopped', async (t) => {
  let stopped = 0
  // Each round starts the unit two time slices later than the previous round did. In the last round, the plan is
  // committed before the unit starts.
  let sliceCount = Infinity
  for (let startedAt = 2; startedAt < sliceCount; startedAt += 2) {
    const store = new LocalStore()
    store.put(machine(ids.n1, 'n1'), ...newUnits(20))
    store.put(unit('web.service', { desired: 'inactive' }), placement('web.service', ids.n1))
    const leader = startController(t, store, { tinySlices: true })
    let turns = 0
    leader.onTurn = () => {
      turns += 1
      if (turns === startedAt) store.put(unit('web.service'))
    }
    const key = placements.key(ids.n1, 'web.service')
    leader.onCommit = (then) => {
      if (turns < startedAt) sliceCount = turns
      else if (then.some((each) => each.kind === 'delete' && each.key === key)) stopped += 1
    }
    await until(async () => (await keysOf(store)).length >= 20)
    leader.leaderTerm.abort()
  }
  t.ok(sliceCount > 10, `the plan has ${sliceCount} slices`)
  t.equal(stopped, 0)
})

t.test('planning stops when the leader term ends', async (t) => {
  const store = new LocalStore()
  store.put(machine(ids.n1, 'n1'), ...newUnits(500))
  const leader = startController(t, store, { tinySlices: true })
  let turns = 0
  leader.onTurn = () => {
    turns += 1
    if (turns === 100) leader.leaderTerm.abort()
  }
  await until(() => leader.leaderTerm.signal.aborted)
  await new Promise((resolve) => setTimeout(resolve, 100))
  t.equal(turns, 100, 'no more work is done')
  t.same(await keysOf(store), [])
})

t.test('a large plan lists some decisions as events, and counts the others', async (t) => {
  const store = new LocalStore()
  store.put(machine(ids.n1, 'n1'), machine(ids.n2, 'n2', { status: 'lost' }))
  store.put(unit('old.service'), placement('old.service', ids.n2))
  for (const each of newUnits(2000)) store.put(each)
  startController(t, store, { tinySlices: false })
  const messages = async (kind: string): Promise<string[]> =>
    (await readEvents(store, 10_000)).events.flatMap((each) =>
      each.kind === kind ? [each.message] : [],
    )
  const counted = async (): Promise<number> =>
    (await messages('placement.summary')).reduce(
      (sum, text) => sum + Number(/(\d+) placed/.exec(text)?.[1] ?? 0),
      0,
    )
  await until(async () => (await counted()) + (await messages('unit.placed')).length >= 2000)
  const listed = (await messages('unit.placed')).length
  t.equal(listed + (await counted()), 2000)
  t.ok(listed < 2 * eventBudget.burst, `${listed} are listed`)
  t.same(await messages('unit.moved'), ['old.service moves from n2, which is lost, to n1'])
})

const withRules = (name: string, rules: string): Operation =>
  unit(name, { file: unitFile('busybox true', `[X-Fleet]\n${rules}`), hash: name })

/** A job instance runs on n2. `web.service` can run only on n2, where it replaces the instance (`Replaces=`). */
function storeWithInstance(): LocalStore {
  const store = new LocalStore()
  const rows = [{ row: 1, values: {} }]
  const instance = {
    job: 'load',
    id: '1.1',
    attempt: 1,
    rows,
    isBatch: false,
    timeoutMs: undefined,
  }
  const state = { desired: 'launched', submittedMs: 0 } as const
  const record = unitOf(
    { spec: { file, attempts: 1, retentionMs: 0 }, permissions: { isPrivileged: true } },
    'load@1.service',
    instance,
    state,
  )
  store.put(machine(ids.n1, 'n1', { status: 'lost' }), machine(ids.n3, 'n3'))
  store.put(machine(ids.n2, 'n2', { metadata: { web: 'yes' } }))
  store.put(units.put(record, record.name), placement(record.name, ids.n2, { hash: record.hash }))
  store.put(withRules('web.service', 'MachineMetadata=web=yes\nReplaces=load@1.service'))
  return store
}

t.test('only the units that depend on a postponed move wait for it', async (t) => {
  const store = storeWithInstance()
  store.put(withRules('sidecar.service', 'MachineOf=web.service'))
  store.put(withRules('zone.service', `MachineID=${ids.n3}`))
  let isAllowed = false
  startController(t, store, { tinySlices: false, mayMove: () => isAllowed })
  await until(async () => (await keysOf(store)).length > 1)
  t.same(await keysOf(store), [
    placements.key(ids.n2, 'load@1.service'),
    placements.key(ids.n3, 'zone.service'),
  ])
  isAllowed = true
  await until(async () => (await keysOf(store)).includes(placements.key(ids.n2, 'sidecar.service')))
})

t.test('a failover waits only for the machine that runs the replaced instance', async (t) => {
  const store = storeWithInstance()
  store.put(placement('web.service', ids.n1, { hash: 'web.service' }))
  const asked = new Set<string>()
  const mayMove: MayMoveInstance = (_, machines) => {
    const hasAnswered = machines.every((id) => asked.has(id))
    for (const id of machines) asked.add(id)
    return hasAnswered
  }
  startController(t, store, { tinySlices: false, mayMove })
  await until(async () => (await keysOf(store)).includes(placements.key(ids.n2, 'web.service')))
  t.notOk((await keysOf(store)).includes(placements.key(ids.n2, 'load@1.service')))
  t.same([...asked], [ids.n2])
})

/** Resolves after the controller has made and committed another plan. */
async function nextPlan(leader: Leader): Promise<void> {
  let plans = 0
  leader.onPlan = () => (plans += 1)
  await until(() => plans >= 2)
}

t.test('a failover waits only two seconds for an agent that does not answer', async (t) => {
  const store = storeWithInstance()
  store.put(placement('web.service', ids.n1, { hash: 'web.service' }))
  const leader = startController(t, store, { tinySlices: false, mayMove: () => false })
  const hasMoved = async () => (await keysOf(store)).includes(placements.key(ids.n2, 'web.service'))
  await nextPlan(leader)
  t.notOk(await hasMoved())
  leader.nowMs = 2000
  await until(hasMoved)
})

t.test('a global unit waits only on the machine with the postponed move', async (t) => {
  const store = storeWithInstance()
  store.put(placement('web.service', ids.n2, { hash: 'web.service' }))
  store.put(withRules('agent.service', 'Global=true'))
  await nextPlan(startController(t, store, { tinySlices: false, mayMove: () => false }))
  t.same(await keysOf(store), [
    placements.key(ids.n2, 'load@1.service'),
    placements.key(ids.n2, 'web.service'),
    placements.key(ids.n3, 'agent.service'),
  ])
})

t.test('the leader explains a unit as the records do, including the latest write', async (t) => {
  let isLeaderAsked = true
  const node = await makeNode({
    askScheduler: async (name) => {
      if (!isLeaderAsked) throw new JangadaError('JGD_UNREACHABLE', 'the leader does not answer')
      const reasons = await controller.explain(name)
      t.ok(reasons, 'the leader answers')
      return explainCall.checkResponse(JSON.parse(JSON.stringify(reasons)))
    },
  })
  const why = async () => (await node.ask('GET', '/v1/units/web.service/why')).value.machines
  node.store.put(machine(ids.n1, 'n1'), machine(ids.n2, 'n2'), machine(ids.n3, 'n3'))
  node.store.put(
    unit('db.service'),
    placement('db.service', ids.n1),
    placement('web.service', ids.n2),
    unit('web.service', {
      file: unitFile('busybox true', '[X-Fleet]\nConflicts=db.service'),
      hash: 'conflicts',
    }),
  )
  const { controller }: { controller: PlacementController } = startController(t, node.store, {
    tinySlices: true,
  })
  await until(async () => (await controller.explain('web.service')) !== null)
  node.store.put(machine(ids.n3, 'n3', { status: 'lost' }))
  const fromLeader = await why()
  t.match(fromLeader, [{ reason: /db.service/ }, { verdict: 'placed' }, { reason: /lost/ }])
  isLeaderAsked = false
  t.same(await why(), fromLeader)
})
