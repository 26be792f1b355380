/**
 * Builds the initramfs, which boots a blank machine and downloads the system image. The initramfs contains busybox,
 * drivers, and Jangada's own init. The drivers are in a squashfs image, which later becomes a layer of the root file
 * system. So each driver is downloaded once, and only the drivers in use are unpacked.
 */
import path from 'node:path'
import type { Architecture } from '../../base/machines/architecture.ts'
import { digestOfFile } from '../../platform/crypto/digest.ts'
import {
  copyOneFile,
  followLinksInTree,
  makeDirectories,
  removePaths,
  removeTree,
  writeTree,
} from '../../platform/files/file-tree.ts'
import type { TreeEntry } from '../../platform/files/file-tree.ts'
import { bootFirmware } from './firmware.ts'
import {
  copyModules,
  copySingleModule,
  initramfsModuleFiles,
  kernelFile,
  unpackedKernel,
} from './kernel.ts'
import { initramfsFirstModules, initramfsPrograms, initramfsProgramsFromRoot } from './recipe.ts'
import { packSquashfs, squashOptions } from './root.ts'
import type { ReadAsset } from './root.ts'
import { runTool } from './run-tool.ts'

/** Module indexes that kmod does not need in the initramfs. The root image has the full set. */
const unusedIndexes = ['modules.alias', 'modules.dep', 'modules.symbols', 'modules.symbols.bin']

/** The files of the initramfs, other than busybox and drivers. */
export function initramfsEntries(readAsset: ReadAsset): readonly TreeEntry[] {
  const program = (target: string, asset: string): TreeEntry => ({
    kind: 'file',
    path: target,
    content: readAsset(asset),
    mode: 0o755,
  })
  return [
    program('init', 'systemd/image/initramfs-init'),
    program('lib/initramfs-functions', 'systemd/image/initramfs-functions'),
    program('lib/initramfs-disk', 'systemd/image/initramfs-disk'),
    program('bin/on-lease', 'systemd/image/initramfs-on-lease'),
    ...initramfsPrograms.map((name): TreeEntry => ({
      kind: 'link',
      path: `bin/${name}`,
      target: 'busybox',
    })),
    // The kernel runs this program when a driver requests another module.
    { kind: 'link', path: 'sbin/modprobe', target: '/usr/bin/kmod' },
    { kind: 'link', path: 'lib/modules', target: '/drivers/usr/lib/modules' },
    { kind: 'link', path: 'lib/firmware', target: '/drivers/usr/lib/firmware' },
    ...['dev', 'drivers', 'proc', 'sys', 'tmp', 'mnt', 'etc'].map((name): TreeEntry => ({
      kind: 'directory',
      path: name,
      mode: 0o755,
    })),
  ]
}

/** The file with which `has_digest` in initramfs-functions checks `file` faster than by its SHA-256. */
export async function blake2bEntry(file: string): Promise<TreeEntry> {
  const { sha256 } = await digestOfFile(file)
  const content = await runTool('sh', ['-c', 'b2sum <"$1"', 'b2sum', file])
  return { kind: 'file', path: `blake2b/${sha256}`, content, mode: 0o644 }
}

/** The mksquashfs options for the drivers, and the zstd level for the whole initramfs. */
export const initramfsCompression = {
  small: { drivers: squashOptions.drivers, level: 19 },
  quick: { drivers: squashOptions.quick, level: 3 },
} as const

export interface InitramfsSources {
  readonly architecture: Architecture
  /** The directory that `installPackages` filled. */
  readonly packages: string
  /** The directory that `downloadFirmware` filled. */
  readonly firmware: string
  readonly entries: readonly TreeEntry[]
  readonly compression: { readonly drivers: readonly string[]; readonly level: number }
}

/** Writes `vmlinuz` and `initrd.img` into `directory`. */
export async function buildInitramfs(directory: string, sources: InitramfsSources): Promise<void> {
  const { packages, entries, compression } = sources
  const kernel = await unpackedKernel(packages)
  await copyOneFile(await kernelFile(kernel), path.join(directory, 'vmlinuz'))
  const tree = path.join(directory, 'tree')
  await makeDirectories(tree)
  await writeTree(tree, entries)
  await copyOneFile(path.join(packages, 'busybox/bin/busybox'), path.join(tree, 'bin/busybox'))
  const root = path.join(packages, 'root')
  for (const program of initramfsProgramsFromRoot) {
    await copyFromRoot(root, tree, [program, ...(await librariesOf(root, program))])
  }
  for (const name of initramfsFirstModules) {
    await copySingleModule(kernel, name, path.join(tree, `lib/${name}.ko`))
  }
  const drivers = path.join(directory, 'drivers')
  const files = await initramfsModuleFiles(kernel, sources.architecture)
  await copyModules(kernel, path.join(drivers, 'usr'), files)
  const indexes = path.join('usr/lib/modules', kernel.release)
  await removePaths(
    drivers,
    unusedIndexes.map((name) => path.join(indexes, name)),
  )
  const firmware = path.join(sources.firmware, 'all')
  await copyFromRoot(firmware, drivers, await bootFirmware(firmware, kernel, files))
  await packSquashfs(drivers, path.join(tree, 'drivers.squashfs'), compression.drivers)
  await removeTree(drivers)
  const image = path.join(directory, 'initrd.img')
  // The kernel reads the microcode before it can decompress anything.
  if (sources.architecture === 'amd64')
    await append(path.join(sources.firmware, 'microcode'), image, 'cat')
  await append(tree, image, `zstd -q -${compression.level} -T0`)
  await removeTree(tree)
}

/**
 * Copies `files` from the tree `root` to the same paths in `tree`. Symbolic links are dereferenced within `root`.
 */
export async function copyFromRoot(
  root: string,
  tree: string,
  files: readonly string[],
): Promise<void> {
  for (const file of files) {
    const target = path.join(tree, file)
    await makeDirectories(path.dirname(target))
    await copyOneFile(path.join(root, await followLinksInTree(root, file)), target)
  }
}

/** The libraries that `program` needs, as paths in `root`. They depend on the Debian release. */
async function librariesOf(root: string, program: string): Promise<readonly string[]> {
  return parseLdd(await runTool('chroot', [root, 'ldd', `/${program}`]))
}

/** Parses the output of ldd(1). The kernel's own `linux-vdso.so.1` has no path and is left out. */
export const parseLdd = (text: string): readonly string[] =>
  [...text.matchAll(/\s\/(\S+) \(0x/g)].map(([, file = '']) => file)

/** Appends a tree as a cpio archive, sorted and without timestamps, so that the build is reproducible. */
async function append(tree: string, image: string, filter: string): Promise<void> {
  const script = `set -e -o pipefail
find . -exec touch -h -d @0 {} +
find . | LC_ALL=C sort | cpio -o -H newc --quiet --reproducible -R 0:0 | ${filter} >>"$1"`
  await runTool('bash', ['-c', script, 'pack', image], { cwd: tree })
}
