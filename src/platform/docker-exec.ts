/** Runs a command in a running container: Docker's `exec`. */
import type { Duplex } from 'node:stream'
import { setTimeout } from 'node:timers/promises'
import type Docker from 'dockerode'
import type { ExecOptions, ExecProcess } from '../ports/containers.ts'
import type { TerminalSize } from '../ports/terminal.ts'
import type { DockerConnection } from './docker-connection.ts'
import { readTextIfExists } from './file-tree.ts'
import { engineError } from './docker-errors.ts'
import { splitOutput } from './docker-streams.ts'

/**
 * The engine searches the input for this key sequence, which disconnects the client. It holds back the first
 * key of the sequence until the next key arrives. The engine's default begins with Ctrl-P, which is also a
 * common key in shells. Users do not type this sequence.
 */
const detachKeys = 'ctrl-^,ctrl-^,ctrl-^,ctrl-^'

/** A command that has not started after 5 s (100 checks, 50 ms apart) will not start. */
const startChecksMax = 100
const startCheckMs = 50

export async function dockerExec(
  connection: DockerConnection,
  id: string,
  { command, terminal, variables = [], user, directory }: ExecOptions,
  signal: AbortSignal,
): Promise<ExecProcess> {
  const exec = await connection.read((docker) =>
    docker.getContainer(id).exec({
      Cmd: [...command],
      Env: [...variables],
      ...(user !== undefined && { User: user }),
      ...(directory !== undefined && { WorkingDir: directory }),
      AttachStdin: true,
      AttachStdout: true,
      AttachStderr: true,
      Tty: terminal !== undefined,
      DetachKeys: detachKeys,
    }),
  )
  const options = { hijack: true, stdin: true, Tty: terminal !== undefined }
  const stream = await connection.call(() => exec.start(options))
  const execProcess = new DockerExec(
    connection,
    exec,
    { stream, containerId: id },
    terminal !== undefined,
  )
  const hangUp = (): void => void execProcess.hangUp()
  signal.addEventListener('abort', hangUp, { once: true })
  stream.once('close', () => signal.removeEventListener('abort', hangUp))
  if (signal.aborted) hangUp()
  if (terminal !== undefined) await execProcess.resize(terminal)
  return execProcess
}

class DockerExec implements ExecProcess {
  readonly #connection: DockerConnection
  readonly #exec: Docker.Exec
  readonly #stream: Duplex
  readonly #containerId: string
  readonly output: ExecProcess['output']

  constructor(
    connection: DockerConnection,
    exec: Docker.Exec,
    { stream, containerId }: { readonly stream: Duplex; readonly containerId: string },
    hasTerminal: boolean,
  ) {
    this.#connection = connection
    this.#exec = exec
    this.#stream = stream
    this.#containerId = containerId
    // Input that arrives after the end of the command causes an error on the closed stream.
    stream.on('error', () => undefined)
    const output = untilDestroyed(stream)
    this.output = hasTerminal ? asStdout(output) : splitOutput(output)
  }

  write(bytes: Uint8Array): Promise<void> {
    return new Promise((resolve) => {
      if (this.#stream.destroyed || this.#stream.writableEnded) resolve()
      else this.#stream.write(bytes, () => resolve())
    })
  }

  end(): void {
    this.#stream.end()
  }

  async resize({ rows, columns }: TerminalSize): Promise<void> {
    // The command may have ended just now. Its terminal has no size then.
    await this.#connection
      .read(() => this.#exec.resize({ h: rows, w: columns }))
      .catch(() => undefined)
  }

  async exitCode(): Promise<number> {
    const { ExitCode: code } = await this.#connection.read(() => this.#exec.inspect())
    return code ?? 0
  }

  /**
   * Sends SIGHUP to the command, because the engine lets a command run on after its client has disconnected.
   * The engine answers the start request before the process exists, so this method waits until there is a
   * process to signal.
   */
  async hangUp(): Promise<void> {
    try {
      for (let check = 0; check < startChecksMax; check += 1) {
        const { Running, Pid, ExitCode } = await this.#connection.read(() => this.#exec.inspect())
        if (Running && (await isInContainer(Pid, this.#containerId))) process.kill(Pid, 'SIGHUP')
        if ((Running && Pid > 0) || ExitCode !== null) break
        await setTimeout(startCheckMs)
      }
    } catch {
      // The command has ended by itself, or the engine is down.
    }
    this.#stream.destroy()
  }
}

/**
 * Checks that `pid` belongs to the container. The command may have ended, or the engine may count PIDs in
 * another PID namespace than this process. Then `pid` is the number of another process.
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
