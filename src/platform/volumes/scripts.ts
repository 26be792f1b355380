/**
 * Runs the shell scripts that handle volume data. They need all of root's rights: to mount, to send snapshots, and to
 * restore any owner, mode and attribute. The node's unit denies it these rights, and hides its mounts from the engine. So
 * systemd runs each script as a transient service, with the node's pipes as its input and output.
 */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { pipeline } from 'node:stream/promises'
import { describeError, JangadaError } from '../../base/errors.ts'
import type { Bytes } from '../../ports/engine/volume-store.ts'
import { hasProgram, runCommand, searchPath, spawnWithPipes } from '../commands.ts'
import { tuneGcForBulkData } from '../runtime/large-heap.ts'
import { confined, type Sandbox, sandboxSettings } from './sandbox.ts'

/** The first error is the cause of the others. */
const errorCharactersMax = 600
const bulkBytesMin = 8 * 2 ** 20
const capSysAdmin = 1n << 21n
/**
 * A script confirms its success with a zero byte at the end of its error output. The exit code is not enough: if D-Bus
 * or systemd restarts, systemd-run 252 exits with 0 while the service still runs.
 */
const confirmSuccess = ['/bin/sh', '-c', '"$@" && printf "\\0" >&2', 'sh']

export interface Script extends Partial<Sandbox> {
  /** For messages: `cannot WHAT`. */
  readonly what: string
  /** For `sh -e`. Everything that varies is in `args`. */
  readonly text: string
  readonly args: readonly string[]
  readonly input?: Bytes
  readonly signal?: AbortSignal
  /** The node's own rights are enough, which saves the start of a service. */
  readonly isUnprivileged?: true
  /** The script runs tar, which only warns of most things that it leaves out. A warning then fails the script. */
  readonly isStrict?: true
}

/** Resolves with the script's output, which must be short. */
export async function runScript(script: Script): Promise<string> {
  let output = ''
  for await (const chunk of streamScript(script)) output += Buffer.from(chunk).toString()
  return output
}

/** Throws after the last byte if the script or its input has failed. The script has ended when the iteration ends. */
export async function* streamScript(script: Script): Bytes {
  const { what, input, signal } = script
  signal?.throwIfAborted()
  const { child, stop } = start(script)
  let errors = ''
  let isConfirmed = false
  // Node closes the input when the child exits, which a service that still runs takes for the end.
  let hasAllInput = input === undefined
  const inputErrors: unknown[] = []
  const closed = once(child, 'close').then(
    ([code]) => code === 0 && isConfirmed && hasAllInput,
    (error: unknown) => {
      errors = describeError(error)
    },
  )
  child.stderr.on('data', (text: Buffer) => {
    isConfirmed = text.at(-1) === 0
    errors = (errors + text.toString().replaceAll('\0', '')).slice(0, errorCharactersMax)
  })
  const watched = async function* (): Bytes {
    try {
      if (input !== undefined) yield* maybeBulk(input)
      hasAllInput = true
    } catch (error) {
      inputErrors.push(error)
      stop()
    }
  }
  // A script that stops reading has failed, and says why.
  pipeline(watched, child.stdin).catch(() => {})
  signal?.addEventListener('abort', stop)
  let hasEnded = false
  try {
    yield* maybeBulk(child.stdout)
    hasEnded = true
  } finally {
    if (!hasEnded) stop()
    await closed
    signal?.removeEventListener('abort', stop)
  }
  signal?.throwIfAborted()
  if (inputErrors.length > 0) throw inputErrors[0]
  const cause = [...new Set(errors.trim().split('\n'))].join('; ')
  if (!(await closed)) throw failure(what, cause || 'it was interrupted')
  if (script.isStrict && /^tar: /m.test(errors)) throw incomplete(what, cause)
}

async function* maybeBulk(chunks: Bytes): Bytes {
  let bytes = 0
  for await (const chunk of chunks) {
    bytes += chunk.length
    if (bytes > bulkBytesMin) tuneGcForBulkData()
    yield chunk
  }
}

function start({ text, args, isUnprivileged, writesOnly, reads }: Script) {
  const script = ['/bin/sh', '-ec', text, 'sh', ...args]
  const sandbox = writesOnly === undefined ? undefined : { writesOnly, ...(reads && { reads }) }
  const shell = [...confirmSuccess, ...(sandbox === undefined ? script : confined(sandbox, script))]
  const unit = isUnprivileged || isPrivileged() ? undefined : `jangada-volume-${randomUUID()}`
  const settings = [
    'DefaultDependencies=no',
    'IgnoreSIGPIPE=no',
    'LogLevelMax=notice',
    'Environment=LC_ALL=C',
    ...(sandbox === undefined ? [] : sandboxSettings),
  ]
  const service = [
    'systemd-run',
    '--quiet',
    '--pipe',
    '--collect',
    `--unit=${unit}`,
    // The default is the command, which systemd 252 writes into the unit's file with its newlines.
    '--description=Jangada volume operation',
    ...settings.map((setting) => `--property=${setting}`),
    ...shell.map((word) => word.split('$').join('$$')),
  ]
  const [program = '', ...words] = unit === undefined ? shell : service
  const child = spawnWithPipes(program, words, {
    env: { PATH: searchPath(), LC_ALL: 'C' },
    detached: true,
  })
  const stop = (): void => {
    // This also ends a service that systemd has not started yet.
    child.stdin.destroy()
    const hasExited = child.exitCode !== null || child.signalCode !== null
    // A service can outlive systemd-run.
    if (child.pid === undefined || (hasExited && unit === undefined)) return
    const [killer = '', ...target] =
      unit === undefined ? ['sh', '-c', `kill -KILL -${child.pid}`] : ['systemctl', 'stop', unit]
    runCommand(killer, target, { timeoutMs: 60_000 }).catch(() => {})
  }
  return { child, stop }
}

function isPrivileged(): boolean {
  const [, mask = '0'] = /^CapEff:\s*(\w+)/m.exec(readFileSync('/proc/self/status', 'utf8')) ?? []
  return (BigInt(`0x${mask}`) & capSysAdmin) !== 0n
}

export const incomplete = (what: string, cause: string): JangadaError =>
  new JangadaError('JGD_VOLUME_INCOMPLETE', `cannot ${what} completely: ${cause}`)

export function failure(what: string, cause: string): JangadaError {
  // ext4 says "No space left on device" for an attribute that is larger than a block.
  if (cause.startsWith('cp: setting attribute')) return incomplete(what, cause)
  const isFull = /No space left|quota exceeded|Wrote only|ENOSPC|EDQUOT/i.test(cause)
  const code = isFull ? 'JGD_VOLUME_NO_SPACE' : 'JGD_COMMAND_FAILED'
  return new JangadaError(code, `cannot ${what}: ${cause}`)
}

export async function requireProgram(program: string, debianPackage: string): Promise<void> {
  if (await hasProgram(program)) return
  const message = `the program ${program} is missing: install the package ${debianPackage}`
  throw new JangadaError('JGD_TOOL_MISSING', message, {
    hint: `on that machine: apt-get install ${debianPackage}`,
  })
}
