/** Decides which placements of a unit stay and which are removed, while a plan is made. */
import type { MachineId, UnitName } from '../../base/ids.ts'
import { drainFor, isTiedByVolume } from './constraints/drain.ts'
import { choosesHome, hasVolumes } from './constraints/group.ts'
import { isUnsuitable } from './constraints/list.ts'
import type { SchedulerState } from './scheduler-state.ts'
import type { SchedulerUnit } from './types.ts'

export class Retention {
  readonly #cluster: SchedulerState
  /** Whether the unit runs on the machine, by `machine/unit`. */
  readonly #runStates: ReadonlyMap<string, boolean>
  /** The placements, as `machine/unit`, whose unit lacks its image or keeps failing on that machine. */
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
   * The placement to keep when the unit has to leave all its machines. Prefers a machine where the unit may wait for
   * its replacement. Among those machines, prefers the one with its group's volume, and then one where it is running.
   */
  bestLeavingPlacement(
    unit: SchedulerUnit,
    machineIds: readonly MachineId[],
  ): MachineId | undefined {
    const ready = machineIds.filter((id) => this.statusOf(id) === 'ready')
    const waiting = ready.filter((id) => this.leaveMode(unit, id) !== 'now')
    const atVolume = waiting.find((id) => {
      const machine = this.#cluster.machines.get(id)?.machine
      return machine !== undefined && isTiedByVolume(unit, machine, this.#cluster)
    })
    return (
      atVolume ??
      this.bestRunningPlacement(unit, waiting) ??
      waiting[0] ??
      ready[0] ??
      machineIds[0]
    )
  }

  /**
   * Prefers a machine that also runs the unit's group or peers. Those units stay there, and this unit must stay with
   * them.
   */
  bestRunningPlacement(
    unit: SchedulerUnit,
    machineIds: readonly MachineId[],
  ): MachineId | undefined {
    const running = machineIds.filter((id) => this.isRunning(unit, id))
    if (running.length <= 1) return running[0]
    const companions = this.#companionsOf(unit)
    return running.find((id) => companions.every((each) => this.isRunning(each, id))) ?? running[0]
  }

  isRunning(unit: SchedulerUnit, machine: MachineId): boolean {
    return this.#runStates.get(`${machine}/${unit.name}`) === true
  }

  /**
   * The machine that the unit leaves once it runs on `destination`. Undefined if the unit runs on `destination`
   * already, or no longer runs on the machine that it leaves. The units of a group leave their old machine only when
   * all of them run on `destination`. A unit with `MachineOf=` also waits for its peers, because the unit could not
   * return to its old machine if the peers' replacements failed.
   */
  placementToReplace(
    unit: SchedulerUnit,
    destination: MachineId,
    machineIds: readonly MachineId[],
  ): MachineId | undefined {
    const hasArrived =
      this.isRunning(unit, destination) &&
      this.#companionsOf(unit).every((other) => this.#hasArrived(other, destination))
    const old = this.#awaitsReplacementOn(unit, machineIds)
    return old !== undefined && (!hasArrived || this.#hasProtectedFollower(unit, old))
      ? old
      : undefined
  }

  /** Fenced followers with `MinAvailable=` leave one after the other. Without their peer, all would stop at once. */
  #hasProtectedFollower({ name }: SchedulerUnit, machine: MachineId): boolean {
    const units = this.#cluster.machines.get(machine)?.units
    return [...this.#cluster.colocatedDependents.dependentsOf(name)].some((each) => {
      const follower = units?.get(each)
      if (follower?.rules.fencing !== 'stop' || follower.rules.minAvailable === 0) return false
      return this.#cluster.needsMachine(follower)
    })
  }

  /** The units that this one follows, and that still serve on their old machine in place of `destination`. */
  peersOnTheirWay(unit: SchedulerUnit, destination: MachineId): SchedulerUnit[] {
    if (unit.rules.machineOf.length === 0) return []
    return this.#companionsOf(unit).filter((peer) => !this.#hasArrived(peer, destination))
  }

  /** Whether the replacement of a displaced unit runs. The displaced units of a group leave together. */
  hasTakenOver(unit: SchedulerUnit): boolean {
    return [unit, ...this.#companionsOf(unit)].every((each) => {
      const stages = this.#cluster.displacedPlacements.stagesOf(each)
      if (stages.includes('replacing')) return false
      if (!stages.includes('unchanged')) return true
      return this.#cluster
        .machinesOf(each.name)
        .values()
        .some((id) => this.isRunning(each, id))
    })
  }

  /** The members of the unit's group, or the units that it follows, directly or through other units. */
  #companionsOf({ rules: { group, machineOf } }: SchedulerUnit): readonly SchedulerUnit[] {
    if (group !== undefined) return this.#cluster.groups.membersOf(group)
    const names = new Set(machineOf)
    const peers: SchedulerUnit[] = []
    for (const name of names) {
      const peer = this.#cluster.unit(name as UnitName)
      // A global unit never leaves a draining machine, so there is no need to wait for it.
      if (peer === undefined || peer.rules.global) continue
      peers.push(peer)
      for (const further of peer.rules.machineOf) names.add(further)
    }
    return peers
  }

  /** False while the unit is waiting on its old machine and is not yet running on `destination`. */
  #hasArrived(unit: SchedulerUnit, destination: MachineId): boolean {
    return (
      this.isRunning(unit, destination) ||
      this.#awaitsReplacementOn(unit, [...this.#cluster.machinesOf(unit.name)]) === undefined
    )
  }

  #awaitsReplacementOn(
    unit: SchedulerUnit,
    machineIds: readonly MachineId[],
  ): MachineId | undefined {
    return machineIds.find(
      (id) =>
        this.leaveMode(unit, id) === 'replacing' && !this.#downPlacements.has(`${id}/${unit.name}`),
    )
  }

  /**
   * The machine on which a group stays. A group can be split over several machines (*homes*) after a cancelled drain,
   * after the return of a lost machine, or when an already placed unit joins the group.
   */
  bestHome(group: string): MachineId | undefined {
    const { groups, changedPlacements, movingPlacements } = this.#cluster
    const homes = groups.homesOf(group)
    if (homes.length <= 1) return homes[0]
    const members = groups.membersOf(group)
    const ranked = homes.map((id) => {
      const units = members.filter((unit) => groups.staysOn(unit).includes(id))
      // A unit with a new file restarts anyway, so its move interrupts no work.
      const unchanged = units.filter(({ name }) => !changedPlacements.has(`${id}/${name}`))
      // Each score only breaks ties left by the previous ones. The highest wins.
      const scores = [
        unchanged.filter(hasVolumes).length,
        -members.filter((unit) => choosesHome(unit) && isUnsuitable(unit, id, this.#cluster))
          .length,
        -members.filter(({ name }) => movingPlacements.has(name, id)).length,
        units.filter((unit) => this.isRunning(unit, id)).length,
        unchanged.length,
        units.filter(hasVolumes).length,
        units.length,
      ]
      return { id, scores }
    })
    return ranked.toSorted((a, b) => byHighestScores(a.scores, b.scores))[0]?.id
  }

  /**
   * Whether the unit has to leave a ready machine, because the machine is being drained or the unit is being
   * moved. With `replacing`, the unit leaves once its replacement is running. With `now`, it leaves immediately.
   */
  leaveMode(unit: SchedulerUnit, id: MachineId): 'none' | 'replacing' | 'now' {
    const machine = this.#cluster.machines.get(id)?.machine
    if (machine?.status !== 'ready') return 'none'
    const drain = drainFor(unit, machine)
    const isMoving = drain === 'none' && this.#cluster.movingPlacements.has(unit.name, id)
    return isMoving ? 'replacing' : drain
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

const byHighestScores = (a: readonly number[], b: readonly number[]): number =>
  b.map((score, at) => score - (a[at] ?? 0)).find((difference) => difference !== 0) ?? 0
