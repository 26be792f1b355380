/**
 * Writes to the store that a unit has ended permanently: it has exited, and `Restart=` does not start it again. The
 * exited container is not enough evidence, because anybody can remove it, and its machine may be lost. Without a record
 * in the store, the unit would then run a second time, on the same machine or elsewhere.
 */
import type { MachineId } from '../../../base/ids.ts'
import { type Exit, hasFailed, isOfEarlierLaunch, type Run } from '../../../base/units/run.ts'
import {
  generationOf,
  isOfEarlierUnit,
  machines,
  placements,
  units,
} from '../../../core/records/keyspace.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import type { UnitStateRecord } from '../../../core/records/schemas/unit.ts'
import type { Operation } from '../../../core/store/types.ts'
import { destroyOperations } from '../../cluster-state/destroy-unit.ts'
import { readLocalRecord, unchanged } from '../../cluster-state/record-access.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import type { UnitReport } from '../../replica/report-messages.ts'
import { type ControllerContext, type LeaderTerm, followViews } from '../context.ts'
import { Runner } from '../runner.ts'
import type { OtherPlacements } from '../placement/crash-loops.ts'
import { isPlacementServing } from '../placement/read-unit-states.ts'
import { UnitStateQueue } from './state-queue.ts'
import { readUnit } from '../../cluster-state/units.ts'
import { pointerOn } from '../../../base/units/services.ts'

/** Callbacks for units that are moving, and so have two placements. */
export interface MovingUnits {
  readonly otherPlacements: OtherPlacements
  /** Takes the unit off `state.machine`. The unit is placed again after a pause. */
  readonly retry: (state: UnitStateRecord) => void
}

const autoRemovalText = ({ unit, message }: UnitStateRecord): string =>
  `${unit} was destroyed, because it has ended and has AutoRemove=true${message === '' ? '' : `: ${message}`}`

/** systemd may forget the run of a host unit that has succeeded. */
function exitOf(run: Run): Exit {
  if (run.state !== 'exited') return { isFailure: hasFailed({ run }) }
  const { state: _state, next: _next, ...exit } = run
  return exit
}

export class EndedUnits {
  readonly #moving: MovingUnits
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #machines: RecordView<MachineRecord, [string]>
  readonly #queue: UnitStateQueue
  readonly #runner: Runner

  constructor(context: ControllerContext, leaderTerm: LeaderTerm, moving: MovingUnits) {
    this.#moving = moving
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#queue = new UnitStateQueue(context.log)
    this.#runner = new Runner(context, leaderTerm, { pass: () => this.#run() })
    this.#machines = new RecordView(machines, this.#runner.wake)
  }

  start(): void {
    followViews(this.#context, this.#leaderTerm, [this.#machines])
  }

  receive(machine: MachineId, reports: readonly UnitReport[]): void {
    this.#queue.add(machine, reports, ({ final }) => final !== undefined)
    if (!this.#queue.isEmpty) this.#runner.wake()
  }

  async #run(): Promise<void> {
    if (this.#machines.revision === undefined) return
    await this.#queue.handleAll(this.#leaderTerm.signal, (state) => this.#write(state))
  }

  /**
   * Marks the unit as ended, but only for the placement that the agent has reported, and only if the
   * unit is still launched and its file is unchanged. A unit with `AutoRemove=true` is destroyed instead.
   */
  async #write(state: UnitStateRecord): Promise<void> {
    const { machine, unit, generation, hash, run, message } = state
    const { store, clock } = this.#context
    const storedPlacement = await readLocalRecord(store, placements, machine, unit)
    const storedUnit = await readUnit(store, unit)
    if (storedPlacement === undefined || storedUnit === undefined) return
    const { value: placement } = storedPlacement
    const isCurrent = generationOf(storedPlacement) === generation && placement.hash === hash
    const isWanted =
      storedUnit.value.desired === 'launched' && pointerOn(storedUnit.value, machine).hash === hash
    const isLeavingMachine = placement.fence?.leaving === true
    if (!isCurrent || !isWanted || placement.ended !== undefined || isLeavingMachine) return
    if (isOfEarlierUnit(storedPlacement, storedUnit) || isOfEarlierLaunch(state, placement)) return
    const { isGlobal, autoRemoves } = unitFileOf(storedUnit.value)
    // If the new copy of a moving unit has failed, do not mark the unit as ended: that would stop the old copy too.
    if (!isGlobal && (await this.#isFailedReplacement(state))) return this.#moving.retry(state)
    const finalState = { exit: exitOf(run), message, atMs: clock.wallMs() }
    // A unit that has ended does not move, and reserves no memory, processors or ports. A global unit may still run
    // on other machines, so only its placement is marked as ended. That placement keeps its `needs`, because the
    // scheduler frees them only when the unit record is marked.
    const { moving: _moving, needs, ...rest } = placement
    const marks: Operation[] = isGlobal
      ? [placements.put({ ...rest, ...(needs && { needs }), ended: finalState }, machine, unit)]
      : [
          placements.put({ ...rest, ended: finalState }, machine, unit),
          units.put({ ...storedUnit.value, ended: { ...finalState, machine } }, unit),
        ]
    const then = autoRemoves
      ? destroyOperations(this.#context, storedUnit.value, autoRemovalText(state))
      : marks
    const compare = [
      unchanged(storedPlacement.key, storedPlacement),
      unchanged(storedUnit.key, storedUnit),
    ]
    await store.transact({ compare, then, otherwise: [], term: this.#leaderTerm.term })
  }

  /** The replacement of a displaced container has failed even if it exits with 0, because the old container still runs. */
  async #isFailedReplacement({ unit, machine, run }: UnitStateRecord): Promise<boolean> {
    for (const other of this.#moving.otherPlacements(unit, machine)) {
      if (!hasFailed({ run }) && other.value.displaced !== true) continue
      const isReady = this.#machines.get(other.value.machine)?.value.status === 'ready'
      if (isReady && (await isPlacementServing(this.#context.store, other))) return true
    }
    return false
  }
}
