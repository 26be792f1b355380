import t from 'tap'
import type { UnitStateRecord } from '../../../src/core/records/schemas/unit.ts'
import {
  decidePermits,
  Dependencies,
  type Instance,
  type OrderedUnit,
} from '../../../src/core/rollout/permits.ts'

const state = (hash: string, more: Partial<UnitStateRecord> = {}) =>
  ({
    hash,
    active: 'active',
    sub: 'running',
    containerId: 'c',
    restarts: 0,
    ...more,
  }) as UnitStateRecord
const instanceOn = (machine: string, more: Partial<Instance> = {}): Instance => ({
  machine,
  state: undefined,
  readyForMs: undefined,
  hasCompleted: false,
  ...more,
})
const unit = (name: string, more: Partial<OrderedUnit> = {}): OrderedUnit => ({
  name,
  hash: 'new',
  fileHash: more.hash ?? 'new',
  instances: [instanceOn('a')],
  ended: undefined,
  startConditions: [],
  update: undefined,
  isPlaced: true,
  permits: [],
  ...more,
})
const permit = (name: string, hash: string, machine = 'a') =>
  ({ v: 1, unit: name, machine, hash }) as const
const outcomesOf = (service: readonly OrderedUnit[], others: readonly OrderedUnit[] = []) =>
  decidePermits(service, new Dependencies(() => others)).map(
    ({ wait }) => wait?.message ?? 'starts',
  )

const app = unit('app', { startConditions: [{ unit: 'db', kind: 'healthy' }] })
const db = (reported: UnitStateRecord) =>
  unit('db', { instances: [instanceOn('b', { state: reported })] })

t.test('a unit waits until its dependency runs the current unit file', async (t) => {
  t.same(outcomesOf([app]), ['needs db, which is not launched'])
  const serving = { ...app, instances: [instanceOn('a', { state: state('old') })] }
  t.same(outcomesOf([serving], [db(state('old', { health: 'healthy' }))]), [
    'waits until db is healthy',
  ])
  t.same(
    outcomesOf([app], [db(state('old'))]),
    ['starts'],
    'a unit without a container accepts the old version of its dependency',
  )
  t.match(outcomesOf([app], [db(state('new'))]), [/has no health check/])
  t.same(outcomesOf([app], [db(state('new', { health: 'healthy' }))]), ['starts'])
})

t.test('a unit that moves does not wait for its dependencies again', async (t) => {
  const permits = [permit('app', 'new', 'lost')]
  t.same(decidePermits([{ ...app, instances: [], permits }], new Dependencies(() => [])), permits)
  t.same(outcomesOf([{ ...app, permits }]), ['starts'])
})

const update = { parallelism: 1, delayMs: 5000, startsFirst: false }
const old = (name: string, reported = state('old')) =>
  unit(name, {
    update,
    instances: [instanceOn('a', { state: reported })],
    permits: [permit(name, 'old')],
  })
const updated = (name: string, readyForMs: number) =>
  unit(name, {
    update,
    instances: [instanceOn('a', { state: state('new'), readyForMs })],
    permits: [permit(name, 'new')],
  })

t.test('instances are updated in numeric order, with the delay between them', async (t) => {
  t.same(outcomesOf([old('web@10'), old('web@2')]), ['starts', 'waits until web@2 is ready'])
  t.same(outcomesOf([updated('web@2', 4999), old('web@10')]), [
    'starts',
    'waits until web@2 is ready',
  ])
  t.same(outcomesOf([updated('web@2', 5000), old('web@10')]), ['starts', 'starts'])
})

t.test(
  'an updated instance pauses the update if it crash-looped, but not if its machine is lost',
  async (t) => {
    const onLostMachine = { ...updated('web@1', 0), instances: [] }
    t.same(outcomesOf([onLostMachine, old('web@2')]), ['starts', 'starts'])
    const crashed = { ...onLostMachine, isPlaced: false }
    t.same(outcomesOf([crashed, old('web@2')]), ['waits until web@1 is ready', 'starts'])
    const notUpdated = { ...crashed, permits: [permit('web@1', 'old')] }
    t.same(
      outcomesOf([notUpdated, old('web@2')]),
      ['starts'],
      'an instance that crashed with the old version does not pause the update',
    )
  },
)

t.test('an unhealthy instance is updated first, and the healthy ones wait for it', async (t) => {
  const broken = old('web@2', state('old', { health: 'unhealthy' }))
  t.same(outcomesOf([old('web@1'), broken]), ['waits until web@2 is ready', 'starts'])
})

t.test(
  'an instance without a start permit also waits for its turn, and a canary waits only for canaries',
  async (t) => {
    const withoutPermit = { ...old('web@2'), permits: [] }
    t.same(outcomesOf([updated('web@1', 0), withoutPermit]), [
      'starts',
      'waits until web@1 is ready',
    ])
    const broken = {
      ...old('web@2', state('old', { health: 'unhealthy' })),
      hash: 'old',
      fileHash: 'old',
    }
    t.same(outcomesOf([old('web@1'), broken]), ['starts', 'starts'])
  },
)

t.test('a dependency is checked once for all instances', async (t) => {
  let lookups = 0
  const dependencies = new Dependencies(() => ((lookups += 1) < 0 ? [] : [db(state('new'))]))
  decidePermits([app, { ...app, name: 'app2' }], dependencies)
  t.equal(lookups, 1)
})

t.test('a global unit is updated one machine at a time', async (t) => {
  const instances = ['a', 'b'].map((machine) => instanceOn(machine, { state: state('old') }))
  const permits = ['a', 'b'].map((machine) => permit('agent', 'old', machine))
  t.match(outcomesOf([unit('agent', { update, instances, permits })]), [
    'starts',
    /on another machine/,
  ])
})

const displaced = (name: string, ...others: readonly Instance[]) => ({
  ...old(name),
  instances: [instanceOn('a', { state: state('old'), isDisplaced: true }), ...others],
})
const replacedIn = (...service: readonly OrderedUnit[]) =>
  decidePermits(service, new Dependencies(() => [])).flatMap((each) =>
    each.isReplaced ? each.unit : [],
  )
const readyOn = (machine: string, readyForMs: number) =>
  instanceOn(machine, { state: state('new'), readyForMs })

t.test('a displaced instance and its replacement share one turn', async (t) => {
  const inPairs = [displaced('web@1', instanceOn('b')), old('web@2'), displaced('web@3')].map(
    (each) => ({
      ...each,
      update: { ...update, parallelism: 2 },
    }),
  )
  t.same(outcomesOf(inPairs), ['starts', 'starts', 'starts', 'waits until web@1 is ready'])
})

t.test('with start-first, a replacement takes over after the delay', async (t) => {
  const startingFirst = (replacement: Instance) => ({
    ...displaced('web@1', replacement),
    update: { ...update, startsFirst: true },
  })
  t.same(replacedIn(startingFirst(instanceOn('b'))), [])
  t.same(replacedIn(startingFirst(readyOn('b', 4999))), [])
  t.same(replacedIn(startingFirst(readyOn('b', 5000))), ['web@1'])
})

t.test('with stop-first, the old container stops once its replacement is placed', async (t) => {
  t.same(replacedIn(displaced('web@1')), [])
  t.same(replacedIn(displaced('web@1', instanceOn('b'))), ['web@1'])
})

t.test('with stop-first, a replacement placed before its turn must be ready first', async (t) => {
  const failing = updated('web@1', 0)
  t.same(replacedIn(failing, displaced('web@2', instanceOn('b'))), [])
  t.same(replacedIn(failing, displaced('web@2', readyOn('b', 5000))), ['web@2'])
})

t.test(
  'a displaced instance takes its turn even if it already runs the current file after a rollback',
  async (t) => {
    const rolledBack = (name: string) => ({
      ...old(name),
      instances: [{ ...readyOn('a', 5000), isDisplaced: true }],
    })
    const expected = ['starts', 'waits until web@1 is ready']
    t.same(outcomesOf([rolledBack('web@1'), rolledBack('web@2')]), expected)
    const permitted = { ...rolledBack('web@1'), permits: [permit('web@1', 'new')] }
    t.same(
      outcomesOf([permitted, rolledBack('web@2')]),
      expected,
      'the instance keeps the turn until it has moved',
    )
  },
)

t.test(
  'with stop-first, a serving container waits for its turn even if the unit has a displaced placement elsewhere',
  async (t) => {
    const instances = [
      instanceOn('a', { state: state('old') }),
      instanceOn('b', { isDisplaced: true }),
    ]
    const [, serving] = outcomesOf([updated('web@1', 0), { ...old('web@2'), instances }])
    t.equal(serving, 'waits until web@1 is ready')
  },
)

t.test('an instance whose container is not healthy yet gets the first turn', async (t) => {
  const starting = state('old', { health: 'starting' })
  const waiting = state('new', { active: 'activating', sub: 'waiting', isNotReady: true })
  for (const reported of [starting, waiting]) {
    t.same(outcomesOf([old('web@1'), old('web@2', reported)]), [
      'waits until web@2 is ready',
      'starts',
    ])
  }
})

t.test('an instance whose engine does not answer gets the last turn', async (t) => {
  const silent = old('web@1', state('old', { active: 'unknown', sub: 'unknown' }))
  t.same(outcomesOf([silent, old('web@2')]), ['waits until web@2 is ready', 'starts'])
  t.same(outcomesOf([silent, updated('web@2', 5000)]), ['starts', 'starts'])
})
