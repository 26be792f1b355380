import { mkdir, readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { systemClock } from '../../../src/platform/clock.ts'
import { machineSources } from '../../../src/tools/image/build.ts'
import { StepCache } from '../../../src/tools/image/cache.ts'
import { installDebian } from '../../../src/tools/image/mmdebstrap.ts'
import { sourceLines } from '../../../src/tools/image/packages.ts'
import { examplesDirectory } from '../../../src/tools/rack/demo/expected-state.ts'

const cacheDirectory = path.join(import.meta.dirname, '../../../.cache/debian')

/**
 * Returns a directory that stands in for the image `debian:12`. It already has the packages of the Dockerfile in
 * `examples/postgresql`, because a rack reaches neither a registry nor a mirror. Nothing is installed on this computer.
 */
export async function debianWithPackages(onStage: (what: string) => void): Promise<string> {
  const dockerfile = await readFile(path.join(examplesDirectory, 'postgresql/Dockerfile'), 'utf8')
  const packages = /--no-install-recommends (.*) \\/.exec(dockerfile)![1]!.split(' ')
  const { codename, sources } = await machineSources()
  const clock = systemClock()
  await mkdir(cacheDirectory, { recursive: true })
  const cache = new StepCache(cacheDirectory, clock, () => undefined)
  const { directory } = await cache.step('postgresql', '', [codename, packages], async (into) => {
    const sourcesList = path.join(into, 'sources.list')
    await writeFile(sourcesList, `${sourceLines(sources).join('\n')}\n`)
    const args = [
      '--variant=apt',
      '--dpkgopt=force-unsafe-io',
      `--include=${packages.join(',')}`,
      '--customize-hook=: >"$1/etc/apt/sources.list"; rm -f "$1"/etc/apt/sources.list.d/*',
    ]
    const root = path.join(into, 'root')
    await installDebian({
      codename,
      root,
      sourcesList,
      args,
      clock,
      onStage,
    })
  })
  return path.join(directory, 'root')
}
