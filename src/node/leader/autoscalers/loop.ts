/**
 * Runs one autoscaler on the leader. Each round measures the load and adjusts the number of instances. A loop lasts
 * until the leader's term ends or the autoscaler's record changes.
 */
import { isJangadaError } from '../../../base/errors.ts'
import { checkResultOf } from '../../../base/units/run.ts'
import {
  type Reading,
  readingFromTotal,
  readingFromUsage,
  requestsReading,
} from '../../../core/autoscale/formula.ts'
import { roundMs, Scaler, type Scaling } from '../../../core/autoscale/scaler.ts'
import type { UrlMetric } from '../../../core/autoscale/url-metric.ts'
import { meanOf, totalOf } from '../../../base/network/requests.ts'
import type { AutoscalerRecord } from '../../../core/records/schemas/autoscale.ts'
import type { Stored } from '../../../core/records/record.ts'
import { putEvent } from '../../cluster-state/events.ts'
import { unchanged } from '../../cluster-state/record-access.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'
import { periodic } from '../runner.ts'
import type { HistoryKeeper } from '../../metrics/history-keeper.ts'
import { restorePermissions } from '../../workloads/permissions.ts'
import type { Round } from './leader-calls.ts'
import { type RunningStates, sampleOf, WarmUp } from './instances.ts'
import {
  readScaleTarget,
  requireHostName,
  type ScaleTarget,
  usageGoals,
} from '../../workloads/scale-target.ts'
import { requireSpaceForReplicas } from '../../workloads/store-space.ts'

/** A problem is reported only after this long, to ignore short gaps in the data after a unit start or an election. */
const reportAfterMs = 120_000

export interface LoopSources {
  readonly states: RunningStates
  readonly history: Pick<HistoryKeeper, 'latestUsage' | 'recentRequests' | 'areRequestsIncomplete'>
  /** Never rejects. */
  readonly readUrl: (autoscaler: AutoscalerRecord, signal: AbortSignal) => Promise<UrlMetric>
}

type Outcome = Omit<Round, 'ageMs'>

export const urlReading = (found: UrlMetric, target: number, current: number): Reading =>
  found.kind === 'number'
    ? readingFromTotal('url', found.value, target, current)
    : { metric: 'url', target, result: null, note: found.reason }

export class AutoscalerLoop {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #stored: Stored<AutoscalerRecord>
  readonly #sources: LoopSources
  readonly #warmUp = new WarmUp()
  /**
   * The scaler, and the unit file for which it was created. The scaler is reset after a pause, an error or a change of
   * that file. Scaling down then waits for a whole `downWindowMs` again.
   */
  #scalerForFile: { readonly scaler: Scaler; readonly file: string } | undefined
  #last: { readonly outcome: Outcome; readonly atMs: number } | undefined
  /** Set while the rounds end in the state `no-data` or `blocked`. */
  #problem: { readonly sinceMs: number; isReported: boolean } | undefined

  constructor(
    context: ControllerContext,
    leaderTerm: LeaderTerm,
    stored: Stored<AutoscalerRecord>,
    sources: LoopSources,
  ) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#stored = stored
    this.#sources = sources
  }

  /** Undefined until the first round has ended. */
  get lastRound(): Round | undefined {
    const last = this.#last
    return last && { ...last.outcome, ageMs: this.#context.clock.monotonicMs() - last.atMs }
  }

  start(): void {
    const { clock, log } = this.#context
    const context = { clock, log: log.child({ autoscaler: this.#stored.value.name }) }
    periodic(context, this.#leaderTerm, roundMs, 'a round of an autoscaler failed', async () => {
      const outcome = await this.#round()
      this.#last = { outcome, atMs: clock.monotonicMs() }
      await this.#reportLastingProblem(outcome)
    }).wake()
  }

  async #round(): Promise<Outcome> {
    const autoscaler = this.#stored.value
    let count = 0
    let readings: readonly Reading[] = []
    const withoutScaling = (state: Outcome['state'], reason: string): Outcome => {
      this.#scalerForFile = undefined
      return { state, from: count, to: count, reason, readings }
    }
    try {
      // Fetch the URL before reading the records, so that a slow response cannot make them stale.
      const { signal } = this.#leaderTerm
      const urlMetric = autoscaler.url && (await this.#sources.readUrl(autoscaler, signal))
      const target = await readScaleTarget(this.#context, autoscaler.name)
      count = target.instances.length
      if (target.whyPaused !== undefined) return withoutScaling('paused', target.whyPaused)
      const { readiness, usage } = await this.#measure(target)
      const targetPerInstance = autoscaler.url?.perInstance
      readings = [
        ...usage,
        ...this.#requestReadings(target),
        ...(urlMetric && targetPerInstance
          ? [urlReading(urlMetric, targetPerInstance, count)]
          : []),
      ]
      const { file, bounds } = target
      if (this.#scalerForFile?.file !== file)
        this.#scalerForFile = { file, scaler: new Scaler(autoscaler) }
      const nowMs = this.#context.clock.monotonicMs()
      const scaling = this.#scalerForFile.scaler.decide({ nowMs, readiness, readings, bounds })
      const state = readings.some(({ result }) => result === null) ? 'no-data' : 'active'
      if (scaling.to === count || (await this.#commit(target, scaling))) {
        return { state, ...scaling, readings }
      }
      const reason = 'somebody else changed the instances during the round'
      return { state, from: count, to: count, reason, readings }
    } catch (error) {
      if (!isJangadaError(error)) throw error
      return withoutScaling(
        'blocked',
        `${error.message}${error.hint ? `. Next: ${error.hint}` : ''}`,
      )
    }
  }

  async #measure({ instances: names, needs }: ScaleTarget) {
    const { clock } = this.#context
    const goals = usageGoals(this.#stored.value, needs)
    const states = await this.#sources.states.read(names)
    const usages = goals.length === 0 ? [] : await this.#sources.history.latestUsage(names)
    const warm = this.#warmUp.observe(
      states.filter((state) => state !== undefined),
      { nowMs: clock.monotonicMs(), wallMs: clock.wallMs() },
    )
    return {
      readiness: states.map((state) => state !== undefined && checkResultOf(state) !== 'unhealthy'),
      usage: goals.map((goal) =>
        readingFromUsage(
          goal,
          states.map((state, at) => sampleOf(goal.metric, state, { usage: usages[at], warm })),
        ),
      ),
    }
  }

  #requestReadings(target: ScaleTarget): readonly Reading[] {
    const { name, requests } = this.#stored.value
    if (requests === undefined) return []
    requireHostName(name, target)
    const steps = this.#sources.history.recentRequests({ kind: 'service', service: name })
    // These steps cover the time since the last round.
    const stepCount = 2
    const perSecond = steps.length === 0 ? null : totalOf(meanOf(steps.slice(-stepCount)))
    const isIncomplete = this.#sources.history.areRequestsIncomplete(stepCount)
    return [requestsReading(perSecond, requests, target.instances.length, isIncomplete)]
  }

  /** Resolves with false if the autoscaler or its target has changed since it was read. */
  async #commit(target: ScaleTarget, { from, to, reason }: Scaling): Promise<boolean> {
    const { key, value: autoscaler } = this.#stored
    const decision = await target.decideCount(restorePermissions(autoscaler.permissions), to)
    await requireSpaceForReplicas(this.#context, to - from)
    const event = putEvent(this.#context, {
      kind: 'unit.scaled',
      severity: 'info',
      message: `${autoscaler.name} was scaled from ${from} to ${to}: ${reason}`,
      unit: autoscaler.name,
      units: [...decision.value],
    })
    const { succeeded } = await this.#context.store.transact({
      compare: [unchanged(key, this.#stored), ...decision.compare],
      then: [...decision.then, event],
      otherwise: [],
      term: this.#leaderTerm.term,
    })
    return succeeded
  }

  /**
   * The event omits the reason, and points to `jangada service autoscale show`: events are public, and the reason may quote
   * the unit file.
   */
  async #reportLastingProblem({ state }: Outcome): Promise<void> {
    const nowMs = this.#context.clock.monotonicMs()
    if (state === 'active' || state === 'paused') {
      this.#problem = undefined
      return
    }
    this.#problem ??= { sinceMs: nowMs, isReported: false }
    const problem = this.#problem
    if (problem.isReported || nowMs - problem.sinceMs < reportAfterMs) return
    const { name } = this.#stored.value
    const effect = state === 'no-data' ? 'lacks data, and removes no instances' : 'cannot scale'
    const event = putEvent(this.#context, {
      kind: 'autoscaler.stalled',
      severity: 'warning',
      message: `the autoscaler of ${name} ${effect}. Next: jangada service autoscale show ${name}`,
      unit: name,
    })
    const compare = [unchanged(this.#stored.key, this.#stored)]
    const { term } = this.#leaderTerm
    await this.#context.store.transact({ compare, then: [event], otherwise: [], term })
    problem.isReported = true
  }
}
