/** The calls with which machines fill and read the metrics history. */
import * as Type from 'typebox'
import { graphStepsMax } from '../../core/metrics/history.ts'
import { historyMs, resolutions, tableNames, usageSeries } from '../../core/metrics/series.ts'
import { containersMax } from '../agent/status/usage.ts'
import { checker } from '../replica/wire-schemas.ts'

/** The states of units that are counted. */
export const unitStates = ['active', 'activating', 'deactivating', 'inactive', 'failed'] as const
export type UnitCounts = Readonly<Record<(typeof unitStates)[number], number>>

const exact = { additionalProperties: false }
const id = Type.String({ maxLength: 256 })
const timeMs = Type.Number({ minimum: 0 })
const value = Type.Union([Type.Number({ minimum: 0, maximum: 2 ** 48 }), Type.Null()])
const usage = Type.Array(value, { maxItems: usageSeries.length })
const count = Type.Integer({ minimum: 0, maximum: 65_536 })

/** `metrics.report`, from a machine to a member: the machine's resource usage since its last report. */
const reportSchema = Type.Object(
  {
    usage,
    /** A unit with several containers occurs several times. */
    containers: Type.Array(Type.Object({ unit: id, usage }, exact), { maxItems: containersMax }),
    unitCounts: Type.Record(Type.Enum(unitStates), count, exact),
  },
  exact,
)
export type Report = Type.Static<typeof reportSchema>
export const checkReport = checker(reportSchema)

/** `metrics.relay`, from that member to the leader. */
export const checkRelay = checker(Type.Object({ machine: id, report: reportSchema }))

const archiveFields = { table: Type.Enum(tableNames), stepMs: Type.Integer({ minimum: 1 }) }
const framesMax = Math.max(...resolutions.map((resolution) => resolution.framesMax))

/**
 * `metrics.frames`, between members: asks for the frames (the values recorded at one time) that the sender lacks.
 * `contents` lists the time ranges that the sender already has.
 */
export const checkFramesRequest = checker(
  Type.Object({
    contents: Type.Array(
      Type.Object({
        ...archiveFields,
        wantedFromMs: timeMs,
        runs: Type.Array(Type.Object({ firstMs: timeMs, lastMs: timeMs }), { maxItems: framesMax }),
      }),
      { maxItems: tableNames.length * resolutions.length },
    ),
  }),
)

const bytes = Type.Refine(Type.Unsafe<Uint8Array>({}), (rows) => rows instanceof Uint8Array)
export const checkFramesResponse = checker(
  Type.Object({
    frames: Type.Array(Type.Object({ ...archiveFields, atMs: timeMs, rows: bytes })),
    hasMore: Type.Boolean(),
    /** The current time on the clock that timestamps the frames. */
    nowMs: timeMs,
  }),
)

/** `metrics.read`, from a machine that is not a member, and so has no history of its own. */
const querySchema = Type.Object({
  scope: Type.Union([
    Type.Object({ kind: Type.Literal('cluster') }),
    Type.Object({ kind: Type.Literal('machine'), id }),
    /** The name of a template selects the sum over its instances. */
    Type.Object({ kind: Type.Literal('unit'), name: id }),
  ]),
  rangeMs: Type.Integer({ minimum: 1, maximum: historyMs }),
})
export type HistoryQuery = Type.Static<typeof querySchema>
export type HistoryScope = HistoryQuery['scope']
export const checkQuery = checker(querySchema)

export const checkGraph = checker(
  Type.Object({
    startMs: Type.Number(),
    stepMs: Type.Number(),
    series: Type.Record(
      Type.String(),
      Type.Array(Type.Union([Type.Number(), Type.Null()]), { maxItems: graphStepsMax + 1 }),
    ),
  }),
)

/** The response to `metrics.loads`, which has no parameters. */
const loadsSchema = Type.Object({
  /** When the values were recorded. Null when the cluster has no recent values. */
  atMs: Type.Union([Type.Number(), Type.Null()]),
  machines: Type.Array(
    Type.Object({ machine: id, cpuCores: Type.Number(), memoryBytes: Type.Number() }),
  ),
})
export type MachineLoads = Type.Static<typeof loadsSchema>
export const checkLoads = checker(loadsSchema)
