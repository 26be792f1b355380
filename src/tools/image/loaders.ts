/**
 * Prepares GRUB for machines that boot from disk. The image contains a prebuilt GRUB, which a machine only has to
 * copy to its disk. Under UEFI, Debian's signed shim starts Debian's signed GRUB, so machines can boot with Secure Boot
 * enabled.
 */
import { readFile, rm, truncate, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { assert } from '../../base/assert.ts'
import type { Architecture } from '../../base/machines/architecture.ts'
import { loaderArchitectures } from './recipe.ts'
import { runTool } from './run-tool.ts'

/** The first sector of partition 1. This partition contains GRUB's core image for BIOS. */
export const coreSector = 2048
/** The size of partition 2, the EFI system partition. */
const efiPartitionBytes = 64 * 1024 * 1024
/** The volume id of a FAT file system is usually random. This one is fixed, so that the image is reproducible. */
const efiVolumeId = '4a474431'
/** 1 January 1980 in seconds since 1970. FAT has no earlier dates. */
const firstFatDate = 315_532_800

/**
 * All modules that `grub/find-disk.cfg` and `grub/disk.cfg` use on a machine with BIOS. Debian's signed GRUB for
 * UEFI contains them too.
 */
const biosModules = [
  'biosdisk',
  'part_gpt',
  'ext2',
  'regexp',
  'normal',
  'configfile',
  'linux',
  'test',
  'echo',
  'loadenv',
  'serial',
  'terminal',
  'sleep',
  'reboot',
  'minicmd',
]

export const loaderFiles = ['boot.img', 'core.img', 'esp.img', 'esp-4096.zst'] as const

/**
 * Writes `loaderFiles` into `directory`. A machine copies each to a fixed position on its disk:
 * - `boot.img`, 440 bytes, to the beginning of the disk;
 * - `core.img` to the beginning of partition 1, at `coreSector`;
 * - `esp.img` to partition 2. The sectors of a FAT file system must have the size of the disk's, so `esp-4096.zst` has
 *   the one for 4096 bytes, as its difference from `esp.img`.
 *
 * `packages` is the directory with Debian's unpacked boot loader packages. `findDiskConfig` is the text of
 * `grub/find-disk.cfg`.
 */
export async function buildLoaders(
  directory: string,
  packages: string,
  findDiskConfig: string,
  architecture: Architecture,
): Promise<void> {
  const config = path.join(directory, 'find-disk.cfg')
  await writeFile(config, findDiskConfig)
  const esp = path.join(directory, 'esp.img')
  const esp4096 = path.join(directory, 'esp-4096')
  await buildEfiPartition(esp, ['-F'], packages, config, architecture)
  // 64 MiB have too few of these sectors for FAT32.
  const geometry = ['-S', '5', '-M', '4096', '-c', '1', '-T', String(efiPartitionBytes / 4096)]
  await buildEfiPartition(esp4096, geometry, packages, config, architecture)
  await runTool('zstd', ['--quiet', '--force', `--patch-from=${esp}`, esp4096])
  await rm(esp4096)
  if (architecture === 'amd64')
    return buildBiosLoader(directory, path.join(packages, 'usr/lib/grub/i386-pc'), config)
  // There is no BIOS. The word GRUB in the first sector tells `settle-boot-disk` that the disk has its loaders.
  await writeFile(path.join(directory, 'boot.img'), 'GRUB is in partition 2'.padEnd(440, '\0'))
  await writeFile(path.join(directory, 'core.img'), '')
}

/** Does what `grub-install` does for a disk with GPT, except for copying to the disk. */
async function buildBiosLoader(directory: string, grub: string, config: string): Promise<void> {
  const core = path.join(directory, 'core.img')
  const options = [
    '--format=i386-pc',
    `--directory=${grub}`,
    `--config=${config}`,
    '--prefix=/boot',
  ]
  await runTool('grub-mkimage', [...options, `--output=${core}`, ...biosModules])
  const coreBytes = await readFile(core)
  // The first sector of the core loads the remaining sectors. Write their position on the disk into that sector.
  coreBytes.writeBigUInt64LE(BigInt(coreSector + 1), 500)
  await writeFile(core, coreBytes)
  const bootBytes = await readFile(path.join(grub, 'boot.img'))
  assert(bootBytes.length === 512, 'the boot sector has 512 bytes')
  bootBytes.writeBigUInt64LE(BigInt(coreSector), 92)
  // Replaces a jump with two NOPs, so that GRUB uses the boot drive that the BIOS passes.
  bootBytes.writeUInt16LE(0x9090, 102)
  // The partition table begins after these bytes.
  await writeFile(path.join(directory, 'boot.img'), bootBytes.subarray(0, 440))
}

async function buildEfiPartition(
  image: string,
  formatOptions: readonly string[],
  packages: string,
  config: string,
  architecture: Architecture,
): Promise<void> {
  const { uefi, grub } = loaderArchitectures[architecture]
  await writeFile(image, '')
  await truncate(image, efiPartitionBytes)
  const options = {
    // mtools writes this time into the file system, instead of the current one.
    env: { SOURCE_DATE_EPOCH: String(firstFatDate), TZ: 'UTC' },
  }
  const label = ['-v', 'JANGADA-ESP', '-N', efiVolumeId]
  await runTool('mformat', ['-i', image, ...formatOptions, ...label, '::'], options)
  await runTool('mmd', ['-i', image, '::EFI', '::EFI/BOOT', '::EFI/debian'], options)
  const copies = [
    // Firmware tries this fallback path on every disk, so no boot entry is needed.
    [`usr/lib/shim/shim${uefi}.efi.signed`, `EFI/BOOT/BOOT${uefi.toUpperCase()}.EFI`],
    [`usr/lib/shim/mm${uefi}.efi.signed`, `EFI/BOOT/mm${uefi}.efi`],
    [`usr/lib/grub/${grub}-efi-signed/grub${uefi}.efi.signed`, `EFI/BOOT/grub${uefi}.efi`],
    // Debian's signed GRUB looks for its configuration here.
    [path.resolve(config), 'EFI/debian/grub.cfg'],
  ] as const
  for (const [from, to] of copies) {
    await runTool('mcopy', ['-i', image, path.resolve(packages, from), `::${to}`], options)
  }
}
