/**
 * The autoscaler's dry run: replays its periodic decisions (rounds) against the recorded total usage of all instances,
 * and the recorded values of a URL.
 */
import {
  type Reading,
  readingFromTotal,
  readingFromUsage,
  requestsReading,
  type UsageGoal,
} from './formula.ts'
import { type Bound, roundMs, Scaler, type Scaling, type ScalingRules } from './scaler.ts'

export interface RecordedUsage {
  readonly startMs: number
  readonly stepMs: number
  /** The sums over all instances, one for each step. Null if not measured. */
  readonly metrics: readonly {
    readonly goal: UsageGoal
    readonly totals: readonly (number | null)[]
  }[]
  readonly requests?: RecordedTotal | undefined
}

export interface RecordedTotal {
  /** The share of the value that one instance can handle. */
  readonly target: number
  /** The value at each time step of `RecordedUsage`; null where none was read. */
  readonly totals: readonly (number | null)[]
}

export interface Replay {
  /** The time of the first measurement. */
  readonly startMs: number
  /** The number of instances needed at the first measurement, clamped to the minimum and the maximum. */
  readonly startCount: number
  readonly changes: readonly (Scaling & { readonly atMs: number })[]
}

/**
 * Assumes that the total usage does not depend on the number of instances, and that new instances take their share
 * within one round. Undefined if nothing was measured.
 */
export function replay(
  rules: ScalingRules,
  usage: RecordedUsage,
  url?: RecordedTotal,
): Replay | undefined {
  const { stepMs, metrics, requests } = usage
  const recorded = [...metrics, requests, url].filter((each) => each !== undefined)
  const steps = Math.max(0, ...recorded.map(({ totals }) => totals.length))
  const first = Array.from({ length: steps }).findIndex((_, step) =>
    recorded.some(({ totals }) => typeof totals[step] === 'number'),
  )
  if (first < 0) return undefined
  const readingsAt = (step: number, count: number): readonly Reading[] => [
    ...metrics.map(({ goal, totals }) => {
      const total = totals[step] ?? undefined
      return readingFromUsage(
        goal,
        Array(count).fill(total === undefined ? 'missing' : total / count),
      )
    }),
    ...(requests ? [requestsReading(requests.totals[step] ?? null, requests.target, count)] : []),
    ...(url === undefined ? [] : urlReadingsAt(url, step, count)),
  ]
  const firstNeeds = readingsAt(first, 1).map(({ result }) => result?.needed ?? 0)
  const startCount = Math.min(rules.max, Math.max(rules.min, ...firstNeeds))
  const scaler = new Scaler(rules)
  const changes: Replay['changes'][number][] = []
  for (let nowMs = first * stepMs; nowMs < steps * stepMs; nowMs += roundMs) {
    const count = changes.at(-1)?.to ?? startCount
    const readings = readingsAt(Math.floor(nowMs / stepMs), count)
    const readiness = Array<boolean>(count).fill(true)
    const scaling = scaler.decide({ nowMs, readiness, readings, bounds: [] })
    if (scaling.to !== count) changes.push({ ...scaling, atMs: usage.startMs + nowMs })
  }
  return { startMs: usage.startMs + first * stepMs, startCount, changes }
}

/**
 * Empty before the URL's first value, so that the other metrics can scale down until then. A later gap counts as
 * missing data.
 */
function urlReadingsAt({ target, totals }: RecordedTotal, step: number, count: number): Reading[] {
  const total = totals[step] ?? null
  if (total !== null) return [readingFromTotal('url', total, target, count)]
  const hasBegun = totals.slice(0, step).some((each) => each !== null)
  return hasBegun ? [{ metric: 'url', target, result: null, note: 'no value was recorded' }] : []
}

/** `firstRound` ignores measurements that are older than this. */
const currentWithinMs = 60_000

/** Computes a new autoscaler's first round from the latest measurements. Assumes all `count` instances are ready. */
export function firstRound(
  rules: ScalingRules,
  { stepMs, metrics, requests }: RecordedUsage,
  now: { readonly count: number; readonly url: Reading | null; readonly bounds: readonly Bound[] },
): Scaling {
  const { count, url, bounds } = now
  const latestOf = (totals: RecordedTotal['totals']) =>
    totals.slice(-Math.ceil(currentWithinMs / stepMs)).findLast((each) => each !== null)
  const readings = metrics.map(({ goal, totals }) => {
    const total = latestOf(totals)
    return readingFromUsage(
      goal,
      Array(count).fill(total === undefined ? 'missing' : total / count),
    )
  })
  const readiness = Array<boolean>(count).fill(true)
  if (requests)
    readings.push(requestsReading(latestOf(requests.totals) ?? null, requests.target, count))
  if (url !== null) readings.push(url)
  return new Scaler(rules).decide({ nowMs: 0, readiness, readings, bounds })
}
