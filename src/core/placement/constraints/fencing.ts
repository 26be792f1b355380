/**
 * `Fencing=stop`: the unit never runs twice. It is not placed while an old copy may still be running. A copy is
 * certainly dead in three cases:
 * - The agent on the copy's machine was told to stop the copy, and has reported that the copy has stopped.
 * - The copy's machine is lost or removed, and the fencer there (a watchdog process that kills `Fencing=stop`
 *   containers) has had enough time to stop the copy (`core/liveness/deadlines.ts`).
 * - The machine's BMC has said that the machine is off (`seenOff` in its record).
 */
import type { MachineId, UnitName } from '../../../base/ids.ts'
import { confirmOffCommand } from '../../../base/machines/argument.ts'
import type { SchedulerPlacement, Snapshot } from '../types.ts'
import type { Constraint } from './constraint.ts'

interface FencingObstacle {
  readonly kind: 'oldCopy'
  readonly where: MachineId
}

/** Only describes the obstacle. The scheduler and the verifier check it once for all machines: see `OldCopies`. */
export const fencing: Constraint<FencingObstacle> = {
  enforced: 'atPlacement',
  titles: { oldCopy: 'earlier container not stopped' },
  findObstacle: () => undefined,
  describe: ({ where }, { nameOf, refused }) => {
    const text = `it waits until its earlier container on ${nameOf(where)} has certainly stopped`
    return refused?.cluster.machines.has(where) === false
      ? `${text}. That machine has left. If the wait does not end, switch it off, and run "${confirmOffCommand(where)}"`
      : text
  },
  isTemporary: () => true,
  findViolation: () => undefined,
}

/** How to take a unit off a machine where it may not stay. */
export type LeaveAction =
  /** No copy runs there any more, or the unit may run twice: its placement is deleted immediately. */
  | 'unplace'
  /** The agent is told to stop the unit, and reports when the unit has stopped. */
  | 'stopFirst'
  /** The agent has already been told to stop the unit, or cannot be told because the machine is not ready. */
  | 'wait'

/** Tracks, while a plan is made, which copies of units with `Fencing=stop` may still run. */
export class OldCopies {
  readonly #mayRun = new Map<UnitName, Set<MachineId>>()
  readonly #stopping = new Set<string>()
  readonly #isReady: (machine: MachineId) => boolean

  constructor(isReady: (machine: MachineId) => boolean) {
    this.#isReady = isReady
  }

  set(placement: SchedulerPlacement): void {
    this.delete(placement)
    const { unit, machine, fence } = placement
    if (fence === undefined || fence.hasStopped) return
    if (fence.isLeaving) this.#stopping.add(`${machine}/${unit}`)
    const machineIds = this.#mayRun.get(unit)
    if (machineIds === undefined) this.#mayRun.set(unit, new Set([machine]))
    else machineIds.add(machine)
  }

  delete({ unit, machine }: Pick<SchedulerPlacement, 'unit' | 'machine'>): void {
    this.#stopping.delete(`${machine}/${unit}`)
    const machineIds = this.#mayRun.get(unit)
    if (machineIds === undefined) return
    machineIds.delete(machine)
    if (machineIds.size === 0) this.#mayRun.delete(unit)
  }

  /** The machines on which a copy of the unit may still run; none for a unit that may run twice. */
  machinesOf(unit: UnitName): ReadonlySet<MachineId> {
    return this.#mayRun.get(unit) ?? noMachines
  }

  /** The machine with the old copy that has to stop before the unit is placed elsewhere. */
  awaitedMachineOf(unit: UnitName): MachineId | undefined {
    return [...this.machinesOf(unit)].find(
      (machine) => this.leaveAction({ unit, machine }) === 'wait',
    )
  }

  leaveAction({ unit, machine }: Pick<SchedulerPlacement, 'unit' | 'machine'>): LeaveAction {
    if (!this.machinesOf(unit).has(machine)) return 'unplace'
    return this.#stopping.has(`${machine}/${unit}`) || !this.#isReady(machine)
      ? 'wait'
      : 'stopFirst'
  }
}

export function oldCopiesIn({ machines, placements }: Snapshot): OldCopies {
  const ready = new Set(machines.flatMap(({ id, status }) => (status === 'ready' ? [id] : [])))
  const copies = new OldCopies((id) => ready.has(id))
  for (const placement of placements) if (placement.fence !== undefined) copies.set(placement)
  return copies
}

const noMachines: ReadonlySet<MachineId> = new Set()
