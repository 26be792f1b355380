/**
 * The leader's power controller: switches machines off, and wakes them when units wait for a machine, when voters are
 * missing, or when a job needs a second machine to store its results. The decisions are made in `core/power` and
 * `core/placement/wake-plan.ts`. The next leader needs only the `power` field of each machine record.
 */
import { sumOf } from '../../../base/collections/sum.ts'
import { describeError } from '../../../base/errors.ts'
import type { MachineId } from '../../../base/ids.ts'
import type { WakeSenders } from '../../../core/power/wake-senders.ts'
import type { ClusterSettingsRecord } from '../../../core/records/schemas/cluster.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { defaults } from '../../../core/records/settings.ts'
import type { Jobs } from '../jobs/jobs.ts'
import type { PlacementController } from '../placement/placement.ts'
import { PowerFactsReader } from './facts.ts'
import { PowerRecords, type StoredMachine } from './power-records.ts'
import { readySenders } from '../../power/send-wake.ts'
import { Shutdowns, type ShutdownsOptions } from './shutdowns.ts'
import { wakeDemand } from './wake-demand.ts'
import { Wakes, type WakesOptions } from './wakes.ts'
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
  readonly #runner: Runner
  #isRunning = false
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
    this.#runner = new Runner(options.context, options.leaderTerm, {
      pass: () => this.#run(),
      retry: { message: failureMessage, level: 'warn', afterMs: passEveryMs },
    })
  }

  /**
   * Call this after each plan of the scheduler. The controller runs only while `powerOffIdleSeconds` is set, or a
   * machine has the field `power`.
   */
  readonly afterPlan = (): void => {
    if (!this.#isRunning && this.#isInUse) this.#runner.wake()
  }

  get #machines(): StoredMachine[] {
    return [...this.#options.placement.records.machines.items.values()]
  }

  get #settings(): ClusterSettingsRecord | undefined {
    return this.#options.placement.records.resources.settings.get('cluster')?.value
  }

  get #isInUse(): boolean {
    const { powerOffIdleSeconds } = this.#settings ?? {}
    return powerOffIdleSeconds !== undefined || this.#machines.some(({ value }) => value.power)
  }

  async #run(): Promise<void> {
    this.#isRunning = this.#isInUse
    if (!this.#isRunning) return
    await this.#advanceAll()
    await this.#decide()
    this.#runner.wakeAfter(passEveryMs)
  }

  #logFailure(error: unknown): void {
    const { context, leaderTerm } = this.#options
    if (leaderTerm.signal.aborted) return
    context.log.warn(failureMessage, { cause: describeError(error) })
  }

  /** Takes the next step for every machine that has the field `power`. Never rejects. */
  async #advanceAll(): Promise<void> {
    const machines = this.#machines
    const all = machines.map(({ value }) => value)
    const timeoutMs =
      1000 * (this.#settings?.powerOnTimeoutSeconds ?? defaults.powerOnTimeoutSeconds)
    this.#wakes.observe(all)
    const facts = new PowerFactsReader(timeSlicedReader(this.#options.context))
    let senders: WakeSenders<MachineRecord> | undefined
    const sendersOnce = () => (senders ??= readySenders(all))
    const step = async (stored: StoredMachine): Promise<void> => {
      const { id, status, power } = stored.value
      if (power === undefined || status === 'left') return
      if (status === 'ready') return this.#shutdowns.advance(stored, power, facts)
      if (power.state === 'waking')
        return this.#wakes.advance(stored, power, sendersOnce, timeoutMs)
      if (this.#revisionWithoutGlobalUnits.get(id) === stored.modRevision) return
      if ((await this.#shutdowns.removeGlobalUnits(stored)) === 'done')
        this.#revisionWithoutGlobalUnits.set(id, stored.modRevision)
    }
    const queue = machines.filter(({ value }) => value.power !== undefined)
    const work = async (): Promise<void> => {
      for (let stored = queue.pop(); stored !== undefined; stored = queue.pop())
        await step(stored).catch((error: unknown) => this.#logFailure(error))
    }
    await Promise.all(Array.from({ length: concurrentStepsMax }, work))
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
    if (reserved !== undefined) await this.#shutdowns.switchOffIdle(candidates, reserved)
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
