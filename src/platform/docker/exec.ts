/** Connects a client to a process in a container: Docker's `exec` and `attach`. */
import type { Duplex } from 'node:stream'
import { setTimeout } from 'node:timers/promises'
import type Docker from 'dockerode'
import type { ExecOptions, ExecProcess } from '../../ports/engine/containers.ts'
import type { DockerConnection } from './connection.ts'
import { readTextIfExists } from '../files/file-tree.ts'
import { engineError } from './errors.ts'
import { splitOutput } from './streams.ts'

/**
 * The engine searches the input for this key sequence, which disconnects the client. It holds back the first
 * key of the sequence until the next key arrives. The engine's default begins with Ctrl-P, which is also a
 * common key in shells. So Jangada sets a sequence that users do not type.
 */
const detachKeys = 'ctrl-^,ctrl-^,ctrl-^,ctrl-^'

/** `hangUp` gives up on a command that has not started after 5 s (100 checks, 50 ms apart). */
const startChecksMax = 100
const startCheckMs = 50
const attachTimeoutMs = 30_000

const execSettingsOf = ({
  command,
  variables = [],
  user,
  directory,
  isPrivileged = false,
}: Omit<ExecOptions, 'terminal'>) => ({
  Cmd: [...command],
  Env: [...variables],
  Privileged: isPrivileged,
  ...(user !== undefined && { User: user }),
  ...(directory !== undefined && { WorkingDir: directory }),
})

export async function dockerExecDetached(
  connection: DockerConnection,
  id: string,
  options: Omit<ExecOptions, 'terminal'>,
): Promise<void> {
  const exec = await connection.read((docker) =>
    docker.getContainer(id).exec(execSettingsOf(options)),
  )
  const response = await connection.change((_docker, abortSignal) =>
    exec.start({ Detach: true, abortSignal }),
  )
  // The response is empty, but keeps its connection until it is read.
  response.on('error', () => undefined).resume()
}

export async function dockerExec(
  connection: DockerConnection,
  id: string,
  { terminal, ...command }: ExecOptions,
  signal: AbortSignal,
): Promise<ExecProcess> {
  const exec = await connection.read((docker) =>
    docker.getContainer(id).exec({
      ...execSettingsOf(command),
      AttachStdin: true,
      AttachStdout: true,
      AttachStderr: true,
      Tty: terminal !== undefined,
      DetachKeys: detachKeys,
    }),
  )
  const options = { hijack: true, stdin: true, Tty: terminal !== undefined }
  const stream = await connection.call(() => exec.start(options))
  const execProcess = processOn(stream, terminal !== undefined, {
    resize: (size) => connection.read(() => exec.resize(size)),
    // The connection may have ended before the command. An unknown result is not a success.
    exitCode: async () => (await connection.read(() => exec.inspect())).ExitCode ?? 255,
  })
  onAbort(signal, stream, () => void hangUp(connection, exec, id).then(() => stream.destroy()))
  if (terminal !== undefined) await execProcess.resize(terminal)
  return execProcess
}

export async function dockerAttach(
  connection: DockerConnection,
  id: string,
  hasTerminal: boolean,
  signal: AbortSignal,
): Promise<ExecProcess> {
  const request = {
    method: 'POST',
    path: `/containers/${id}/attach?`,
    options: { stream: true, stdin: true, stdout: true, stderr: true, detachKeys },
    // dockerode's `attach` repeats the options as the body, which some engines pass on as input (apocas/dockerode#742).
    file: Buffer.alloc(0),
    isStream: true,
    hijack: true,
    openStdin: true,
    statusCodes: { 200: true },
  }
  // The timeout is cancelled once the engine responds. Otherwise it would later close the attached stream.
  const timeout = new AbortController()
  const timer = globalThis.setTimeout(() => timeout.abort(), attachTimeoutMs)
  const dial = (docker: Docker): Promise<Duplex> =>
    new Promise((resolve, reject) => {
      docker.modem.dial({ ...request, abortSignal: timeout.signal }, (error, response) =>
        error ? reject(error) : resolve(response as Duplex),
      )
    })
  const stream = await connection.call(dial).finally(() => clearTimeout(timer))
  onAbort(signal, stream, () => stream.destroy())
  const waitUntil = async (condition: 'next-exit' | 'not-running'): Promise<number> => {
    const { StatusCode } = await connection.call<{ StatusCode: number }>((docker) =>
      docker.getContainer(id).wait({ condition, abortSignal: signal }),
    )
    return StatusCode
  }
  // Start to wait now, because a job's container might be removed before a slow client asks for the exit code.
  const nextExit = waitUntil('next-exit')
  nextExit.catch(() => undefined)
  return processOn(stream, hasTerminal, {
    resize: (size) => connection.read((docker) => docker.getContainer(id).resize(size)),
    // Wait for the exit, because a process may close its output before it ends. `nextExit` alone would miss a short
    // process that ended before the engine received that request. But only it fails if the output has ended because
    // the engine was restarted.
    exitCode: () => Promise.race([nextExit, waitUntil('not-running').catch(() => nextExit)]),
  })
}

function onAbort(signal: AbortSignal, stream: Duplex, listener: () => void): void {
  signal.addEventListener('abort', listener, { once: true })
  stream.once('close', () => signal.removeEventListener('abort', listener))
  if (signal.aborted) listener()
}

interface ProcessRequests extends Pick<ExecProcess, 'exitCode'> {
  resize(size: { readonly h: number; readonly w: number }): Promise<unknown>
}

function processOn(stream: Duplex, hasTerminal: boolean, requests: ProcessRequests): ExecProcess {
  // Ignore write errors, which occur when input arrives after the process has ended and the stream is closed.
  stream.on('error', () => undefined)
  const output = untilDestroyed(stream)
  return {
    output: hasTerminal ? asStdout(output) : splitOutput(output),
    write: (bytes) =>
      new Promise((resolve) => {
        if (stream.destroyed || stream.writableEnded) resolve()
        else stream.write(bytes, () => resolve())
      }),
    end: () => void stream.end(),
    // Ignore errors, because the process may have just exited and its terminal is then gone.
    resize: async ({ rows, columns }) => {
      await requests.resize({ h: rows, w: columns }).catch(() => undefined)
    },
    exitCode: () => requests.exitCode(),
  }
}

/**
 * Sends SIGHUP to the command, because the engine keeps a command running after its client has disconnected.
 * The engine answers the start request before the process exists, so this function waits until there is a
 * process to signal. Never rejects.
 */
async function hangUp(
  connection: DockerConnection,
  exec: Docker.Exec,
  containerId: string,
): Promise<void> {
  try {
    for (let check = 0; check < startChecksMax; check += 1) {
      const { Running, Pid, ExitCode } = await connection.read(() => exec.inspect())
      if (Running && (await isInContainer(Pid, containerId))) process.kill(Pid, 'SIGHUP')
      if ((Running && Pid > 0) || ExitCode !== null) break
      await setTimeout(startCheckMs)
    }
  } catch {
    // The command has ended by itself, or the engine is down.
  }
}

/**
 * Checks that `pid` belongs to the container. The command may have ended, or the engine may run in a different PID
 * namespace. In both cases `pid` may belong to an unrelated process.
 */
async function isInContainer(pid: number, containerId: string): Promise<boolean> {
  if (pid <= 0) return false
  const cgroups = await readTextIfExists(`/proc/${pid}/cgroup`)
  return cgroups?.includes(containerId) === true
}

/** The bytes of `stream`. An error after the stream was destroyed on purpose counts as its end. */
async function* untilDestroyed(stream: Duplex): AsyncGenerator<Uint8Array> {
  try {
    yield* stream as AsyncIterable<Uint8Array>
  } catch (error) {
    if (!stream.destroyed) throw engineError(error)
  }
}

async function* asStdout(
  source: AsyncIterable<Uint8Array>,
): AsyncGenerator<{ stream: 'stdout'; bytes: Uint8Array }> {
  for await (const bytes of source) yield { stream: 'stdout', bytes }
}
