/**
 * Tracks the machines that missed the last upgrade of the binary because they were lost or off. They get that binary
 * when they are back. The cluster keeps only one upgrade record, so a later system image upgrade carries this list over
 * into its own record.
 *
 * A missed image needs no such list, because a machine gets the image with a later boot.
 */
import type { MissedBinary, UpgradeRecord } from '../records/schemas/upgrade.ts'
import { nextUpgradeStep, type UpgradeMachine, type UpgradeStep } from './next-step.ts'

/** Returns the missed binary that an image upgrade inherits from the upgrade record that it replaces. */
export function inheritMissedBinary(replaced: UpgradeRecord): MissedBinary | undefined {
  const { image, missedBinary, to, isBack, attempt, source, absent, machine } = replaced
  if (image !== undefined) return missedBinary
  return filterAbsentMachines(
    { to, attempt, source, absent, ...(isBack && { isBack }), ...(machine && { machine }) },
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
 * Decides which machine gets the missed binary now. That machine goes before the next machine of the image upgrade.
 * The step is `none` while a machine is in the middle of getting the image. `machines` is the same list that is passed
 * to `nextUpgradeStep` for the image upgrade.
 */
export function nextMissedBinaryStep(
  upgrade: UpgradeRecord,
  missed: MissedBinary,
  machines: readonly UpgradeMachine[],
): UpgradeStep {
  if (upgrade.state !== 'running' && upgrade.state !== 'done') return { kind: 'none' }
  const imageStep = nextUpgradeStep(upgrade, machines)
  const hasTurn = imageStep.kind === 'upgrade' && imageStep.machine.id === upgrade.machine
  if (hasTurn && upgrade.turn !== undefined) return { kind: 'none' }
  const needsBinary = new Set(missed.absent)
  // Once a machine's turn has begun, an unreachable engine must not suspend that turn. Otherwise the image upgrade
  // would reboot a second machine meanwhile.
  const ignoresEngines = machines.some(
    ({ id, status }) => id === missed.machine && status === 'ready',
  )
  return nextUpgradeStep(
    // The image upgrade does not wait for its absent machines, so the binary upgrade does not wait for them either.
    { ...missed, state: 'done', absent: [...missed.absent, ...upgrade.absent] },
    machines.map((each) => ({
      ...each,
      isSkipped: false,
      isUpgraded: !needsBinary.has(each.id),
      isEngineReachable: each.isEngineReachable || ignoresEngines,
    })),
  )
}
