/** Builds the root image: Debian's packages, the kernel's modules, and the files of a Jangada host. */
import path from 'node:path'
import type { Architecture } from '../../base/machines/architecture.ts'
import {
  copyOneFile,
  makeDirectories,
  removePaths,
  removeTree,
  writeTree,
} from '../../platform/files/file-tree.ts'
import type { TreeEntry } from '../../platform/files/file-tree.ts'
import { bootFirmware } from './firmware.ts'
import { initramfsModuleFiles, unpackedKernel } from './kernel.ts'
import { loaderFiles } from './loaders.ts'
import {
  enabledUnits,
  maskedDeviceRules,
  maskedGenerators,
  maskedUnits,
  removedFromRoot,
} from './recipe.ts'
import { runTool } from './run-tool.ts'

/** Where a running machine finds the boot loaders for its disk. */
const loadersDirectory = 'usr/lib/jangada/loaders'

const zstd = (level: number, blockSize: string): readonly string[] => [
  '-comp',
  'zstd',
  '-Xcompression-level',
  String(level),
  '-b',
  blockSize,
]

/**
 * Presets of mksquashfs options. The preset `root` adds minutes to the build, but makes the image a fifth smaller than
 * `quick` does, which matters at every boot of every machine. Decompression is equally fast at every level. Large
 * blocks have a price: the kernel unpacks a whole block to read one small file, and keeps two blocks in memory for each
 * possible processor.
 */
export const squashOptions = {
  root: zstd(18, '512K'),
  quick: zstd(3, '128K'),
  drivers: zstd(18, '128K'),
} as const

/** Reads a file that is shipped with the product, as text. */
export type ReadAsset = (name: string) => string

const ownUnits = [
  'jangada-boot-disk.service',
  'jangada-cloud-config.service',
  'jangada-console.service',
  'jangada-disk.path',
  'jangada-disk.service',
  'jangada-late-disk.service',
  'jangada-lease.service',
]
const ownScripts = ['apply-cloud-config', 'settle-boot-disk', 'show-log', 'follow-lease']

/** The files of the root file system, other than packages and modules. */
export function rootEntries(readAsset: ReadAsset): readonly TreeEntry[] {
  const file = (target: string, asset: string): TreeEntry => ({
    kind: 'file',
    path: target,
    content: readAsset(asset),
    mode: 0o644,
  })
  const link = (from: string, target: string): TreeEntry => ({ kind: 'link', path: from, target })
  const units = 'etc/systemd/system'
  return [
    // The initramfs has configured the network, which stays up until the machine is off. A drop-in cannot remove `After=`.
    {
      kind: 'file',
      path: `${units}/jangada.service`,
      content: readAsset('systemd/jangada.service').replace('After=network.target\n', ''),
      mode: 0o644,
    },
    file(`${units}/jangada.service.d/image.conf`, 'systemd/image/jangada-image.conf'),
    file(`${units}/jangada-shutdown.service`, 'systemd/jangada-shutdown.service'),
    ...ownUnits.map((name) => file(`${units}/${name}`, `systemd/image/${name}`)),
    ...ownScripts.map((name) => file(`usr/lib/jangada/${name}`, `systemd/image/${name}`)),
    file(`${units}/docker.service.d/image.conf`, 'systemd/image/docker-image.conf'),
    file(`${units}/containerd.service.d/image.conf`, 'systemd/image/containerd-image.conf'),
    file('etc/systemd/network/50-ethernet.network', 'systemd/image/ethernet.network'),
    file('etc/systemd/network/50-ethernet.link', 'systemd/image/ethernet.link'),
    file('etc/systemd/networkd.conf.d/image.conf', 'systemd/image/networkd.conf'),
    file('etc/systemd/journald.conf.d/image.conf', 'systemd/image/journald.conf'),
    file('etc/sysctl.d/50-jangada.conf', 'systemd/image/sysctl.conf'),
    file('etc/containerd/config.toml', 'systemd/image/containerd.toml'),
    file('etc/docker/daemon.json', 'systemd/image/daemon.json'),
    file('etc/cloud/cloud.cfg', 'systemd/image/cloud.cfg'),
    file('etc/ssh/sshd_config.d/jangada.conf', 'systemd/image/sshd.conf'),
    // If this file is empty, systemd creates a machine id at each boot. If it were missing, systemd would also run its
    // first-boot setup.
    { kind: 'file', path: 'etc/machine-id', content: '', mode: 0o444 },
    { kind: 'file', path: 'etc/fstab', content: '', mode: 0o644 },
    // ipmitool's list of vendors has 5 MB. It does not start with an empty one.
    {
      kind: 'file',
      path: 'usr/share/misc/enterprise-numbers.txt',
      content: '0\n  Reserved\n',
      mode: 0o644,
    },
    { kind: 'file', path: 'etc/hosts', content: hosts, mode: 0o644 },
    ...maskedUnits.map((unit) => link(`${units}/${unit}`, '/dev/null')),
    ...maskedGenerators.map((name) => link(`etc/systemd/system-generators/${name}`, '/dev/null')),
    ...maskedDeviceRules.map((name) => link(`etc/udev/rules.d/${name}.rules`, '/dev/null')),
    ...enabledUnits.map((enabled) =>
      link(`${units}/${enabled.wantedBy}.wants/${enabled.unit}`, `${enabled.in}/${enabled.unit}`),
    ),
    link(`${units}/default.target`, '/lib/systemd/system/multi-user.target'),
    ...['dev', 'proc', 'sys', 'run', 'mnt'].map((name): TreeEntry => ({
      kind: 'directory',
      path: name,
      mode: 0o755,
    })),
    { kind: 'directory', path: 'tmp', mode: 0o1777 },
    { kind: 'directory', path: 'var/lib/docker', mode: 0o711 },
  ]
}

const hosts = '127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n'

export interface RootSources {
  readonly architecture: Architecture
  /** The directory that `installPackages` filled. */
  readonly packages: string
  /** The directory that `downloadFirmware` filled. */
  readonly firmware: string
  /** The directory that `buildLoaders` filled. */
  readonly loaders: string
  readonly entries: readonly TreeEntry[]
  readonly compressionOptions: readonly string[]
}

/** Writes `root.squashfs` into `directory`. The image omits the drivers that the initramfs provides. */
export async function buildRoot(directory: string, sources: RootSources): Promise<void> {
  const { packages, loaders, entries, compressionOptions } = sources
  const firmware = path.join(sources.firmware, 'root')
  const root = path.join(directory, 'root')
  await runTool('cp', ['-a', path.join(packages, 'root'), root])
  await removePaths(root, removedFromRoot)
  // Remove Python's bytecode caches: they differ from build to build, and Python recreates them.
  const caches = ['-name', '__pycache__', '-prune', '-exec', 'rm', '-r', '{}', '+']
  await runTool('find', [path.join(root, 'usr/lib'), ...caches])
  await writeTree(root, entries)
  await addModules(root, packages)
  await runTool('cp', ['-a', `${firmware}/.`, root])
  const kernel = await unpackedKernel(packages)
  const drivers = await initramfsModuleFiles(kernel, sources.architecture)
  await removePaths(root, [
    ...drivers.map((file) => path.join('usr/lib/modules', kernel.release, file)),
    ...(await bootFirmware(firmware, kernel, drivers)),
  ])
  await makeDirectories(path.join(root, loadersDirectory))
  for (const name of loaderFiles) {
    await copyOneFile(path.join(loaders, name), path.join(root, loadersDirectory, name))
  }
  await packSquashfs(root, path.join(directory, 'root.squashfs'), compressionOptions)
  await removeTree(root)
}

/** Packs the tree `root`. The image is reproducible: it does not depend on the build time. */
export async function packSquashfs(
  root: string,
  image: string,
  compressionOptions: readonly string[],
): Promise<void> {
  const options = ['-noappend', '-quiet', '-no-progress', ...compressionOptions]
  await runTool('mksquashfs', [root, image, ...options], {
    env: { SOURCE_DATE_EPOCH: '0' },
  })
}

/** Copies the kernel's modules into the root, from the directory that `installPackages` filled. */
export async function addModules(root: string, packages: string): Promise<void> {
  await runTool('cp', [
    '-a',
    path.join(packages, 'modules/lib/modules'),
    path.join(root, 'usr/lib'),
  ])
}
