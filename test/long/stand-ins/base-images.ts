/**
 * The files of the stand-ins in `table.ts`, cached in `.cache/debian`. A rack reaches no package mirror, so a base image
 * already has everything that the example's Dockerfile installs. Nothing is installed on this computer.
 */
import { copyFile, mkdir, readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { systemClock } from '../../../src/platform/clock.ts'
import { runCommand } from '../../../src/platform/commands.ts'
import { machineSources, sourceLines } from '../../../src/tools/image/apt-sources.ts'
import { StepCache } from '../../../src/tools/image/cache.ts'
import { installDebian } from '../../../src/tools/image/mmdebstrap.ts'
import { examplesDirectory } from '../../../rack/demo/expected-state.ts'
import { writeBusyboxRoot } from '../../../rack/lifecycle/images.ts'
import { findProgram } from '../../../rack/lifecycle/requirements.ts'

const cacheDirectory = path.join(import.meta.dirname, '../../../.cache/debian')
const npmVersion = '11.21.3'
const npmMsMax = 300_000
const copyMsMax = 60_000
const clock = systemClock()
const cache = new StepCache(cacheDirectory, clock, () => undefined)

/** Arguments of tar that leave out half of a system with PostgreSQL: the just-in-time compiler, and texts for people. */
export const withoutUnneededFiles = [
  'libLLVM*',
  'libz3*',
  'bitcode',
  'llvmjit*',
  './usr/share/doc',
  './usr/share/locale',
].map((pattern) => `--exclude=${pattern}`)

/** Returns a directory with Debian 12, the packages `ofBaseImage`, and those of the Dockerfile in `examples/NAME`. */
export async function debianWithPackages(
  name: string,
  onStage: (what: string) => void,
  ofBaseImage: readonly string[] = [],
): Promise<string> {
  const dockerfile = await readFile(path.join(examplesDirectory, name, 'Dockerfile'), 'utf8')
  const packages = /--no-install-recommends (.*) \\/.exec(dockerfile)![1]!.split(' ')
  return debianRoot(name, 'bookworm', [...ofBaseImage, ...packages], onStage)
}

/** Returns a directory with this release of Debian and these packages. `name` is its name in the cache. */
export async function debianRoot(
  name: string,
  codename: string,
  packages: readonly string[],
  onStage: (what: string) => void,
): Promise<string> {
  const { sources } = await machineSources(codename)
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
 * (in `/app`).
 */
export async function nodeWithPackages(name: string): Promise<string> {
  const manifest = path.join(examplesDirectory, name, 'package.json')
  const inputs = [process.version, npmVersion, await readFile(manifest, 'utf8')]
  await mkdir(cacheDirectory, { recursive: true })
  const { directory } = await cache.step(
    `node-${name.replaceAll('/', '-')}`,
    '',
    inputs,
    async (root) => {
      await mkdir(`${root}/app`)
      await copyFile(manifest, `${root}/app/package.json`)
      await npmInstall(`${root}/app`)
      await addNodeAndNpm(root)
    },
  )
  return directory
}

/** Returns a directory that resembles Alpine with the user `node`: busybox, and the libraries of this process's Node. */
export async function busyboxForNode(): Promise<string> {
  const script = `chmod 1777 tmp
    mkdir -p usr/bin home/node
    ln -s /bin/env usr/bin/env
    echo node:x:1000:1000::/home/node:/bin/sh >>etc/passwd
    echo node:x:1000: >>etc/group
    chown 1000:1000 home/node
    cp --dereference --parents $(ldd "$0" | grep -o '/[^ ]*') .`
  await mkdir(cacheDirectory, { recursive: true })
  const { directory } = await cache.step('alpine', '', [process.version, script], async (into) => {
    const root = path.join(into, 'root')
    await writeBusyboxRoot(root, await findProgram('busybox'))
    await runCommand('sh', ['-ec', script, process.execPath], { cwd: root, timeoutMs: copyMsMax })
  })
  return path.join(directory, 'root')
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
