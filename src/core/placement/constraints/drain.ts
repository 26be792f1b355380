/**
 * No unit is placed on a machine that is being drained, unless a volume ties it to that machine: the drain would let
 * such a unit stay, so it may also start there, for example after a backup. So may the follower of a unit whose
 * replacement has failed. `drainFor` says when the machine's existing units leave.
 */
import type { UnitName } from '../../../base/ids.ts'
import type { MachineState, SchedulerView } from '../scheduler-view.ts'
import type { SchedulerMachine, SchedulerUnit } from '../types.ts'
import type { Constraint, MachineContents } from './constraint.ts'

export const drain: Constraint<{ readonly kind: 'draining' }> = {
  enforced: 'atPlacement',
  titles: { draining: 'being drained' },
  findObstacle: (unit, state, cluster) =>
    state.machine.drain === 'none' || mayStartInDrain(unit, state, cluster)
      ? undefined
      : { kind: 'draining' },
  describe: () => 'the machine is being drained',
  remedy: (_, { machine }) => `jangada machine undrain ${machine}`,
  findViolation(unit, contents) {
    if (contents.machine.drain === 'none') return undefined
    const mayStart = isBeforeDeadline(contents.machine) && !unit.rules.global && !unit.isJobInstance
    return mayStart && isTiedIn(unit, contents) ? undefined : 'the machine is being drained'
  },
}

const isBeforeDeadline = (machine: SchedulerMachine): boolean =>
  machine.drain === 'replacing' && machine.isDrainOverdue !== true

/** A job's instances do not start, because the move of their volume would wait for each of them. */
export function mayStartInDrain(
  unit: SchedulerUnit,
  { machine, units }: MachineState,
  cluster: SchedulerView,
): boolean {
  if (!isBeforeDeadline(machine) || unit.rules.global || unit.isJobInstance) return false
  if (unit.bringsVolumes) return true
  for (const id of cluster.machinesOf(unit.name))
    if (cluster.machines.get(id)?.machine.status === 'ready') return false
  const followed = new Set([unit])
  for (const { rules } of followed) {
    for (const name of rules.machineOf) {
      const peer = units.get(name as UnitName)
      if (peer !== undefined && !peer.rules.global) followed.add(peer)
    }
  }
  return followed
    .values()
    .some((each) => isTiedByVolume(each, machine, cluster) || (each !== unit && isHeld(each)))
}

const isHeld = ({ crashes }: SchedulerUnit): boolean => (crashes?.hold ?? 'none') !== 'none'

/** Whether the unit or its group has a volume only on this draining machine, and may still use it there. */
export function isTiedByVolume(
  unit: SchedulerUnit,
  machine: SchedulerMachine,
  { groups, volumes }: SchedulerView,
): boolean {
  if (!isBeforeDeadline(machine)) return false
  const { group } = unit.rules
  const members =
    group === undefined ? [] : [...groups.membersOf(group), ...groups.unloadedWithVolumes(group)]
  // Without a record, the tie could end within the plan, when the volume's only user is removed.
  const isOnlyHere = (volume: string): boolean =>
    volumes.hasRecord(volume, machine.id) && volumes.holdersOf(volume).size === 1
  return [unit, ...members].some(({ needs }) => needs.volumes?.some(isOnlyHere))
}

/** Whether the unit, a unit that it follows, or one of their groups cannot leave the machine. */
function isTiedIn(
  unit: SchedulerUnit,
  { units, volumesOfGroup, isVolumeHere }: MachineContents,
): boolean {
  const followed = new Set([unit])
  for (const { name, rules, needs, crashes } of followed) {
    if (needs.volumes?.some(isVolumeHere)) return true
    if (rules.group !== undefined && volumesOfGroup(rules.group).some(isVolumeHere)) return true
    if (name !== unit.name && crashes !== undefined && crashes.hold !== 'none') return true
    for (const other of units)
      if (rules.machineOf.includes(other.name) && !other.rules.global) followed.add(other)
  }
  return false
}

/**
 * The effect of the machine's drain on a unit that is placed there. An instance of a job stays until it has finished or
 * the deadline has passed, like a batch job in Nomad.
 */
export function drainFor(
  unit: SchedulerUnit | undefined,
  machine: SchedulerMachine,
): SchedulerMachine['drain'] {
  const mayFinish = unit?.isJobInstance === true && machine.movesJobInstances !== true
  return mayFinish && machine.drain === 'replacing' ? 'none' : machine.drain
}
