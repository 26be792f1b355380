/** The calls that carry unit states from an agent through a member to the leader, with their schemas. */
import * as Type from 'typebox'
import { utf8Length } from '../../base/encoding/bytes.ts'
import { schemaGuard, withKnownFields } from '../../core/records/schema-guard.ts'
import { unitStateSchema } from '../../core/records/schemas/unit.ts'
import { defineCall, unchecked } from '../wire/calls.ts'
import { bootIdSchema, positionSchema } from './heartbeat-messages.ts'

/** The maximum number of reports in one batch. Any more wait for the next batch. */
export const reportsPerBatchMax = 256
/** The maximum size of the reports in one batch; see `bytesOfReport`. Any more wait too. */
export const batchBytesMax = 262_144
/** The maximum size of one report. The longest state that an agent writes is about half of this. */
const reportBytesMax = 16_384

const unitReportSchema = Type.Union([
  Type.Object({ kind: Type.Literal('state'), state: unitStateSchema }),
  /** The unit is no longer placed on this machine and has no container there. */
  Type.Object({ kind: Type.Literal('gone'), unit: Type.String({ maxLength: 1024 }) }),
])
export type UnitReport = Type.Static<typeof unitReportSchema>
const isReport = schemaGuard(unitReportSchema)

/** The size of the report as JSON, which is how the store holds it. */
export const bytesOfReport = (report: UnitReport): number => utf8Length(JSON.stringify(report))

const batchSchema = Type.Object({
  /** Counts the batches. One whose call has failed may still arrive, after a later one. */
  position: positionSchema,
  bootId: bootIdSchema,
  // `acceptReports` drops invalid reports, where a schema would refuse the whole batch again and again.
  reports: Type.Array(unchecked<UnitReport>(), { maxItems: reportsPerBatchMax }),
})
export type ReportBatch = Type.Static<typeof batchSchema>

/**
 * Returns what is safe to store together with the reports of other machines: the known fields of the valid reports,
 * within the limits above.
 */
export function acceptReports(reports: readonly unknown[]): UnitReport[] {
  const accepted: UnitReport[] = []
  let totalBytes = 0
  for (const each of reports.filter(isReport)) {
    const report: UnitReport =
      each.kind === 'gone'
        ? { kind: 'gone', unit: each.unit }
        : { kind: 'state', state: withKnownFields(unitStateSchema, each.state) }
    const bytes = bytesOfReport(report)
    if (bytes > reportBytesMax) continue
    totalBytes += bytes
    if (totalBytes > batchBytesMax) break
    accepted.push(report)
  }
  return accepted
}

/** The term of the leader that has stored the batch. */
export interface ReportReceipt {
  readonly term: number
}

/** Long, because a repetition only adds to the load of a slow leader. A dead peer ends the call sooner, with its stream. */
const timeoutMs = 30_000

/** From an agent to a member. */
export const reportCall = defineCall({
  name: 'report.send',
  callers: 'all',
  request: batchSchema,
  response: unchecked<ReportReceipt>(),
  timeoutMs,
})

/** From that member to the leader. The reports have passed `acceptReports`. */
export const relayReportCall = defineCall({
  name: 'report.relay',
  callers: 'trusted',
  request: Type.Object({ machine: Type.String({ pattern: '^[0-9a-f]{32}$' }), batch: batchSchema }),
  response: unchecked<ReportReceipt>(),
  timeoutMs,
})
