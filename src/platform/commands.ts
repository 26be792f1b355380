/** Runs other programs and waits until they exit. */
import {
  type ChildProcessWithoutNullStreams,
  spawn,
  type SpawnOptionsWithoutStdio,
} from 'node:child_process'
import { access, constants } from 'node:fs/promises'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { setImmediate } from 'node:timers/promises'
import { serialQueue } from '../base/concurrency/serial-queue.ts'
import { JangadaError } from '../base/errors.ts'
import { watchForStall } from './time-limits.ts'

/** How many characters to keep from the end of the output, for the result and for the error message. */
const outputCharactersMax = 1024 * 1024
const tailLines = 12
const killAfterMsDefault = 5000

/** At its time limit the program gets SIGTERM, and the call fails whatever the exit code is. */
type TimeLimit =
  /** A limit on the total time. */
  | { readonly timeoutMs: number }
  /** A limit on the time without progress (see `watchForStall`), and optionally on the total time. */
  | { readonly stallMs: number; readonly timeoutMs?: number }

export type CommandOptions = ProgramOptions & TimeLimit

export interface ProgramOptions {
  readonly cwd?: string
  /** Added to this process's own environment. */
  readonly env?: Readonly<Record<string, string>>
  /** How long to wait after SIGTERM before sending SIGKILL. */
  readonly killAfterMs?: number
  /** How many characters to keep from the end of standard output. One MiB by default. */
  readonly stdoutCharactersMax?: number
  readonly input?: string
  /** Called with each line of standard output, as the program writes it. */
  readonly onStdoutLine?: (line: string) => void
  /** Called with each line of standard error, as the program writes it. */
  readonly onStderrLine?: (line: string) => void
  readonly signal?: AbortSignal
}

/**
 * Runs `program`, which is looked up on PATH and in the standard system directories. Resolves to the last MiB of
 * its standard output. Rejects with `JGD_COMMAND_FAILED` and the last lines of the output when the program
 * cannot be started, ends with an exit code other than 0, or takes too long.
 */
export async function runCommand(
  program: string,
  args: readonly string[],
  options: CommandOptions,
): Promise<string> {
  await waitForOwnLoopTurn()
  const child = spawnWithPipes(program, args, {
    env: { ...process.env, PATH: searchPath(), ...options.env },
    ...(options.cwd === undefined ? {} : { cwd: options.cwd }),
    ...(options.signal === undefined ? {} : { signal: options.signal }),
  })
  const ended = waitForEnd(child, options).then(
    (failure) => {
      if (failure !== undefined) throw failureError(program, failure, stderr || stdout)
      return stdout
    },
    (error: unknown) => {
      throw failureError(program, 'could not run', '', error)
    },
  )
  let stdout = ''
  let stderr = ''
  child.stderr.setEncoding('utf8').on('data', (text: string) => (stderr = appendTail(stderr, text)))
  if (options.onStderrLine !== undefined) {
    createInterface({ input: child.stderr }).on('line', options.onStderrLine)
  }
  if (options.onStdoutLine !== undefined) {
    createInterface({ input: child.stdout }).on('line', options.onStdoutLine)
  }
  // A program may exit without reading its input. Then the write fails with EPIPE, which is ignored: only the
  // exit code counts.
  child.stdin.on('error', () => undefined)
  child.stdin.end(options.input ?? '')

  child.stdout
    .setEncoding('utf8')
    .on('data', (text: string) => (stdout = appendTail(stdout, text, options.stdoutCharactersMax)))
  return await ended
}

const inOrder = serialQueue()

/**
 * Resolves in a separate turn of the event loop for each call, in the order of the calls. Starting a program forks this
 * process, which blocks its thread for several milliseconds, and the periodic checks of a node often fall due together.
 */
const waitForOwnLoopTurn = (): Promise<void> => inOrder(() => setImmediate())

/**
 * Like `spawn`, but throws `JGD_COMMAND_FAILED` if there are no file descriptors for the pipes. `spawn` then returns a
 * child without streams, contrary to its type, and emits an error later.
 */
export function spawnWithPipes(
  program: string,
  args: readonly string[],
  options: SpawnOptionsWithoutStdio,
): ChildProcessWithoutNullStreams {
  const child = spawn(program, args, options)
  if (child.stdout) return child
  child.on('error', () => undefined)
  throw failureError(program, 'could not run: too many open files', '')
}

/** Resolves with the reason why the program failed, or undefined. Rejects when it cannot run or is aborted. */
function waitForEnd(
  child: ChildProcessWithoutNullStreams,
  { killAfterMs = killAfterMsDefault, ...limit }: CommandOptions,
): Promise<string | undefined> {
  const { promise, resolve, reject } = Promise.withResolvers<string | undefined>()
  let timeoutText: string | undefined
  const kill = (): void => {
    child.kill('SIGKILL')
    // Do not wait for `close`: the program's own children may keep the pipes open.
    resolve(timeoutText)
    child.stdout.destroy()
    child.stderr.destroy()
  }
  let killTimer: NodeJS.Timeout | undefined
  const endWatch = watchTimeLimit(child.pid, limit, (problem) => {
    timeoutText = problem
    killTimer = setTimeout(kill, killAfterMs)
    child.kill('SIGTERM')
  })
  child.once('error', reject)
  child.once('close', (code, signal) => {
    const failure = code === 0 ? undefined : `ended with ${code ?? signal ?? 'no exit code'}`
    resolve(timeoutText ?? failure)
  })
  return promise.finally(() => {
    endWatch()
    clearTimeout(killTimer)
  })
}

/** Returns a function that ends the watch. `pid` is undefined if the program could not be started. */
function watchTimeLimit(
  pid: number | undefined,
  limit: TimeLimit,
  onExceeded: (problem: string) => void,
): () => void {
  if (pid === undefined) return () => undefined
  const { timeoutMs } = limit
  const onFirstExceeded = (problem: string): void => {
    endWatch()
    onExceeded(problem)
  }
  const endStallWatch =
    'stallMs' in limit ? watchForStall(pid, limit.stallMs, onFirstExceeded) : undefined
  const timer =
    timeoutMs === undefined
      ? undefined
      : setTimeout(() => onFirstExceeded(`timed out after ${timeoutMs} ms`), timeoutMs)
  const endWatch = (): void => {
    endStallWatch?.()
    clearTimeout(timer)
  }
  return endWatch
}

/**
 * True when `program` is found. The search includes the directories of Debian's administrative tools, which
 * may be missing from a user's PATH.
 */
export async function hasProgram(program: string): Promise<boolean> {
  for (const directory of searchPath().split(':')) {
    try {
      await access(path.join(directory, program), constants.X_OK)
      return true
    } catch {
      continue
    }
  }
  return false
}

export const searchPath = (): string =>
  [process.env['PATH'] ?? '', '/usr/local/sbin', '/usr/sbin', '/sbin', '/usr/bin', '/bin']
    .filter((part) => part !== '')
    .join(':')

const appendTail = (text: string, more: string, max = outputCharactersMax): string =>
  text.length + more.length > max ? (text + more).slice(-max) : text + more

function failureError(
  program: string,
  what: string,
  output: string,
  cause?: unknown,
): JangadaError {
  const tail = output.trimEnd().split('\n').slice(-tailLines).join('\n')
  return new JangadaError('JGD_COMMAND_FAILED', `${program} ${what}${tail && `:\n${tail}`}`, {
    ...(cause === undefined ? {} : { cause }),
  })
}
