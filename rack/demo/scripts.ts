/** Builds the binary and the system image with the scripts of the repository. */
import { spawn } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import { constants, setPriority } from 'node:os'
import path from 'node:path'
import { watchForStall } from '../../src/platform/time-limits.ts'
import { rackError } from '../until.ts'
import { stallMs as stepStallMs } from './expected-state.ts'

const repository = path.join(import.meta.dirname, '../..')
export const binaryFile = path.join(repository, 'dist/jangada')
export const imageFile = path.join(repository, 'dist/jangada-image.tar.zst')

export interface RunningScript {
  /** Rejects with `JGD_RACK` when the script fails or makes no progress. */
  readonly finished: Promise<void>
  /** Ends the script and all programs that it has started. */
  readonly stop: () => void
}

/** Runs one of the repository's scripts, with its output on the terminal. */
export const runScript = (name: string, args: readonly string[] = []): Promise<void> =>
  spawnScript(name, args).finished

interface ScriptOptions {
  readonly logFile: string
  readonly args?: readonly string[]
  /** The script is stopped after this time without progress; see `watchForStall`. */
  readonly stallMs?: number
}

/** Starts a script whose output is appended to `logFile`. */
export function startScript(
  name: string,
  { logFile, args = [], stallMs = stepStallMs }: ScriptOptions,
): RunningScript {
  const log = openSync(logFile, 'a')
  try {
    return spawnScript(name, args, { output: log, stallMs })
  } finally {
    closeSync(log)
  }
}

function spawnScript(
  name: string,
  args: readonly string[],
  background?: { readonly output: number; readonly stallMs: number },
): RunningScript {
  const output = background?.output
  const script = path.join(repository, 'scripts', name)
  const child = spawn(process.execPath, [script, ...args], {
    stdio: output === undefined ? 'inherit' : ['ignore', output, output],
    cwd: repository,
    // The script gets its own process group, so that `stop` also reaches its child processes.
    detached: output !== undefined,
  })
  // Building an image compresses on all cores. Lower its priority, so that it does not starve running clusters.
  if (child.pid !== undefined) setPriority(child.pid, constants.priority.PRIORITY_BELOW_NORMAL)
  const stop = (): void => {
    const isRunning = child.exitCode === null && child.signalCode === null
    if (output !== undefined && child.pid !== undefined && isRunning) {
      process.kill(-child.pid, 'SIGTERM')
    }
  }
  const finished = new Promise<void>((resolve, reject) => {
    child.once('error', reject)
    child.once('exit', (code) => {
      if (code === 0) resolve()
      else reject(rackError(`scripts/${name} ended with ${code ?? 'a signal'}`))
    })
    if (background === undefined || child.pid === undefined) return
    const endWatch = watchForStall(child.pid, background.stallMs, (problem) => {
      reject(rackError(`scripts/${name} ${problem}`))
      stop()
      // A script that hangs might not react to the signal, and must not keep this process alive.
      child.unref()
    })
    child.once('exit', endWatch)
  })
  // The caller may look at the result much later. Until then a failure must not count as an unhandled rejection.
  finished.catch(() => undefined)
  return { finished, stop }
}
