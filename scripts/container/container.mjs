/**
 * Runs the project's commands in one privileged Debian container, on a computer that cannot run them itself. The
 * container exists while it has a rack or runs a command. Like all of this folder, the file runs without npm
 * packages, and assumes nothing of Linux.
 */
import { spawn, spawnSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync } from 'node:fs'
import { rmSync, rmdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { forwardedPorts } from '../../rack/forwarded-ports.mjs'
import { UserError, appendToLog, hashOf, inRoot, root, run, seconds } from '../lib/project.mjs'
import { rackLauncher, racksDirectory } from '../lib/rack-launcher.mjs'
import { cloneLabel, containerName, imageLabel, proxyNames } from './arguments.mjs'
import { runArguments, volumesOf, workingDirectory, writtenDirectories } from './arguments.mjs'
import { remedies } from './place.mjs'

const dockerfile = inRoot('.devcontainer/Dockerfile')
const buildLog = inRoot('.cache/container.log')
const progressIntervalMs = 30_000
/** How many of the last lines of the build are shown after a failure. */
const errorLines = 15

/** Standard output belongs to the command in the container. */
const note = (text) => process.stderr.write(`container: ${text}\n`)

function tryDocker(...args) {
  const { status, stdout, stderr, error } = spawnSync('docker', args, { encoding: 'utf8' })
  if (error !== undefined) throw new UserError(`container: cannot run docker: ${error.message}`)
  return { ok: status === 0, stdout: stdout.trim(), stderr: stderr.trim() }
}

/** Returns the standard output. Throws a `UserError`. */
function docker(...args) {
  const { ok, stdout, stderr } = tryDocker(...args)
  if (!ok) throw new UserError(`container: docker ${args[0]} failed:\n${stderr}`)
  return stdout
}

const linesOf = (text) => text.split('\n').filter((line) => line !== '')

/** The engine's description of the container, or undefined if there is none. */
function inspect() {
  const { ok, stdout, stderr } = tryDocker('container', 'inspect', containerName)
  if (ok) return JSON.parse(stdout)[0]
  if (/no such (container|object)/i.test(stderr)) return undefined
  throw new UserError(
    `container: Docker's engine does not answer:\n  ${stderr}\n${remedies.unreachable}`,
  )
}

/** If the clone was deleted and made again, the container still has the deleted directory. */
const seesClone = () => tryDocker('exec', containerName, 'test', '-e', dockerfile).ok

/**
 * Runs `work` while the container runs, and resolves with its result. With `refresh`, a running container is replaced if
 * its image is out of date. That of another clone is always replaced then, and otherwise refused.
 */
export async function withContainer({ refresh }, work) {
  const image = `${containerName}:${hashOf([dockerfile, inRoot('scripts/lib/packages.mjs')]).slice(0, 12)}`
  const existing = inspect()
  const clone = existing?.Config.Labels[cloneLabel]
  const isRunning = existing?.State.Running === true
  if (isRunning && clone !== root && !refresh) {
    throw new UserError(
      `container: ${containerName} belongs to ${clone}. Run the command there, or replace it: npm start`,
    )
  }
  const isStale = refresh && (existing?.Config.Image !== image || clone !== root || !seesClone())
  prepareClone()
  if (!isRunning || isStale) {
    if (isRunning) note('replacing the container of another clone or image, with its racks')
    removeContainer()
    await buildImage(image)
    await startContainer(image)
  }
  try {
    return await work()
  } finally {
    if (isIdle()) removeContainer()
  }
}

const launcherScript = `#!/bin/sh
# Runs jangada-rack in the demo's container.
exec node -- "$(dirname "$(readlink -f "$0")")/../scripts/container/rack.mjs" "$@"
`

/** Makes the mount points of the volumes, which Docker cannot make in a read-only clone, and dist/jangada-rack. */
function prepareClone() {
  try {
    for (const directory of writtenDirectories) mkdirSync(inRoot(directory), { recursive: true })
    if (!hasOurLauncher()) writeFileSync(rackLauncher, launcherScript, { mode: 0o755 })
  } catch (error) {
    throw new UserError(
      `container: ${error.message}\nIf root has built in this clone, remove its files: sudo rm -r dist .cache`,
    )
  }
}

const hasOurLauncher = () =>
  existsSync(rackLauncher) && readFileSync(rackLauncher, 'utf8') === launcherScript

/** The tag is the hash of the inputs, so an image that exists is current, and needs no registry. */
async function buildImage(image) {
  if (tryDocker('image', 'inspect', image).ok) return
  note(`building the image, which takes a few minutes. Details: ${buildLog}`)
  const startMs = Date.now()
  const proxies = proxyNames(process.env).map((name) => `--build-arg=${name}`)
  const args = ['build', '--force-rm', `--tag=${image}`, `--file=${dockerfile}`, ...proxies]
  writeFileSync(buildLog, '')
  const onLine = (line) => appendToLog(buildLog, line)
  const timer = setInterval(() => note(`still building (${seconds(startMs)})`), progressIntervalMs)
  const code = await run('docker', [...args, inRoot('scripts/lib')], { onLine, signals: true })
  clearInterval(timer)
  if (code !== 0) {
    const lastLines = linesOf(readFileSync(buildLog, 'utf8')).slice(-errorLines).join('\n')
    throw new UserError(`container: the image was not built. The last lines:\n${lastLines}`)
  }
  note(`image built (${seconds(startMs)})`)
  removeImages({ except: image })
}

async function startContainer(image) {
  const ports = []
  for (const port of Object.values(forwardedPorts).flat()) {
    ports.push({ port, isFree: await isFree(port) })
  }
  const { ok, stderr } = tryDocker(...runArguments({ clone: root, image, ports }))
  if (ok) return
  if (stderr.includes('is already in use by container')) {
    throw new UserError(
      `container: another command has just started ${containerName}. Try again when it has ended.`,
    )
  }
  removeContainer()
  throw new UserError(
    `container: it did not start:\n${stderr}\nThe engine must run on this computer, and be allowed to share ${root}.`,
  )
}

function isFree(port) {
  return new Promise((resolve) => {
    const server = createServer()
    server.once('error', () => resolve(false))
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)))
  })
}

/** Names the addresses that differ from those which the commands in the container print. */
export function noteMovedPorts() {
  for (const [key, bindings] of Object.entries(inspect()?.NetworkSettings.Ports ?? {})) {
    const port = key.replace('/tcp', '')
    const published = bindings?.[0]?.HostPort ?? port
    if (published === port) continue
    note(`port ${port} of this computer is in use, so open 127.0.0.1:${published} in its place`)
  }
}

/** The names in a directory of the container. None if it does not exist. */
export const listDirectory = (directory) =>
  linesOf(tryDocker('exec', containerName, 'ls', directory).stdout)

const racks = () => listDirectory(racksDirectory)

const isIdle = () => (inspect()?.ExecIDs ?? []).length === 0 && racks().length === 0

/** Removes the container with its unnamed volumes, if there is one. */
function removeContainer() {
  if (inspect() === undefined) return
  // With cgroup v1, the engine cannot kill a frozen host.
  for (const rack of racks()) {
    const launcher = `${inspect()?.Config.Labels[cloneLabel]}/dist/jangada-rack`
    tryDocker('exec', containerName, launcher, 'down', `--name=${rack}`)
  }
  docker('rm', '--force', '--volumes', containerName)
}

function removeImages({ except }) {
  const images = linesOf(docker('images', '--format={{.Repository}}:{{.Tag}}', containerName))
  for (const image of images) if (image !== except) docker('rmi', image)
  docker('image', 'prune', '--force', `--filter=label=${imageLabel}`)
}

/** Removes the container, its volumes and its image, and what `prepareClone` has made. */
export function removeEverything() {
  note('removing the container with its racks, its volumes and its image')
  removeContainer()
  docker('volume', 'rm', '--force', ...volumesOf(root).map(({ name }) => name))
  removeImages({})
  if (hasOurLauncher()) rmSync(rackLauncher)
  rmSync(buildLog, { force: true })
  for (const directory of writtenDirectories.map((name) => inRoot(name))) {
    if (existsSync(directory) && readdirSync(directory).length === 0) rmdirSync(directory)
  }
}

/** Copies a file of the container to the computer, where it belongs to the user. Returns false if that fails. */
export const copyOut = (from, to = from) => tryDocker('cp', `${containerName}:${from}`, to).ok

/**
 * Runs one of the project's scripts in the container. Its set-up downloads like npm on this computer: from the same
 * registry, through the same proxies, and with the same certificate authorities. Credentials for a registry stay here.
 */
export function runScript(script, words) {
  const env = { ...process.env }
  const names = proxyNames(env)
  const registry = npmSetting('registry')
  if (registry !== undefined) {
    env.npm_config_registry = registry
    names.push('npm_config_registry')
  }
  const authorities = npmSetting('cafile') ?? env.NODE_EXTRA_CA_CERTS
  if (authorities !== undefined && existsSync(authorities)) {
    env.NODE_EXTRA_CA_CERTS = '/run/authorities.pem'
    docker('cp', '--follow-link', authorities, `${containerName}:${env.NODE_EXTRA_CA_CERTS}`)
    names.push('NODE_EXTRA_CA_CERTS')
  }
  const options = names.map((name) => `--env=${name}`)
  // In the volume, the downloads outlast a failed installation.
  options.push(`--env=npm_config_cache=${inRoot('.cache/npm')}`)
  return execute(['node', inRoot('scripts', script), ...words], { options, env })
}

function npmSetting(name) {
  const { status, stdout } = spawnSync('npm', ['config', 'get', name], { encoding: 'utf8' })
  return status === 0 && stdout.trim() !== 'null' ? stdout.trim() : undefined
}

/**
 * Runs a program in the container with this process's terminal or streams, and resolves with its exit code. `options`
 * are more options of `docker exec`, and `env` is its environment.
 *
 * `docker exec` forwards no signals, and leaves its program running when it ends. So the program records its pid, and
 * each signal is sent to its process group. With a terminal, Ctrl-C arrives as a character instead.
 */
export function execute(argv, { options = [], env = process.env } = {}) {
  const hasTerminal = process.stdin.isTTY && process.stdout.isTTY
  const pidFile = `/run/${randomUUID()}.pid`
  const args = ['exec', '--interactive', `--workdir=${workingDirectory(root, process.cwd())}`]
  if (hasTerminal) args.push('--tty')
  args.push(...options, containerName, 'sh', '-c', 'echo $$ >"$0"; exec "$@"', pidFile, ...argv)
  // In a session of its own, the client outlives Ctrl-C, and shows the cleanup.
  const child = spawn('docker', args, { stdio: 'inherit', env, detached: !hasTerminal })
  const forward = (signal) => {
    const script = 'kill -s "$0" -- "-$(cat "$1")"'
    tryDocker('exec', containerName, 'sh', '-c', script, signal.replace('SIG', ''), pidFile)
  }
  const signals = ['SIGHUP', 'SIGINT', 'SIGTERM']
  for (const signal of signals) process.on(signal, forward)
  return new Promise((resolve, reject) => {
    child.on('error', reject)
    child.on('close', (code) => {
      for (const signal of signals) process.off(signal, forward)
      resolve(code ?? 1)
    })
  })
}
