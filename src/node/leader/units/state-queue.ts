/** Reported unit states that a controller of the leader handles one at a time. */
import { describeError } from '../../../base/errors.ts'
import type { MachineId } from '../../../base/ids.ts'
import type { UnitStateRecord } from '../../../core/records/schemas/unit.ts'
import type { Log } from '../../../ports/log.ts'
import type { UnitReport } from '../../replica/report-messages.ts'

type ReportedState = Extract<UnitReport, { kind: 'state' }>['state']

/** Agents repeat the states of ended units every ten seconds, so reports beyond this number can be dropped. */
const maxWaiting = 10_000

export class UnitStateQueue {
  readonly #log: Log
  /** The latest state of each unit on each machine, by `machine/unit`. */
  readonly #waiting = new Map<string, UnitStateRecord>()

  constructor(log: Log) {
    this.#log = log
  }

  get isEmpty(): boolean {
    return this.#waiting.size === 0
  }

  add(
    machine: MachineId,
    reports: readonly UnitReport[],
    isWanted: (state: ReportedState) => boolean,
  ): void {
    for (const report of reports) {
      if (report.kind === 'gone' || !isWanted(report.state)) continue
      const key = `${machine}/${report.state.unit}`
      if (this.#waiting.size >= maxWaiting && !this.#waiting.has(key)) continue
      this.#waiting.set(key, { ...report.state, machine })
    }
  }

  /** Handles all waiting states. A state is dropped if `handle` rejects: its agent reports it again. */
  async handleAll(
    signal: AbortSignal,
    handle: (state: UnitStateRecord) => Promise<void>,
  ): Promise<void> {
    for (const [key, state] of this.#waiting) {
      this.#waiting.delete(key)
      if (signal.aborted) return
      try {
        await handle(state)
      } catch (error) {
        const { unit } = state
        this.#log.debug('cannot handle a unit state', { unit, cause: describeError(error) })
      }
    }
  }
}
