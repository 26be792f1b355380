/**
 * Tracks the machines that missed the last upgrade of the binary because they were lost or off. They get that binary
 * when they are back. The cluster keeps only one upgrade record, so a later system image upgrade carries this list over
 * into its own record.
 *
 * A missed image needs no such list, because a machine gets the image with a later boot.
 */
import type { MissedBinary, UpgradeRecord } from '../records/schemas/upgrade.ts'
import { nextUpgradeStep, type UpgradeMachine } from './next-step.ts'

/** Returns the missed binary that an image upgrade inherits from the upgrade record that it replaces. */
export function inheritMissedBinary(replaced: UpgradeRecord): MissedBinary | undefined {
  const { image, missedBinary, to, attempt, source, absent, machine } = replaced
  if (image !== undefined) return missedBinary
  return filterAbsentMachines(
    { to, attempt, source, absent, ...(machine && { machine }) },
    () => true,
  )
}

/** Filters the list of absent machines with `isKept`. Undefined if the list becomes empty. */
export function filterAbsentMachines(
  { machine, ...missed }: MissedBinary,
  isKept: (id: string) => boolean,
): MissedBinary | undefined {
  const absent = missed.absent.filter(isKept)
  if (absent.length === 0) return undefined
  return { ...missed, absent, ...(machine && absent.includes(machine) && { machine }) }
}

/**
 * The machine that gets the missed binary now, if any. It takes precedence over the next machine of the image upgrade,
 * but waits while a machine is in the middle of getting the image. `machines` is the list that `nextUpgradeStep` gets
 * for the image upgrade.
 */
export function nextForMissedBinary(
  upgrade: UpgradeRecord,
  missed: MissedBinary,
  machines: readonly UpgradeMachine[],
): UpgradeMachine | undefined {
  if (upgrade.state !== 'running' && upgrade.state !== 'done') return undefined
  const imageStep = nextUpgradeStep(upgrade, machines)
  const hasTurn = imageStep.kind === 'upgrade' && imageStep.machine.id === upgrade.machine
  if (hasTurn && upgrade.turn !== undefined) return undefined
  const needsBinary = new Set(missed.absent)
  // If an engine could suspend a turn that has begun, the image upgrade would reboot a second machine meanwhile.
  const ignoresEngines = machines.some(
    ({ id, status }) => id === missed.machine && status === 'ready',
  )
  const step = nextUpgradeStep(
    // The image upgrade does not wait for its absent machines, so the binary upgrade does not wait for them either.
    { ...missed, state: 'done', absent: [...missed.absent, ...upgrade.absent] },
    machines.map((each) => ({
      ...each,
      isSkipped: false,
      isUpgraded: !needsBinary.has(each.id),
      isEngineReachable: each.isEngineReachable || ignoresEngines,
    })),
  )
  return step.kind === 'upgrade' ? step.machine : undefined
}
