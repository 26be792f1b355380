/**
 * Selects the reports about this machine's units that the leader still needs: those that changed since the
 * last acknowledged batch. All reports are sent again to a new leader. They are also repeated, so that a controller may drop them.
 */
import { sameJson } from '../../../base/encoding/same-json.ts'
import { isActive } from '../../../base/units/run.ts'
import type { UnitStateRecord } from '../../../core/records/schemas/unit.ts'
import {
  bytesOfReport,
  batchBytesMax,
  reportsPerBatchMax,
  type UnitReport,
} from '../../replica/report-messages.ts'

const resendEveryMs = 10_000
/** Most units are active, and no controller waits for their reports. So a large cluster repeats those less often. */
const resendActiveEveryMs = (machines: number): number =>
  Math.min(Math.max(resendEveryMs, machines * 200), 300_000)
/** How long the agent keeps reporting a unit as gone before it forgets the unit. */
const rememberGoneMs = 25_000
/** The largest number of gone units to remember. Beyond it, the oldest are forgotten early. */
const goneMax = 1024

interface Entry {
  readonly report: UnitReport
  readonly sinceMs: number
  readonly hold: Hold
  /** Reset when the report is to be repeated. */
  isAcknowledged: boolean
}

interface Hold {
  /** When the unit got its first state. */
  readonly fromMs: number
  /** The report is not sent before this time. */
  readonly untilMs: number
}

export class Reports {
  readonly #entries = new Map<string, Entry>()
  #resendAtMs = -Infinity
  #resendAllAtMs = -Infinity
  /** When the last repetition for a new leader was or is due. */
  #electionResendMs = -Infinity

  /**
   * Returns true when there is a new state to send. A unit's states are held back for `holdMs`, counted from when its
   * first state was set. During the hold, a call with a larger `holdMs` extends the hold.
   */
  set(state: UnitStateRecord, nowMs: number, holdMs = 0): boolean {
    const previous = this.#entries.get(state.unit)
    if (previous?.report.kind === 'state' && sameJson(previous.report.state, state)) return false
    let hold = previous?.hold ?? { fromMs: nowMs, untilMs: nowMs + holdMs }
    if (hold.untilMs > nowMs)
      hold = { ...hold, untilMs: Math.max(hold.untilMs, hold.fromMs + holdMs) }
    this.#put(state.unit, { kind: 'state', state }, nowMs, hold)
    return hold.untilMs <= nowMs
  }

  /** Reports that nothing of the unit is left on this machine. Returns true if the report changed. */
  setGone(unit: string, nowMs: number): boolean {
    if (this.#entries.get(unit)?.report.kind === 'gone') return false
    this.#put(unit, { kind: 'gone', unit }, nowMs, { fromMs: nowMs, untilMs: nowMs })
    return true
  }

  get states(): UnitStateRecord[] {
    return [...this.#entries.values()].flatMap(({ report }) =>
      report.kind === 'state' ? [report.state] : [],
    )
  }

  /** The reports for one batch, beginning with the oldest. */
  reportsToSend(nowMs: number, machines: number): readonly UnitReport[] {
    if (nowMs >= Math.min(this.#resendAtMs, this.#resendAllAtMs)) this.#resend(nowMs, machines)
    const reports: UnitReport[] = []
    let bytes = 0
    for (const { report, hold, isAcknowledged } of this.#entries.values()) {
      if (reports.length >= reportsPerBatchMax) break
      if (isAcknowledged || nowMs < hold.untilMs) continue
      bytes += bytesOfReport(report)
      if (bytes > batchBytesMax) break
      reports.push(report)
    }
    return reports
  }

  /** Takes a result of `reportsToSend`. A unit whose report has changed since then stays due. */
  markAcknowledged(sent: readonly UnitReport[]): void {
    for (const report of sent) {
      const entry = this.#entries.get(report.kind === 'gone' ? report.unit : report.state.unit)
      if (entry?.report === report) entry.isAcknowledged = true
    }
  }

  /** For a new leader. Frequent elections are a sign of overload, so they share one repetition. */
  resendAllAfter(delayMs: number, nowMs: number, machines: number): void {
    if (this.#electionResendMs > nowMs) return
    this.#electionResendMs = Math.max(nowMs + delayMs, this.#electionResendMs + resendEveryMs)
    this.#resendAllAtMs = this.#electionResendMs
    if (this.#resendAllAtMs <= nowMs) this.#resend(nowMs, machines)
  }

  #resend(nowMs: number, machines: number): void {
    const isAll = nowMs >= this.#resendAllAtMs
    this.#resendAtMs = nowMs + resendEveryMs
    if (isAll) this.#resendAllAtMs = nowMs + resendActiveEveryMs(machines)
    for (const [unit, entry] of this.#entries) {
      const { report, sinceMs } = entry
      if (!isAll && report.kind === 'state' && isActive(report.state)) continue
      const isOld = report.kind === 'gone' && nowMs - sinceMs >= rememberGoneMs
      if (entry.isAcknowledged && isOld) this.#entries.delete(unit)
      else entry.isAcknowledged = false
    }
  }

  #put(unit: string, report: UnitReport, nowMs: number, hold: Hold): void {
    this.#entries.delete(unit)
    this.#entries.set(unit, { report, sinceMs: nowMs, hold, isAcknowledged: false })
    if (this.#entries.size <= goneMax) return
    const goneEntries = [...this.#entries].filter(([, entry]) => entry.report.kind === 'gone')
    for (const [oldest] of goneEntries.slice(0, Math.max(0, goneEntries.length - goneMax))) {
      this.#entries.delete(oldest)
    }
  }
}
