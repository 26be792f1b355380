/**
 * The leader made a placement plan from old records, but its transactions compared the revisions of newer records. The
 * comparisons therefore missed the changes, and units were placed on machines that had been lost in between.
 */
import t from 'tap'
import { placements, states, units } from '../../../src/core/records/keyspace.ts'
import { term } from '../../../src/base/ids.ts'
import type { ControllerContext } from '../../../src/node/leader/context.ts'
import { PlacementController } from '../../../src/node/leader/placement/placement.ts'
import type { MemberStore } from '../../../src/node/replica/store/member-store.ts'
import {
  clock,
  entropy,
  ids,
  machine,
  placement,
  silentLog,
  putUnitState,
  unitFile,
} from '../../node/api/fixture.ts'
import { LocalStore } from '../../support/local-store.ts'

t.test('a machine that is lost while the plan is made gets no units', async (t) => {
  const store = new LocalStore()
  const unit = (name: string) =>
    units.put(
      {
        v: 1,
        name,
        file: unitFile('busybox sleep 60'),
        hash: 'h',
        desired: 'launched',
        submittedMs: 0,
      },
      name,
    )
  const draining = { drain: { sinceMs: 1 } }
  store.put(
    machine(ids.n1, 'n1', draining),
    machine(ids.n2, 'n2'),
    machine(ids.n3, 'n3'),
    unit('moving.service'),
    placement('moving.service', ids.n1),
    placement('moving.service', ids.n2),
    unit('new.service'),
  )
  let isLost = false
  // n3 is lost while the controller reads the unit states for its plan.
  const range: LocalStore['range'] = async (request, consistency) => {
    if (request.key.startsWith(states.prefix) && !isLost) {
      isLost = true
      store.put(machine(ids.n3, 'n3', { status: 'lost' }))
      await new Promise((resolve) => setTimeout(resolve, 50))
    }
    return store.range(request, consistency)
  }
  const intercepted = { range, watch: store.watch, transact: store.transact }
  const metrics = { count: () => undefined, gauge: () => undefined, observe: () => undefined }
  const context: ControllerContext = {
    store: intercepted as unknown as MemberStore,
    clock,
    entropy,
    log: silentLog,
    metrics,
  }
  const leaderTerm = new AbortController()
  t.teardown(() => leaderTerm.abort())
  const signal = leaderTerm.signal
  new PlacementController(context, { term: term(1), electedMs: 0, signal }, () => 0).start()
  const readPlacementKeys = async (): Promise<string[]> =>
    (await store.range(placements.range, 'local')).items.map(({ key }) => key)
  const isPlaced = async (): Promise<boolean> =>
    (await readPlacementKeys()).some((key) => key.endsWith('new.service'))
  while (!(await isPlaced())) await new Promise((resolve) => setTimeout(resolve, 5))
  t.ok(isLost)
  t.ok(
    (await readPlacementKeys()).includes(placements.key(ids.n2, 'new.service')),
    'the unit is on the remaining machine',
  )
})

t.test('a move keeps the old placement if the target machine has just been lost', async (t) => {
  const store = new LocalStore()
  const name = 'moving.service'
  const file = unitFile('busybox sleep 60')
  store.put(
    machine(ids.n1, 'n1', { drain: { sinceMs: 1 } }),
    machine(ids.n2, 'n2'),
    units.put({ v: 1, name, file, hash: 'h', desired: 'launched', submittedMs: 0 }, name),
    placement(name, ids.n1),
    placement(name, ids.n2),
  )
  store.put(putUnitState({ store }, name, ids.n1), putUnitState({ store }, name, ids.n2))
  let isLost = false
  let lose: () => void = () => undefined
  const lost = new Promise<void>((resolve) => {
    lose = resolve
  })
  const transact: LocalStore['transact'] = (request) => {
    const removesOldPlacement = request.then.some(
      (each) => each.kind === 'delete' && each.key === placements.key(ids.n1, name),
    )
    if (removesOldPlacement && !isLost) {
      isLost = true
      lose()
      store.put(machine(ids.n2, 'n2', { status: 'lost' }))
    }
    return store.transact(request)
  }
  const intercepted = { range: store.range, watch: store.watch, transact }
  const leaderTerm = new AbortController()
  t.teardown(() => leaderTerm.abort())
  new PlacementController(
    {
      store: intercepted as unknown as MemberStore,
      clock,
      entropy,
      log: silentLog,
      metrics: { count: () => undefined, gauge: () => undefined, observe: () => undefined },
    },
    { term: term(1), electedMs: 0, signal: leaderTerm.signal },
    () => 0,
  ).start()
  await lost
  await new Promise((resolve) => setTimeout(resolve, 100))
  const placed = (await store.range(placements.range, 'local')).items.map(({ key }) => key)
  t.ok(placed.includes(placements.key(ids.n1, name)), 'the old placement still exists')
})

t.test(
  'other units are placed although one unit is stopped between two transactions of a plan',
  async (t) => {
    const store = new LocalStore()
    const file = unitFile('busybox sleep 60')
    // More units than fit into one transaction.
    const names = Array.from(
      { length: 400 },
      (_, at) => `unit-${String(at).padStart(3, '0')}.service`,
    )
    const last = names.at(-1) ?? ''
    const record = (name: string, desired: 'launched' | 'inactive') =>
      units.put({ v: 1, name, file, hash: 'h', desired, submittedMs: 0 }, name)
    store.put(machine(ids.n1, 'n1'), ...names.map((name) => record(name, 'launched')))
    let transactions = 0
    const transact: LocalStore['transact'] = async (request) => {
      const result = await store.transact(request)
      if (
        request.then.some((each) => each.kind === 'put' && each.key.startsWith(placements.prefix))
      )
        transactions += 1
      if (transactions === 1) store.put(record(last, 'inactive'))
      return result
    }
    const errors: string[] = []
    const log = { ...silentLog, error: (text: string) => void errors.push(text) }
    const leaderTerm = new AbortController()
    t.teardown(() => leaderTerm.abort())
    new PlacementController(
      {
        store: { range: store.range, watch: store.watch, transact } as unknown as MemberStore,
        clock,
        entropy,
        log,
        metrics: { count: () => undefined, gauge: () => undefined, observe: () => undefined },
      },
      { term: term(1), electedMs: 0, signal: leaderTerm.signal },
      () => 0,
    ).start()
    const countPlacements = async (): Promise<number> =>
      (await store.range(placements.range, 'local')).items.length
    while (errors.length === 0 && (await countPlacements()) < names.length - 1) {
      await new Promise((resolve) => setTimeout(resolve, 5))
    }
    t.ok(transactions > 1)
    t.same(errors, [], 'the others are placed')
    const { items } = await store.range(placements.range, 'local')
    t.notOk(items.some(({ key }) => key.endsWith(last)))
  },
)
