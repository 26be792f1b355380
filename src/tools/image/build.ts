/**
 * `jangada boot image build` builds a bootable system from Debian's packages, as one file. The image does not
 * contain the `jangada` binary: a machine downloads it from its boot node, the node that serves its network boot. So a
 * new version of Jangada needs no new image, and a machine always runs the version of its boot node.
 */
import path from 'node:path'
import { JangadaError } from '../../base/errors.ts'
import type { Architecture } from '../../base/machines/architecture.ts'
import { imageFormat } from '../../base/machines/image-manifest.ts'
import type { ImageFile, ImageManifest } from '../../base/machines/image-manifest.ts'
import { writeTarZstd } from '../../platform/files/archive.ts'
import { hasProgram } from '../../platform/commands.ts'
import { digestOfFile, sha256OfText } from '../../platform/crypto/digest.ts'
import {
  copyOneFile,
  makeDirectories,
  readTextIfExists,
  writeText,
} from '../../platform/files/file-tree.ts'
import { withPartialFile } from '../../platform/files/partial-file.ts'
import { ownArchitecture } from '../../platform/version.ts'
import type { Clock } from '../../ports/clock.ts'
import { machineSources, sourceLines } from './apt-sources.ts'
import { StepCache } from './cache.ts'
import type { Progress } from './cache.ts'
import { downloadFirmware } from './firmware.ts'
import {
  blake2bEntry,
  buildInitramfs,
  initramfsCompression,
  initramfsEntries,
  type InitramfsSources,
} from './initramfs.ts'
import { kernelRelease } from './kernel.ts'
import { buildLoaders, loaderFiles } from './loaders.ts'
import { installPackages, readArchiveDate, readPackages } from './packages.ts'
import type { DebianPackage } from './packages.ts'
import * as recipe from './recipe.ts'
import { buildRoot, rootEntries, squashOptions } from './root.ts'
import type { ReadAsset } from './root.ts'
import { runTool } from './run-tool.ts'

export const defaultCacheDirectory = '/var/cache/jangada-build'

/** The programs that the steps run, and the Debian packages that contain them. */
export const neededPrograms: Readonly<Record<string, string>> = {
  mmdebstrap: 'mmdebstrap',
  // Without `mount`, mmdebstrap only warns, and some installation scripts then do nothing.
  mount: 'mount',
  mksquashfs: 'squashfs-tools',
  depmod: 'kmod',
  cpio: 'cpio',
  zstd: 'zstd',
  xz: 'xz-utils',
  'grub-mkimage': 'grub-common',
  mformat: 'mtools',
}

export interface BuildOptions {
  /** If it is not that of this machine, the installation scripts of Debian's packages run in an emulator. */
  readonly architecture: Architecture
  /**
   * The `.tar.zst` archive to write. An existing archive is replaced only when the new one is complete. Its
   * SHA-256 goes into a file beside it, with `.sha256` added to the name.
   */
  readonly output: string
  readonly cacheDirectory: string
  /** The version of Jangada, for the manifest. */
  readonly productVersion: string
  /** Downloads Debian's packages again, for newer security updates. */
  readonly refresh: boolean
  /** Debian packages with firmware files, such as `firmware-bnx2x`. */
  readonly firmware: readonly string[]
  /** A kernel's package, as apt names it. The default is `recipe.defaultKernel`. */
  readonly kernel?: string | undefined
  /** Compresses less. The image is larger, but the build is minutes faster. */
  readonly quick?: boolean
  readonly readAsset: ReadAsset
  readonly clock: Clock
  readonly onProgress: (progress: Progress) => void
}

export interface BuiltImage {
  readonly path: string
  readonly sha256: string
  readonly size: number
  readonly manifest: ImageManifest
  /** The packages from which the image was built, including the kernel. */
  readonly packages: readonly DebianPackage[]
}

/**
 * Builds the image and reuses cached results. It needs the programs in `neededPrograms`. It must run as root, because
 * the files in the image belong to several users. Rejects with `JGD_NEEDS_LINUX`, `JGD_NEEDS_ROOT`,
 * `JGD_TOOL_MISSING` or `JGD_COMMAND_FAILED`.
 */
export async function buildImage(options: BuildOptions): Promise<BuiltImage> {
  // Directories in the image must not depend on the user's umask.
  process.umask(0o022)
  const cache = new StepCache(options.cacheDirectory, options.clock, options.onProgress)
  const packages = await packagesStep(cache, options)
  const firmware = await firmwareStep(cache, options)
  const { architecture } = options
  const shared = { architecture, packages: packages.directory, firmware: firmware.directory }
  const sharedInputs = [
    recipe.recipeVersion,
    packages.key,
    firmware.key,
    recipe.initramfsDrivers,
    recipe.systemOnChipDrivers,
    recipe.rootImageOnlyDrivers,
  ]
  const findDiskConfig = options.readAsset('grub/find-disk.cfg')
  const loaders = await cache.step(
    'loaders',
    'preparing the loaders for disks',
    [recipe.recipeVersion, packages.key, findDiskConfig, loaderFiles],
    (directory) =>
      buildLoaders(
        directory,
        path.join(packages.directory, 'loaders'),
        findDiskConfig,
        architecture,
      ),
  )
  const entries = rootEntries(options.readAsset)
  const compressionOptions = options.quick === true ? squashOptions.quick : squashOptions.root
  const root = await cache.step(
    'root',
    'compressing the root image',
    [sharedInputs, loaders.key, entries, compressionOptions, recipe.removedFromRoot],
    (directory) =>
      buildRoot(directory, { ...shared, loaders: loaders.directory, entries, compressionOptions }),
  )
  const boot = await bootStep(cache, options, { shared, sharedInputs, root })
  const kernel = await kernelRelease(path.join(packages.directory, 'kernel'))
  const date = await readArchiveDate(packages.directory)
  const built = await packStep(cache, options, { kernel, date, root, boot })
  const installed = await readPackages(packages.directory)
  return { ...built, packages: [...installed, ...(await readPackages(firmware.directory))] }
}

/** Builds the kernel and the initramfs for the root image `root`. */
async function bootStep(
  cache: StepCache,
  options: BuildOptions,
  {
    shared,
    sharedInputs,
    root,
  }: {
    shared: Omit<InitramfsSources, 'entries' | 'compression'>
    sharedInputs: unknown
    root: Step
  },
): Promise<Step> {
  const entries = [
    ...initramfsEntries(options.readAsset),
    await blake2bEntry(path.join(root.directory, 'root.squashfs')),
  ]
  const compression = initramfsCompression[options.quick === true ? 'quick' : 'small']
  return cache.step(
    'boot',
    'creating the initramfs',
    [
      sharedInputs,
      entries,
      compression,
      recipe.initramfsFirstModules,
      recipe.initramfsProgramsFromRoot,
    ],
    (directory) => buildInitramfs(directory, { ...shared, entries, compression }),
  )
}

const stampFile = (cacheDirectory: string): string => path.join(cacheDirectory, 'refreshed')

/** The time of the last refresh, or an empty string if there was none. */
const refreshedAt = async (cacheDirectory: string): Promise<string> =>
  (await readTextIfExists(stampFile(cacheDirectory))) ?? ''

interface Step {
  readonly directory: string
  readonly key: string
}

/**
 * Installs Debian, its kernel and Docker into a directory (see `installPackages`), or reuses an earlier
 * result. Tests also use this step, for machines that run Debian from a disk. Rejects like `buildImage`.
 */
export async function packagesStep(
  cache: StepCache,
  options: Pick<BuildOptions, 'architecture' | 'cacheDirectory' | 'refresh' | 'kernel' | 'clock'>,
): Promise<Step> {
  const { architecture, kernel = recipe.defaultKernel(architecture), clock } = options
  await checkMachine(architecture)
  const { codename, sources } = await machineSources(recipe.debianCodename)
  await makeDirectories(options.cacheDirectory)
  // Debian's servers publish new versions of packages under the same addresses, so the cache does not notice
  // updates. Downloaded packages are kept until a refresh is requested. The time of the last refresh is stored and is
  // part of the cache key, so that later builds use the refreshed packages.
  if (options.refresh) {
    await writeText(stampFile(options.cacheDirectory), String(clock.wallMs()))
  }
  return await cache.step(
    'packages',
    `installing Debian ${codename}, Docker and the kernel from ${sources[0]?.uri ?? ''}`,
    [
      recipe.recipeVersion,
      sourceLines(sources),
      recipe.rootPackages,
      kernel,
      recipe.removedModules,
      recipe.busyboxPackage,
      recipe.loaderPackages(architecture),
      await refreshedAt(options.cacheDirectory),
    ],
    (directory, onStage) =>
      installPackages(directory, { architecture, sources, kernel, clock, onStage }),
  )
}

/** Downloads firmware packages, or reuses an earlier result. */
async function firmwareStep(
  cache: StepCache,
  options: Pick<BuildOptions, 'architecture' | 'cacheDirectory' | 'firmware'>,
): Promise<Step> {
  const names = options.firmware.toSorted()
  const { sources } = await machineSources(recipe.debianCodename)
  const packages = [recipe.firmwarePackages(options.architecture), names, sourceLines(sources)]
  return cache.step(
    'firmware',
    `downloading ${['firmware', ...names].join(', ')}`,
    [recipe.recipeVersion, packages, await refreshedAt(options.cacheDirectory)],
    (directory) => downloadFirmware(directory, names, sources, options.architecture),
  )
}

async function packStep(
  cache: StepCache,
  options: BuildOptions,
  parts: { kernel: string; date: string; root: Step; boot: Step },
): Promise<Omit<BuiltImage, 'packages'>> {
  const files: ImageFile[] = []
  const paths = new Map<string, string>()
  for (const [step, name] of [
    [parts.boot, 'vmlinuz'],
    [parts.boot, 'initrd.img'],
    [parts.root, 'root.squashfs'],
  ] as const) {
    const file = path.join(step.directory, name)
    paths.set(name, file)
    files.push({ name, ...(await digestOfFile(file)) })
  }
  // Identical files give the same image version, wherever they were built.
  const digest = sha256OfText(files.map(({ sha256 }) => sha256).join('\n')).slice(0, 12)
  const manifest: ImageManifest = {
    format: imageFormat,
    name: recipe.imageName,
    version: `${options.productVersion}+${parts.kernel}.${digest}`,
    kernel: parts.kernel,
    architecture: options.architecture,
    bootArguments: `${recipe.bootArguments} jangada.image_date=${parts.date}`,
    files,
  }
  const packed = await cache.step('archive', 'packing', manifest, (directory) =>
    writeArchive(path.join(directory, 'image.tar.zst'), manifest, paths),
  )
  await makeDirectories(path.dirname(options.output))
  await withPartialFile(options.output, (partialFile) =>
    copyOneFile(path.join(packed.directory, 'image.tar.zst'), partialFile),
  )
  const archive = await digestOfFile(options.output)
  await writeChecksum(options.output, archive.sha256)
  return { path: options.output, ...archive, manifest }
}

/** Writes `FILE.sha256` beside `file`, in the format of `sha256sum`. */
export const writeChecksum = (file: string, sha256: string): Promise<void> =>
  writeText(`${file}.sha256`, `${sha256}  ${path.basename(file)}\n`)

/** Writes an image: its manifest and its files. `paths` maps each name in the manifest to a source file. */
export async function writeArchive(
  archive: string,
  manifest: ImageManifest,
  paths: ReadonlyMap<string, string>,
  signal?: AbortSignal,
): Promise<void> {
  const bytes = new TextEncoder().encode(`${JSON.stringify(manifest, null, 2)}\n`)
  const files = [
    // The manifest comes first, so that a reader can check each file as it arrives.
    { name: 'manifest.json', size: bytes.length, from: { bytes } },
    ...manifest.files.map((file) => ({
      name: file.name,
      size: file.size,
      from: { path: paths.get(file.name) ?? '' },
    })),
  ]
  await writeTarZstd(archive, files, signal)
}

async function checkMachine(architecture: Architecture): Promise<void> {
  if (process.platform !== 'linux') {
    throw new JangadaError('JGD_NEEDS_LINUX', 'a system image can only be built on Linux', {
      hint: 'build it on a Debian machine and import the file',
    })
  }
  if (process.getuid?.() !== 0) {
    throw new JangadaError('JGD_NEEDS_ROOT', 'building a system image needs root', {
      hint: 'run it again with sudo',
    })
  }
  const missing: string[] = []
  for (const [program, debianPackage] of Object.entries(neededPrograms)) {
    if (!(await hasProgram(program))) missing.push(debianPackage)
  }
  if (missing.length > 0) {
    throw new JangadaError('JGD_TOOL_MISSING', `programs are missing: ${missing.join(', ')}`, {
      hint: `apt-get install ${missing.join(' ')}`,
    })
  }
  if (architecture === ownArchitecture()) return
  await runTool('arch-test', [architecture]).catch((cause: unknown) => {
    throw new JangadaError('JGD_TOOL_MISSING', `this machine cannot run ${architecture} programs`, {
      hint: 'apt-get install arch-test qemu-user-static binfmt-support',
      cause,
    })
  })
}
