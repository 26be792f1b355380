/**
 * Derives a machine's stable id from its SMBIOS UUID or, if that is not usable or belongs to another machine, from the
 * MAC address of its main card (`base/machines/identity.ts`).
 */
import { machineId, shortIdDigits, type MachineId } from '../../base/ids.ts'
import { type HardwareFacts, usableUuid } from '../../base/machines/identity.ts'

/** `jangadamac` in hex. An id from a MAC address starts with this tag, and so never equals an id from a UUID. */
const macTag = '6a616e676164616d6163'

/** The SMBIOS UUID that an id was made from; undefined when it was made from a MAC address. */
export const uuidOfMachineId = (id: MachineId): string | undefined =>
  id.startsWith(macTag) ? undefined : id

/** Ids from a MAC address, Dell's `DELL` in both byte orders, and UUIDs that are only a MAC address (Supermicro). */
const sharedPrefixes = [macTag, '4c4c4544', '44454c4c', '00000000']

/**
 * Whether the short forms of `ids` identify their machines. A well-known prefix never does, even if `ids` has it only
 * once: the cluster may have more such machines, now or later.
 */
export function areShortIdsDistinct(ids: readonly string[]): boolean {
  const shortIds = new Set(ids.map((id) => id.slice(0, shortIdDigits)))
  const isShared = ids.some((id) => sharedPrefixes.some((prefix) => id.startsWith(prefix)))
  return !isShared && shortIds.size === new Set(ids).size
}

/** Undefined unless the address is unicast, and not zero. */
const idOfMac = (mac: string): string | undefined =>
  /^[0-9a-f][02468ace](:[0-9a-f]{2}){5}$/.test(mac) && mac !== '00:00:00:00:00:00'
    ? macTag + mac.replaceAll(':', '')
    : undefined

/**
 * The ids that a machine may already have, the most likely first. Any of its cards may have been the main card when it
 * got its id. Empty when it has neither a usable UUID nor a MAC address.
 */
export const machineIdCandidates = ({ uuid, macs }: HardwareFacts): readonly MachineId[] =>
  [usableUuid(uuid), ...macs.map(idOfMac)].filter((id) => id !== undefined).map(machineId)

/** The ids that a new machine may take. It takes the second only if the first belongs to another machine. */
export const newMachineIds = (facts: HardwareFacts): readonly MachineId[] =>
  machineIdCandidates({ ...facts, macs: facts.macs.slice(0, 1) })
