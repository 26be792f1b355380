/** What alerts, events and the status need to know about rolling reboots and upgrades. */
import type { MachineRecord } from '../records/schemas/machine.ts'
import type { RebootRecord, UpgradeRecord } from '../records/schemas/upgrade.ts'

export interface Maintenance {
  readonly reboot?: RebootRecord | undefined
  readonly upgrade?: UpgradeRecord | undefined
}

/**
 * Why a machine that sends no heartbeats is expected to be away. A turn explains that only from the request to reboot
 * until the next boot, and only while its time limit runs.
 */
export function plannedAbsence(
  { id, bootId, drain }: Pick<MachineRecord, 'id' | 'bootId' | 'drain'>,
  { reboot, upgrade }: Maintenance,
): 'rebooting' | 'drained' | undefined {
  for (const record of [reboot, upgrade]) {
    if (record?.machine !== id || record.state === 'failed' || record.state === 'paused') continue
    if (record.turn?.stage === 'reboot' && record.turn.bootId === bootId) return 'rebooting'
  }
  return drain === undefined || drain.byUpgrade ? undefined : 'drained'
}
