/** Unpacks Debian packages without installing them, because many would start as a service. */
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, readdir, rename, rm } from 'node:fs/promises'
import path from 'node:path'
import { runOrThrow } from '../../src/tools/rack/processes/processes.ts'

const cacheDirectory = path.join(import.meta.dirname, '../../.cache/debian-programs')
const fetchTimeoutMs = 300_000

/**
 * Resolves with a directory that contains the files of these packages, without their dependencies. The packages are
 * downloaded once. Throws if they cannot be downloaded or unpacked.
 */
export async function debianPrograms(packages: readonly string[]): Promise<string> {
  const directory = path.join(cacheDirectory, packages.join('+'))
  if (existsSync(directory)) return directory
  await mkdir(cacheDirectory, { recursive: true })
  const draft = await mkdtemp(`${directory}-`)
  const download = ['sh', '-c', 'cd "$0" && exec apt-get download "$@"', draft, ...packages]
  try {
    await runOrThrow(download, { timeoutMs: fetchTimeoutMs })
    for (const name of await readdir(draft)) {
      const unpack = ['dpkg', '-x', path.join(draft, name), draft]
      await runOrThrow(unpack, { timeoutMs: fetchTimeoutMs })
    }
    await rename(draft, directory).catch((error: unknown) => {
      // Another test may have unpacked the same packages meanwhile.
      if (!existsSync(directory)) throw error
    })
  } finally {
    await rm(draft, { recursive: true, force: true })
  }
  return directory
}
