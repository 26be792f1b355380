/**
 * A frame holds the values of one metrics table (`series.ts`) for one time step. It never changes, and
 * has the same bytes in memory, on disk and on the network.
 *
 * The rows are sorted by key. A row is its key (float64) and a value for each series, all big-endian. As in
 * Prometheus, a key is a fingerprint of a name (here a machine's or a unit's), so that a frame needs no dictionary and
 * has no long names.
 */
import { forEachYielding, sortYielding } from '../../base/concurrency/parts.ts'
import { type TableName, tables, type Values } from './series.ts'

export interface Frame {
  readonly table: TableName
  readonly stepMs: number
  /** The start of the step on the leader's wall clock; a multiple of `stepMs`. */
  readonly atMs: number
  readonly rows: Uint8Array
}

/** A whole number below 2^52. */
export type RowKey = number

/** The key of the only row of the table `cluster`. */
export const clusterKey: RowKey = 0

/** In the table `requests`, the first value of this row counts the proxies whose requests the other rows lack. */
export const unmeasuredProxiesKey: RowKey = 0

const keyBytes = 8

export const rowBytesOf = (table: TableName): number =>
  keyBytes + tables[table].series.length * tables[table].valueBytes

/**
 * Whether `rows` holds a whole number of rows, at most `rowsMax`. If so, the frame can be read safely, whatever its
 * bytes are.
 */
export const hasValidLength = ({ table, rows }: Pick<Frame, 'table' | 'rows'>): boolean =>
  rows.length % rowBytesOf(table) === 0 && rows.length <= tables[table].rowsMax * rowBytesOf(table)

/** Undefined when `rows` has no row with this key. */
export function findRow(table: TableName, rows: Uint8Array, key: RowKey): Values | undefined {
  const view = viewOf(rows)
  const rowBytes = rowBytesOf(table)
  let from = 0
  let to = rows.length / rowBytes
  while (from < to) {
    const middle = (from + to) >>> 1
    const middleKey = view.getFloat64(middle * rowBytes)
    if (middleKey === key) return readValues(table, view, middle * rowBytes)
    if (middleKey < key) from = middle + 1
    else to = middle
  }
  return undefined
}

/**
 * Collects rows, and combines the rows that have the same key. Null values are ignored. In a table with `absentIsZero`,
 * a frame passed to `addAll` contributes a 0 to the mean of each key that it lacks.
 */
export class RowsBuilder {
  readonly #table: TableName
  readonly #combine: 'sum' | 'mean'
  /** For each key, the position of its first series in `#sums` and `#counts`. Invariant: at most `rowsMax` keys. */
  readonly #positions = new Map<RowKey, number>()
  readonly #sums: number[] = []
  readonly #counts: number[] = []
  /** The number of rows of each key, in the order of `#positions`. */
  readonly #rowCounts: number[] = []
  /** The number of calls of `addAll`. */
  #frameCount = 0

  constructor(table: TableName, combine: 'sum' | 'mean') {
    this.#table = table
    this.#combine = combine
  }

  /** Ignores a new key when the table is full. */
  add(key: RowKey, values: Values): void {
    const { series, rowsMax } = tables[this.#table]
    let position = this.#positions.get(key)
    if (position === undefined) {
      if (this.#positions.size >= rowsMax) return
      position = this.#sums.length
      this.#positions.set(key, position)
    }
    const row = position / series.length
    this.#rowCounts[row] = (this.#rowCounts[row] ?? 0) + 1
    for (let column = 0; column < series.length; column += 1) {
      const at = position + column
      const value = values[column] ?? null
      this.#sums[at] = (this.#sums[at] ?? 0) + (value ?? 0)
      this.#counts[at] = (this.#counts[at] ?? 0) + (value === null ? 0 : 1)
    }
  }

  /** Adds rows that `build` has made for the same table. */
  *addAll(rows: Uint8Array): Generator<undefined> {
    const view = viewOf(rows)
    const rowBytes = rowBytesOf(this.#table)
    this.#frameCount += 1
    for (let at = 0; at < rows.length; at += rowBytes) {
      this.add(view.getFloat64(at), readValues(this.#table, view, at))
      if (at % (rowsPerPart * rowBytes) === 0) yield undefined
    }
  }

  *build(): Generator<undefined, Uint8Array> {
    const { series, valueBytes } = tables[this.#table]
    const keys = yield* sortYielding([...this.#positions.keys()], (a, b) => a - b)
    const rows = new Uint8Array(keys.length * rowBytesOf(this.#table))
    const view = viewOf(rows)
    let at = 0
    yield* forEachYielding(keys, (key) => {
      view.setFloat64(at, key)
      at += keyBytes
      const position = this.#positions.get(key) ?? 0
      for (let column = 0; column < series.length; column += 1) {
        codecs[valueBytes].write(view, at, this.#combined(position + column))
        at += valueBytes
      }
    })
    return rows
  }

  #combined(at: number): number | null {
    const sum = this.#sums[at] ?? 0
    const count = this.#counts[at] ?? 0
    if (count === 0) return null
    if (this.#combine === 'sum') return sum
    const { series, absentIsZero } = tables[this.#table]
    const rowCount = this.#rowCounts[Math.floor(at / series.length)] ?? 0
    return sum / (count + (absentIsZero ? Math.max(0, this.#frameCount - rowCount) : 0))
  }
}

const rowsPerPart = 128

const viewOf = ({ buffer, byteOffset, byteLength }: Uint8Array): DataView =>
  new DataView(buffer, byteOffset, byteLength)

function readValues(table: TableName, view: DataView, rowAt: number): Values {
  const { series, valueBytes } = tables[table]
  const { read } = codecs[valueBytes]
  return series.map((_name, column) => read(view, rowAt + keyBytes + column * valueBytes))
}

interface ValueCodec {
  readonly read: (view: DataView, at: number) => number | null
  readonly write: (view: DataView, at: number, value: number | null) => void
}

/**
 * A two-byte value is a shortened float32: no sign, 6 exponent bits and 10 fraction bits. This format
 * covers 2^-15 to 2^48, whereas IEEE's float16 ends at 65,504. Smaller values become 0.
 */
const droppedBits = 13
const smallestExponent = (127 - 15) << 10
const nullCode = 0xff_ff
const float32 = new DataView(new ArrayBuffer(4))

const codecs: Readonly<Record<2 | 4, ValueCodec>> = {
  2: {
    read: (view, at) => {
      const code = view.getUint16(at)
      if (code === nullCode) return null
      if (code === 0) return 0
      float32.setUint32(0, (code + smallestExponent) << droppedBits)
      return float32.getFloat32(0)
    },
    write: (view, at, value) => {
      float32.setFloat32(0, Math.max(0, value ?? 0))
      const code = Math.round(float32.getUint32(0) / 2 ** droppedBits) - smallestExponent
      view.setUint16(at, value === null ? nullCode : Math.min(Math.max(code, 0), nullCode - 1))
    },
  },
  4: {
    read: (view, at) => (Number.isFinite(view.getFloat32(at)) ? view.getFloat32(at) : null),
    write: (view, at, value) => view.setFloat32(at, value ?? NaN),
  },
}
