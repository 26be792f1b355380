/**
 * Keeps a day of metrics in memory, in an archive for each table and resolution. An archive consists of frames, each
 * with the table's values for one time step. All times are on the wall clock.
 */
import { assertPresent } from '../../base/assert.ts'
import { Archive, type ArchiveContents } from './archive.ts'
import {
  findRow,
  type Frame,
  hasValidLength,
  type RowKey,
  RowsBuilder,
  unmeasuredProxiesKey,
} from './frame.ts'
import { addCounts, figureNames, figuresOf, noRequests } from '../../base/network/requests.ts'
import {
  finestStepMs,
  resolutions,
  stepStart,
  type TableName,
  tableNames,
  tables,
  type Values,
} from './series.ts'

/** Points at `startMs`, `startMs + stepMs` and so on, up to the present. All series have the same length. */
export interface TimeSeries {
  readonly startMs: number
  readonly stepMs: number
  /** Null if the cluster has no value for this step. */
  readonly series: Readonly<Record<string, readonly (number | null)[]>>
}

/** A graph spans at most this many steps. N steps have N + 1 points. */
export const graphStepsMax = 720

export class History {
  /** Finest first within each table. */
  readonly #archives = tableNames.flatMap((table) =>
    resolutions.map((resolution) => new Archive(table, resolution)),
  )

  /** The size of the rows of all frames. */
  get bytes(): number {
    return this.#archives.reduce((sum, { bytes }) => sum + bytes, 0)
  }

  get contents(): readonly ArchiveContents[] {
    return this.#archives.map(({ contents }) => contents)
  }

  /** Returns false for a frame that is malformed, that is already stored, or for which there is no space. */
  add(frame: Frame, nowMs: number): boolean {
    const isValid = hasValidLength(frame) && frame.atMs % frame.stepMs === 0
    return isValid && (this.#archive(frame)?.add(frame, nowMs) ?? false)
  }

  get(place: Omit<Frame, 'rows'>): Frame | undefined {
    return this.#archive(place)?.get(place.atMs)
  }

  /** The newest frame at the finest resolution. Undefined if it is older than `ageMsMax`. */
  latest(table: TableName, nowMs: number, ageMsMax: number): Frame | undefined {
    const stepMs = finestStepMs
    for (let atMs = stepStart(nowMs, stepMs); atMs >= nowMs - ageMsMax; atMs -= stepMs) {
      const frame = this.get({ table, stepMs, atMs })
      if (frame !== undefined) return frame
    }
    return undefined
  }

  /**
   * Copies of a new frame for the missing steps before it. The frame's rates are means over the last `spanMs`, so they
   * hold for those steps too. A longer gap stays.
   */
  framesForGap(frame: Frame, spanMs: number): readonly Frame[] {
    const { table, stepMs } = frame
    const last = this.latest(table, frame.atMs - stepMs, spanMs)
    const copies: Frame[] = []
    for (let atMs = (last ?? frame).atMs + stepMs; atMs < frame.atMs; atMs += stepMs)
      copies.push({ ...frame, atMs })
    return copies
  }

  /** The frames that another history lacks, given its `contents`. The frames nearest to `nowMs` come first. */
  missingFrom(contents: readonly ArchiveContents[], nowMs: number): readonly Frame[] {
    return contents
      .flatMap((each) => this.#archive(each)?.missingFrom(each) ?? [])
      .toSorted((a, b) => Math.abs(nowMs - a.atMs) - Math.abs(nowMs - b.atMs))
  }

  /** Adds a coarse frame for each step that has ended, by averaging its finer frames. Returns the added frames. */
  *downsample(nowMs: number): Generator<undefined, readonly Frame[]> {
    const added: Frame[] = []
    for (const [at, coarse] of this.#archives.entries()) {
      const { table, stepMs, wantedFromMs } = coarse
      const fine = this.#archives[at - 1]
      if (fine?.table !== table) continue
      const steps = Map.groupBy(fine.frames, ({ atMs }) => stepStart(atMs, stepMs))
      for (const [atMs, frames] of steps) {
        const isDue = atMs >= wantedFromMs && atMs + stepMs <= nowMs
        if (!isDue || coarse.get(atMs) !== undefined) continue
        const means = new RowsBuilder(table, 'mean')
        for (const { rows } of frames) yield* means.addAll(rows)
        const frame = { table, stepMs, atMs, rows: yield* means.build() }
        if (coarse.add(frame, nowMs)) added.push(frame)
      }
    }
    return added
  }

  /**
   * The last `rangeMs` of one row, at the finest resolution that covers this range. If the history is shorter than the
   * range, the result starts at its first frame. `rangeMs` is at most `historyMs`. The series of the table `requests`
   * are those of `RequestFigures`, and `unmeasuredProxies`.
   */
  read(table: TableName, key: RowKey, rangeMs: number, nowMs: number): TimeSeries {
    const archives = this.#archivesToRead(table, nowMs - rangeMs, nowMs)
    const { stepMs } = assertPresent(archives.at(-1), 'an archive of the table')
    const oldestMs = Math.min(nowMs, ...archives.map((archive) => archive.oldestMs))
    const startMs = stepStart(Math.max(nowMs - rangeMs, oldestMs), stepMs)
    const points: (Values | undefined)[] = []
    for (let atMs = startMs; atMs <= nowMs; atMs += stepMs) {
      points.push(valuesAt(archives, key, atMs))
    }
    const series = seriesOf(table, points)
    if (table !== 'requests') return { startMs, stepMs, series }
    const unmeasuredProxies = points.map(
      (_, step) => valuesAt(archives, unmeasuredProxiesKey, startMs + step * stepMs)?.[0] ?? null,
    )
    return { startMs, stepMs, series: { ...series, unmeasuredProxies } }
  }

  clear(): void {
    for (const archive of this.#archives) archive.clear()
  }

  /** The archive from which to read, preceded by the finer ones. */
  #archivesToRead(table: TableName, fromMs: number, nowMs: number): readonly Archive[] {
    const archives = this.#archives.filter((archive) => archive.table === table)
    const chosen = archives.findIndex(({ oldestMs, stepMs }, at) => {
      const hasOlderData = (coarser: Archive): boolean =>
        coarser.oldestMs + coarser.stepMs <= oldestMs && coarser.oldestMs < Infinity
      const reachesBack = oldestMs <= fromMs + stepMs || !archives.slice(at + 1).some(hasOlderData)
      return reachesBack && nowMs - Math.max(fromMs, oldestMs) <= graphStepsMax * stepMs
    })
    return chosen < 0 ? archives : archives.slice(0, chosen + 1)
  }

  #archive({ table, stepMs }: Pick<Frame, 'table' | 'stepMs'>): Archive | undefined {
    return this.#archives.find((each) => each.table === table && each.stepMs === stepMs)
  }
}

function seriesOf(table: TableName, points: readonly (Values | undefined)[]): TimeSeries['series'] {
  if (table === 'requests') {
    const figures = points.map((rates) => rates && figuresOf(addCounts(noRequests, rates)))
    return Object.fromEntries(
      figureNames.map((name) => [name, figures.map((each) => each?.[name] ?? null)]),
    )
  }
  return Object.fromEntries(
    tables[table].series.map((name, column) => [
      name,
      points.map((values) => values?.[column] ?? null),
    ]),
  )
}

/**
 * Reads one row from the last (coarsest) of `archives`. For a step without a frame, such as the current step, returns
 * the mean of the finer frames. Returns undefined if the step has no frames at all, and an empty array if its frames
 * have no row with this key.
 */
function valuesAt(archives: readonly Archive[], key: RowKey, atMs: number): Values | undefined {
  const archive = archives.at(-1)
  const finer = archives.at(-2)
  if (archive === undefined) return undefined
  const frame = archive.get(atMs)
  if (frame !== undefined) return findRow(archive.table, frame.rows, key) ?? []
  if (finer === undefined) return undefined
  const parts = Array.from({ length: archive.stepMs / finer.stepMs }, (_, part) =>
    valuesAt(archives.slice(0, -1), key, atMs + part * finer.stepMs),
  ).filter((values) => values !== undefined)
  if (parts.length === 0) return undefined
  const rows = parts.filter((values) => values.length > 0)
  const zeros = tables[archive.table].absentIsZero ? parts.length - rows.length : 0
  return (rows[0] ?? []).map((_value, column) => {
    const known = rows.flatMap((values) => values[column] ?? [])
    return known.length === 0 ? null : known.reduce((a, b) => a + b) / (known.length + zeros)
  })
}
