/** Decides which of its disks a machine tries to boot from when it cannot boot over the network. */
import type { MachineRecord } from '../records/schemas/machine.ts'

/** Limited to ten because `ipxe/disk.ipxe` builds a drive number by appending one decimal digit. */
const drivesMax = 10

/**
 * The number of drives that the machine tries, in the order of its BIOS. 0: the machine can only boot over the
 * network, because it has no GRUB on its disk. A worker has GRUB only after it has stored a copy of the operating
 * system (a boot slot) on its disk.
 *
 * The BIOS orders the disks in its own way. So the machine tries more than the first drive only if all disks other than
 * Jangada's are empty. Otherwise it could boot an old operating system.
 */
export function countBootDrives(
  machine: Pick<MachineRecord, 'durable' | 'roleCeiling' | 'disks' | 'hasBootSlot'>,
): number {
  if (!machine.durable) return 0
  if (machine.roleCeiling !== 'voter' && machine.hasBootSlot !== true) return 0
  // Management controllers present virtual drives with no medium, which the BIOS does not count.
  const disks = (machine.disks ?? []).filter(({ bytes }) => bytes > 0)
  const areOthersEmpty = disks.every(({ status }) => status === 'used' || status === 'empty')
  return areOthersEmpty ? Math.min(Math.max(disks.length, 1), drivesMax) : 1
}
