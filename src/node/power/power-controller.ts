/**
 * The leader's power controller: wakes machines for units that wait, and switches machines off. `core/power` and
 * `core/placement/wake-plan.ts` decide. Everything that the next leader needs is in the field `power` of the machines.
 */
import { describeError } from '../../base/errors.ts'
import type { MachineId } from '../../base/ids.ts'
import { features, firstFeatureLevel } from '../../core/records/features.ts'
import type { ClusterSettingsRecord } from '../../core/records/schemas.ts'
import { defaults } from '../../core/records/settings.ts'
import { sleep } from '../../ports/clock.ts'
import type { PlacementController } from '../leader/placement.ts'
import { PowerRecords, type StoredMachine } from './power-records.ts'
import { Shutdowns, type ShutdownsOptions } from './shutdowns.ts'
import { Wakes, type WakesOptions } from './wakes.ts'

const passEveryMs = 1000
/** Units must wait this long before a machine is woken, because capacity is often free again within a moment. */
const waitBeforeWakeMs = 2000
/** A wake plan examines the whole cluster. The pause after it is this many times as long as the plan took. */
const pausePerPlanTime = 10
/** Without changed records, a plan is repeated after this time, because backoffs end. */
const samePlanMs = 30_000
/** The most machines whose steps run at the same time. */
const concurrentStepsMax = 32

export interface PowerControllerOptions extends ShutdownsOptions, WakesOptions {
  readonly placement: Pick<PlacementController, 'records' | 'unplaced'>
}

export class PowerController {
  readonly #options: PowerControllerOptions
  readonly #shutdowns: Shutdowns
  readonly #wakes: Wakes
  #isRunning = false
  /** Since when units have been waiting without a break; undefined while none waits. */
  #waitingSinceMs: number | undefined
  /** The scheduler has planned since the last wake plan began, so the records may have changed. */
  #hasChanges = true
  #lastPlan = { endMs: -Infinity, tookMs: 0, needed: new Set() as ReadonlySet<MachineId> }
  /** By machine that is off: the revision of its record at which it had no global units. */
  readonly #emptiedAt = new Map<string, number>()

  constructor(options: PowerControllerOptions) {
    this.#options = options
    const records = new PowerRecords(options.context, options.leaderTerm)
    this.#shutdowns = new Shutdowns(options, records)
    this.#wakes = new Wakes(options, records)
  }

  /** Call this after each plan of the scheduler. The controller runs only while the cluster switches machines off. */
  readonly afterPlan = (): void => {
    this.#hasChanges = true
    if (!this.#isRunning && this.#isInUse) void this.#run()
  }

  get #machines(): StoredMachine[] {
    return [...this.#options.placement.records.machines.items.values()]
  }

  get #settings(): ClusterSettingsRecord | undefined {
    return this.#options.placement.records.resources.settings.get('cluster')?.value
  }

  get #isInUse(): boolean {
    const { featureLevel = firstFeatureLevel, powerOffIdleSeconds } = this.#settings ?? {}
    if (featureLevel < features.power) return false
    return powerOffIdleSeconds !== undefined || this.#machines.some(({ value }) => value.power)
  }

  async #run(): Promise<void> {
    const { context, leaderTerm } = this.#options
    this.#isRunning = true
    while (!leaderTerm.signal.aborted && this.#isInUse) {
      await this.#continueAll()
      await this.#decide().catch((error: unknown) => this.#logFailure(error))
      await sleep(context.clock, passEveryMs, leaderTerm.signal)
    }
    this.#isRunning = false
  }

  #logFailure(error: unknown): void {
    const { context, leaderTerm } = this.#options
    if (leaderTerm.signal.aborted) return
    context.log.warn('cannot switch machines on or off', { cause: describeError(error) })
  }

  /** Takes the next step for every machine that is on its way on or off. Never rejects. */
  async #continueAll(): Promise<void> {
    const machines = this.#machines
    const all = machines.map(({ value }) => value)
    const timeoutMs = 1000 * (this.#settings?.powerOnSeconds ?? defaults.powerOnSeconds)
    const step = async (stored: StoredMachine): Promise<void> => {
      const { id, status, power } = stored.value
      if (power === undefined || status === 'left') return
      if (status === 'ready') return this.#shutdowns.continue(stored, power, all)
      if (power.state === 'waking') return this.#wakes.continue(stored, power, all, timeoutMs)
      if (this.#emptiedAt.get(id) === stored.modRevision) return
      if ((await this.#shutdowns.removeGlobalUnits(stored)) === 'done')
        this.#emptiedAt.set(id, stored.modRevision)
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
    const idleSeconds = this.#settings?.powerOffIdleSeconds
    const quiet = this.#shutdowns.quietMachines(all, 1000 * (idleSeconds ?? Infinity))
    const hasChoice = quiet.length > 0 || all.some(({ power }) => power?.state === 'off')
    const needed = await this.#wakeNeeded(hasChoice)
    if (needed !== undefined) await this.#shutdowns.beginIdle(quiet, needed)
  }

  /** Resolves with the running machines that waiting units will get; undefined while that is not known. */
  async #wakeNeeded(hasChoice: boolean): Promise<ReadonlySet<MachineId> | undefined> {
    const { context, placement } = this.#options
    const nowMs = context.clock.monotonicMs()
    if (placement.unplaced.size === 0) {
      this.#waitingSinceMs = undefined
      return new Set()
    }
    this.#waitingSinceMs ??= nowMs
    const { endMs, tookMs, needed } = this.#lastPlan
    if (!hasChoice || nowMs - this.#waitingSinceMs < waitBeforeWakeMs) return undefined
    if (!this.#hasChanges && nowMs - endMs < samePlanMs) return needed
    if (nowMs - endMs < pausePerPlanTime * tookMs) return undefined
    this.#hasChanges = false
    const plan = await this.#wakes.wakeNeeded()
    const doneMs = context.clock.monotonicMs()
    this.#lastPlan = { endMs: doneMs, tookMs: doneMs - nowMs, needed: plan.needed }
    return plan.needed
  }
}
