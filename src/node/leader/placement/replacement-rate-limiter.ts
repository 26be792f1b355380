/**
 * Limits the rate at which the units of lost machines start elsewhere. There is no limit unless many machines are
 * lost at the same time.
 */
import { describeError } from '../../../base/errors.ts'
import {
  countsForMassLoss,
  isMassLoss,
  ReplacementBudget,
  hadMassLoss,
} from '../../../core/liveness/mass-loss.ts'
import { clusterSettings } from '../../../core/records/keyspace.ts'
import type { ClusterSettingsRecord } from '../../../core/records/schemas/cluster.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { defaults } from '../../../core/records/settings.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import { type ControllerContext, type LeaderTerm, followViews } from '../context.ts'

export class ReplacementRateLimiter {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #settings: RecordView<ClusterSettingsRecord, ['cluster']>
  /** Defined while the rate is limited. */
  #budget: ReplacementBudget | undefined
  /** When the last plan was made, units had to wait because of the limit. */
  #isLimiting = false
  /**
   * No plan was made in this term yet. A new leader has to infer from the lost machines whether the previous leader
   * was limiting the rate.
   */
  #isFirstPlan = true
  #isReported = false
  #lost = { machines: 0, total: 0 }

  constructor(context: ControllerContext, leaderTerm: LeaderTerm) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#settings = new RecordView(clusterSettings, () => undefined)
  }

  start(): void {
    followViews(this.#context, this.#leaderTerm, [this.#settings])
  }

  /** How many units may start elsewhere now. Undefined means no limit. */
  allowance(machines: readonly MachineRecord[]): number | undefined {
    const { clock } = this.#context
    const clusterMachines = machines.filter(countsForMassLoss)
    const lost = clusterMachines.filter(({ status }) => status === 'lost')
    const lostAtMs = lost.map(({ statusSinceMs }) => statusSinceMs)
    // The limit stays in force as long as units wait because of it. Otherwise all remaining units would start at once
    // when the losses no longer count as recent.
    const wasLimiting =
      this.#isLimiting || (this.#isFirstPlan && hadMassLoss(lostAtMs, clusterMachines.length))
    if (!wasLimiting && !isMassLoss(lostAtMs, clusterMachines.length, clock.wallMs())) {
      this.#budget = undefined
      this.#isReported = false
      return undefined
    }
    this.#lost = { machines: lost.length, total: clusterMachines.length }
    const nowMs = clock.monotonicMs()
    this.#budget ??= new ReplacementBudget(this.#perSecond, nowMs)
    return this.#budget.allowance(this.#perSecond, nowMs)
  }

  countStarted(count: number): void {
    this.#budget?.take(count)
  }

  /** Call this after each plan. `isLimiting`: units wait because of the limit. */
  afterPlan({ isLimiting }: { readonly isLimiting: boolean }): void {
    this.#isLimiting = isLimiting
    this.#isFirstPlan = false
    if (!isLimiting || this.#isReported) return
    this.#isReported = true
    void this.#report()
  }

  /** How long until the next unit may start elsewhere. */
  get waitMs(): number {
    return this.#budget?.waitMs(this.#perSecond) ?? 0
  }

  get #perSecond(): number {
    const settings = this.#settings.get('cluster')?.value
    return settings?.replacementsPerSecond ?? defaults.replacementsPerSecond
  }

  async #report(): Promise<void> {
    const { store, log } = this.#context
    const { machines, total } = this.#lost
    const message =
      `${machines} of ${total} machines were lost at the same time, so replacements are rate-limited: ` +
      `${this.#perSecond} units start elsewhere each second, higher priorities first. To change the rate: jangada cluster set replacements-per-second=N`
    const event = putEvent(this.#context, {
      kind: 'replacements.rate-limited',
      severity: 'alarm',
      message,
    })
    const { term } = this.#leaderTerm
    try {
      await store.transact({ compare: [], then: [event], otherwise: [], term })
    } catch (error) {
      log.warn(message, { cause: describeError(error) })
    }
  }
}
