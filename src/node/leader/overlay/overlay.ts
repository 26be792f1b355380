/** Writes the subnets, network members, backends and container descriptions of the overlay network (`core/network`). */
import { sleep } from '../../../ports/clock.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import type { ClusterModel } from '../../cluster-state/cluster-model.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'
import { Runner } from '../runner.ts'
import { Confirmations, type ConfirmationsOptions } from './confirmations.ts'
import { OverlayRecords } from './overlay-records.ts'
import { OverlayPlanner } from './planner.ts'

/**
 * A write costs a message to each machine that watches it. So the next changes wait, and go out together. The limit is
 * far below the time for which a stopping container waits for the removal of its records.
 */
const pauseMsPerTenMachines = 10
const batchMsMax = 500

export class OverlayController {
  readonly confirmations: Confirmations
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #model: ClusterModel
  readonly #runner: Runner
  readonly #records: OverlayRecords
  /** Undefined before the first pass, and after one that has not written all that it planned. */
  #planner: OverlayPlanner | undefined

  constructor(
    context: ControllerContext,
    leaderTerm: LeaderTerm,
    model: ClusterModel,
    askInUse: ConfirmationsOptions['askInUse'],
  ) {
    this.#model = model
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#runner = new Runner(context, leaderTerm, {
      pass: () => this.#run(),
      retry: { message: 'cannot write the endpoints', afterMs: 100, afterMsMax: 5000 },
    })
    this.#records = new OverlayRecords(context, leaderTerm)
    const isAlive = (id: string): boolean => {
      const machine = model.machines.get(id)?.value
      return machine !== undefined && machine.status !== 'lost' && machine.silent !== true
    }
    this.confirmations = new Confirmations({ ...context, ...leaderTerm, askInUse, isAlive })
  }

  start(): void {
    this.#model.onChange((...change) => {
      const needsPass = this.#planner === undefined || this.#planner.noteChange(...change)
      if (needsPass) this.#runner.wake()
    })
  }

  async #run(): Promise<void> {
    const { clock } = this.#context
    const { signal } = this.#leaderTerm
    await this.#model.reached(0)
    await this.#records.load()
    if (signal.aborted) return
    const startMs = clock.monotonicMs()
    const isFirstPlan = this.#planner === undefined
    this.#planner ??= new OverlayPlanner(this.#model, this.#records, clock)
    try {
      const writes = await new TimeSlices(clock, signal).runToEnd(this.#planner.plan())
      const computedMs = clock.monotonicMs() - startMs
      if (this.#model.revision === undefined) {
        // The model has begun to list its records again between two slices.
        this.#planner = undefined
        return this.#runner.wake()
      }
      const machines = await this.#records.write(writes)
      this.confirmations.noteWrites(this.#records, writes, isFirstPlan)
      const batchMs = Math.min(Math.floor(machines / 10) * pauseMsPerTenMachines, batchMsMax)
      const pauseMs = Math.max(batchMs, computedMs * 2)
      if (pauseMs >= 2) await sleep(clock, pauseMs, signal)
    } catch (error) {
      this.#planner = undefined
      throw error
    }
  }
}
