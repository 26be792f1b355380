/** The calls with which machines fill and read the metrics history. */
import * as Type from 'typebox'
import { graphStepsMax } from '../../core/metrics/history.ts'
import {
  historyMs,
  resolutions,
  tableNames,
  tables,
  usageSeries,
} from '../../core/metrics/series.ts'
import { containersMax } from '../agent/status/usage.ts'
import { bytesSchema, checker, defineCall, noRequest, unchecked } from '../wire/calls.ts'

/** The states of units that are counted. */
export const unitStates = ['active', 'activating', 'deactivating', 'inactive', 'failed'] as const
export type UnitCounts = Readonly<Record<(typeof unitStates)[number], number>>

const callTimeoutMs = 3000

const exact = { additionalProperties: false }
const id = Type.String({ maxLength: 256 })
const timeMs = Type.Number({ minimum: 0 })
const value = Type.Union([Type.Number({ minimum: 0, maximum: 2 ** 48 }), Type.Null()])
const usage = Type.Array(value, { maxItems: usageSeries.length })
const count = Type.Integer({ minimum: 0, maximum: 65_536 })

/** A report reaches back at most this far. A longer time without a leader stays a gap in the history. */
export const reportSpanMsMax = 300_000

/** A machine's rates since its last report that a leader has recorded. */
const reportSchema = Type.Object(
  {
    spanMs: Type.Number({ minimum: 0, maximum: reportSpanMsMax }),
    /** Only if a proxy has answered: rows of the table `requests`. */
    requests: Type.Optional(bytesSchema),
    usage,
    /** A unit with several containers occurs several times. */
    containers: Type.Array(Type.Object({ unit: id, usage }, exact), { maxItems: containersMax }),
    unitCounts: Type.Record(Type.Enum(unitStates), count, exact),
  },
  exact,
)
export type Report = Type.Static<typeof reportSchema>
export const checkReport = checker(reportSchema)

/** False if the leader may never record the report. The machine's next report then covers its time too. */
const isRecorded = Type.Boolean()

/** From a machine to a member. */
export const reportUsageCall = defineCall({
  name: 'metrics.report',
  callers: 'all',
  // The handler limits a machine's reports before it spends time on `checkReport`.
  request: unchecked<Report>(),
  response: isRecorded,
  timeoutMs: callTimeoutMs,
})

/** From that member to the leader. */
export const relayUsageCall = defineCall({
  name: 'metrics.relay',
  callers: 'trusted',
  request: Type.Object({ machine: id, report: reportSchema }),
  response: isRecorded,
  timeoutMs: callTimeoutMs,
})

const archiveFields = { table: Type.Enum(tableNames), stepMs: Type.Integer({ minimum: 1 }) }
const framesMax = Math.max(...resolutions.map((resolution) => resolution.framesMax))

/** A member asks for the frames that it lacks. `contents` lists the time ranges that it has. */
export const framesCall = defineCall({
  name: 'metrics.frames',
  callers: 'trusted',
  request: Type.Object({
    contents: Type.Array(
      Type.Object({
        ...archiveFields,
        wantedFromMs: timeMs,
        runs: Type.Array(Type.Object({ firstMs: timeMs, lastMs: timeMs }), { maxItems: framesMax }),
      }),
      { maxItems: tableNames.length * resolutions.length },
    ),
  }),
  response: Type.Object({
    frames: Type.Array(Type.Object({ ...archiveFields, atMs: timeMs, rows: bytesSchema })),
    hasMore: Type.Boolean(),
    /** The current time on the clock that timestamps the frames. */
    nowMs: timeMs,
  }),
  // A response has up to 1.6 MB, which takes this long at 0.5 Mbit/s.
  timeoutMs: 30_000,
})

const hostScope = Type.Object({ kind: Type.Literal('host'), owner: id, host: id })
const serviceScope = Type.Object({ kind: Type.Literal('service'), service: id })

const querySchema = Type.Object({
  scope: Type.Union([
    hostScope,
    serviceScope,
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

/** From a machine that is not a member, and so has no history of its own. */
export const readHistoryCall = defineCall({
  name: 'metrics.read',
  callers: 'trusted',
  request: querySchema,
  response: Type.Object({
    startMs: Type.Number(),
    stepMs: Type.Number(),
    series: Type.Record(
      Type.String(),
      Type.Array(Type.Union([Type.Number(), Type.Null()]), { maxItems: graphStepsMax + 1 }),
    ),
  }),
  timeoutMs: callTimeoutMs,
})

const loadsSchema = Type.Object({
  /** When the values were recorded. Null when the cluster has no recent values. */
  atMs: Type.Union([Type.Number(), Type.Null()]),
  machines: Type.Array(
    Type.Object({ machine: id, cpuCores: Type.Number(), memoryBytes: Type.Number() }),
  ),
})
export type MachineLoads = Type.Static<typeof loadsSchema>

export const loadsCall = defineCall({
  name: 'metrics.loads',
  callers: 'trusted',
  request: noRequest,
  response: loadsSchema,
  timeoutMs: callTimeoutMs,
})

/** All metrics of a machine, in Prometheus' text format. */
export const metricsTextCall = defineCall({
  name: 'metrics.text',
  callers: 'trusted',
  request: noRequest,
  response: Type.String(),
  timeoutMs: 5000,
})

/** To the leader: each subject's mean rates of the last minute, or null if no proxy has been measured. */
export const recentRequestsCall = defineCall({
  name: 'metrics.requests',
  callers: 'trusted',
  request: Type.Object({ subjects: Type.Array(Type.Union([hostScope, serviceScope])) }),
  response: Type.Array(Type.Union([Type.Array(Type.Number()), Type.Null()])),
  timeoutMs: callTimeoutMs,
})

const amount = Type.Number({ minimum: 0 })

/** From the leader to a proxy's machine, during an update: its counters for these services, or null if no proxy answers. */
export const revisionCountsCall = defineCall({
  name: 'metrics.revisions',
  callers: 'trusted',
  request: Type.Object({ services: Type.Array(id) }),
  response: Type.Union([
    Type.Array(Type.Object({ service: id, revision: id, total: amount, failed: amount }), {
      maxItems: tables.requests.rowsMax,
    }),
    Type.Null(),
  ]),
  timeoutMs: 5000,
})
