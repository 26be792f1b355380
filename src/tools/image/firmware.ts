/**
 * Downloads the firmware files that some network cards need. Debian ships them separately from its free packages.
 * The initramfs gets the files that its drivers request, and the root image gets the others.
 */
import path from 'node:path'
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import {
  fileExists,
  makeDirectories,
  removeTree,
  writeText,
} from '../../platform/files/file-tree.ts'
import { downloadPackages } from './apt-download.ts'
import type { AptSource } from './apt-sources.ts'
import type { KernelModules } from './kernel.ts'
import { packagesFile, listPackageFiles, sourceLines, unpack } from './packages.ts'
import { runTool } from './run-tool.ts'

const component = 'non-free-firmware'
const firmwareDirectory = 'usr/lib/firmware'

/**
 * Downloads the Debian packages `names`, and fills `directory/tree` with their firmware files. Rejects with `JGD_USAGE`
 * when Debian has no such package.
 */
export async function downloadFirmware(
  directory: string,
  names: readonly string[],
  sources: readonly AptSource[],
): Promise<void> {
  const tree = path.join(directory, 'tree')
  await makeDirectories(path.join(tree, firmwareDirectory))
  const apt = path.join(directory, 'apt')
  const debs = names.length === 0 ? [] : await downloadFirmwarePackages(apt, names, sources)
  for (const deb of debs) {
    const unpacked = path.join(apt, 'unpacked')
    await unpack(deb, unpacked)
    await runTool('cp', ['-a', `${unpacked}/lib/firmware/.`, path.join(tree, firmwareDirectory)])
    await removeTree(unpacked)
  }
  await writeText(path.join(directory, packagesFile), await listPackageFiles(debs))
  await removeTree(apt)
}

async function downloadFirmwarePackages(
  directory: string,
  names: readonly string[],
  sources: readonly AptSource[],
): Promise<readonly string[]> {
  try {
    return await downloadPackages(directory, names, sourceLines(sources, component))
  } catch (error) {
    const missing = /^E: Unable to locate package (\S+)$/m.exec(String(error))?.[1]
    if (!isJangadaError(error, 'JGD_COMMAND_FAILED') || missing === undefined) throw error
    throw new JangadaError('JGD_USAGE', `Debian has no firmware package "${missing}"`, {
      hint: `https://packages.debian.org lists the packages of the section ${component}`,
    })
  }
}

/**
 * Returns the firmware files that the given kernel modules request, as paths relative to the directory `firmware`.
 * Firmware that is missing from that directory is left out. `files` holds the module paths from `moduleFiles`.
 */
export async function bootFirmware(
  firmware: string,
  { tree, release }: KernelModules,
  files: readonly string[],
): Promise<readonly string[]> {
  const modules = files.map((file) => path.join(tree, 'lib/modules', release, file))
  const output = await runTool('modinfo', ['-F', 'firmware', ...modules])
  const requested = new Set(output.split('\n').filter((name) => name !== ''))
  const existing: string[] = []
  for (const name of requested) {
    const file = path.join(firmwareDirectory, name)
    if (await fileExists(path.join(firmware, file))) existing.push(file)
  }
  return existing.toSorted()
}
