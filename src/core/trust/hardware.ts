/**
 * Decides whether a state directory is still on the hardware where it was created. A copy of the directory
 * has the same key and the same member id, so it must not run at the same time as the original.
 */
import type { MachineId } from '../../base/ids.ts'
import { type HardwareFacts, uuidOfMachineId, usableUuid } from './machine-id.ts'

/**
 * Derives the hardware facts from a machine id: at most the SMBIOS UUID. This is used if the state directory's record
 * of the hardware is missing or damaged.
 */
export const hardwareOf = (id: MachineId): HardwareFacts => ({
  smbiosUuid: uuidOfMachineId(id),
  macs: [],
})

/** If a machine's id has changed, only a common network card proves that it is still the same machine. */
export const hasCommonNetworkCard = (a: HardwareFacts, b: HardwareFacts): boolean =>
  a.macs.some((mac) => b.macs.includes(mac))

/**
 * Whether the current hardware is a different machine:
 * - If one network card is the same, the machine is the same. Its UUID may change with a new board or
 *   firmware.
 * - Otherwise the UUIDs decide, if both are usable.
 * - Otherwise the machine is different if the remembered and the current hardware both have network cards. If
 *   either has no network card, the machine is the same.
 */
export function isOtherHardware(remembered: HardwareFacts, current: HardwareFacts): boolean {
  if (hasCommonNetworkCard(remembered, current)) return false
  const rememberedUuid = usableUuid(remembered.smbiosUuid)
  const currentUuid = usableUuid(current.smbiosUuid)
  if (rememberedUuid !== undefined && currentUuid !== undefined)
    return rememberedUuid !== currentUuid
  return remembered.macs.length > 0 && current.macs.length > 0
}
