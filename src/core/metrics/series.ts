/** The series that the cluster keeps for one day, and their resolutions (`docs/reference/metrics.md`). */
import { requestSeries } from '../../base/network/requests.ts'

/** The series of every machine and every unit. Their order is part of the format of frames. */
export const usageSeries = [
  'cpuCores',
  'memoryBytes',
  'networkReceiveBytesPerSecond',
  'networkTransmitBytesPerSecond',
  'diskReadBytesPerSecond',
  'diskWriteBytesPerSecond',
] as const

/** The series of the cluster. Its usage is the sum of all machines. The order is part of the format of frames. */
export const clusterSeries = [
  ...usageSeries,
  'machinesReady',
  'machinesLost',
  'unitsActive',
  'unitsActivating',
  'unitsDeactivating',
  'unitsInactive',
  'unitsFailed',
  'unitsUnplaced',
  'storeWritesPerSecond',
  'storeUsedBytes',
] as const

export type UsageSeries = (typeof usageSeries)[number]
export type ClusterSeries = (typeof clusterSeries)[number]

/** A value for each series of a table, in the order of the series. Null if not measured. */
export type Values = readonly (number | null)[]

/**
 * A table has a row for each subject: the cluster, a machine, a unit, or a `RequestSubject`. A frame stores a table's rows for one time
 * step. `valueBytes` sets the precision: counts must be exact, while usage may be off by
 * 0.05 %. `rowsMax` bounds the size of a frame, and so the memory of the history. `absentIsZero`: a
 * subject without a row in a frame used nothing, because it did not run.
 */
export const tables = {
  cluster: { series: clusterSeries, valueBytes: 4, rowsMax: 1, absentIsZero: false },
  machines: { series: usageSeries, valueBytes: 2, rowsMax: 4096, absentIsZero: false },
  units: { series: usageSeries, valueBytes: 2, rowsMax: 65_536, absentIsZero: true },
  requests: { series: requestSeries, valueBytes: 2, rowsMax: 4096, absentIsZero: true },
} as const

export type TableName = keyof typeof tables
export const tableNames = [
  'cluster',
  'machines',
  'units',
  'requests',
] as const satisfies readonly TableName[]

export const historyMs = 86_400_000
/** The time between two measurements. */
export const finestStepMs = 10_000

export interface Resolution {
  readonly stepMs: number
  readonly framesMax: number
  /** A large table keeps fewer frames than `framesMax`, to stay within this size. */
  readonly bytesMax: number
}

/**
 * Every table is kept at these resolutions, finest first. Invariants: each step is a multiple of the one before, and
 * even with frames of the maximum size, `bytesMax` is enough to cover one step of the next resolution. The last
 * resolution has no size limit, so it always covers the whole day.
 */
export const resolutions: readonly Resolution[] = [
  { stepMs: finestStepMs, framesMax: 360, bytesMax: 32 * 2 ** 20 },
  { stepMs: 120_000, framesMax: 720, bytesMax: 32 * 2 ** 20 },
  { stepMs: 1_200_000, framesMax: 72, bytesMax: Infinity },
]

/** The start of the step that contains `atMs`. */
export const stepStart = (atMs: number, stepMs: number): number =>
  Math.floor(atMs / stepMs) * stepMs
