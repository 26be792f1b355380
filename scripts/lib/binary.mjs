/**
 * Builds dist/jangada: one executable that contains the pinned Node, the program, and files such as boot
 * loaders.
 */
import { chmodSync, copyFileSync, existsSync, mkdirSync } from 'node:fs'
import { readFileSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { UserError, filesUnder, hashOf, inRoot, nameFor } from './project.mjs'
import { root, say, seconds } from './project.mjs'
import { rootPages } from '../docs-site/root-pages.mjs'
import { bundle, bundleNameOf, separatePackages } from './bundle.mjs'
import { buildDashboard, dashboardContentsFile } from './dashboard.mjs'
import { buildDocsSite } from './docs-site.mjs'
import { trimIcuData } from './icu-data.mjs'
import { loaders } from './loaders.mjs'
import { withLock } from './lock.mjs'
import { writeRackLauncher } from './rack-launcher.mjs'
import { staticAssets } from './static-files.mjs'
import { downloadPackages, runOrThrow, targetOf } from './target.mjs'
import { removeTypeStripper } from './type-stripper.mjs'
import { removeUnwindIndex } from './unwind-index.mjs'
import { onlyQuickCommands } from './without-modules.mjs'

/** Directories whose files are embedded in the binary, under their paths in the repository. */
const assetDirectories = ['cloud-config', 'grub', 'ipxe', 'systemd']

/**
 * The V8 flags of the binary. Most objects created at startup soon become garbage. With a small young generation, V8
 * frees their memory early.
 *
 * Concurrent marking must stay on. V8 does not collect the young generation while it marks the old one, so a slow
 * marking ends in a long pause: 300 ms instead of 100 ms with 100,000 units.
 *
 * Most other flags make V8 reject the code cache of Node's built-in modules, which slows down every command. So the
 * daemon sets such flags at run time (`src/platform/runtime/large-heap.ts`,
 * `src/platform/runtime/early-optimization.ts`).
 */
export const v8Flags = ['--max-semi-space-size=8']

/** A copy of `daemonV8Flags` in `src/platform/runtime/large-heap.ts`, for the reason in project.mjs. */
export const daemonV8Flags = ['--external-memory-accounted-in-global-limit']

/**
 * The code caches of the program's two bundles, each with the command that the build runs to fill it. entry.cjs chooses
 * one. The commands fail in the same way on every computer, because /dev/null is neither a socket nor a directory.
 */
const warmUpCommands = {
  quick: { 'quick.cache': ['ps', '--endpoint', 'unix:///dev/null'] },
  main: {
    // Most functions that this command calls are needed by every command.
    'main.cache': ['units', '--endpoint', 'unix:///dev/null'],
    // This command loads the modules of a node, and with "=" also yargs. Other commands would start more slowly with
    // its larger cache.
    'daemon.cache': ['daemon', '--state-dir=/dev/null'],
  },
}

/**
 * The outputs of esbuild's metafiles, which list every file in the bundles. The SBOM of a release lists the packages of these
 * files.
 */
export const bundleContentsFile = inRoot('.cache/build/bundle.json')

/**
 * Builds dist/jangada, unless it was already built from exactly these inputs. Resolves to its path. Also writes
 * dist/jangada-rack. The binary for another `architecture` has that in its name, and needs `setUpEmulation`.
 */
export async function buildBinary(architecture) {
  mkdirSync(inRoot('dist'), { recursive: true })
  const waitingMessage = 'build: another build is running in this directory; waiting for it'
  return withLock(inRoot('dist'), waitingMessage, () => buildIfStale(architecture))
}

async function buildIfStale(architecture) {
  const target = targetOf(architecture)
  const name = nameFor('jangada', target.architecture)
  const output = inRoot('dist', name)
  const inputsHashFile = inRoot(`dist/.${name}-inputs`)
  const directory = inRoot('.cache', nameFor('build', target.architecture))
  writeRackLauncher()
  await downloadPackages(target)
  const sources = hashSources()
  const results = [output, bundleContentsFile, dashboardContentsFile, inputsHashFile]
  const inputs = () => hashInputs(sources, target)
  if (results.every(existsSync) && readFileSync(inputsHashFile, 'utf8') === inputs()) return output
  await Promise.all([buildDocsSite(), buildDashboard()])
  const inputsHash = inputs()
  const startMs = Date.now()
  say(`build: dist/${name}`)
  for (const each of [directory, path.dirname(bundleContentsFile), path.dirname(output)])
    mkdirSync(each, { recursive: true })
  await makeEntry(directory)
  const assets = { ...allAssets(target), ...(await makeBundles(directory, target)) }
  await embedInNode(assets, directory, output, target)
  writeFileSync(inputsHashFile, inputsHash)
  const megabytes = (statSync(output).size / 1e6).toFixed(0)
  say(`build: dist/${name}, ${megabytes} MB (${seconds(startMs)})`)
  return output
}

/** Includes the sources of the documentation and the dashboard, so that the check need not run their builds. */
function hashSources() {
  const directories = ['src', 'docs', 'scripts/lib', 'scripts/docs-site']
  const files = ['package.json', 'package-lock.json', 'scripts/dashboard.mjs', ...rootPages.keys()]
  return hashOf([
    ...directories.flatMap((name) => filesUnder(inRoot(name))),
    ...files.map((name) => inRoot(name)),
  ])
}

function hashInputs(sources, target) {
  const assets = allAssets(target)
  return hashOf(Object.values(assets), [sources, ...Object.keys(assets)].join())
}

/** Maps the name that each embedded file has in the binary to its path on this computer. */
function allAssets(target) {
  for (const file of Object.values(loaders)) {
    if (!existsSync(file)) throw new UserError(`build: ${file} is missing; run npm run setup first`)
  }
  const assets = { 'koffi.node': target.koffi, 'undionly.kpxe': loaders['undionly.kpxe'] }
  for (const directory of assetDirectories) {
    for (const file of filesUnder(inRoot(directory))) assets[path.relative(root, file)] = file
  }
  return Object.assign(assets, ...['docs', 'dashboard', 'loaders'].map(staticAssets))
}

/** Writes the script that the binary runs first. */
async function makeEntry(buildDirectory) {
  const { version } = JSON.parse(readFileSync(inRoot('package.json'), 'utf8'))
  const { quickCommands } = await import('../../src/tools/cli/quick-commands.ts')
  const features = readFileSync(inRoot('src/core/records/features.ts'), 'utf8')
  const [, featureLevel] = /binaryFeatureLevel = (\d+)/.exec(features)
  const entry = readFileSync(inRoot('scripts/lib/entry.cjs'), 'utf8')
    .replaceAll('JANGADA_VERSION', JSON.stringify(version).slice(1, -1))
    .replace('FEATURE_LEVEL', featureLevel)
    .replace('QUICK_COMMANDS', quickCommands.keys().toArray().join())
  writeFileSync(path.join(buildDirectory, 'entry.cjs'), entry)
}

/**
 * Writes the bundles that entry.cjs loads, each as a function with its code cache. Resolves with the paths of the
 * files, by asset name.
 */
async function makeBundles(buildDirectory, target) {
  const entries = [
    ['main', './src/main.ts'],
    ['quick', './src/main.ts', [onlyQuickCommands]],
    ...separatePackages.map((name) => [bundleNameOf(name), name]),
  ]
  const parameters = 'exports, require, module, __filename, __dirname, loadBundle'
  const outputs = {}
  const files = {}
  for (const [name, entry, plugins] of entries) {
    const script = `${name}.cjs`
    files[script] = path.join(buildDirectory, script)
    Object.assign(outputs, (await bundle(entry, files[script], plugins)).metafile.outputs)
    const program = readFileSync(files[script], 'latin1')
    writeFileSync(files[script], `(function (${parameters}) {${program}\n})`)
    for (const [cache, options] of codeCachesOf(name)) {
      files[cache] = path.join(buildDirectory, cache)
      await writeCodeCache(script, cache, buildDirectory, { ...options, target })
    }
  }
  writeFileSync(bundleContentsFile, JSON.stringify({ outputs }))
  return files
}

/** The file names of a bundle's code caches, with their options for `writeCodeCache`. */
function codeCachesOf(name) {
  if (name in warmUpCommands)
    return Object.entries(warmUpCommands[name]).map(([cache, warmUp]) => [cache, { warmUp }])
  // A code cache is valid for one set of flags. The separate packages are mostly loaded by the daemon, after it has
  // set `daemonV8Flags`.
  if (name !== 'peculiar-x509') return [[`${name}.cache`, { flags: daemonV8Flags }]]
  // The voters pause while they load this package, so the build runs its modules first.
  const polyfill = ['--import', inRoot('src/platform/crypto/reflect-metadata.ts')]
  return [[`${name}.cache`, { flags: [...daemonV8Flags, ...polyfill], warmUp: ['load'] }]]
}

/**
 * Writes V8's code cache of `script` to the file `cache`. Both are names in `directory`. The cache is valid for
 * `v8Flags` plus `flags`. `warmUp` is a command line that the script runs first.
 */
export function writeCodeCache(script, cache, directory, options = {}) {
  const { flags = [], warmUp = [], target = targetOf() } = options
  const args = [...flags, inRoot('scripts/lib/code-cache.cjs'), script, cache, ...warmUp]
  return runForCodeCache(args, cache, directory, target)
}

/**
 * Runs Node in `directory` to create `file` with a code cache. Every build of the same program must give the
 * same bytes, so these inputs are held constant:
 * - the random seed (`--predictable`);
 * - the path of the program, which the cache contains: it is relative;
 * - the environment, which is empty. The cache contains a hash of all V8 flags, also of those in
 *   `NODE_OPTIONS`, and the number of scripts that Node had loaded before.
 *
 * One of 13 builds differed in a few bytes before the environment was emptied. It is not proven that the environment
 * was the cause, so Node runs until two results are the same.
 */
async function runForCodeCache(args, file, directory, { runNode }) {
  const results = new Set()
  for (let attempt = 0; attempt < 10; attempt += 1) {
    const command = ['-i', ...runNode, ...v8Flags, '--predictable', ...args]
    await runOrThrow('env', command, { cwd: directory })
    const hash = hashOf([path.join(directory, file)])
    if (results.has(hash)) return
    results.add(hash)
  }
  throw new Error(`build: V8 gives a different code cache each time`)
}

/**
 * Builds the new binary under another name and then renames it, because the existing binary may be running.
 *
 * The file is copied once after Node has written it. Node writes it in one piece, and some kernels
 * cache such a file in pages of up to 2 MB and charge a whole page to every process that touches one byte of it. A copy
 * is cached in small pages, as are the copies that the machines of a cluster run.
 */
async function embedInNode(assets, buildDirectory, output, target) {
  const config = {
    main: 'entry.cjs',
    executable: 'node',
    output: 'jangada',
    disableExperimentalSEAWarning: true,
    useCodeCache: true,
    // Node searches all arguments before "--" for --env-file, even those of the program. It would exit if that file is
    // missing, and otherwise apply its NODE_OPTIONS.
    execArgv: [...v8Flags, '--'],
    assets,
  }
  writeFileSync(path.join(buildDirectory, 'sea.json'), JSON.stringify(config, undefined, 2))
  const node = path.join(buildDirectory, config.executable)
  const draft = path.join(buildDirectory, config.output)
  const copy = `${output}.new`
  try {
    copyFileSync(target.node, node)
    chmodSync(node, 0o755)
    await runOrThrow(target.strip, [node])
    trimIcuData(node)
    removeTypeStripper(node)
    removeUnwindIndex(node)
    await runForCodeCache(['--build-sea', 'sea.json'], config.output, buildDirectory, target)
    copyFileSync(draft, copy)
    renameSync(copy, output)
  } finally {
    for (const file of [node, draft, copy]) rmSync(file, { force: true })
  }
}
