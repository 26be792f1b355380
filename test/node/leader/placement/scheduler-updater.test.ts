/**
 * An incrementally updated scheduler makes the same plans as a fresh scheduler that reads all records. The test
 * changes the records at random, and writes the plans as the leader does.
 */
import { deepStrictEqual } from 'node:assert/strict'
import t from 'tap'
import { index, type MachineId, term } from '../../../../src/base/ids.ts'
import { runWithoutYielding } from '../../../../src/base/concurrency/parts.ts'
import { SeededRandom } from '../../../support/random.ts'
import type { Plan } from '../../../../src/core/placement/decisions.ts'
import * as keyspace from '../../../../src/core/records/keyspace.ts'
import type { Stored } from '../../../../src/core/records/record.ts'
import type { PlacementRecord, UnitRecord } from '../../../../src/core/records/schemas/unit.ts'
import { Store } from '../../../../src/core/store/store.ts'
import type { KeyValue, Operation } from '../../../../src/core/store/types.ts'
import { placementKeyOf } from '../../../../src/node/cluster-state/placement-keys.ts'
import { ChangeTrackingView } from '../../../../src/node/cluster-state/record-view.ts'
import { followedUnits } from '../../../../src/node/cluster-state/units.ts'
import type { ControllerContext } from '../../../../src/node/leader/context.ts'
import { DrainDeadlines } from '../../../../src/node/leader/placement/drain-deadlines.ts'
import { Fences } from '../../../../src/node/leader/placement/fence.ts'
import { ResourceRecords } from '../../../../src/node/leader/placement/resource-records.ts'
import { PlanWrites } from '../../../../src/node/leader/placement/plan-writes.ts'
import type { PlacementState } from '../../../../src/node/leader/placement/read-unit-states.ts'
import {
  type SchedulerRecords,
  SchedulerUpdater,
} from '../../../../src/node/leader/placement/scheduler-updater.ts'
import type { Clock } from '../../../../src/ports/clock.ts'
import { entropy, ids, machine, silentLog, unitFile } from '../../api/fixture.ts'

const seedCount = 100
const steps = 60

const machineIds = Object.values(ids)
const names = ['a', 'b', 'c', 'web@1', 'web@2', 'web@3', 'job@1'].map((name) => `${name}.service`)
/** Each generated unit file gets at most one option from each of these rows. */
const options: readonly (readonly string[])[] = [
  ['Global=true', 'MachineOf=a.service', 'MachineMetadata=disk=ssd'],
  ['Conflicts=web@*.service', 'Replaces=b.service', 'Conflicts=c.service'],
  ['Fencing=stop', 'Fencing=stop', 'MinAvailable=1'],
  ['Priority=50', 'Priority=90'],
]
const flags = ['', '', '--memory 700m ', '-v data:/data ', '-p 80:80 ']
const conditionTypes = ['EngineReady', 'ReadonlyFilesystem', 'DiskPressure'] as const
const fencedAfterMs = 3_000

/** The leader's copies of the records, and the scheduler that is updated from them. */
class Leader {
  readonly records: SchedulerRecords
  readonly planWrites: PlanWrites
  readonly updater: SchedulerUpdater

  constructor(cluster: TestCluster) {
    const ignore = (): void => undefined
    this.records = {
      machines: new ChangeTrackingView(keyspace.machines, ignore),
      units: followedUnits((kind) => new ChangeTrackingView(kind, ignore)).units,
      placements: new ChangeTrackingView(keyspace.placements, ignore),
      crashes: new ChangeTrackingView(keyspace.crashes, ignore),
      resources: new ResourceRecords(
        cluster.context,

        ignore,
      ),
    }
    const { machines, placements } = this.records
    const fences = new Fences(machines, placements, (id) => cluster.msUntilFenced(id))
    this.updater = new SchedulerUpdater(this.records, fences, cluster.drains, cluster.excludedUnits)
    this.planWrites = new PlanWrites(cluster.context, this.records, fences, () => this.updater)
    for (const view of this.views) view.reset(cluster.list(view.kind.range), cluster.store.revision)
  }

  get views() {
    const { machines, units, placements, crashes, resources } = this.records
    return [machines, units, placements, crashes, resources.leaving, resources.volumes]
  }

  /**
   * Applies the changed records to the scheduler. This needs no `await`: `updater.catchUp` yields only when its time
   * slice is over, and the clock of this test stands still.
   */
  catchUp({ context }: TestCluster): void {
    void this.updater.catchUp(context.clock, new AbortController().signal)
  }
}

class TestCluster {
  readonly store = new Store()
  readonly context: ControllerContext
  readonly drains: DrainDeadlines
  readonly excludedUnits = new Map<string, number>()
  readonly #random: SeededRandom
  readonly #lostSinceMs = new Map<string, number>()
  /** The reports of the agents, by placement key. */
  readonly #reports = new Map<string, Omit<PlacementState, 'placement'>>()
  #nowMs = 1_000_000
  #index = 0
  #hashes = 0
  #leader: Leader
  plans = 0
  decisions = 0

  constructor(seed: number) {
    this.#random = new SeededRandom(seed)
    const clock = { wallMs: () => this.#nowMs, monotonicMs: () => this.#nowMs }
    this.context = {
      clock: clock as Clock,
      entropy,
      log: silentLog,
      // Reads never resolve, because `#write` updates the leader's copies of the records directly.
      store: { range: () => new Promise(() => undefined) },
    } as unknown as ControllerContext
    this.drains = new DrainDeadlines(clock)
    this.#leader = new Leader(this)
    this.#write(...machineIds.map((id) => this.#machine(id)))
  }

  list(range: { readonly key: string; readonly rangeEnd: string }): readonly KeyValue[] {
    const response = this.store.range(range)
    if (response.kind !== 'range') throw new Error(response.kind)
    return response.result.items
  }

  msUntilFenced(id: MachineId): number {
    return (this.#lostSinceMs.get(id) ?? Infinity) + fencedAfterMs - this.#nowMs
  }

  #write(...then: readonly Operation[]): void {
    if (then.length === 0) return
    this.#index += 1
    const { batch } = this.store.apply(
      { kind: 'transaction', transaction: { compare: [], then, otherwise: [] } },
      { index: index(this.#index), term: term(1) },
    )
    if (batch === undefined) return
    for (const view of this.#leader.views) {
      const events = batch.events.filter((event) => {
        const key = event.kind === 'put' ? event.item.key : event.key
        return key.startsWith(view.kind.prefix)
      })
      if (events.length > 0) view.change(events, batch.revision)
    }
  }

  step(): void {
    const changes = [
      () => this.#write(this.#machine(this.#random.pick(machineIds))),
      () => this.#write(this.#unit(this.#random.pick(names))),
      () => this.#write(this.#unit(this.#random.pick(names))),
      () => this.#write({ kind: 'delete', key: keyspace.units.key(this.#random.pick(names)) }),
      () => this.#changePlacement(),
      () => this.#report(),
      () => this.#report(),
      () => this.#crash(),
      () => this.#forget(),
      () => this.#exclude(),
      () => this.#passTime(),
      () => this.#passTime(),
      () => this.#plan(),
      () => this.#plan(),
      () => this.#plan(),
    ]
    this.#random.pick(changes)()
  }

  #passTime(): void {
    this.#nowMs += this.#random.integer(1, 4_000)
  }

  #machine(id: MachineId): Operation {
    const random = this.#random
    const status = random.pick(['ready', 'ready', 'ready', 'lost', 'left'] as const)
    if (status === 'ready') this.#lostSinceMs.delete(id)
    else if (!this.#lostSinceMs.has(id)) this.#lostSinceMs.set(id, this.#nowMs)
    const sinceMs = this.#nowMs
    const deadline = random.chance(0.5) ? { deadlineMs: sinceMs + 2_000 } : {}
    const type = random.pick(conditionTypes)
    const condition = { type, status: type !== 'EngineReady', reason: '', message: '', sinceMs }
    return machine(id, `n${machineIds.indexOf(id) + 1}`, {
      status,
      memoryBytes: 2 ** 30,
      featureLevel: 1,
      metadata: { disk: random.pick(['ssd', 'hdd']) },
      ...(random.chance(0.2) && { drain: { sinceMs, ...deadline } }),
      ...(random.chance(0.2) && { conditions: [condition] }),
    })
  }

  #unit(name: string): Operation {
    const random = this.#random
    const known = this.#leader.records.units.get(name)?.value
    const record: UnitRecord =
      known !== undefined && random.chance(0.5)
        ? known
        : {
            v: 1,
            name,
            file: this.#file(),
            hash: this.#hash(),
            desired: 'launched',
            submittedMs: 0,
          }
    const desired = random.pick(['launched', 'launched', 'loaded', 'inactive'] as const)
    const end = { exit: { isFailure: false }, message: '', atMs: this.#nowMs } as const
    const { ended: _ended, ...rest } = record
    const hasEnded = desired === 'launched' && random.chance(0.1)
    return keyspace.units.put(
      { ...rest, desired, ...(hasEnded && { ended: { ...end, machine: ids.n1 } }) },
      name,
    )
  }

  #hash(): string {
    this.#hashes += 1
    return `${this.#hashes}`
  }

  #file(): string {
    const random = this.#random
    if (random.chance(0.05)) return '[Pod]\nImage=of-a-newer-release\n'
    const chosen = options.flatMap((line) => (random.chance(0.3) ? [random.pick(line)] : []))
    return unitFile(`${random.pick(flags)}busybox true`, ['[X-Fleet]', ...chosen].join('\n'))
  }

  #changePlacement(): void {
    const placed = this.#somePlacement()
    if (placed === undefined) return
    const { machine: at, unit } = placed.value
    const moving = { untilMs: this.#nowMs + 2_000 }
    this.#write(
      this.#random.chance(0.3)
        ? { kind: 'delete', key: placed.key }
        : keyspace.placements.put({ ...placed.value, moving }, at, unit),
    )
  }

  #somePlacement(): Stored<PlacementRecord> | undefined {
    const all = [...this.#leader.records.placements.items.values()]
    return all.length === 0 ? undefined : this.#random.pick(all)
  }

  #report(): void {
    const placed = this.#somePlacement()
    if (placed === undefined) return
    const random = this.#random
    const isInDesiredState = random.chance(0.6)
    this.#reports.set(placementKeyOf(placed.value), {
      isInDesiredState,
      isDown: !isInDesiredState && random.chance(0.3),
      isOldFileGone: random.chance(0.7),
      isWaiting: !isInDesiredState && random.chance(0.5),
    })
  }

  #crash(): void {
    const unit = this.#random.pick(names)
    const hash = this.#leader.records.units.get(unit)?.value.hash ?? ''
    const failures = [{ machine: this.#random.pick(machineIds), atMs: this.#nowMs }]
    const startLimitHit = this.#random.chance(0.2)
    const untilMs = this.#nowMs + 3_000
    const record = { v: 1, unit, hash, failures, untilMs, startLimitHit, message: '' } as const
    this.#write(keyspace.crashes.put(record, unit))
  }

  /** Deletes the record of a leaving unit, a volume or a crash loop. */
  #forget(): void {
    const { crashes, resources } = this.#leader.records
    const keys = [crashes, resources.leaving, resources.volumes].flatMap(({ items }) => [
      ...items.keys(),
    ])
    if (keys.length > 0) this.#write({ kind: 'delete', key: this.#random.pick(keys) })
  }

  /** The leader excludes a unit from planning, and creates a new scheduler. */
  #exclude(): void {
    const name = this.#random.pick(names)
    const stored = this.#leader.records.units.get(name)
    if (stored === undefined || this.#random.chance(0.7)) return
    this.excludedUnits.set(name, stored.modRevision)
    this.#leader = new Leader(this)
  }

  #plan(): void {
    const leader = this.#leader
    const newLeader = new Leader(this)
    leader.catchUp(this)
    newLeader.catchUp(this)
    const unitStates = leader.updater.placementsToRead().map((placement): PlacementState => {
      const unknown = {
        isInDesiredState: false,
        isDown: false,
        isOldFileGone: false,
        isWaiting: true,
      }
      return { placement, ...(this.#reports.get(placementKeyOf(placement.value)) ?? unknown) }
    })
    const movesMax = this.#random.pick([undefined, undefined, 0, 1])
    const decisionsMax = this.#random.pick([undefined, undefined, 1, 3])
    const runStates = new Map(
      unitStates.map((each) => [placementKeyOf(each.placement.value), each.isInDesiredState]),
    )
    const downPlacements = new Set(
      unitStates.flatMap((each) => (each.isDown ? [placementKeyOf(each.placement.value)] : [])),
    )
    const [plan, freshPlan] = [leader, newLeader].map(({ updater }) => {
      runWithoutYielding(updater.updateAll(this.#nowMs, unitStates))
      return partsToCompare(
        updater.scheduler.plan({ runStates, downPlacements, movesMax, decisionsMax }),
      )
    })
    deepStrictEqual(plan, freshPlan)
    if (plan === undefined) return
    this.plans += 1
    this.decisions += plan.decisions.length
    runWithoutYielding(leader.updater.recordDecisions(plan.decisions))
    this.#carryOut(plan)
  }

  /** Writes the whole plan, or only its beginning, as if a transaction had failed. */
  #carryOut({ decisions }: Pick<Plan, 'decisions'>): void {
    const { planWrites, records, updater } = this.#leader
    records.resources.startPlan()
    const marks = runWithoutYielding(planWrites.writesToMoveStuckUnits(decisions))
    for (const { then } of marks) this.#write(...then)
    const count = this.#random.chance(0.7) ? Infinity : this.#random.integer(0, decisions.length)
    for (const decision of decisions.slice(0, count)) {
      this.#write(...planWrites.writesOf(decision, []).then)
    }
    if (count < decisions.length) return
    const changedKeys = new Set(decisions.map(placementKeyOf))
    const outdated = updater.placementUpdates((placement) =>
      planWrites.computeUpdate(placement, changedKeys, Infinity),
    )
    for (const { then } of runWithoutYielding(outdated)) this.#write(...then)
  }
}

/**
 * The parts of a plan that must be equal. `unplaced` lists the units that no machine may run. An incomplete
 * plan may lack some of them, so its list is not compared.
 */
const partsToCompare = ({ decisions, unplaced, waitsForCapacity, isComplete }: Plan) => ({
  decisions,
  unplaced: isComplete && [...unplaced].toSorted(([a], [b]) => (a < b ? -1 : 1)),
  waitsForCapacity,
})

t.test('an incrementally updated scheduler makes the same plan as a fresh one', async (t) => {
  let plans = 0
  let decisions = 0
  for (let seed = 1; seed <= seedCount; seed += 1) {
    const cluster = new TestCluster(seed)
    try {
      for (let step = 0; step < steps; step += 1) cluster.step()
    } catch (error) {
      t.error(error, `seed ${seed}`)
      return
    }
    plans += cluster.plans
    decisions += cluster.decisions
  }
  t.ok(plans > 5 * seedCount && decisions > plans / 3, `${decisions} decisions in ${plans} plans`)
})
