/**
 * A boot slot is the directory `/boot/a` or `/boot/b` on a machine's own disk. It contains the kernel, the initramfs,
 * an archive and `slot.cfg`. The archive holds the root image and the `jangada` binary. `slot.cfg` tells GRUB how to
 * boot the slot.
 */
import { assert } from '../../base/assert.ts'
import { concat, utf8 } from '../../base/encoding/bytes.ts'
import { imageIdOf, type ImageManifest } from '../../base/machines/image-manifest.ts'
import { isPlainArgument } from './boot-state.ts'

/** The digests of a slot's files: 64 lower-case hex digits each. */
export interface SlotVersion {
  readonly kernel: string
  readonly initramfs: string
  readonly root: string
  readonly binary: string
  /** The result of `slotKernelArguments`. */
  readonly kernelArguments: readonly string[]
}

export const slotFiles = {
  kernel: 'vmlinuz',
  initramfs: 'initrd.img',
  /**
   * GRUB loads the archive as a second initramfs. So the init process finds the root image and the binary in memory,
   * and the initramfs needs no disk drivers.
   */
  archive: 'local.img',
  config: 'slot.cfg',
} as const

/**
 * The text of `slot.cfg`. Two slots with the same text have the same files. `grub/disk.cfg` sets `directory`,
 * `name` and `machine`.
 */
export function slotConfig(version: SlotVersion): string {
  const words = [
    ...version.kernelArguments,
    `jangada.sha256=${version.root}`,
    `jangada.binary_sha256=${version.binary}`,
  ]
  assert(words.every(isPlainArgument), 'GRUB changes no kernel argument')
  return `# ${slotFiles.kernel} ${version.kernel}
# ${slotFiles.initramfs} ${version.initramfs}
if linux $directory/${slotFiles.kernel} ${words.join(' ')} jangada.slot=$name $machine; then
  if initrd $directory/${slotFiles.initramfs} $directory/${slotFiles.archive}; then boot; fi
fi
`
}

const imageIdArgument = /(?:^| )jangada\.image=\w+/

const plainArguments = (text: string): string[] =>
  text.split(/\s+/).filter((word) => isPlainArgument(word) && !/^(initrd=|BOOT_IMAGE=)/.test(word))

/**
 * Returns the running kernel's arguments to reuse when booting from the disk, such as the console. The `jangada.`
 * arguments are dropped, because they apply to one boot only. The arguments before `jangada.image=` are dropped too,
 * because they belong to the running image.
 */
export function reusedKernelArguments(commandLine: string): string[] {
  const [, afterImage = ''] = commandLine.split(imageIdArgument)
  return plainArguments(afterImage).filter((word) => !word.startsWith('jangada.'))
}

/** The kernel arguments of a slot with this image, in the same order as in a boot script. */
export const slotKernelArguments = (
  manifest: ImageManifest,
  reused: readonly string[],
): string[] => [
  ...plainArguments(manifest.bootArguments),
  `jangada.image=${imageIdOf(manifest)}`,
  ...reused,
]

/**
 * The archive's bytes before, between and after its two files, in the format that the kernel unpacks
 * (https://docs.kernel.org/driver-api/early-userspace/buffer-format.html).
 */
export function archiveFraming(sizes: { readonly root: number; readonly binary: number }): {
  readonly beforeRoot: Uint8Array
  readonly beforeBinary: Uint8Array
  readonly end: Uint8Array
} {
  return {
    beforeRoot: concat([
      entryHeader('local', directoryMode, 0),
      entryHeader('local/root.squashfs', fileMode, sizes.root),
    ]),
    beforeBinary: concat([
      paddingAfter(sizes.root),
      entryHeader('local/jangada', programMode, sizes.binary),
    ]),
    end: concat([paddingAfter(sizes.binary), entryHeader('TRAILER!!!', 0, 0)]),
  }
}

const directoryMode = 0o040755
const fileMode = 0o100644
const programMode = 0o100755

/**
 * The header of one entry, followed by its name. The result is padded to a multiple of four bytes, as file contents
 * are.
 */
function entryHeader(name: string, mode: number, size: number): Uint8Array {
  // inode, mode, user, group, links, time, size, four device numbers, length of the name, checksum
  const fields = [0, mode, 0, 0, 1, 0, size, 0, 0, 0, 0, name.length + 1, 0]
  const hex = fields.map((field) => field.toString(16).padStart(8, '0')).join('')
  const bytes = utf8(`070701${hex}${name}\0`)
  return concat([bytes, paddingAfter(bytes.length)])
}

const paddingAfter = (length: number): Uint8Array => new Uint8Array((4 - (length % 4)) % 4)
