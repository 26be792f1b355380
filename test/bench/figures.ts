/** Measured figures and their goals. */

export interface Figure {
  readonly name: string
  /** Empty for a count. `%` is percent of one processor, unless the name says otherwise. `x` is a ratio. */
  readonly unit: 's' | 'ms' | 'µs' | 'MB' | '%' | 'KB/s' | 'x' | ''
  readonly value: number
  /** The largest value that meets the goal; `Infinity` without a goal. */
  readonly goal: number
  /** All measured values, in the order in which they were measured. */
  readonly samples: readonly number[]
}

const digits: Readonly<Record<Figure['unit'], number>> = {
  s: 2,
  ms: 0,
  µs: 0,
  MB: 1,
  '%': 2,
  'KB/s': 1,
  x: 2,
  '': 0,
}

export const formatNumber = (value: number, unit: Figure['unit']): string =>
  value.toFixed(digits[unit])

/** A figure that was measured once. */
export const singleFigure = (
  name: string,
  unit: Figure['unit'],
  value: number,
  goal = Infinity,
): Figure => ({ name, unit, value, goal, samples: [value] })

export function figureLines(figures: readonly Figure[]): string[] {
  const width = Math.max(...figures.map(({ name }) => name.length))
  return figures.map(({ name, unit, value, goal }) => {
    const formatValue = (number: number): string =>
      `${formatNumber(number, unit)} ${unit}`.trimEnd()
    const line = `${name.padEnd(width)}  ${formatValue(value).padStart(9)}`
    if (goal === Infinity) return line
    const verdict = value <= goal ? 'met' : 'MISSED'
    const ratio = goal === 0 ? '' : `  ratio ${(value / goal).toFixed(2)}`
    return `${line}  goal ${formatValue(goal).padStart(9)}${ratio}  ${verdict}`
  })
}

/** With an even number of samples, returns the lower of the two middle values. */
export function median(samples: readonly number[]): number {
  const sorted = samples.toSorted((a, b) => a - b)
  return sorted[Math.floor((sorted.length - 1) / 2)] ?? NaN
}

/** The nearest-rank quantile. `share` is between 0 and 1: for example, 0.99 gives the 99th percentile. */
export function quantile(samples: readonly number[], share: number): number {
  const sorted = samples.toSorted((a, b) => a - b)
  return sorted[Math.max(0, Math.ceil(sorted.length * share) - 1)] ?? NaN
}

export const worst = (samples: readonly number[]): number => Math.max(...samples)

/** Median and worst of the same samples, as two figures. */
export const medianAndWorst = (
  name: string,
  unit: Figure['unit'],
  samples: readonly number[],
  goals: { readonly median: number; readonly worst: number },
): Figure[] => [
  { name: `${name}: median`, unit, value: median(samples), goal: goals.median, samples },
  { name: `${name}: worst`, unit, value: worst(samples), goal: goals.worst, samples },
]
