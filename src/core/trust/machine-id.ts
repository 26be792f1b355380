/**
 * Derives a machine's stable id from its SMBIOS UUID or, if that is not usable, from its lowest permanent MAC
 * address. On some boards the UUID is all zeros, all ones or the BIOS vendor's sample value. Some manufacturers give
 * one UUID to a whole batch. So a machine has up to two candidate ids.
 */
import { machineId, shortIdDigits, type MachineId } from '../../base/ids.ts'

export interface HardwareFacts {
  /** As reported by the firmware or the kernel: in upper or lower case, with or without dashes. */
  readonly smbiosUuid: string | undefined
  /** Permanent MAC addresses, lower-case with colons. */
  readonly macs: readonly string[]
}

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

/** UUIDs that BIOS vendors ship as samples or derive from an empty service tag. */
const vendorDefaults: ReadonlySet<string> = new Set([
  // American Megatrends' sample, in both byte orders.
  '03000200040005000006000700080009',
  '00020003000400050006000700080009',
  // Sequential and hand-typed placeholders.
  '000102030405060708090a0b0c0d0e0f',
  '12345678123456781234567812345678',
  '123456781234567890abcddeefaabbcc',
  '12345678123412341234123456789abc',
  // Dell's `DELL` or `LLED` with an empty service tag.
  '4c4c454400002010802080c04f202020',
  '4c4c4544002020108020a0c04f202020',
  '44454c4c00001020802080c04f202020',
  '44454c4c20001020802080c04f202020',
])

/** Returns the UUID as 32 lower-case hex digits, or undefined when it is malformed or a known placeholder. */
export function usableUuid(text: string | undefined): string | undefined {
  const hex = text?.trim().toLowerCase().replaceAll('-', '') ?? ''
  if (!/^[0-9a-f]{32}$/.test(hex)) return undefined
  // One byte repeated: zeros, ones, and the fillers of emulators and unwritten flash.
  if (/^(..)\1{15}$/.test(hex)) return undefined
  return vendorDefaults.has(hex) ? undefined : hex
}

/** The lowest MAC address that can identify a machine; undefined when there is none. */
export function lowestMac(macs: readonly string[]): string | undefined {
  return macs.filter(isUsableMac).toSorted()[0]
}

/**
 * Whether this is a unicast address other than zero. Locally administered addresses are accepted, because virtual
 * machines use them.
 */
function isUsableMac(mac: string): boolean {
  if (!/^([0-9a-f]{2}:){5}[0-9a-f]{2}$/.test(mac)) return false
  const isMulticast = (parseInt(mac.slice(0, 2), 16) & 1) === 1
  return !isMulticast && mac !== '00:00:00:00:00:00'
}

/**
 * The possible ids of a machine, best first; empty when it has neither a usable UUID nor a MAC address. The
 * second id is used only when the first one belongs to other hardware.
 */
export function machineIdCandidates(facts: HardwareFacts): readonly MachineId[] {
  const candidates: MachineId[] = []
  const uuid = usableUuid(facts.smbiosUuid)
  if (uuid !== undefined) candidates.push(machineId(uuid))
  const mac = lowestMac(facts.macs)
  if (mac !== undefined) candidates.push(machineId(macTag + mac.replaceAll(':', '')))
  return candidates
}
