/**
 * The formula of Kubernetes' HorizontalPodAutoscaler: `ceil(instances * value / target)`. The source is the section
 * "Algorithm details" of kubernetes.io/docs/concepts/workloads/autoscaling/horizontal-pod-autoscale.
 */

/** No scaling happens while the value differs from its target by at most this fraction. */
const tolerance = 0.1
/** Without this margin, 0.1 + 0.2 processors at a target of 0.3 would need two instances. */
const roundingError = 1e-9

export type Metric = 'cpu' | 'memory' | 'requests' | 'url'

/** The result of one metric in one round (one periodic evaluation of the autoscaler). */
export interface Reading {
  readonly metric: Metric
  /** The target per instance: processors, bytes, requests a second, or a share of the value read from the URL. */
  readonly target: number
  /** Null if the metric has no data. `note` then says why. */
  readonly result: {
    /** The mean of the measured instances, the requests a second of all of them, or the value read from the URL. */
    readonly value: number
    /** The number of instances that this metric asks for. */
    readonly needed: number
  } | null
  /** Says which data is missing. Empty if none is. */
  readonly note: string
}

/** The usage of an instance. `pending`: it does not run yet. `missing`: it runs, but has no usable measurement. */
export type Sample = number | 'pending' | 'missing'

export interface UsageGoal {
  readonly metric: 'cpu' | 'memory'
  /** Above 0. */
  readonly target: number
  /** The assumed usage of a `missing` instance when scaling down. At least `target`. */
  readonly assumed: number
}

const isTolerated = (ratio: number): boolean => Math.abs(ratio - 1) <= tolerance + roundingError
const roundUp = (count: number): number => Math.max(0, Math.ceil(count - roundingError))

/**
 * Computes the reading for a total that all instances share, such as the length of a queue. `current` is the number of
 * instances, and can be 0.
 */
export function readingFromTotal(
  metric: Metric,
  total: number,
  target: number,
  current: number,
): Reading {
  const keepsCount = current > 0 && isTolerated(total / (target * current))
  const needed = keepsCount ? current : roundUp(total / target)
  return { metric, target, result: { value: total, needed }, note: '' }
}

/**
 * `perSecond` is the rate of all instances together, or null if no proxy was measured. An incomplete rate is a lower
 * bound, so it can only add instances.
 */
export function requestsReading(
  perSecond: number | null,
  target: number,
  current: number,
  isIncomplete = false,
): Reading {
  if (perSecond === null)
    return { metric: 'requests', target, result: null, note: 'no proxy has been measured' }
  const reading = readingFromTotal('requests', perSecond, target, current)
  if (!isIncomplete) return reading
  const needed = Math.max(current, reading.result?.needed ?? 0)
  return {
    ...reading,
    result: { value: perSecond, needed },
    note: 'the requests of a proxy may be missing',
  }
}

/**
 * Computes the reading from the usage of each instance. Instances without a measurement make a change smaller, never
 * larger. When scaling up, they count as idle. When scaling down, missing instances count as busy, and pending
 * instances are left out.
 */
export function readingFromUsage(goal: UsageGoal, samples: readonly Sample[]): Reading {
  const { metric, target, assumed } = goal
  const values = samples.filter((sample) => typeof sample === 'number')
  const missing = samples.filter((sample) => sample === 'missing').length
  const pending = samples.length - values.length - missing
  const note = [
    ...(samples.length === 0 ? ['no instance exists'] : []),
    ...(pending > 0 ? [`${pending} of ${samples.length} not ready`] : []),
    ...(missing > 0 ? [`${missing} of ${samples.length} not measured yet`] : []),
  ].join(', ')
  if (values.length === 0) return { metric, target, result: null, note }
  const sum = values.reduce((a, b) => a + b)
  const value = sum / values.length
  const isScalingUp = value > target
  const total = isScalingUp ? sum : sum + missing * assumed
  const ratio = total / (target * (isScalingUp ? samples.length : values.length + missing))
  const keepsCount = isTolerated(ratio) || isScalingUp !== ratio > 1
  const needed = keepsCount ? samples.length : roundUp(total / target)
  return { metric, target, result: { value, needed }, note }
}
