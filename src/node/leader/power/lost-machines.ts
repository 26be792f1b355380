/** The part of the power controller that asks the BMCs of lost machines: for proof that they are off, or to cycle them. */
import { describeError, isJangadaError } from '../../../base/errors.ts'
import { cycleAfterMs, type CycleSettings } from '../../../core/power/lost-machines.ts'
import { LostMachines } from '../../../core/power/lost-machines.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { readPlannedReboot } from '../../cluster-state/maintenance.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'
import type { AskBmc } from '../../power/bmc-calls.ts'
import type { Bmc } from '../../power/bmcs.ts'
import type { ControllerContext } from '../context.ts'
import { PowerFactsReader } from './facts.ts'
import type { PowerRecords, StoredMachine } from './power-records.ts'

export interface LostMachineChecksOptions {
  readonly context: ControllerContext
  readonly askBmc: AskBmc
}

export class LostMachineChecks {
  readonly #options: LostMachineChecksOptions
  readonly #records: PowerRecords
  readonly #lost = new LostMachines()

  constructor(options: LostMachineChecksOptions, records: PowerRecords) {
    this.#options = options
    this.#records = records
  }

  /** Call this in each pass. Returns the machines to `check`. */
  observe(all: readonly MachineRecord[]): ReadonlySet<string> {
    return new Set(this.#lost.observe(all, this.#options.context.clock.monotonicMs()))
  }

  onBmcsChanged(): void {
    this.#lost.askAgain(this.#options.context.clock.monotonicMs())
  }

  /**
   * `stored` says `lost`, and was read before the BMC is asked. Each write requires that it is unchanged. So "off" was
   * read after the loss, and the machine has not been back since.
   */
  async check(stored: StoredMachine, bmc: Bmc | undefined, settings: CycleSettings): Promise<void> {
    const { context, askBmc } = this.#options
    const { id, name } = stored.value
    if (bmc?.isVerified !== true) return void this.#lost.backOff(id, context.clock.monotonicMs())
    const state = await askBmc(bmc, 'status').catch((error: unknown) => this.#fail(stored, error))
    if (state === undefined) return
    if (!state.isOn) {
      await this.#records.writeSeenOff(stored)
      return
    }
    const store = timeSlicedReader(context)
    const facts = await new PowerFactsReader(store).readWithVolumes(stored.value)
    const afterMs = cycleAfterMs(facts, await readPlannedReboot(store), settings)
    if (!this.#lost.takeCycle(id, afterMs, context.clock.monotonicMs())) return
    const message = `${name} is being power-cycled, because it has been lost for over ${afterMs / 1000} s`
    const event = { kind: 'machine.power-cycle', severity: 'warning', message } as const
    await this.#records.write(stored, { state: 'waking', cause: 'lost' }, event)
  }

  async #fail({ value: { id, name } }: StoredMachine, error: unknown): Promise<undefined> {
    const code = isJangadaError(error) ? error.code : undefined
    if (!this.#lost.backOff(id, this.#options.context.clock.monotonicMs(), code)) return
    const cause = isJangadaError(error) ? error.message : describeError(error)
    const message = `${name} is lost, and its power is unknown: ${cause}`
    await this.#records.report({ kind: 'bmc.failed', severity: 'warning', message, machine: id })
  }
}
