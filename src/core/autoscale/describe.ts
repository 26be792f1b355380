/**
 * Describes an autoscaler's metric reading, for events and tables. The texts are public, so they never contain the
 * metric's URL.
 */
import type { Metric, Reading } from './formula.ts'

const subjects: Readonly<Record<Metric, string>> = { cpu: 'CPU', memory: 'memory', url: 'the URL' }

function amountText(metric: Metric, amount: number): string {
  if (metric === 'memory') return `${Number((amount / 2 ** 20).toFixed(1))} MiB`
  return String(Number(amount.toFixed(3)))
}

/** For example `CPU needs 4 (0.9 per instance, target 0.5)`. */
export function describeReading({ metric, target, result, note }: Reading): string {
  if (result === null) return `${subjects[metric]} has no data (${note})`
  const [value, goal] = [amountText(metric, result.value), amountText(metric, target)]
  const facts =
    metric === 'url'
      ? `${value} in all, target ${goal} per instance`
      : `${value} per instance, target ${goal}`
  return `${subjects[metric]} needs ${result.needed} (${facts}${note && `; ${note}`})`
}
