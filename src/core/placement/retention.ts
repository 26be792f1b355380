/** Decides which placements of a unit stay and which are removed, while a plan is made. */
import type { MachineId } from '../../base/ids.ts'
import type { SchedulerState } from './scheduler-state.ts'
import type { SchedulerUnit } from './types.ts'

export class Retention {
  readonly #cluster: SchedulerState
  /** Whether the unit runs on the machine, by `machine/unit`. */
  readonly #runStates: ReadonlyMap<string, boolean>
  /** The placements, as `machine/unit`, whose unit has no image there or fails there again and again. */
  readonly #downPlacements: ReadonlySet<string>

  constructor(
    cluster: SchedulerState,
    runStates: ReadonlyMap<string, boolean>,
    downPlacements: ReadonlySet<string> = new Set(),
  ) {
    this.#cluster = cluster
    this.#runStates = runStates
    this.#downPlacements = downPlacements
  }

  /**
   * The placement to keep when the unit has to leave all its machines. Machines where the unit may wait for
   * its replacement come first, and among those the machines where it runs.
   */
  bestLeavingPlacement(
    unit: SchedulerUnit,
    machineIds: readonly MachineId[],
  ): MachineId | undefined {
    const ready = machineIds.filter((id) => this.statusOf(id) === 'ready')
    const waiting = ready.filter((id) => this.leaveMode(unit, id) !== 'now')
    return waiting.find((id) => this.isRunning(unit, id)) ?? waiting[0] ?? ready[0] ?? machineIds[0]
  }

  isRunning(unit: SchedulerUnit, machine: MachineId): boolean {
    return this.#runStates.get(`${machine}/${unit.name}`) === true
  }

  /**
   * The machine that the unit leaves once it runs on `target`. Undefined if the unit runs on `target`
   * already, or no longer runs on the machine that it leaves. A group leaves when all its units run on `target`.
   */
  placementToReplace(
    unit: SchedulerUnit,
    target: MachineId,
    machineIds: readonly MachineId[],
  ): MachineId | undefined {
    if (this.isRunning(unit, target) && this.#hasGroupArrived(unit, target)) return undefined
    return machineIds.find(
      (id) =>
        this.leaveMode(unit, id) === 'replacing' && !this.#downPlacements.has(`${id}/${unit.name}`),
    )
  }

  #hasGroupArrived({ rules: { group } }: SchedulerUnit, target: MachineId): boolean {
    if (group === undefined) return true
    return this.#cluster.groups.membersOf(group).every((member) => {
      const machineIds = this.#cluster.machinesOf(member.name)
      const isMoving = machineIds.size > 1 && machineIds.has(target)
      return !isMoving || this.isRunning(member, target)
    })
  }

  /**
   * The placements that keep a group from being on one machine, for example after a drain was cancelled halfway. The
   * group stays where its volumes are, or else where most of its units run. No unit leaves its volumes.
   */
  placementsAwayFromHome(
    group: string,
  ): readonly { unit: SchedulerUnit; machine: MachineId; home: MachineId }[] {
    const { groups } = this.#cluster
    const placements = groups
      .membersOf(group)
      .flatMap((unit) => groups.staysOn(unit).map((machine) => ({ unit, machine })))
    const hasVolumes = ({ needs }: SchedulerUnit): boolean => needs.volumes !== undefined
    const scores = groups.homesOf(group).map((id) => {
      const units = placements.flatMap(({ unit, machine }) => (machine === id ? unit : []))
      const withVolumes = units.filter(hasVolumes).length
      const running = units.filter((unit) => this.isRunning(unit, id)).length
      return { id, withVolumes, running, placed: units.length }
    })
    const [best] = scores.toSorted(
      (a, b) => b.withVolumes - a.withVolumes || b.running - a.running || b.placed - a.placed,
    )
    if (best === undefined) return []
    return placements
      .filter(({ unit, machine }) => machine !== best.id && !hasVolumes(unit))
      .map((placement) => ({ ...placement, home: best.id }))
  }

  /**
   * Whether the unit has to leave a ready machine, because the machine is being drained or the unit is being
   * moved: `replacing` once its replacement is running, `now` immediately.
   */
  leaveMode(unit: SchedulerUnit, id: MachineId): 'none' | 'replacing' | 'now' {
    const machine = this.#cluster.machines.get(id)?.machine
    if (machine?.status !== 'ready') return 'none'
    const isMoving = machine.drain === 'none' && this.#cluster.movingPlacements.has(unit.name, id)
    return isMoving ? 'replacing' : machine.drain
  }

  removalReason(unit: SchedulerUnit, id: MachineId): 'drained' | 'moved' | 'duplicate' {
    if (this.#cluster.movingPlacements.has(unit.name, id)) return 'moved'
    return this.leaveMode(unit, id) === 'none' ? 'duplicate' : 'drained'
  }

  /** Whether the unit can stay on the machine. */
  canStay(unit: SchedulerUnit, id: MachineId): boolean {
    return this.statusOf(id) === 'ready' && this.leaveMode(unit, id) === 'none'
  }

  statusOf(id: MachineId): 'ready' | 'lost' | undefined {
    return this.#cluster.machines.get(id)?.machine.status
  }
}
