import t from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import { machineId } from '../../../src/base/ids.ts'
import { features } from '../../../src/core/records/features.ts'
import { jobPacks, placements, systemPrefix, units } from '../../../src/core/records/keyspace.ts'
import type { JobSpec } from '../../../src/core/records/schemas/job.ts'
import { prefixEnd } from '../../../src/core/records/record.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import type { Operation } from '../../../src/core/store/types.ts'
import { listAll } from '../../../src/node/cluster-state/follow.ts'
import { decideAndCommit } from '../../../src/node/cluster-state/record-access.ts'
import { decideRemove, decideRerun, decideStop, findJob } from '../../../src/node/jobs/decisions.ts'
import { storeTable } from '../../../src/node/jobs/tables.ts'
import { putUnitState as unitState } from '../api/fixture.ts'
import { verifyAndCountResults, Farm } from './farm.ts'

async function keysOf({ store }: Farm, key: string): Promise<string[]> {
  const { items } = await listAll(store, { key, rangeEnd: prefixEnd(key) }, 'local')
  return items.map((item) => item.key)
}

t.test('every row of a job gets one result while machines fail and leaders change', async (t) => {
  const farm = new Farm(50)
  await farm.start(3000)
  for (let round = 1; (await farm.finish(5000))?.state === 'running'; round += 1) {
    farm.loseMachine(farm.random.pick(farm.machines), 20_000)
    if (round % 5 === 0) farm.changeLeader()
  }
  t.has(farm.status, { state: 'succeeded', done: 3000, running: 0, waiting: 0 })
  t.equal(await verifyAndCountResults(farm), 3000)
  t.ok(farm.status!.interruptions > 0)
  t.ok(farm.peakUnitCount <= 200, 'units exist only for rows that run or have just ended')
  t.ok((await keysOf(farm, jobPacks.prefix)).length < 40, 'small result blobs are merged')
})

t.test('a row is done only when more than one machine has its result', async (t) => {
  const farm = new Farm(3)
  farm.blobs.copies = 1
  await farm.start(1)
  t.match(await farm.finish(60_000), { done: 0, isBlocked: true, message: /only one machine/ })
  farm.changeLeader()
  farm.blobs.copies = 2
  t.has(await farm.finish(), { state: 'succeeded', message: '' })
  t.equal(farm.starts.length, 1)
})

const worker = {
  ...{
    id: 'a'.repeat(32),
    name: 'w1',
    status: 'ready',
    durable: true,
    featureLevel: features.jobs,
  },
} as MachineRecord

t.test('a job is blocked until a worker stores a second copy of its results', async (t) => {
  const farm = new Farm(3)
  farm.workers = [worker]
  farm.blobs.copies = 1
  await farm.start(1)
  t.match(await farm.finish(900_000), { done: 0, isBlocked: true, message: /w1 took no .*Next: / })
  farm.blobs.copies = 2
  t.has(await farm.finish(60_000), { state: 'succeeded', done: 1 })
  t.equal(await verifyAndCountResults(farm), 1)
})

t.test('a worker without job support blocks a job until it leaves the cluster', async (t) => {
  const farm = new Farm(3)
  farm.workers = [{ ...worker, featureLevel: features.jobs - 1 }]
  farm.blobs.copies = 1
  await farm.start(1)
  t.match(await farm.finish(900_000), { done: 0, message: /w1 runs a release without jobs/ })
  farm.workers = [{ ...worker, status: 'left' }]
  t.has(await farm.finish(60_000), { state: 'succeeded' })
})

const endedOnMachine = ({ store }: Farm, unit: string): string | undefined =>
  units.read(store.store.get(units.key(unit))!)?.value.ended?.machine

t.test('a row with two placements is recorded as ended when one machine reports', async (t) => {
  const farm = new Farm(2)
  farm.runMs = () => 3_600_000
  await farm.start(2)
  await farm.time.runFor(100)
  const { unit, machine } = farm.runs[0]!
  const other = farm.machines.find((each) => each !== machine)!
  const second = { unit: unit.name, machine: other, hash: unit.hash, placedMs: 0 }
  farm.store.put(placements.put({ v: 1, ...second, desired: 'launched' }, other, unit.name))
  await farm.time.runFor(100)
  farm.controller.receive(machine, farm.reportOf(unit))
  await farm.time.runFor(100)
  t.equal(endedOnMachine(farm, unit.name), machine)
})

t.test('a row is recorded as ended even if the leader cannot buffer its report', async (t) => {
  const farm = new Farm(3)
  const reportOf = farm.reportOf.bind(farm)
  const files = [{ name: 'large', bytes: new Uint8Array(4 * 2 ** 20) }]
  farm.reportOf = (unit) => ({ ...reportOf(unit), files })
  farm.runMs = () => 1000
  farm.blobs.copies = 1
  await farm.start(5)
  await farm.time.runFor(1500)
  t.same(
    farm.runs.map(({ unit }) => endedOnMachine(farm, unit.name)),
    farm.runs.map(({ machine }) => machine),
  )
})

t.test('a row runs again if its machine is ready but does not resend the result', async (t) => {
  const farm = new Farm(1)
  farm.runMs = () => 3_600_000
  farm.blobs.copies = 1
  await farm.start(1)
  await farm.time.runFor(100)
  const { unit, machine } = farm.runs[0]!
  farm.controller.receive(machine, farm.reportOf(unit))
  await farm.time.runFor(1000)
  farm.changeLeader()
  farm.blobs.copies = 2
  farm.runMs = () => 1000
  t.has(await farm.finish(290_000), { state: 'running' })
  t.has(await farm.finish(30_000), { state: 'succeeded' })
  t.equal(farm.starts.length, 2)
})

t.test('stopping a job keeps the results that the leader could not buffer yet', async (t) => {
  const farm = new Farm(3)
  const reportOf = farm.reportOf.bind(farm)
  const files = [{ name: 'large', bytes: new Uint8Array(4 * 2 ** 20) }]
  farm.reportOf = (unit) => ({ ...reportOf(unit), files })
  farm.runMs = () => 1000
  farm.blobs.copies = 1
  await farm.start(5)
  await farm.time.runFor(1500)
  await decideAndCommit(farm.store, async () => decideStop(await findJob(farm.store, 'farm')))
  await farm.time.runFor(100)
  farm.blobs.copies = 2
  t.has(await farm.finish(), { done: 5 })
})

async function blockedFarm(given = {}): Promise<Farm> {
  const farm = new Farm(3)
  await farm.start(40, given)
  await farm.time.runFor(30_000)
  farm.blobs.copies = 1
  await farm.time.runFor(30_000)
  return farm
}

for (const [ending, state, given] of [
  ['is stopped', 'stopped', {}],
  ['reaches its deadline', 'failed', { deadlineMs: 61_000 }],
] as const) {
  t.test(`a blocked job that ${ending} ends only when its results are stored`, async (t) => {
    const farm = await blockedFarm(given)
    const { store } = farm
    if (state === 'stopped') {
      await decideAndCommit(store, async () => decideStop(await findJob(store, 'farm')))
    }
    t.has(await farm.finish(60_000), { state: 'running', isBlocked: true })
    farm.blobs.copies = 2
    t.has(await farm.finish(), { state, done: farm.starts.length })
    t.same(await keysOf(farm, units.prefix), [])
    if (state === 'failed') return
    await decideAndCommit(store, async () =>
      decideRerun(farm.context, await findJob(store, 'farm')),
    )
    t.has(await farm.finish(), { state: 'succeeded' })
    t.same(
      [await verifyAndCountResults(farm), farm.starts.length],
      [40, 40],
      'no row has run twice',
    )
  })
}

/** The only row has ended, the job is blocked, and then the row's machine is lost. */
async function farmAfterLosingResultMachine(): Promise<Farm> {
  const farm = new Farm(3)
  farm.blobs.copies = 1
  await farm.start(1)
  await farm.time.runFor(30_000)
  farm.loseMachine(farm.runs[0]!.machine, 3_600_000)
  await farm.time.runFor(100)
  return farm
}

t.test('a row does not run elsewhere while the leader buffers its result', async (t) => {
  const farm = await farmAfterLosingResultMachine()
  t.equal(farm.starts.length, 1)
  farm.blobs.copies = 2
  t.has(await farm.finish(), { state: 'succeeded', done: 1, interruptions: 0 })
  t.same(await keysOf(farm, units.prefix), [])
})

for (const [state, done] of [
  ['succeeded', 1],
  ['stopped', 0],
] as const) {
  t.test(
    `a job ends as ${state} after both the machine and the leader lose its result`,
    async (t) => {
      const farm = await farmAfterLosingResultMachine()
      const { store } = farm
      const starts = farm.starts.length
      if (state === 'stopped') {
        await decideAndCommit(store, async () => decideStop(await findJob(store, 'farm')))
      }
      farm.changeLeader()
      farm.blobs.copies = 2
      t.has(await farm.finish(), { state, done })
      t.equal(farm.starts.length, starts + done)
    },
  )
}

t.test(
  'stopping a job waits five minutes for the report of an instance that has ended',
  async (t) => {
    const farm = new Farm(1)
    const { store } = farm
    farm.runMs = () => 3_600_000
    await farm.start(1)
    await farm.time.runFor(100)
    const { unit, machine } = farm.runs[0]!
    store.put(
      unitState({ store }, unit.name, machineId(machine), { hash: unit.hash, sub: 'exited' }),
    )
    await decideAndCommit(store, async () => decideStop(await findJob(store, 'farm')))
    t.has(await farm.finish(290_000), { state: 'running' })
    t.has(await farm.finish(30_000), { state: 'stopped', done: 0 })
  },
)

const stop = ({ store }: Farm) =>
  decideAndCommit(store, async () => decideStop(await findJob(store, 'farm')))

async function endlessRow(): Promise<Farm> {
  const farm = new Farm(1)
  farm.runMs = () => 3_600_000
  await farm.start(1)
  await farm.time.runFor(100)
  return farm
}

t.test('the leader queries no agent for a job that finishes normally', async (t) => {
  const farm = new Farm(3)
  farm.askAgent = () => Promise.reject(t.fail('an agent is asked'))
  await farm.start(20)
  t.has(await farm.finish(), { state: 'succeeded' })
})

t.test('a stop waits one minute for an agent that does not answer', async (t) => {
  const farm = await endlessRow()
  farm.askAgent = () => Promise.reject(new Error('unreachable'))
  await stop(farm)
  t.has(await farm.finish(55_000), { state: 'running' })
  t.has(await farm.finish(10_000), { state: 'stopped' })
})

t.test('a stop waits for an engine only until the machine reports EngineReady=false', async (t) => {
  const farm = await endlessRow()
  farm.askAgent = async () => ({ ended: [] })
  await stop(farm)
  t.has(await farm.finish(10_000), { state: 'running' })
  farm.conditions = [{ type: 'EngineReady', status: false, reason: '', message: '', sinceMs: 0 }]
  t.has(await farm.finish(500), { state: 'stopped' })
})

t.test(
  'a move needs a recent agent answer, and waits for the report even in an old job',
  async (t) => {
    const farm = await endlessRow()
    const { unit, machine } = farm.runs[0]!
    const mayMove = () => farm.controller.mayMove(unit.name, [machine])
    t.notOk(mayMove())
    await farm.time.runFor(100)
    t.ok(mayMove())
    await farm.time.runFor(600_000)
    farm.askAgent = async () => ({ ended: [unit.hash], undecided: [] })
    t.notOk(mayMove())
    await farm.time.runFor(100)
    t.notOk(mayMove())
    await farm.time.runFor(10_000)
    t.equal(endedOnMachine(farm, unit.name), machine)
  },
)

t.test(
  'a move is delayed only once if an agent says a row has ended but sends no report',
  async (t) => {
    const farm = await endlessRow()
    const { unit, machine } = farm.runs[0]!
    farm.askAgent = async () => ({ ended: [unit.hash], undecided: [] })
    const isFreeToMove = () =>
      endedOnMachine(farm, unit.name) === undefined && farm.controller.mayMove(unit.name, [machine])
    while (!isFreeToMove() && farm.time.nowMs < 330_000) await farm.time.runFor(400)
    t.ok(farm.time.nowMs > 300_000, 'the leader waits for the report')
    t.ok(isFreeToMove())
  },
)

t.test('a blocked job can be removed', async (t) => {
  const farm = await blockedFarm()
  const { store } = farm
  await decideAndCommit(store, async () => decideRemove(farm.context, await findJob(store, 'farm')))
  t.equal(await farm.finish(), undefined)
  t.same(await keysOf(farm, units.prefix), [])
})

t.test('a new leader records the interruptions that the previous leader missed', async (t) => {
  const farm = new Farm(3)
  farm.runMs = () => 10_000
  await farm.start(6)
  await farm.time.runFor(2000)
  const { machine } = farm.runs[0]!
  const moved = farm.runs.filter((run) => run.machine === machine).length
  farm.stopLeader()
  farm.loseMachine(machine, 20_000)
  farm.changeLeader()
  await farm.time.runFor(1000)
  t.has(farm.status, { interruptions: moved })
  farm.changeLeader()
  t.has(await farm.finish(), { interruptions: moved }, 'the next leader does not repeat them')
})

t.test('a transaction whose outcome is unknown neither loses nor repeats a result', async (t) => {
  const farm = new Farm(10)
  await farm.start(300)
  const { transact } = farm.store
  farm.store.transact = async (transaction) => {
    const result = farm.random.chance(0.97) ? await transact(transaction) : undefined
    if (result !== undefined && farm.random.chance(0.97)) return result
    throw new JangadaError('JGD_OUTCOME_UNKNOWN', 'no response')
  }
  t.has(await farm.finish(), { state: 'succeeded', done: 300 })
  t.equal(await verifyAndCountResults(farm), 300)
  t.equal(farm.starts.length, 300)
})

t.test(
  'a transaction that commits after the leader reloaded the job is not overwritten',
  async (t) => {
    const farm = new Farm(3)
    await farm.start(10)
    const { transact } = farm.store
    farm.store.transact = async (transaction) => {
      const isPack = (each: Operation) =>
        each.kind === 'put' && each.key.startsWith(jobPacks.prefix)
      if (!transaction.then.some(isPack)) return transact(transaction)
      // The Raft log keeps the order of proposals, so the late transaction commits just before the next one.
      farm.store.transact = async (next) => {
        farm.store.transact = transact
        await transact(transaction)
        return transact(next)
      }
      throw new JangadaError('JGD_OUTCOME_UNKNOWN', 'no response')
    }
    t.has(await farm.finish(), { state: 'succeeded', done: 10, interruptions: 0 })
  },
)

t.test('a slow reader finds all results even if their blobs are merged meanwhile', async (t) => {
  const farm = new Farm(3)
  await farm.start(100)
  await farm.time.runFor(30_000)
  const results = farm.results()
  const rows = [(await results.next()).value?.row]
  await farm.finish()
  const used = await keysOf(farm, jobPacks.prefix)
  for (const digest of farm.blobs.stored.keys()) {
    if (!used.includes(jobPacks.key('farm', digest))) farm.blobs.stored.delete(digest)
  }
  for await (const { row } of results) rows.push(row)
  t.same([rows.length, new Set(rows).size], [100, 100])
  farm.blobs.stored.clear()
  await t.rejects(verifyAndCountResults(farm), { message: /no member has the result of row 1 / })
})

t.test('a slow reader does not continue with a new job of the same name', async (t) => {
  const farm = new Farm(1)
  const { store } = farm
  farm.runMs = () => 3000
  await farm.start(2, { parallel: 1 })
  await farm.finish()
  const results = farm.results()
  await results.next()
  await decideAndCommit(store, async () => decideRemove(farm.context, await findJob(store, 'farm')))
  await farm.time.runFor(100)
  farm.blobs.stored.clear()
  await farm.start(2)
  await farm.finish()
  await t.rejects(results.next(), { code: 'JGD_NOT_FOUND', message: /job farm was removed/ })
})

t.test('a job with RunAs=host fails, and starts nothing', async (t) => {
  const farm = new Farm(1)
  const file = '[Service]\nExecStart=/usr/bin/docker run busybox\n[X-Fleet]\nRunAs=host\n'
  await farm.start(1, { file })
  t.has(await farm.finish(), { state: 'failed' })
  t.same(farm.starts, [])
})

t.test('a row runs again if its unit is deleted from the store', async (t) => {
  const farm = new Farm(3)
  await farm.start(10)
  await farm.time.runFor(100)
  farm.store.put({ kind: 'delete', key: units.key('farm@2.service') })
  t.has(await farm.finish(), { state: 'succeeded' })
  t.equal(await verifyAndCountResults(farm), 10)
})

t.test('only the machine that runs an instance can report the result', async (t) => {
  const farm = new Farm(3)
  await farm.start(1)
  await farm.time.runFor(100)
  const { unit, machine } = farm.runs[0]!
  const other = farm.machines.find((each) => each !== machine)!
  farm.controller.receive(other, { ...farm.reportOf(unit), failure: 'forged' })
  t.has(await farm.finish(), { state: 'succeeded' })
})

t.test('--rate limits the starts, even across a leader change', async (t) => {
  const farm = new Farm(3)
  await farm.start(41, { parallel: 100, ratePerSecond: 4 })
  await farm.time.runFor(3010)
  farm.changeLeader()
  await farm.finish()
  const gaps = farm.starts.slice(1).map((atMs, at) => atMs - farm.starts[at]!)
  t.ok(Math.min(...gaps) > 240, 'no burst')
  t.ok(farm.starts[40]! < 10_500, 'no drift')
})

t.test('--rate limits first attempts and retries after a wait for free machines', async (t) => {
  const farm = new Farm(3)
  farm.runMs = () => 5000
  farm.exitCodeOf = () => 1
  farm.fillMachines(10_000)
  await farm.start(4, { parallel: 4, ratePerSecond: 1, attempts: 2 })
  await farm.time.runFor(14_000)
  farm.fillMachines(20_000)
  await farm.finish()
  const gaps = farm.starts.slice(1).map((atMs, at) => atMs - farm.starts[at]!)
  t.equal(farm.starts.length, 8)
  t.ok(Math.min(...gaps) > 890, 'no burst')
})

t.test('a job reports when --rate delays rows because instances still wait', async (t) => {
  for (const [rows, parallel, isHeldBack] of [
    [4, 4, true],
    [2, 4, false],
    [4, 2, false],
  ] as const) {
    const farm = new Farm(3)
    farm.runMs = () => 5000
    farm.fillMachines(10_000)
    await farm.start(rows, { parallel, ratePerSecond: 2 })
    await farm.time.runFor(2000)
    t.equal(farm.status?.message, '', 'a short wait is normal')
    await farm.time.runFor(4000)
    t.match(farm.status, { waiting: 2, message: isHeldBack ? /^--rate .*@1\.service/ : /^$/ })
    t.notOk(farm.status?.isBlocked)
    await farm.time.runFor(5000)
    t.has(farm.status, { state: 'running', message: '' })
    t.has(await farm.finish(), { state: 'succeeded', done: rows })
  }
})

t.test(
  'instances count as held back if --rate would have started them, up to a five-minute backlog',
  async (t) => {
    const heldBackAfter = async (waitMs: number, rows: number, spec: Partial<JobSpec>) => {
      const farm = new Farm(3)
      farm.fillMachines(2 * waitMs)
      await farm.start(rows, { parallel: 50, ...spec })
      await farm.time.runFor(waitMs)
      return farm.heldBack.map((name) => Number(/@(\d+)/.exec(name)?.[1]))
    }
    t.same(await heldBackAfter(3500, 100, { ratePerSecond: 1 }), [2, 3, 4])
    t.same(await heldBackAfter(9000, 25, { ratePerSecond: 1, batch: 10 }), [11, 21], 'no more rows')
    t.same(await heldBackAfter(900_000, 100, { ratePerSecond: 0.01 }), [2, 3, 4])
    t.same(await heldBackAfter(3500, 100, {}), [], 'without a rate, the instances exist and wait')
  },
)

t.test('a job tolerates failures up to its limit, and then starts no new rows', async (t) => {
  for (const [failuresAllowed, state] of [
    [10, 'succeeded'],
    [2, 'failed'],
  ] as const) {
    const farm = new Farm(1)
    farm.exitCodeOf = (row) => (row % 10 === 0 ? 1 : 0)
    await farm.start(100, { failuresAllowed })
    t.has(await farm.finish(3_600_000), { state })
    t.equal(farm.starts.length < 40, state === 'failed')
    t.equal(await verifyAndCountResults(farm), farm.starts.length, 'running rows have finished')
  }
})

t.test('nothing starts while the failure that ends a job is being stored', async (t) => {
  for (const [attempts, starts] of [
    [1, 1],
    [2, 3],
  ] as const) {
    const farm = new Farm(1)
    farm.runMs = () => (attempts === 1 ? 100 : 5000)
    farm.exitCodeOf = () => 1
    await farm.start(100, { attempts, failuresAllowed: 0, parallel: 1 })
    t.has(await farm.finish(), { state: 'failed', failed: 1 })
    t.equal(farm.starts.length, starts)
  }
})

t.test('a job waits while no member has a block that it needs from its table', async (t) => {
  const farm = new Farm(3)
  const table = await storeTable(farm.blobs, ['N'], [['1'], ['2']])
  const [[digest, bytes] = ['', new Uint8Array()]] = farm.blobs.stored
  farm.blobs.stored.clear()
  await farm.start(0, { table })
  t.match(await farm.finish(60_000), { isBlocked: true, message: /^its table cannot be read/ })
  farm.blobs.stored.set(digest, bytes)
  t.has(await farm.finish(), { state: 'succeeded', done: 2 })
})

t.test(
  'an expired job is removed completely, but not by a leader with a wrong clock',
  async (t) => {
    const farm = new Farm(3)
    await farm.start(20)
    await farm.time.runFor(100)
    farm.loseMachine(farm.runs[0]!.machine, 1000)
    await farm.finish()
    farm.conditions = [{ type: 'ClockInSync', status: false, reason: '', message: '', sinceMs: 0 }]
    await farm.time.runFor(2 * 3_600_000)
    t.ok(farm.status)
    farm.conditions = []
    await farm.time.runFor(61_000)
    const left = (await keysOf(farm, systemPrefix)).filter((key) => !key.includes('/events/'))
    t.same(left, [])
  },
)

t.test(
  'an attempt does not run if the attempt number would make the unit privileged',
  async (t) => {
    const farm = new Farm(1)
    farm.exitCodeOf = () => 1
    // The third attempt would publish the ports up to 7380, and the cluster itself uses port 7380.
    const file = '[Service]\nExecStart=docker run -p 7000-7${JANGADA_ATTEMPT}80:80 busybox\n'
    await farm.start(1, { file, attempts: 5 })
    t.match(await farm.finish(), { state: 'failed', failed: 1 })
    t.equal(farm.starts.length, 2)
    t.match((await farm.results().next()).value, { message: /no further attempt: .*own ports/ })
  },
)

t.test('a column may have the name of an Object method, such as constructor', async (t) => {
  const farm = new Farm(1)
  const values = { constructor: 'a', toJSON: 'b', hasOwnProperty: 'c' }
  const table = await storeTable(farm.blobs, Object.keys(values), [Object.values(values)])
  await farm.start(0, { table })
  t.has(await farm.finish(60_000), { state: 'succeeded' })
  t.equal(JSON.stringify((await farm.results().next()).value?.values), JSON.stringify(values))
})

t.test('a report that the leader could not process is accepted when it is repeated', async (t) => {
  const farm = new Farm(1)
  await farm.start(1)
  await farm.time.runFor(100)
  const { unit, machine } = farm.runs[0]!
  const broken = { ...farm.reportOf(unit), exitCode: Symbol() as never }
  t.throws(() => farm.controller.receive(machine, broken))
  t.has(await farm.finish(60_000), { state: 'succeeded' })
})
