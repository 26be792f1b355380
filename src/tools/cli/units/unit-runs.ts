/** Follows the successive containers of one unit, for the commands that follow its output. */
import { isJangadaError } from '../../../base/errors.ts'
import type { UnitRow } from '../../../node/api/answers.ts'
import type { CommandEnvironment } from '../output-filter.ts'
import type { NodeClient } from '../node-client.ts'

const pollMs = 500
/**
 * If the same container still runs this many polls after the end of the output, the unit has not ended: the
 * engine has only closed the output.
 */
const samePollsMax = 10
/**
 * `restart` stops a unit and then launches it. A unit that stays stopped for this many polls is not being
 * restarted.
 */
const stoppedPollsMax = 20

export class UnitRuns {
  readonly #node: NodeClient
  readonly #environment: CommandEnvironment
  readonly #unit: string
  /** The id or name of the only machine to follow. Undefined means every machine. */
  readonly #machine: string | undefined
  #containerId: string | undefined

  constructor(
    node: NodeClient,
    environment: CommandEnvironment,
    unit: string,
    machine: string | undefined,
  ) {
    this.#node = node
    this.#environment = environment
    this.#unit = unit
    this.#machine = machine
  }

  /** Remembers the current container. Call this before you request the output of the current run. */
  async rememberContainer(): Promise<void> {
    this.#containerId = (await this.#rows()).find(({ containerId }) => containerId)?.containerId
  }

  /**
   * Call this after the output of a run has ended. Resolves with the number of past lines to request next:
   * `linesMax` for a new run, or 0 if the same run continues. Undefined when no more output will follow.
   */
  async next(linesMax: number): Promise<number | undefined> {
    const { sleep, signal, stderr } = this.#environment
    let samePolls = 0
    let stoppedPolls = 0
    while (!signal.aborted) {
      const rows = await this.#rows()
      const next = rows.find(
        ({ active, containerId }) => active === 'active' && containerId !== this.#containerId,
      )
      if (next !== undefined) {
        this.#containerId = next.containerId
        stderr(`jangada: ${this.#unit} started again on ${next.machineName ?? 'its machine'}\n`)
        return linesMax
      }
      if (rows.some(({ active }) => active === 'active')) {
        samePolls += 1
        if (samePolls >= samePollsMax) return 0
      }
      if (rows.some((row) => mayRun(row) || row.active === 'deactivating')) stoppedPolls = 0
      else if (!rows.some(isStopped) || ++stoppedPolls >= stoppedPollsMax) {
        const reason = rows[0] === undefined || rows[0].message === '' ? '' : `: ${rows[0].message}`
        stderr(`jangada: ${this.#unit} has ended${reason}\n`)
        return undefined
      }
      await sleep(pollMs)
    }
    return undefined
  }

  /** The rows of the unit. Empty when the unit was destroyed. */
  async #rows(): Promise<readonly UnitRow[]> {
    try {
      const { states } = await this.#node.getUnit(this.#unit)
      const wanted = this.#machine
      return wanted === undefined
        ? states
        : states.filter(({ machine, machineName }) => {
            return machineName === wanted || machine?.startsWith(wanted) === true
          })
    } catch (error) {
      if (isJangadaError(error, 'JGD_UNIT_UNKNOWN')) return []
      throw error
    }
  }
}

/** The unit was stopped on request, perhaps as the first step of a restart. */
const isStopped = ({ desired }: UnitRow): boolean => desired === 'loaded'

/** The unit is running, or will start by itself. */
const mayRun = ({ active, sub, desired }: UnitRow): boolean =>
  desired === 'launched' &&
  (!['inactive', 'failed'].includes(active) || sub === 'waiting' || sub === 'unplaced')
