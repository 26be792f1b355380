/**
 * While a command waits, prints the state of units that are slow to start or stop. Prints nothing on a terminal,
 * because `UnitStates` shows each change there.
 */
import type { UnitRow } from '../../../node/api/response-schemas.ts'
import type { CommandEnvironment } from '../output-filter.ts'
import { unitStateText } from '../units/unit-row.ts'

/** Most starts and stops take less time than this. */
const slowMs = 3000
/** The maximum number of lines to print during one wait. */
const linesMax = 20

export class SlowUnitReporter {
  readonly #environment: CommandEnvironment
  /** The state text that was last reported for each unit. */
  readonly #reported = new Map<string, string>()
  #linesLeft = linesMax

  constructor(environment: CommandEnvironment) {
    this.#environment = environment
  }

  /** `rows` are the unit's entries in the unit list. `unchangedMs` is the time since they last changed. */
  update(name: string, rows: readonly UnitRow[], unchangedMs: number): void {
    // `UnplacedUnitWatch` reports units without a machine.
    const placed = rows.filter(({ machine }) => machine !== null)
    const text = placed.map(unitStateText).join('; ')
    if (unchangedMs < slowMs || text === '' || this.#reported.get(name) === text) return
    this.#reported.set(name, text)
    if (this.#environment.isOutputTty || this.#linesLeft === 0) return
    this.#linesLeft -= 1
    this.#environment.stderr(`${name} is still ${text}\n`)
  }
}
