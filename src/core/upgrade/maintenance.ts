/** What alerts, events and the status need to know about rolling reboots and upgrades. */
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

/**
 * Why a machine that sends no heartbeats is expected to be away. A turn explains that only from the request to reboot
 * until the next boot, and only while its time limit runs.
 */
export function plannedAbsence(
  { id, bootId, drain }: Pick<MachineRecord, 'id' | 'bootId' | 'drain'>,
  { reboot, upgrades = [] }: Maintenance,
): 'rebooting' | 'drained' | undefined {
  for (const record of [reboot, ...upgrades]) {
    if (record?.machine !== id || record.state === 'failed' || record.state === 'paused') continue
    if (record.turn?.stage === 'reboot' && record.turn.bootId === bootId) return 'rebooting'
  }
  return drain === undefined || drain.byUpgrade ? undefined : 'drained'
}

/** Whether a machine that would be called lost is only rebooting in its turn. */
export const isRebooting = (machine: MachineRecord, maintenance: Maintenance): boolean =>
  statusOf(machine) === 'lost' && plannedAbsence(machine, maintenance) === 'rebooting'
