/**
 * Installs Debian packages into the directory that becomes the root file system of the system image. The packages of
 * the kernel, busybox and the boot loaders are only unpacked, into sibling directories.
 */
import path from 'node:path'
import { assert } from '../../base/assert.ts'
import {
  fileExists,
  makeDirectories,
  namesIn,
  readText,
  removeTree,
  writeText,
  writeTree,
} from '../../platform/files/file-tree.ts'
import type { Clock } from '../../ports/clock.ts'
import type { AptSource } from './apt-sources.ts'
import { indexModules, unpackedKernel } from './kernel.ts'
import { installDebian } from './mmdebstrap.ts'
import { busyboxPackage, kernelMetaPackage, loaderPackages, rootPackages } from './recipe.ts'
import { runTool } from './run-tool.ts'

const keyring = '/usr/share/keyrings/debian-archive-keyring.gpg'

/**
 * Seconds since 1970. Debian's scripts write this date instead of today's into /etc/shadow, as the date of
 * each account's last password change. It is 2 January 1970, because 1 January (day 0) would mean that the
 * password has expired.
 */
const accountDate = String(24 * 3600)

/** Paths that are never unpacked. Unpacking documentation takes a quarter of the installation time. */
const excludedPaths = ['/usr/share/doc/*', '/usr/share/man/*', '/usr/share/locale/*']

/**
 * Downloads the kernel, busybox and boot loader packages into `$JANGADA_DEBS`. This mmdebstrap hook runs
 * outside the new root file system, but uses its apt configuration, so that the kernel and the installed packages come
 * from the same state of the Debian archive.
 */
const downloadHook = `set -e
export APT_CONFIG="$MMDEBSTRAP_APT_CONFIG"
cd "$JANGADA_DEBS"
kernel=$(apt-cache depends ${kernelMetaPackage} | sed -n 's/.*Depends: //p' | head -n 1)
apt-get download "$kernel" ${busyboxPackage} ${loaderPackages.join(' ')}`

/** A Debian package, and the source package from which Debian built it. */
export interface DebianPackage {
  readonly name: string
  readonly version: string
  readonly architecture: string
  readonly source: string
  readonly sourceVersion: string
}

/** The fields of `DebianPackage` in this order, for dpkg-query and dpkg-deb. */
const packageFormat = '${Package} ${Version} ${Architecture} ${source:Package} ${source:Version}\\n'
export const packagesFile = 'packages.txt'

/** The packages that `installPackages` installed or unpacked in `directory`, sorted by name. */
export async function readPackages(directory: string): Promise<readonly DebianPackage[]> {
  const text = await readText(path.join(directory, packagesFile))
  return text
    .split('\n')
    .filter((line) => line !== '')
    .toSorted()
    .map((line) => {
      const [name = '', version = '', architecture = '', source = '', sourceVersion = ''] =
        line.split(' ')
      return { name, version, architecture, source, sourceVersion }
    })
}

/**
 * Fills `directory` with `root/` (Debian with systemd and Docker), `kernel/` (the files of the kernel
 * package), `busybox/`, `loaders/`, and the list for `readPackages`. It uses mmdebstrap, because debootstrap
 * accepts only one archive, and the packages of the security archive would be missing.
 */
export async function installPackages(
  directory: string,
  options: {
    readonly sources: readonly AptSource[]
    readonly codename: string
    readonly clock: Clock
    readonly onStage: (what: string) => void
  },
): Promise<void> {
  const { sources, codename, clock, onStage } = options
  const debs = path.join(directory, 'debs')
  await makeDirectories(debs)
  const list = path.join(directory, 'sources.list')
  await writeText(list, sourceLines(sources).join('\n') + '\n')
  await installDebian({
    codename,
    root: path.join(directory, 'root'),
    sourcesList: list,
    args: [
      '--variant=essential',
      ...excludedPaths.map((excluded) => `--dpkgopt=path-exclude=${excluded}`),
      // An interrupted build starts again from scratch, so dpkg does not need to fsync.
      '--dpkgopt=force-unsafe-io',
      `--include=${rootPackages.join(',')}`,
      `--customize-hook=${downloadHook}`,
    ],
    env: { JANGADA_DEBS: debs, SOURCE_DATE_EPOCH: accountDate },
    clock,
    onStage,
  })
  const downloaded = await namesIn(debs)
  const findPackage = (start: string): string => {
    const found = downloaded.filter((name) => name.startsWith(start) && name.endsWith('.deb'))
    assert(found.length === 1, `exactly one package ${start} was downloaded`)
    return path.join(debs, found[0] as string)
  }
  const kernel = findPackage('linux-image-')
  const busybox = findPackage(`${busyboxPackage}_`)
  await unpack(kernel, path.join(directory, 'kernel'))
  const { tree, release } = await unpackedKernel(directory)
  await indexModules(tree, release)
  await unpack(busybox, path.join(directory, 'busybox'))
  const loaders = loaderPackages.map((name) => findPackage(`${name}_`))
  for (const loader of loaders) await unpack(loader, path.join(directory, 'loaders'))
  await writeText(
    path.join(directory, packagesFile),
    await listPackages(directory, [kernel, busybox, ...loaders]),
  )
  await removeTree(debs)
}

async function listPackages(directory: string, debs: readonly string[]): Promise<string> {
  const database = path.join(directory, 'root/var/lib/dpkg')
  const query = [`--admindir=${database}`, '--show', `--showformat=${packageFormat}`]
  const installed = await runTool('dpkg-query', query)
  return installed + (await listPackageFiles(debs))
}

/** One line for each package file, for `readPackages`. */
export async function listPackageFiles(debs: readonly string[]): Promise<string> {
  const lines: string[] = []
  for (const deb of debs) {
    const show = ['--show', `--showformat=${packageFormat}`, deb]
    lines.push(await runTool('dpkg-deb', show))
  }
  return lines.join('')
}

export const sourceLines = (
  sources: readonly AptSource[],
  component: 'main' | 'non-free-firmware' = 'main',
): readonly string[] =>
  sources.map(({ uri, suite, isSnapshot }) => {
    const options = [`signed-by=${keyring}`, ...(isSnapshot ? ['check-valid-until=no'] : [])]
    return `deb [${options.join(' ')}] ${uri} ${suite} ${component}`
  })

/**
 * Unpacks a package. Since Debian 13, packages contain `usr/bin` and `usr/lib` instead of `bin` and `lib`.
 * This function adds symbolic links, so that the build finds the files under the old paths too.
 */
export async function unpack(deb: string, into: string): Promise<void> {
  await runTool('dpkg-deb', ['-x', deb, into])
  for (const name of ['bin', 'lib']) {
    if (await fileExists(path.join(into, name))) continue
    await writeTree(into, [{ kind: 'link', path: name, target: `usr/${name}` }])
  }
}
