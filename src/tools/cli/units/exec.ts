import {
  decodeExec,
  encodeExec,
  encodeExecJson,
  readExecJson,
} from '../../../base/protocols/exec-frames.ts'
import { concat, fromUtf8 } from '../../../base/encoding/bytes.ts'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { defineCommand, type GlobalArguments, usageError, wordsAfterDashes } from '../command.ts'
import { type CliEnvironment, interruptedCode } from '../environment.ts'
import { openNode } from '../node-client.ts'
import { text } from '../options.ts'
import { printJson } from '../output.ts'
import type { CommandOutput } from '../output-filter.ts'
import { resolveUnit } from './unit-names.ts'

/** The maximum output that --json buffers until the command exits. */
const outputBytesMax = 16 * 1024 * 1024

export const exec = defineCommand({
  command: 'exec <unit>',
  describe: 'Run a command in the container of a unit',
  takesWordsAfterDashes: true,
  builder: (yargs) =>
    yargs
      .usage('$0 exec <unit> -- <command..>\n\nRun a command in the container of a unit')
      // The words of the command may follow without "--", if none of them looks like an option.
      .strict(false)
      .strictOptions()
      .fail((message: string | null) => {
        // oxlint-disable-next-line jangada/no-message-matching -- yargs passes only its message.
        if (message?.startsWith('unknown argument') === true)
          throw usageError(message, 'jangada exec UNIT -- COMMAND; a shell needs no -it')
      })
      .positional('unit', { type: 'string', demandOption: true, describe: 'Name of the unit' })
      .options({
        machine: text('Id or name of the machine, if the unit runs on several'),
        tty: {
          type: 'boolean',
          describe: 'Allocate a terminal (default: if the output is a terminal)',
        },
      })
      .example([
        ['$0 exec web -- sh', 'A shell'],
        ['$0 exec db -- pg_dump app > app.sql', ''],
      ])
      .epilogue(
        'Works from every machine of the cluster. The exit code is that of the command. An API token needs ' +
          'the scope deploy.',
      ),
  handler: async (args) => {
    const { environment, json, machine, setExitCode } = args
    const { terminal } = environment
    const command = [...args._.slice(1).map(String), ...wordsAfterDashes(args)]
    if (command.length === 0) {
      throw usageError('the command is missing', 'jangada exec UNIT -- COMMAND')
    }
    const isAtTerminal = terminal.isInputTty && environment.isOutputTty && json !== true
    if (args.tty === true && !isAtTerminal) {
      throw usageError(
        '--tty needs a terminal as standard input and output, and does not work with --json',
      )
    }
    const unit = await resolveUnit(openNode(args), args.unit, { service: 'instances' })
    const hasTerminal = args.tty ?? isAtTerminal
    setExitCode(await runInContainer(args, { unit, machine, command, hasTerminal }))
  },
})

export interface ExecSettings {
  /** Each as `NAME=VALUE`. */
  readonly variables?: readonly string[]
  readonly user?: string
  readonly directory?: string
  /** Only start the command. The exit code 0 then means that it has started. */
  readonly isDetached?: true
}

interface ExecRequest {
  readonly unit: string
  readonly machine: string | undefined
  /** If undefined, attach to the container's own command, which does not start until a client attaches. */
  readonly command: readonly string[] | undefined
  readonly hasTerminal: boolean
  readonly settings?: ExecSettings
  /** Called when the command has started. No input is read before that. */
  readonly onStart?: () => void
  /** Called for each chunk of standard input that is sent. */
  readonly onInput?: () => void
}

/** Runs the command and resolves with its exit code. */
export async function runInContainer(args: GlobalArguments, request: ExecRequest): Promise<number> {
  try {
    return await runUntilExit(args, request)
  } catch (error) {
    // A client that attaches goes on to ask for its unit anyway.
    if (request.command !== undefined && isJangadaError(error, 'JGD_UNREACHABLE'))
      await requireValidToken(args, request.unit)
    throw error
  }
}

/** The node closes the connections of a token that has expired or was removed. Only the next request learns why. */
async function requireValidToken(args: GlobalArguments, unit: string): Promise<void> {
  try {
    await openNode(args).listNames({ prefix: [unit] })
  } catch (error) {
    if (isJangadaError(error, 'JGD_UNAUTHENTICATED')) throw error
  }
}

async function runUntilExit(args: GlobalArguments, request: ExecRequest): Promise<number> {
  const { environment, json } = args
  const { unit, machine, hasTerminal } = request
  const { terminal, signal } = environment
  environment.whenOutputCloses('exit')
  const commandEnded = new AbortController()
  const accepted = Promise.withResolvers<void>()
  const input = inputFrames(environment, request, accepted.promise, commandEnded.signal)
  let restoreTerminal = (): void => undefined
  try {
    const response = await openNode(args).execInUnit(unit, input, { machine })
    let hasStarted = false
    const output = json
      ? new CollectedOutput()
      : new ForwardedOutput(hasTerminal ? environment.unfiltered : environment)
    for await (const frame of decodeExec(response)) {
      if (!hasStarted) {
        hasStarted = true
        // Enter raw mode only after the start. Otherwise Ctrl-C could not interrupt the wait for the command to start.
        if (hasTerminal) restoreTerminal = terminal.makeRaw()
        accepted.resolve()
        request.onStart?.()
      }
      if (frame.type === 'exit') {
        const { code } = readExecJson(frame) as { code: number }
        if (output instanceof CollectedOutput) {
          printJson(environment, { unit, code, ...output.texts })
        }
        return code
      }
      if (frame.type === 'stdout' || frame.type === 'stderr') {
        await output.write(frame.type, frame.payload)
        // In `jangada run`, a write to a closed output aborts the signal. The exit code must then not report success.
        if (signal.aborted) return interruptedCode
      }
    }
  } catch (error) {
    if (signal.aborted) return interruptedCode
    throw error
  } finally {
    commandEnded.abort()
    accepted.resolve()
    restoreTerminal()
  }
  if (signal.aborted) return interruptedCode
  throw new JangadaError('JGD_UNREACHABLE', 'the connection broke before the command ended', {
    hint: `jangada status ${unit}`,
  })
}

/**
 * Yields the command first, then the typed input and each change of the terminal's size. Input is sent only
 * after the node has accepted the request: when the node refuses, it closes the connection, and a client that is
 * still writing would miss the error response.
 */
async function* inputFrames(
  { terminal }: Pick<CliEnvironment, 'terminal'>,
  { command, hasTerminal, settings, onInput }: ExecRequest,
  accepted: Promise<void>,
  commandEnded: AbortSignal,
): AsyncGenerator<Uint8Array> {
  yield* encodeExecJson('open', {
    command,
    ...settings,
    ...(hasTerminal && { terminal: terminal.size() }),
  })
  await accepted
  if (commandEnded.aborted || settings?.isDetached === true) return
  let hasResized = false
  let wake = (): void => undefined
  const stopListening = terminal.onResize(() => {
    hasResized = true
    wake()
  })
  const stdin = terminal.read(commandEnded)[Symbol.asyncIterator]()
  try {
    let next = stdin.next()
    while (!commandEnded.aborted) {
      const resized = new Promise<undefined>((resolve) => {
        wake = () => resolve(undefined)
        if (hasResized) wake()
      })
      const result = await Promise.race([next, resized])
      if (hasResized && hasTerminal) yield* encodeExecJson('resize', terminal.size())
      hasResized = false
      if (result === undefined) continue
      if (result.done === true) break
      onInput?.()
      yield* encodeExec('stdin', result.value)
      next = stdin.next()
    }
    if (!commandEnded.aborted) yield* encodeExec('end', new Uint8Array(0))
  } finally {
    stopListening()
  }
}

type Stream = 'stdout' | 'stderr'

type ByteOutput = Pick<CommandOutput, 'stdoutBytes' | 'stderrBytes'>

/** Writes the command's output to standard output and standard error. */
class ForwardedOutput {
  readonly #output: ByteOutput

  constructor(output: ByteOutput) {
    this.#output = output
  }

  async write(stream: Stream, bytes: Uint8Array): Promise<void> {
    const { stdoutBytes, stderrBytes } = this.#output
    await (stream === 'stdout' ? stdoutBytes(bytes) : stderrBytes(bytes))
  }
}

/** Keeps the command's output for `--json`. */
class CollectedOutput {
  readonly #parts = { stdout: [] as Uint8Array[], stderr: [] as Uint8Array[] }
  #bytes = 0

  async write(stream: Stream, bytes: Uint8Array): Promise<void> {
    this.#bytes += bytes.length
    if (this.#bytes > outputBytesMax) {
      throw new JangadaError('JGD_TOO_LARGE', 'with --json, the output is limited to 16 MiB', {
        hint: 'run the command without --json',
      })
    }
    this.#parts[stream].push(bytes)
  }

  get texts(): Readonly<Record<Stream, string>> {
    const { stdout, stderr } = this.#parts
    return { stdout: fromUtf8(concat(stdout)), stderr: fromUtf8(concat(stderr)) }
  }
}
