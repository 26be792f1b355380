/**
 * Writes the unit states that agents report, in batches: at most one log entry every 50 ms, however many agents
 * report. The first report after a quiet time is written at once. A report is skipped if a newer report of the same
 * unit replaces it, or if the store already has the same state. Agents repeat all reports every ten seconds, so a
 * cluster at rest writes nothing.
 */
import { bytesEqual } from '../../../base/encoding/bytes.ts'
import { describeError } from '../../../base/errors.ts'
import type { MachineId } from '../../../base/ids.ts'
import { leavingUnits, placements, states, units } from '../../../core/records/keyspace.ts'
import type { Operation } from '../../../core/store/types.ts'
import { parseUnitName } from '../../../core/units/names.ts'
import type { Timer } from '../../../ports/clock.ts'
import type { UnitReport } from '../../replica/heartbeat-messages.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'

const batchEveryMs = 50
const reportsPerTransaction = 512
/**
 * The maximum number of waiting reports. Agents repeat all reports every ten seconds, so any excess can be dropped.
 */
const maxWaiting = 100_000

/** The new value of a key. Undefined deletes the key. */
interface Report {
  readonly key: string
  readonly value: Uint8Array | undefined
}

export class UnitStates {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #waiting = new Map<string, Report>()
  #timer: Timer | undefined
  #writing = false
  /** The next batch does not begin before this time, on the monotonic clock. */
  #pausedUntilMs = -Infinity

  constructor(context: ControllerContext, leaderTerm: LeaderTerm) {
    this.#context = context
    this.#leaderTerm = leaderTerm
  }

  receive(machine: MachineId, reports: readonly UnitReport[]): void {
    for (const report of reports) {
      const unit = report.kind === 'gone' ? report.unit : report.state.unit
      // The name may be invalid: agents read unit names from container labels, which anybody can set.
      if (!parseUnitName(unit).ok) continue
      const key = states.key(machine, unit)
      if (this.#waiting.size >= maxWaiting && !this.#waiting.has(key)) continue
      if (report.kind === 'gone') {
        // Nothing of the unit is left on the machine, so the capacity that it held is free.
        const leavingKey = leavingUnits.key(machine, unit)
        this.#waiting.set(leavingKey, { key: leavingKey, value: undefined })
      }
      const value = report.kind === 'gone' ? undefined : states.encode({ ...report.state, machine })
      this.#waiting.set(key, { key, value })
    }
    this.#schedule()
  }

  #schedule(): void {
    if (this.#writing || this.#timer !== undefined || this.#waiting.size === 0) return
    const { clock } = this.#context
    this.#timer = clock.after(Math.max(0, this.#pausedUntilMs - clock.monotonicMs()), () => {
      this.#timer = undefined
      void this.#write()
    })
  }

  async #write(): Promise<void> {
    this.#writing = true
    const batch = [...this.#waiting.values()].slice(0, reportsPerTransaction)
    for (const { key } of batch) this.#waiting.delete(key)
    const then: Operation[] = []
    try {
      for (const report of batch)
        if (await this.#differsFromStore(report)) then.push(operationOf(report))
      const { term } = this.#leaderTerm
      if (then.length > 0) {
        await this.#context.store.transact({ compare: [], then, otherwise: [], term })
      }
    } catch (error) {
      // The next leader gets every state again, because agents repeat all reports when the term changes.
      this.#context.log.debug('cannot write unit states', { cause: describeError(error) })
    }
    // A small batch that wrote nothing causes no pause. It was cheap, and must not delay the next change.
    if (then.length > 0 || batch.length === reportsPerTransaction) {
      this.#pausedUntilMs = this.#context.clock.monotonicMs() + batchEveryMs
    }
    this.#writing = false
    if (!this.#leaderTerm.signal.aborted) this.#schedule()
  }

  /**
   * Whether the report differs from the store. Batches are written one at a time, so no write of an earlier report is
   * still pending. The first state of a unit on a machine is written only if the unit exists, is placed there, or is
   * leaving that machine. So no machine can fill the store with invented names.
   */
  async #differsFromStore({ key, value }: Report): Promise<boolean> {
    const { store } = this.#context
    const { items } = await store.range({ key }, 'local')
    const stored = items[0]?.value
    if (value === undefined) return stored !== undefined
    if (stored !== undefined) return !bytesEqual(value, stored)
    if (!key.startsWith(states.prefix)) return true
    const [machine, unit] = states.partsOf(key)
    const keys = [units.key(unit), placements.key(machine, unit), leavingUnits.key(machine, unit)]
    for (const known of keys) {
      if ((await store.range({ key: known, keysOnly: true }, 'local')).items.length > 0) return true
    }
    return false
  }
}

const operationOf = ({ key, value }: Report): Operation =>
  value === undefined ? { kind: 'delete', key } : { kind: 'put', key, value }
