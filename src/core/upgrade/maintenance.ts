/** What alerts, events and the status need to know about rolling reboots and upgrades. */
import {
  isRebootPending,
  type PlannedReboot,
  plannedRebootIn,
} from '../../base/machines/planned-reboot.ts'
import { statusOf } from '../../base/machines/status.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { RebootRecord, UpgradeRecord } from '../records/schemas/upgrade.ts'
import { resumeOrCancel } from './reboot.ts'
import { describeNextCommands } from './requests.ts'

export interface Maintenance {
  readonly reboot?: RebootRecord | undefined
  readonly upgrades?: readonly UpgradeRecord[]
}

/** Each record, with the commands that continue or end its work. */
export function* operationsOf({ reboot, upgrades = [] }: Maintenance) {
  if (reboot !== undefined) yield { ...reboot, kind: 'reboot', commands: resumeOrCancel }
  for (const upgrade of upgrades)
    yield { ...upgrade, kind: 'upgrade', commands: describeNextCommands(upgrade) }
}

/** The running ones come first: a failed operation keeps its turn, while another one may reboot a machine. */
export function plannedRebootsOf({ reboot, upgrades = [] }: Maintenance): PlannedReboot[] {
  return [reboot, ...upgrades]
    .flatMap((record) => plannedRebootIn(record) ?? [])
    .toSorted((a, b) => Number(b.isRunning) - Number(a.isRunning))
}

/**
 * Why a machine that sends no heartbeats is expected to be away. A turn explains that only from the request to reboot
 * until the next boot, and only while its time limit runs.
 */
export function plannedAbsence(
  machine: Pick<MachineRecord, 'id' | 'bootId' | 'drain'>,
  maintenance: Maintenance,
): 'rebooting' | 'drained' | undefined {
  const reboots = plannedRebootsOf(maintenance)
  if (reboots.some((each) => each.isRunning && isRebootPending(each, machine))) return 'rebooting'
  const { drain } = machine
  return drain === undefined || drain.byUpgrade ? undefined : 'drained'
}

/** Whether a machine that would be called lost is only rebooting in its turn. */
export const isRebooting = (machine: MachineRecord, maintenance: Maintenance): boolean =>
  statusOf(machine) === 'lost' && plannedAbsence(machine, maintenance) === 'rebooting'
