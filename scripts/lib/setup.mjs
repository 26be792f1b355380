/**
 * Installs the npm packages, tap's test class, the Debian packages and the signed boot loaders. Each step first checks whether
 * anything is missing and prints nothing if not, so that every command can begin with the set-up. The output
 * of npm and apt-get goes to a log file.
 */
import { accessSync, constants, existsSync, mkdirSync } from 'node:fs'
import { readFileSync, readdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { UserError, capture, findFile, hashOf, inRoot, pinnedNode, run, say } from './project.mjs'
import { appendToLog, architectures, ownArchitecture, seconds } from './project.mjs'
import { installSignedLoaders } from './loaders.mjs'
import { withLock } from './lock.mjs'
import { emulationFiles, neededFiles } from './packages.mjs'

/** How long apt-get waits for the dpkg lock while another program installs packages. */
const aptLockSeconds = 600
const logFile = inRoot('.cache/set-up.log')
/** How many of the last lines of the log are shown after a failure. */
const errorLines = 10

/**
 * Sets up the project. With `machine` it also installs the Debian packages, which needs root. `tests: false` skips the
 * dependencies of the tests. `demo: false` skips the packages for `npm start`, which the tests need too.
 * `loaders: false` skips the boot loaders, which the build of the binary needs.
 */
export async function setUp({ machine, tests = true, demo = true, loaders = machine }) {
  checkSystem(machine)
  const waitingMessage = 'set-up: another set-up is running in this directory; waiting for it'
  await withLock(inRoot(), waitingMessage, async () => {
    const missing = machine ? await packagesToInstall({ tests, demo }) : []
    // Run npm and apt-get at the same time, because they mostly wait for the network and the disk.
    const installed = await Promise.allSettled([
      installNpmPackages(),
      installDebianPackages(missing),
    ])
    for (const { reason } of installed) if (reason !== undefined) throw reason
    // This needs the pinned Node, so it runs after npm has installed it.
    if (loaders) await installSignedLoaders(install)
    if (tests) await buildTapTestClass()
  })
}

/** Prepares this computer to build for `architecture`. For another one than its own, it needs root. */
export async function setUpEmulation(architecture) {
  if (architecture === ownArchitecture) return
  const { gnu } = architectures[architecture]
  const missing = emulationFiles(architecture, gnu).filter(({ file }) => !findFile(file))
  await installDebianPackages(missing.map((each) => each.package))
  // In a container, no service registers the emulator.
  if ((await capture('arch-test', [architecture])).code !== 0)
    await install('update-binfmts', ['--enable', `qemu-${gnu}`])
}

function checkSystem(machine) {
  if (process.platform === 'win32') {
    throw new UserError('Jangada is not developed on Windows itself. Run this command in WSL.')
  }
  if (process.platform !== 'linux') {
    if (machine) {
      throw new UserError(
        `Jangada runs on Linux; this is ${process.platform}. Use a machine with Debian 12 or 13, real or virtual.`,
      )
    }
    return
  }
  if (!['x64', 'arm64'].includes(process.arch)) {
    throw new UserError(`There is no pinned Node for ${process.arch}: x64 and arm64 are supported.`)
  }
  if (machine && process.getuid() !== 0) {
    throw new UserError(
      'This command creates network namespaces, mounts and virtual machines, so it needs root.\n' +
        `Run it again as root, for example: ${commandForRoot()}`,
    )
  }
}

/**
 * Why `setUp({ machine: true })` would fail on this computer, as the end of a sentence. Undefined if it can
 * succeed: for root on Debian 12 or 13, or on another Linux that has all programs already.
 */
export function machineObstacle() {
  if (process.platform !== 'linux') return 'they need Linux'
  if (process.getuid() !== 0) return 'they need root'
  const { name, release } = readSystem()
  const isComplete = neededFiles({ tests: true, release }).every(({ file }) => findFile(file))
  if (release !== undefined || isComplete) return undefined
  return `they need packages of Debian 12 or 13, and this is ${name}`
}

/** The operating system's name, and its release number if it is a supported Debian release. */
export function readSystem() {
  const file = '/etc/os-release'
  const text = existsSync(file) ? readFileSync(file, 'utf8') : ''
  const value = (key) => new RegExp(`^${key}="?([^"\n]*)`, 'm').exec(text)?.[1]
  const release = value('ID') === 'debian' ? Number(value('VERSION_ID')) : 0
  return {
    name: value('PRETTY_NAME') ?? 'an unknown system',
    release: [12, 13].includes(release) ? release : undefined,
  }
}

async function packagesToInstall(purposes) {
  const system = readSystem()
  const missing = missingPackages(system, purposes)
  if (system.release === undefined) return missing
  const needed = neededFiles({ ...purposes, release: system.release }).map((each) => each.package)
  return [...new Set([...missing, ...(await unconfiguredPackages(needed))])]
}

/** After an interrupted installation, a package may have its files although it does not work yet. */
async function unconfiguredPackages(names) {
  const format = `--showformat=\${Package} \${db:Status-Status}\n`
  const { output } = await capture('dpkg-query', ['--show', format, ...names])
  const matches = output.matchAll(/^(\S+) (?:unpacked|half-installed|half-configured)$/gm)
  return [...matches].map(([, name]) => name)
}

/** The Debian packages whose files are missing. On a system other than Debian 12 or 13, throws if a program is missing. */
export function missingPackages({ name, release }, { tests, demo, find = findFile }) {
  const missing = neededFiles({ tests, demo, release }).filter(
    ({ file }) => find(file) === undefined,
  )
  if (release === undefined && missing.length > 0) {
    const files = missing.map(({ file }) => path.basename(file)).join(', ')
    throw new UserError(
      `The set-up installs packages on Debian 12 and 13 only; this is ${name}, where these are missing: ${files}.`,
    )
  }
  return [...new Set(missing.map((tool) => tool.package))]
}

/** sudo has a PATH of its own, which lacks a Node that the user has installed, for example with nvm. */
export function commandForRoot() {
  const sudo = 'sudo env "PATH=$PATH"'
  const script = process.env.npm_lifecycle_event
  if (script === undefined) return `${sudo} node ${process.argv.slice(1).join(' ')}`
  return `${sudo} npm ${['start', 'test'].includes(script) ? '' : 'run '}${script}`
}

/**
 * Installs the npm packages if the lock file has changed. The lock file's hash is stored in node_modules, so that it
 * disappears whenever `npm ci` empties that directory.
 */
async function installNpmPackages() {
  const hashFile = inRoot('node_modules/.jangada-lock-hash')
  const lockHash = hashOf(['package-lock.json'].map((name) => inRoot(name)))
  const installedHash = existsSync(hashFile) ? readFileSync(hashFile, 'utf8') : ''
  if (installedHash === lockHash && existsSync(pinnedNode)) return
  const startMs = Date.now()
  say('set-up: installing npm packages, the pinned Node among them')
  const args = ['ci', '--ignore-scripts', '--loglevel=error', '--no-audit', '--no-fund']
  // These override NODE_ENV=production, and `omit` in the user's configuration.
  args.push('--include=dev', '--include=optional', '--include=peer')
  await install('npm', args)
  if (!existsSync(pinnedNode)) throw new UserError(`set-up: npm did not install ${pinnedNode}`)
  writeFileSync(hashFile, lockHash)
  say(`set-up: npm packages installed (${seconds(startMs)})`)
}

/**
 * Composes tap's Test class without the TypeScript plugin. tap generates this class from a list of plugins. The default
 * list includes the TypeScript plugin, which compiles every test and needs the API of the old TypeScript compiler. Our
 * TypeScript (7) does not have that API, and Node strips types by itself. `.taprc` leaves the plugin out.
 *
 * tap would compose the class in an install script, which we do not run, or in the middle of the first test
 * run. That run fails, because its runner has already loaded the old class.
 */
async function buildTapTestClass() {
  const composed = inRoot('node_modules/@tapjs/test/test-built/dist/esm/index.js')
  const isOurs =
    existsSync(inRoot('.tap/plugins')) &&
    existsSync(composed) &&
    !readFileSync(composed, 'utf8').includes('@tapjs/typescript')
  if (isOurs) return
  // After `sudo npm start`, the packages belong to root. `runMain` explains this error, but not that of tap.
  accessSync(inRoot('node_modules'), constants.W_OK)
  say("set-up: composing tap's test class")
  const tap = inRoot('node_modules/tap/dist/esm/run.mjs')
  const { code, output } = await capture(pinnedNode, [tap, 'build'])
  if (code !== 0) throw new UserError(`set-up: tap build failed:\n${output}`)
}

async function installDebianPackages(names) {
  if (names.length === 0) return
  const startMs = Date.now()
  // Lines of at most 100 columns.
  const list = names.join(' ').replaceAll(/(.{1,98})( |$)/g, '\n  $1')
  say(`set-up: installing ${names.length} Debian packages and their dependencies:${list}`)
  if (!hasPackageLists()) await apt(['update'])
  const installation = ['install', '-y', '--no-install-recommends', ...names]
  // The package lists may be old and refer to versions that the archive no longer has. So after a failure, update them
  // and retry.
  await apt(installation).catch(async () => {
    await apt(['update'])
    await apt(installation)
  })
  say(`set-up: Debian packages installed (${seconds(startMs)})`)
}

function hasPackageLists() {
  const directory = '/var/lib/apt/lists'
  return existsSync(directory) && readdirSync(directory).some((name) => /_Packages/.test(name))
}

const apt = (args) =>
  install('apt-get', ['-q', '-o', `DPkg::Lock::Timeout=${aptLockSeconds}`, ...args], {
    DEBIAN_FRONTEND: 'noninteractive',
  })

/** Runs a program with its output in the log file. If it fails, the last lines are shown. */
async function install(program, args, env = {}) {
  mkdirSync(path.dirname(logFile), { recursive: true })
  const lines = []
  const code = await run(program, args, {
    env,
    onLine: (line) => {
      appendToLog(logFile, line)
      lines.push(line)
      if (lines.length > errorLines) lines.shift()
    },
  })
  if (code === 0) return
  const lastLines = lines.join('\n')
  throw new UserError(
    `set-up: ${path.basename(program)} failed. The last lines of ${logFile}:\n${lastLines}`,
  )
}
