/**
 * Decides which machine gets the new release next. Only one machine at a time restarts its node or reboots, and only
 * while all others are healthy. A machine that fails stops the upgrade (`node/leader/upgrade/upgrade.ts`).
 *
 * Voters come first, because they check everything that workers write, and an older voter might refuse what a newer
 * worker writes. In a rollback, voters come last for the same reason.
 */
import type { Architecture } from '../../base/machines/architecture.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { Release, UpgradedRecord, UpgradeRecord } from '../records/schemas/upgrade.ts'
import { binaryFor } from './binaries.ts'

export interface UpgradeMachine {
  readonly id: string
  readonly name: string
  readonly architecture: Architecture
  readonly status: 'ready' | 'off' | 'lost'
  readonly role: 'leader' | 'voter' | 'standby' | 'worker'
  /** The machine's Raft member is lagging, or does not respond to the leader. */
  readonly isBehind: boolean
  /** Its member has stopped, because its binary is below the cluster's feature level. Only an upgrade helps. */
  readonly isTooOld?: boolean
  /** The container engine answers the agent. */
  readonly isEngineReachable: boolean
  /** The machine runs the release of the upgrade. */
  readonly isUpgraded: boolean
  /** A system image upgrade skips this machine. */
  readonly isSkipped?: boolean
}

export type UpgradeStep =
  | { readonly kind: 'none' }
  | { readonly kind: 'wait'; readonly why: string }
  | { readonly kind: 'upgrade'; readonly machine: UpgradeMachine }
  | { readonly kind: 'finish' }

interface Progress extends Pick<UpgradeRecord, 'state' | 'machine' | 'isBack' | 'turn'> {
  readonly absent: readonly string[]
}

export interface UpgradeTarget extends Pick<UpgradeRecord, 'state' | 'absent'> {
  readonly to: Pick<Release, 'sha256' | 'binaries'>
}

/**
 * Whether the machine counts as running the binary of the upgrade. A netbooted machine gets its binary from a boot
 * node, which might still serve the old one. So a machine that has rebooted since it was upgraded is upgraded again,
 * unless the upgrade is complete and does not list the machine in `absent`.
 */
export function hasTargetBinary(
  { to, state, absent }: UpgradeTarget,
  { id, bootId, architecture }: Pick<MachineRecord, 'id' | 'bootId' | 'architecture'>,
  upgraded: UpgradedRecord | undefined,
): boolean {
  // An upgrade may lack an architecture only if its machines have the version already (`machinesWithBinary`).
  if (to.binaries !== undefined && binaryFor(to, architecture) === undefined) return true
  if (upgraded?.sha256 !== to.sha256) return false
  const hasRebooted = upgraded.bootId !== undefined && upgraded.bootId !== bootId
  return !hasRebooted || (state === 'done' && !absent.includes(id))
}

/** The leader is the last voter, so that the leadership moves only once. */
const upgradeRoleOrder = ['voter', 'leader', 'standby', 'worker'] as const
const rollbackRoleOrder = ['worker', 'standby', 'voter', 'leader'] as const

/** The order in which the machines restart their nodes. */
export function sortForUpgrade<T extends Pick<UpgradeMachine, 'name' | 'role' | 'isTooOld'>>(
  machines: readonly T[],
  { isBack = false }: { readonly isBack?: boolean },
): readonly T[] {
  const order: readonly UpgradeMachine['role'][] = isBack ? rollbackRoleOrder : upgradeRoleOrder
  return machines.toSorted(
    (a, b) =>
      Number(b.isTooOld === true) - Number(a.isTooOld === true) ||
      order.indexOf(a.role) - order.indexOf(b.role) ||
      a.name.localeCompare(b.name, 'en', { numeric: true }),
  )
}

const waitingMachines = (upgrade: Progress, machines: readonly UpgradeMachine[]) =>
  machines.filter(
    (machine) =>
      !machine.isUpgraded &&
      machine.isSkipped !== true &&
      !isAbsent(upgrade, machine) &&
      // A completed upgrade continues only for the machines that were lost at the time. It ignores which release the
      // other machines run.
      (upgrade.state === 'running' || upgrade.absent.includes(machine.id)),
  )

/** The machine whose turn has begun, if the upgrade still waits for it. */
export const machineInTurn = (
  upgrade: Progress,
  machines: readonly UpgradeMachine[],
): UpgradeMachine | undefined =>
  waitingMachines(upgrade, machines).find(({ id }) => id === upgrade.machine)

/** `machines`: all machines that have not left the cluster. */
export function nextUpgradeStep(
  upgrade: Progress,
  machines: readonly UpgradeMachine[],
): UpgradeStep {
  if (upgrade.state !== 'running' && upgrade.state !== 'done') return { kind: 'none' }
  // The machine whose turn it is may be restarting its node, so its health is not checked.
  const current = machineInTurn(upgrade, machines)
  if (current !== undefined) {
    // A machine keeps its turn when the target release changes, so it may restart again long after the turn began. The
    // other machines are therefore checked again here. An image upgrade (`turn` is set) does this check itself.
    const why = upgrade.turn ? undefined : findRebootObstacle(upgrade, current, machines)
    return why === undefined ? { kind: 'upgrade', machine: current } : { kind: 'wait', why }
  }
  const [next] = sortForUpgrade(waitingMachines(upgrade, machines), upgrade)
  if (next === undefined && upgrade.state === 'done') return { kind: 'none' }
  const why =
    describeUnhealthyMachine(upgrade, machines) ?? (next && findQuorumRisk(next, machines))
  if (why !== undefined) return { kind: 'wait', why }
  return next === undefined ? { kind: 'finish' } : { kind: 'upgrade', machine: next }
}

/**
 * Returns the reason why `machine` must not restart or reboot now, if any. A drain can take long, so the leader repeats
 * this check until the reboot.
 */
export function findRebootObstacle(
  upgrade: Progress,
  machine: UpgradeMachine,
  machines: readonly UpgradeMachine[],
): string | undefined {
  const others = machines.filter((each) => each !== machine)
  return describeUnhealthyMachine(upgrade, others) ?? findQuorumRisk(machine, machines)
}

/**
 * Whether the machine is off, or is lost and listed in `absent`. The upgrade does not wait for such a machine. A
 * machine that the upgrade is rebooting is never absent.
 */
const isAbsent = ({ absent, machine, turn }: Progress, { id, status }: UpgradeMachine): boolean =>
  (status === 'off' || (status === 'lost' && absent.includes(id))) &&
  !(id === machine && turn?.stage === 'reboot')

function describeUnhealthyMachine(
  upgrade: Progress,
  machines: readonly UpgradeMachine[],
): string | undefined {
  const present = machines.filter((machine) => !isAbsent(upgrade, machine))
  for (const { name, status, isBehind, isTooOld, isUpgraded, isEngineReachable } of present) {
    if (status !== 'ready') return `${name} is ${status}`
    if (isBehind && !isTooOld) return `${name} does not have all writes yet`
    // The engine is checked only on upgraded machines. The upgrade cannot have broken the engine of any other machine.
    if (isUpgraded && !isEngineReachable) return `the container engine of ${name} does not answer`
  }
  return undefined
}

/**
 * Returns a reason to wait if restarting `next` would cost the quorum. A sole voter may always restart, because it
 * could not be upgraded otherwise.
 */
function findQuorumRisk(
  next: UpgradeMachine,
  machines: readonly UpgradeMachine[],
): string | undefined {
  const voters = machines.filter(({ role }) => role === 'voter' || role === 'leader')
  if (!voters.includes(next) || voters.length === 1) return undefined
  const remaining = voters.filter(
    (voter) => voter.status === 'ready' && !voter.isTooOld && voter !== next,
  )
  if (remaining.length > voters.length / 2) return undefined
  return `without ${next.name}, the cluster would have no majority of its voters`
}
