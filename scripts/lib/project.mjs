/**
 * Paths, output and subprocesses for all scripts. This file must run without any npm package. An older Node must get as
 * far as `runMain`, so the scripts that npm starts import no TypeScript at their top.
 */
import { spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { appendFileSync, existsSync, readFileSync, readdirSync } from 'node:fs'
import { constants } from 'node:os'
import path from 'node:path'
import { fileURLToPath } from 'node:url'

export const root = path.resolve(path.dirname(fileURLToPath(import.meta.url)), '..', '..')
export const inRoot = (...parts) => path.join(root, ...parts)

/**
 * The pinned Node: the Node.js binary that runs the project, regardless of the machine's own Node. It is installed from
 * npm, see package.json. Other systems than Linux run only the checks and some tests, and use their own Node.
 */
export const pinnedNode =
  process.platform === 'linux'
    ? inRoot(`node_modules/node-linux-${process.arch}/bin/node`)
    : process.execPath

export const say = (text) => process.stdout.write(`${text}\n`)

/** PATH with the directories of administrative programs, which `su` without a dash leaves out. */
const searchPath = () =>
  [process.env.PATH ?? '', '/usr/local/sbin', '/usr/sbin', '/sbin', '/usr/bin', '/bin']
    .filter((part) => part !== '')
    .join(':')

/** The path of a program, or of a file that is given with its path. Undefined when it is missing. */
export const findFile = (file) =>
  file.startsWith('/')
    ? [file].find(existsSync)
    : searchPath()
        .split(':')
        .map((directory) => path.join(directory, file))
        .find(existsSync)

/** An error that the user can fix, such as a wrong argument or a missing program. */
export class UserError extends Error {}

const freeSpace = 'Free some disk space, and run the command again.'
/** The next step after an error of the file system, by its code. */
const remedies = {
  ENOSPC: freeSpace,
  EDQUOT: freeSpace,
  EROFS: 'Run the command in a clone on a writable disk.',
  EACCES: 'If root has run a command in this clone, take its files back: sudo chown -R "$USER" .',
}

function describeError(error) {
  if (error instanceof UserError) return error.message
  const remedy = remedies[error.code]
  return remedy === undefined ? error.stack : `${error.message}\n${remedy}`
}

const failedLogs = new Set()

/** Only warns if the line cannot be written, because a crash would leave the logged programs running. */
export function appendToLog(file, line) {
  try {
    appendFileSync(file, `${line}\n`)
  } catch (error) {
    if (!failedLogs.has(file)) process.stderr.write(`${file} is incomplete: ${error.message}\n`)
    failedLogs.add(file)
  }
}

/** After `npm test | head`, nobody reads the output. `run` forwards the signal, so that its programs clean up. */
function stopWhenOutputFails() {
  process.stdout.on('error', () => undefined)
  process.stdout.once('error', (error) => {
    if (error.code !== 'EPIPE') process.stderr.write(`${describeError(error)}\n`)
    process.kill(process.pid, 'SIGTERM')
  })
}

/** The major version in `engines` of package.json. */
const nodeMajorMin = 26

function checkNodeVersion() {
  if (Number.parseInt(process.versions.node, 10) >= nodeMajorMin) return
  throw new UserError(
    `This command needs Node ${nodeMajorMin} or newer; ${process.execPath} is ${process.versions.node}.\n` +
      `Install it, for example with "nvm install ${nodeMajorMin}". Under sudo, keep your PATH: sudo env "PATH=$PATH" npm …`,
  )
}

/**
 * Runs `main`. An error that the user can fix is printed as one message. Any other error is our bug and is printed with
 * its stack.
 */
export async function runMain(main) {
  stopWhenOutputFails()
  try {
    checkNodeVersion()
    process.exitCode = (await main()) ?? 0
  } catch (error) {
    process.stderr.write(`${describeError(error)}\n`)
    process.exitCode = 1
  }
}

/**
 * Runs a program in the project's directory. Resolves to its exit code, or to 128 + n when signal n ended it,
 * as in a shell. `onLine` receives each line of both output streams. With `inheritStderr`, it receives only standard
 * output, and standard error goes to the terminal. Without `onLine` the program uses the terminal. `onMessage` receives
 * each IPC message from a Node child process, together with that process. With `signals`, the program also gets the
 * signals that this process receives.
 */
export function run(command, args, options = {}) {
  const {
    env = {},
    onLine,
    onMessage,
    inheritStderr = false,
    signals = false,
    cwd = root,
  } = options
  const stdio =
    onLine === undefined
      ? ['inherit', 'inherit', 'inherit']
      : ['ignore', 'pipe', inheritStderr ? 'inherit' : 'pipe']
  return new Promise((resolve, reject) => {
    const child = spawn(command, args, {
      cwd,
      env: { ...process.env, PATH: searchPath(), ...env },
      stdio: onMessage === undefined ? stdio : [...stdio, 'ipc'],
    })
    const stopForwarding = signals ? forwardSignals(child) : () => undefined
    if (child.stdout !== null) forEachLine(child.stdout, onLine)
    if (child.stderr !== null) forEachLine(child.stderr, onLine)
    if (onMessage !== undefined) child.on('message', (message) => onMessage(message, child))
    child.on('error', reject)
    child.on('close', (code, signal) => {
      stopForwarding()
      resolve(code ?? 128 + (constants.signals[signal] ?? 0))
    })
  })
}

/** Like `run`, and also returns all output. */
export async function capture(command, args, options = {}) {
  const output = []
  const code = await run(command, args, { ...options, onLine: (line) => output.push(line) })
  return { code, output: output.join('\n') }
}

/**
 * Forwards signals to `child`. The terminal sends Ctrl-C to the whole process group, so the child receives it
 * already, and this process only has to stay alive until the child has cleaned up. Other signals arrive only
 * at this process.
 */
function forwardSignals(child) {
  const handlers = new Map()
  for (const signal of ['SIGHUP', 'SIGINT', 'SIGTERM']) {
    const forward = () => {
      if (signal !== 'SIGINT' || !process.stdin.isTTY) child.kill(signal)
    }
    handlers.set(signal, forward)
    process.on(signal, forward)
  }
  return () => {
    for (const [signal, forward] of handlers) process.off(signal, forward)
  }
}

function forEachLine(stream, onLine) {
  let rest = ''
  stream.setEncoding('utf8')
  stream.on('data', (text) => {
    const parts = (rest + text).split('\n')
    rest = parts.pop()
    for (const line of parts) onLine(line)
  })
  stream.on('end', () => {
    if (rest !== '') onLine(rest)
  })
}

/**
 * All files below `directory`, which may be absent. Each directory is sorted, because the order of a file
 * system differs between machines.
 */
export function filesUnder(directory) {
  if (!existsSync(directory)) return []
  const entries = readdirSync(directory, { withFileTypes: true })
  return entries
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .flatMap((entry) => {
      const name = path.join(directory, entry.name)
      return entry.isDirectory() ? filesUnder(name) : [name]
    })
}

/**
 * The SHA-256 of the names and contents of `files` and of `more`. A missing file also changes the hash. Names
 * are relative to the project, so that a copy of the project in another directory gets the same hash.
 */
export function hashOf(files, more = '') {
  const hash = createHash('sha256').update(more)
  for (const file of [...files].sort()) {
    hash.update(`\0${path.relative(root, file)}\0`)
    hash.update(existsSync(file) ? readFileSync(file) : 'absent')
  }
  return hash.digest('hex')
}

export const seconds = (sinceMs) => `${((Date.now() - sinceMs) / 1000).toFixed(1)} s`

/** The architectures of a release, each with its name in Node and npm, and its name in GNU's and QEMU's tools. */
export const architectures = {
  amd64: { node: 'x64', gnu: 'x86_64' },
  arm64: { node: 'arm64', gnu: 'aarch64' },
}
export const ownArchitecture = process.arch === 'arm64' ? 'arm64' : 'amd64'

/** The name of a file in `dist`. That for this computer's architecture has no suffix. */
export const nameFor = (name, architecture) =>
  architecture === ownArchitecture ? name : `${name}-${architecture}`

/** The value of `--arch` among `words`, or else this computer's architecture. */
export function architectureOption(words) {
  const name = words.includes('--arch') ? words[words.indexOf('--arch') + 1] : ownArchitecture
  if (Object.hasOwn(architectures, name)) return name
  throw new UserError(`--arch needs ${Object.keys(architectures).join(' or ')}`)
}
