/**
 * The leader's power controller: switches machines off, and wakes them when units wait for a machine, when voters are
 * missing, or when a job needs a second machine to store its results. It also asks the BMCs of lost machines.
 * The decisions are made in `core/power` and
 * `core/placement/wake-plan.ts`. The next leader needs only the `power` field of each machine record.
 */
import { sumOf } from '../../../base/collections/sum.ts'
import { ConcurrencyLimit } from '../../../base/concurrency/limit.ts'
import { describeError } from '../../../base/errors.ts'
import type { MachineId } from '../../../base/ids.ts'
import type { WakeSenders } from '../../../core/power/wake-senders.ts'
import { bmcs as bmcRecords } from '../../../core/records/keyspace.ts'
import type { ClusterSettingsRecord } from '../../../core/records/schemas/cluster.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { defaults } from '../../../core/records/settings.ts'
import { sleep } from '../../../ports/clock.ts'
import { type Bmc, bmcOf, readBmcs } from '../../power/bmcs.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import { followViews } from '../context.ts'
import type { Jobs } from '../jobs/jobs.ts'
import type { PlacementController } from '../placement/placement.ts'
import { PowerFactsReader } from './facts.ts'
import { LostMachineChecks } from './lost-machines.ts'
import { PowerRecords, type StoredMachine } from './power-records.ts'
import { readySenders } from '../../power/send-wake.ts'
import { Shutdowns, type ShutdownsOptions } from './shutdowns.ts'
import { wakeDemand } from './wake-demand.ts'
import { Wakes, type WakesOptions, type Ways } from './wakes.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'
import { Runner } from '../runner.ts'

const passEveryMs = 1000
/** Units must wait this long before a machine is woken, because capacity is often free again within a moment. */
const waitBeforeWakeMs = 2000
/**
 * A wake plan (the choice of machines to wake for waiting units) examines the whole cluster. The pause before the next
 * plan is at least the last plan's duration times this factor.
 */
const pausePerPlanTime = 10
/**
 * While `wakeDemand` is unchanged, the plan is repeated at this interval. Its result may still change, because backoffs
 * end and other units start or stop.
 */
const replanEveryMs = 30_000
/** The maximum number of machines whose steps run at the same time. */
const concurrentStepsMax = 32
const failureMessage = 'cannot switch machines on or off'

export interface PowerControllerOptions extends ShutdownsOptions, WakesOptions {
  readonly placement: Pick<PlacementController, 'records' | 'unplaced'>
  readonly jobs: Pick<Jobs, 'heldBackUnits'>
}

export class PowerController {
  readonly #options: PowerControllerOptions
  readonly #shutdowns: Shutdowns
  readonly #wakes: Wakes
  readonly #lostMachines: LostMachineChecks
  readonly #bmcs
  readonly #runner: Runner
  readonly #steps = new ConcurrencyLimit(concurrentStepsMax)
  /** The keys of the tasks that run or wait in `#steps`. */
  readonly #busy = new Set<string>()
  #isRunning = false
  #hasPlan = false
  /** The start of the current period with at least one waiting unit. Undefined while no unit waits. */
  #waitingSinceMs: number | undefined
  #lastPlan = {
    endMs: -Infinity,
    tookMs: 0,
    demand: '',
    reserved: new Set() as ReadonlySet<MachineId>,
  }
  /**
   * For each machine that is off: the revision that its record had when `removeGlobalUnits` last found nothing to
   * remove. That call is skipped until the record changes.
   */
  readonly #revisionWithoutGlobalUnits = new Map<string, number>()

  constructor(options: PowerControllerOptions) {
    this.#options = options
    const records = new PowerRecords(options.context, options.leaderTerm)
    this.#shutdowns = new Shutdowns(options, records)
    this.#wakes = new Wakes(options, records)
    this.#lostMachines = new LostMachineChecks(options, records)
    this.#bmcs = new RecordView(bmcRecords, () => {
      this.#lostMachines.onBmcsChanged()
      // Before the first plan, the scheduler's records are not complete.
      if (this.#hasPlan) this.afterPlan()
    })
    this.#runner = new Runner(options.context, options.leaderTerm, {
      pass: () => this.#run(),
      retry: { message: failureMessage, level: 'warn', afterMs: passEveryMs },
    })
  }

  start(): void {
    followViews(this.#options.context, this.#options.leaderTerm, [this.#bmcs])
  }

  /**
   * Call this after each plan of the scheduler. The controller runs only while `powerOffIdleSeconds` is set, a
   * machine has the field `power`, or a lost machine may have a BMC.
   */
  readonly afterPlan = (): void => {
    this.#hasPlan = true
    if (!this.#isRunning && this.#isInUse) this.#runner.wake()
  }

  get #machines(): StoredMachine[] {
    return [...this.#options.placement.records.machines.items.values()]
  }

  get #settings(): ClusterSettingsRecord | undefined {
    return this.#options.placement.records.resources.settings.get('cluster')?.value
  }

  get #isInUse(): boolean {
    const hasBmcs = this.#bmcs.items.size > 0
    const needsPass = ({ value: { power, status, seenOff } }: StoredMachine): boolean =>
      power !== undefined || (hasBmcs && status === 'lost' && seenOff === undefined)
    return this.#settings?.powerOffIdleSeconds !== undefined || this.#machines.some(needsPass)
  }

  async #run(): Promise<void> {
    this.#isRunning = this.#isInUse
    if (!this.#isRunning) return
    await this.#advanceAll()
    await this.#decide()
    this.#runner.wakeAfter(passEveryMs)
  }

  /**
   * Starts each task unless one with its key still runs. Waits for them only briefly, so that a slow BMC or machine holds
   * up no other. Never rejects.
   */
  async #runTasks(tasks: readonly (readonly [string, () => Promise<void>])[]): Promise<void> {
    const { context, leaderTerm } = this.#options
    const started = tasks.flatMap(([key, task]) => {
      if (this.#busy.has(key)) return []
      this.#busy.add(key)
      return this.#steps
        .run(async () => (leaderTerm.signal.aborted ? undefined : task()))
        .catch((error: unknown) => {
          if (leaderTerm.signal.aborted) return
          context.log.warn(failureMessage, { cause: describeError(error) })
        })
        .finally(() => this.#busy.delete(key))
    })
    await Promise.race([Promise.all(started), sleep(context.clock, passEveryMs)])
  }

  /** Takes the next step for every machine that has the field `power`, and asks the BMCs of lost ones. */
  async #advanceAll(): Promise<void> {
    const machines = this.#machines
    const all = machines.map(({ value }) => value)
    const { powerOnTimeoutSeconds, powerCycleLostSeconds } = { ...defaults, ...this.#settings }
    const bootMs = 1000 * powerOnTimeoutSeconds
    const lostMs = 1000 * (powerCycleLostSeconds ?? Infinity)
    this.#wakes.observe(all)
    const toCheck = this.#lostMachines.observe(all)
    const store = timeSlicedReader(this.#options.context)
    const facts = new PowerFactsReader(store)
    let senders: WakeSenders<MachineRecord> | undefined
    let bmcs: Promise<readonly Bmc[]> | undefined
    const ways: Ways = {
      senders: () => (senders ??= readySenders(all)),
      bmcs: () => (bmcs ??= readBmcs(store)),
    }
    const step = async (stored: StoredMachine): Promise<void> => {
      const { id, status, power } = stored.value
      if (status === 'left') return
      if (power === undefined)
        return this.#lostMachines.check(stored, bmcOf(await ways.bmcs(), id), { lostMs, bootMs })
      if (status === 'ready') return this.#shutdowns.advance(stored, power, facts)
      if (power.state === 'waking') return this.#wakes.advance(stored, power, ways, bootMs)
      if (this.#revisionWithoutGlobalUnits.get(id) === stored.modRevision) return
      if ((await this.#shutdowns.removeGlobalUnits(stored)) === 'done')
        this.#revisionWithoutGlobalUnits.set(id, stored.modRevision)
    }
    const due = machines.filter(({ value }) => value.power !== undefined || toCheck.has(value.id))
    await this.#runTasks(due.map((stored) => [stored.value.id, () => step(stored)]))
  }

  /** Chooses the machines to wake, and those to switch off. */
  async #decide(): Promise<void> {
    const all = this.#machines.map(({ value }) => value)
    const settings = this.#settings
    if (settings !== undefined) await this.#wakes.beginForVoters(all, settings)
    await this.#wakes.beginForJobs(all)
    const idleSeconds = settings?.powerOffIdleSeconds
    const candidates = this.#shutdowns.idleCandidates(all, 1000 * (idleSeconds ?? Infinity))
    const canSwitchAny = candidates.length > 0 || all.some(({ power }) => power?.state === 'off')
    const reserved = await this.#wakeForWaitingUnits(canSwitchAny)
    if (reserved === undefined || candidates.length === 0) return
    // One task for all of them, so that two machines never rely on each other to be woken.
    await this.#runTasks([['idle', () => this.#shutdowns.switchOffIdle(candidates, reserved)]])
  }

  /** Resolves with the running machines that will get a waiting unit, or undefined if those are not known yet. */
  async #wakeForWaitingUnits(canSwitchAny: boolean): Promise<ReadonlySet<MachineId> | undefined> {
    const { context, placement, jobs } = this.#options
    const nowMs = context.clock.monotonicMs()
    const waiting = wakeDemand(placement.unplaced, placement.records.units, this.#machines)
    if (waiting === undefined) {
      this.#waitingSinceMs = undefined
      return new Set()
    }
    this.#waitingSinceMs ??= nowMs
    if (!canSwitchAny || nowMs - this.#waitingSinceMs < waitBeforeWakeMs) return undefined
    const heldBack = jobs.heldBackUnits()
    const demand = `${waiting}/${sumOf(heldBack, ({ names }) => names.length)}`
    const last = this.#lastPlan
    if (demand === last.demand && nowMs - last.endMs < replanEveryMs) return last.reserved
    if (nowMs - last.endMs < pausePerPlanTime * last.tookMs) return undefined
    const { reserved } = await this.#wakes.planAndBegin(heldBack)
    const endMs = context.clock.monotonicMs()
    this.#lastPlan = { endMs, tookMs: endMs - nowMs, demand, reserved }
    return reserved
  }
}
