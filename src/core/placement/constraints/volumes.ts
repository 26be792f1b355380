/**
 * Keeps a unit on the machine that holds its volume, so that an empty volume of the same name is never
 * created on another machine. A unit's writable host paths count as one volume (`hostPathsVolumeOf`). Global units are
 * exempt, because they run on all machines.
 */
import type { MachineId } from '../../../base/ids.ts'
import { describeVolume, isHostPathsVolume } from '../../../base/units/resources.ts'
import { lockedVolumeMessage } from '../../../base/units/waits.ts'
import type { SchedulerView, MachineState } from '../scheduler-view.ts'
import type { SchedulerUnit, SchedulerVolume } from '../types.ts'
import type { Constraint } from './constraint.ts'

interface VolumeObstacle {
  readonly kind: 'volume'
  readonly volume: string
  /** The machine that has the volume. */
  readonly where: MachineId
}

export const volumes: Constraint<VolumeObstacle> = {
  enforced: 'atPlacement',
  titles: { volume: 'volume on another machine' },
  findObstacle: (unit, state, cluster) => volumeObstacle(unit, state, cluster, 0),
  // The unit is already placed on this machine, so the unit itself adds one reference here to each volume in its new
  // file. That reference does not prove that the volume is here, so it is subtracted.
  obstacleAfterChange: (unit, state, cluster) => volumeObstacle(unit, state, cluster, 1),
  describe: ({ volume, where }, { nameOf }) =>
    `its ${describeVolume(volume)} is on ${nameOf(where)}`,
  remedy: ({ volume }) =>
    (isHostPathsVolume(volume)
      ? 'if the paths are shared or disposable, name them in SharedPaths= or DisposablePaths= (Compose: x-shared-paths, x-disposable-paths); '
      : `to move it: jangada volume move ${volume}; if its machine is lost and it has a copy: jangada volume failover ${volume}; if it has only a backup: jangada backup restore --volume ${volume}; `) +
    `to start elsewhere without the data: jangada volume forget ${volume}`,
  findViolation({ needs, rules }, { isVolumeElsewhere }) {
    const volume = rules.global ? undefined : needs.volumes?.find(isVolumeElsewhere)
    return volume && `${volume} is on another machine`
  },
}

/** Only describes the obstacle: a unit with a locked volume is not `wanted`. */
export const volumeLock: Constraint<{ readonly kind: 'volumeLocked'; readonly volume: string }> = {
  enforced: 'atPlacement',
  titles: { volumeLocked: 'volume being copied' },
  findObstacle: () => undefined,
  describe: ({ volume }) => lockedVolumeMessage(volume),
  isTemporary: () => true,
  findViolation: () => undefined,
}

/** `ownReferences`: how many of this machine's references to a volume come from the unit itself. */
function volumeObstacle(
  { rules, needs }: SchedulerUnit,
  { machine }: MachineState,
  cluster: SchedulerView,
  ownReferences: number,
): VolumeObstacle | undefined {
  if (rules.global) return undefined
  for (const volume of needs.volumes ?? []) {
    const holders = cluster.volumes.holdersOf(volume)
    if ((holders.get(machine.id) ?? 0) > ownReferences) continue
    const [where] = [...holders.keys()].filter((id) => id !== machine.id).toSorted()
    if (where !== undefined) return { kind: 'volume', volume, where }
  }
  return undefined
}

/**
 * Tracks which machines hold each volume. A machine holds a volume if a volume record says so, or if a unit
 * on the machine uses it. When a plan takes a unit off a machine, that machine keeps holding the unit's
 * volumes for the rest of the plan.
 *
 * Invariant: a count is never zero, and a volume is listed only while a record or a unit refers to it.
 */
export class Volumes {
  /** Keyed by volume name, then by machine: the number of records and units that refer to the volume there. */
  readonly #holders = new Map<string, Map<MachineId, number>>()
  /** `machine/name` of the volumes that have a record. */
  readonly #records = new Set<string>()
  #releasedInPlan: SchedulerVolume[] = []

  /** The machines that have the volume, with the counts of `#holders`. Empty if the volume was never created. */
  holdersOf(volume: string): ReadonlyMap<MachineId, number> {
    return this.#holders.get(volume) ?? noMachines
  }

  hasRecord(volume: string, machine: MachineId): boolean {
    return this.#records.has(`${machine}/${volume}`)
  }

  /** Counts a volume record from the store. */
  addRecord({ name, machine }: SchedulerVolume): void {
    if (this.#records.has(`${machine}/${name}`)) return
    this.#records.add(`${machine}/${name}`)
    this.#add(name, machine, 1)
  }

  /** Stops counting a volume record that was deleted. */
  removeRecord({ name, machine }: SchedulerVolume): void {
    if (this.#records.delete(`${machine}/${name}`)) this.#add(name, machine, -1)
  }

  /** Counts the volumes of a unit that was placed on the machine. */
  use({ needs }: SchedulerUnit, machine: MachineId): void {
    for (const name of needs.volumes ?? []) this.#add(name, machine, 1)
  }

  /** Releases the volumes of a unit that was taken off the machine, but only when the next plan starts. */
  leave({ needs }: SchedulerUnit, machine: MachineId): void {
    for (const name of needs.volumes ?? []) this.#releasedInPlan.push({ name, machine })
  }

  /**
   * Call this after `leave` for a unit whose file changed after it was placed. Releases the unit's volumes
   * immediately: it never ran on the machine with the new file, so the volumes added by that file were never
   * created. The unit's other volumes have records, so the machine still holds them.
   */
  cancelUse({ needs }: SchedulerUnit, machine: MachineId): void {
    for (const name of needs.volumes ?? []) {
      const at = this.#releasedInPlan.findLastIndex(
        (released) => released.name === name && released.machine === machine,
      )
      if (at < 0) continue
      this.#releasedInPlan.splice(at, 1)
      this.#add(name, machine, -1)
    }
  }

  startPlan(): void {
    for (const { name, machine } of this.#releasedInPlan) this.#add(name, machine, -1)
    this.#releasedInPlan = []
  }

  #add(name: string, machine: MachineId, by: 1 | -1): void {
    const countByMachine = this.#holders.get(name) ?? new Map<MachineId, number>()
    const count = (countByMachine.get(machine) ?? 0) + by
    if (count === 0) countByMachine.delete(machine)
    else countByMachine.set(machine, count)
    if (countByMachine.size === 0) this.#holders.delete(name)
    else this.#holders.set(name, countByMachine)
  }
}

const noMachines: ReadonlyMap<MachineId, number> = new Map()
