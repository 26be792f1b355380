/**
 * Packs many lines of output into one value. In JSON, this format is three times as fast to write and read as one
 * object per line.
 */

interface Origin {
  unit: string
  machine: string
  machineName: string
}

interface Line extends Origin {
  readonly kind: 'line'
  /** In ms since 1970, exact to the µs. */
  readonly atMs: number
  readonly stream: 'stdout' | 'stderr'
  readonly text: string
}

/** Invariant: `originIndexes`, `afterUs`, `isStderr` and `texts` have an item for each line. */
export interface PackedLines {
  kind: 'lines'
  origins: Origin[]
  originIndexes: number[]
  /**
   * The time of the first line, in µs since 1970. `afterUs` has each line's offset from this time, because JSON handles
   * small numbers faster.
   */
  firstUs: number
  afterUs: number[]
  isStderr: boolean[]
  texts: string[]
}

export function packLines(lines: readonly Line[]): PackedLines {
  const origins: Origin[] = []
  /** Keyed by machine, then by unit. */
  const indexes = new Map<string, Map<string, number>>()
  const indexOf = ({ unit, machine, machineName }: Line): number => {
    const known = indexes.get(machine)?.get(unit)
    if (known !== undefined) return known
    indexes.set(machine, (indexes.get(machine) ?? new Map()).set(unit, origins.length))
    return origins.push({ unit, machine, machineName }) - 1
  }
  const firstUs = Math.round((lines[0]?.atMs ?? 0) * 1000)
  return {
    kind: 'lines',
    origins,
    originIndexes: lines.map(indexOf),
    firstUs,
    afterUs: lines.map(({ atMs }) => Math.round(atMs * 1000) - firstUs),
    isStderr: lines.map(({ stream }) => stream === 'stderr'),
    texts: lines.map(({ text }) => text),
  }
}

export function unpackLines(packed: PackedLines): Line[] {
  const { origins, originIndexes, firstUs, afterUs, isStderr, texts } = packed
  return texts.map((text, at) => {
    const { unit, machine, machineName } = origins[originIndexes[at] as number] as Origin
    const atMs = (firstUs + (afterUs[at] as number)) / 1000
    const stream = isStderr[at] === true ? 'stderr' : 'stdout'
    return { kind: 'line', atMs, unit, machine, machineName, stream, text }
  })
}
