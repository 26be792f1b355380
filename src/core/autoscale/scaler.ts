/**
 * Turns the metric readings of each round (one periodic evaluation) into a number of instances, with Kubernetes'
 * default `behavior`.
 */
import type { AutoscalerRecord } from '../records/schemas/autoscale.ts'
import type { Metric, Reading } from './formula.ts'

/** The time between two rounds, as in Kubernetes. */
export const roundMs = 15_000
/** A round may double the instances, or add this many, whichever is more. */
const addedPerRound = 4

export type ScalingRules = Pick<AutoscalerRecord, 'min' | 'max' | 'downWindowMs'>

/** A bound on the number of instances. `reason` is shown if the bound changes the decision. */
export interface Bound {
  readonly min?: number
  readonly max?: number
  readonly reason: string
}

export interface ScalingRound {
  /** On a monotonic clock. */
  readonly nowMs: number
  /** Whether each instance is ready. Scaling down removes the last ones. */
  readonly readiness: readonly boolean[]
  /** At least one. */
  readonly readings: readonly Reading[]
  /** These bounds override the rules. A later bound overrides an earlier one. */
  readonly bounds: readonly Bound[]
}

export interface Scaling {
  readonly from: number
  readonly to: number
  /** Names the deciding metric, and the bound that limited its result, if any. */
  readonly reason: string
}

/**
 * A new scaler knows nothing about the past, so it assumes that all existing instances were needed right up to its
 * first round. A new leader therefore waits a whole stabilization window (`downWindowMs`) before it scales down.
 */
export class Scaler {
  readonly #rules: ScalingRules
  /** The instance counts that were needed within the window, oldest first. `endMs`: when the need ended. */
  #window: { readonly count: number; readonly endMs: number }[] = []
  /** The last round. `count` is the larger of its `from` and `to`, because the change may be uncommitted. */
  #last = { needed: 0, count: 0 }

  constructor(rules: ScalingRules) {
    this.#rules = rules
  }

  decide({ nowMs, readiness, readings, bounds }: ScalingRound): Scaling {
    const { min, max, downWindowMs } = this.#rules
    const from = readiness.length
    // A metric without data is treated as needing the current count, so the other metrics can scale up, but not down.
    const needOf = ({ result }: Reading): number => result?.needed ?? from
    const deciding = readings.reduce((a, b) => (needOf(b) > needOf(a) ? b : a))
    const needed = needOf(deciding)
    // Instances that were added outside the autoscaler are also kept for a whole window.
    const count = Math.max(this.#last.needed, from > this.#last.count ? from : 0)
    this.#window = [...this.#window, { count, endMs: nowMs }].filter(
      ({ endMs }) => nowMs - endMs < downWindowMs,
    )
    const added = Math.max(from, addedPerRound)
    const wanted = applyBounds({ count: needed }, [
      { max: from + added, reason: `a round adds at most ${added}` },
      this.#windowBound(from, nowMs),
      { min, reason: `the minimum is ${min}` },
    ])
    const { count: to, reason } = applyBounds(wanted, [
      readinessBound(readiness, wanted.count),
      { max, reason: `the maximum is ${max}` },
      ...bounds,
    ])
    this.#last = { needed, count: Math.max(from, to) }
    const cause = describeReading(deciding)
    return { from, to, reason: reason === undefined ? cause : `${cause}, but ${reason}` }
  }

  /** Kubernetes' stabilization window: scaling down stops at the highest count needed within the window. */
  #windowBound(current: number, nowMs: number): Bound {
    const { min, downWindowMs } = this.#rules
    const highest = Math.min(current, Math.max(0, ...this.#window.map(({ count }) => count)))
    if (highest <= min) return { reason: '' }
    const allNeeded = this.#window.findLast(({ count }) => count >= current)
    const reason =
      allNeeded === undefined
        ? `${highest} were needed within the last ${secondsText(downWindowMs)}`
        : `scaling down waits another ${secondsText(allNeeded.endMs + downWindowMs - nowMs)}`
    return { min: highest, reason }
  }
}

const secondsText = (ms: number): string => `${Math.ceil(ms / 1000)} s`

interface BoundedCount {
  readonly count: number
  /** The reason of the last bound that has changed the count. */
  readonly reason?: string
}

const applyBounds = (start: BoundedCount, bounds: readonly Bound[]): BoundedCount =>
  bounds.reduce((before, { min = 0, max = Infinity, reason }) => {
    const count = Math.min(max, Math.max(min, before.count))
    return count === before.count ? before : { count, reason }
  }, start)

/**
 * Limits scaling down so that `wanted` ready instances remain. If fewer are ready, all ready instances remain.
 * Kubernetes removes unready pods first, but this scaler removes the instances with the highest numbers, which might be
 * the only ready ones.
 */
function readinessBound(readiness: readonly boolean[], wanted: number): Bound {
  const readyPositions = readiness.flatMap((isReady, at) => (isReady ? at + 1 : []))
  return {
    min: readyPositions.slice(0, wanted).at(-1) ?? 0,
    reason: 'instances with lower numbers are not ready',
  }
}

const subjects: Readonly<Record<Metric, string>> = {
  cpu: 'CPU',
  memory: 'memory',
  requests: 'the request rate',
  url: 'the URL',
}

function amountText(metric: Metric, amount: number): string {
  if (metric === 'memory') return `${Number((amount / 2 ** 20).toFixed(1))} MiB`
  return String(Number(amount.toFixed(3)))
}

/** For example `CPU needs 4 (0.9 per instance, target 0.5)`. The text is public, so it never contains the URL. */
function describeReading({ metric, target, result, note }: Reading): string {
  if (result === null) return `${subjects[metric]} has no data (${note})`
  const value = amountText(metric, result.value)
  const goal = amountText(metric, target)
  const facts =
    metric === 'url' || metric === 'requests'
      ? `${value} in all, target ${goal} per instance`
      : `${value} per instance, target ${goal}`
  return `${subjects[metric]} needs ${result.needed} (${facts}${note && `; ${note}`})`
}
