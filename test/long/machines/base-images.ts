/**
 * Stand-ins for the examples' base images. A test cluster reaches neither a registry nor a package mirror, so the
 * stand-ins already have everything that the example's Dockerfile installs. Nothing is installed on this computer.
 */
import { copyFile, mkdir, readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { systemClock } from '../../../src/platform/clock.ts'
import { runCommand } from '../../../src/platform/commands.ts'
import { machineSources, sourceLines } from '../../../src/tools/image/apt-sources.ts'
import { StepCache } from '../../../src/tools/image/cache.ts'
import { installDebian } from '../../../src/tools/image/mmdebstrap.ts'
import { examplesDirectory } from '../../../rack/demo/expected-state.ts'

const cacheDirectory = path.join(import.meta.dirname, '../../../.cache/debian')
const npmVersion = '11.19.1'
const npmMsMax = 300_000
const clock = systemClock()
const cache = new StepCache(cacheDirectory, clock, () => undefined)

/** Returns a directory that stands in for the image `debian:12`, with the packages of the Dockerfile in `examples/NAME`. */
export async function debianWithPackages(
  name: string,
  onStage: (what: string) => void,
): Promise<string> {
  const dockerfile = await readFile(path.join(examplesDirectory, name, 'Dockerfile'), 'utf8')
  const packages = /--no-install-recommends (.*) \\/.exec(dockerfile)![1]!.split(' ')
  const { codename, sources } = await machineSources()
  await mkdir(cacheDirectory, { recursive: true })
  const { directory } = await cache.step(name, '', [codename, packages], async (into) => {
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

/**
 * Returns a directory that contains this process's Node binary, npm, and the packages of `examples/NAME/package.json`
 * (in `/app`). This directory and the one from `debianWithPackages` together stand in for the image `node`.
 */
export async function nodeWithPackages(name: string): Promise<string> {
  const manifest = path.join(examplesDirectory, name, 'package.json')
  const inputs = [process.version, npmVersion, await readFile(manifest, 'utf8')]
  await mkdir(cacheDirectory, { recursive: true })
  const { directory } = await cache.step(`node-${name}`, '', inputs, async (root) => {
    await mkdir(`${root}/app`)
    await copyFile(manifest, `${root}/app/package.json`)
    await npmInstall(`${root}/app`)
    await addNodeAndNpm(root)
  })
  return directory
}

const npmInstall = (prefix: string, ...args: string[]): Promise<string> =>
  runCommand('npm', ['install', '--ignore-scripts', '--prefix', prefix, ...args], {
    timeoutMs: npmMsMax,
  })

/** Installs this process's Node binary, and npm, into `/usr/local` of the tree at `root`. */
export async function addNodeAndNpm(root: string): Promise<void> {
  await npmInstall(`${root}/usr/local`, '--global', `npm@${npmVersion}`)
  await copyFile(process.execPath, `${root}/usr/local/bin/node`)
}
