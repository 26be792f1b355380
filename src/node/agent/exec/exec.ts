/**
 * Runs commands in the containers of this machine's units, at the request of the API server of any machine. The output
 * of a command goes to the caller through a streaming call. Its input arrives in separate calls that carry the session
 * id. Both directions are bounded: the output by the call's flow-control window, the input by `execInputWindow`. The
 * streaming call reports how much input the command has read.
 */
import * as Type from 'typebox'
import { JangadaError } from '../../../base/errors.ts'
import { execUserPattern } from '../../../base/protocols/exec-frames.ts'
import type { ExecProcess } from '../../../ports/engine/containers.ts'
import { ownerOf } from '../../../core/reconcile/labels.ts'
import {
  bytesSchema,
  checker,
  defineCall,
  defineStreamingCall,
  noResponse,
  type RequestOf,
} from '../../wire/calls.ts'
import type { Attachments } from './attachments.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import { type EngineContext, newestContainer } from '../engine/find-container.ts'

/** The maximum number of input bytes that have been sent but not yet read by the command. */
export const execInputWindow = 262_144
/** The maximum number of commands that run at the same time on one machine. */
const sessionsMax = 64
/**
 * The maximum number of output bytes in one item of the streaming call. Together with the call's window, this bounds
 * the memory used for a slow reader.
 */
const outputBytesMax = 16_384

/** How long a command waits for the list of containers, which a node lacks when it starts or its engine is slow. */
export const listWaitMs = 10_000
const listPollMs = 100

const sizeSchema = Type.Object({
  rows: Type.Integer({ minimum: 1, maximum: 10_000 }),
  columns: Type.Integer({ minimum: 1, maximum: 10_000 }),
})
/**
 * Clients supply this object, and it is merged into the `agent.exec` request. The schema must reject extra fields,
 * because they could overwrite request fields such as `unit`.
 */
export const execCommandSchema = Type.Object(
  {
    /**
     * If absent, the client attaches to the container's main process. That process starts only when a client has
     * attached (`attachments.ts`).
     */
    command: Type.Optional(
      Type.Array(Type.String({ maxLength: 65_536 }), { minItems: 1, maxItems: 4096 }),
    ),
    terminal: Type.Optional(sizeSchema),
    variables: Type.Optional(
      Type.Array(Type.String({ maxLength: 65_536, pattern: '^[^=]+=' }), { maxItems: 1024 }),
    ),
    user: Type.Optional(Type.String({ maxLength: 128, pattern: execUserPattern.source })),
    directory: Type.Optional(Type.String({ maxLength: 4096, pattern: '^/' })),
    /** The session ends with exit code 0 once the process has started. The process keeps running, without input. */
    isDetached: Type.Optional(Type.Literal(true)),
  },
  { additionalProperties: false },
)
export type ExecCommand = Type.Static<typeof execCommandSchema>

export const checkExecCommand = checker(execCommandSchema)
export const checkExecSize = checker(sizeSchema)

const itemSchema = Type.Union([
  Type.Object({ kind: Type.Enum(['stdout', 'stderr']), bytes: bytesSchema }),
  /** The command has read `count` more bytes of its input. */
  Type.Object({ kind: Type.Literal('input-read'), count: Type.Integer({ minimum: 0 }) }),
  Type.Object({ kind: Type.Literal('exit'), code: Type.Integer() }),
])
export type ExecItem = Readonly<Type.Static<typeof itemSchema>>

export const execCall = defineStreamingCall({
  name: 'agent.exec',
  callers: 'trusted',
  request: Type.Object({
    unit: Type.String({ maxLength: 256 }),
    /** Only for an unprivileged sender: the hash of the unit file that its permissions were checked against. */
    hash: Type.Optional(Type.String({ maxLength: 256 })),
    /** The session id: a secret that only the caller knows. */
    session: Type.String({ minLength: 32, maxLength: 32 }),
    ...execCommandSchema.properties,
  }),
  item: itemSchema,
})

export const execInputCall = defineCall({
  name: 'agent.exec-input',
  callers: 'trusted',
  request: Type.Object({
    session: Type.String(),
    bytes: Type.Optional(bytesSchema),
    end: Type.Optional(Type.Boolean()),
    resize: Type.Optional(sizeSchema),
  }),
  response: noResponse,
  timeoutMs: 10_000,
})

interface ExecContext extends EngineContext {
  readonly clock: Clock
}

interface ExecTarget {
  readonly unit: string
  readonly hash: string | undefined
}

interface Session {
  readonly process: ExecProcess
  /** Input bytes that the command has not read yet. Invariant: at most `execInputWindow`. */
  unreadBytes: number
  /** Bytes that the command has read and the streaming call has not reported yet. */
  readBytes: number
  wake: () => void
}

export const earlierFileError = (unit: string): JangadaError =>
  new JangadaError('JGD_CONFLICT', `${unit} still runs with an earlier file`, {
    hint: `wait until the new file runs: jangada status ${unit}`,
  })

/** Rejects if the unit's file with this hash names a privileged volume or network of this machine. */
type RequireUnprivileged = (unit: string, hash: string) => Promise<void>

export class ExecSessions {
  readonly #context: ExecContext
  readonly #attachments: Pick<Attachments, 'attach'>
  readonly #requireUnprivileged: RequireUnprivileged
  readonly #sessions = new Map<string, Session>()
  /** The number of sessions, including those that are being started. Invariant: at most `sessionsMax`. */
  #count = 0

  constructor(
    context: ExecContext,
    attachments: Pick<Attachments, 'attach'>,
    requireUnprivileged: RequireUnprivileged,
  ) {
    this.#requireUnprivileged = requireUnprivileged
    this.#context = context
    this.#attachments = attachments
  }

  async *run(request: RequestOf<typeof execCall>, signal: AbortSignal): AsyncGenerator<ExecItem> {
    const { unit, hash, session: id, ...command } = request
    if (this.#count >= sessionsMax) {
      throw new JangadaError(
        'JGD_OVERLOADED',
        `this machine already runs ${sessionsMax} commands of "jangada exec"`,
      )
    }
    this.#count += 1
    const sessionEnded = new AbortController()
    try {
      if (hash !== undefined) await this.#requireUnprivileged(unit, hash)
      const ended = AbortSignal.any([signal, sessionEnded.signal])
      if (command.isDetached === true) {
        await this.#startDetached({ unit, hash }, command, ended)
        yield { kind: 'input-read', count: 0 }
        yield { kind: 'exit', code: 0 }
        return
      }
      const process = await this.#start({ unit, hash }, command, ended)
      const session: Session = { process, unreadBytes: 0, readBytes: 0, wake: () => undefined }
      this.#sessions.set(id, session)
      // The first item tells the caller that it can send input now.
      yield { kind: 'input-read', count: 0 }
      yield* outputOf(session, signal)
      if (!signal.aborted) yield { kind: 'exit', code: await process.exitCode() }
    } finally {
      this.#count -= 1
      this.#sessions.delete(id)
      sessionEnded.abort()
    }
  }

  async #start(
    target: ExecTarget,
    { command, terminal, variables, user, directory }: ExecCommand,
    signal: AbortSignal,
  ): Promise<ExecProcess> {
    if (command === undefined) return this.#attachments.attach(target, terminal, signal)
    const options = { command, terminal, variables, user, directory }
    return this.#context.containers.exec(
      await this.#runningContainerId(target, signal),
      options,
      signal,
    )
  }

  /** A container's main process keeps running when `signal` ends the attachment. */
  async #startDetached(
    target: ExecTarget,
    { command, terminal, variables, user, directory }: ExecCommand,
    signal: AbortSignal,
  ): Promise<void> {
    if (command === undefined) {
      await this.#attachments.attach(target, terminal, signal)
      return
    }
    const options = { command, variables, user, directory }
    await this.#context.containers.execDetached(
      await this.#runningContainerId(target, signal),
      options,
    )
  }

  async #runningContainerId({ unit, hash }: ExecTarget, signal: AbortSignal): Promise<string> {
    const { lastContainerList, clusterId, clock } = this.#context
    const deadlineMs = clock.monotonicMs() + listWaitMs
    while (lastContainerList() === undefined && clock.monotonicMs() < deadlineMs && !signal.aborted)
      await sleep(clock, listPollMs, signal)
    const listed = lastContainerList()
    if (listed === undefined) {
      const message = `the container engine on the machine of ${unit} does not answer`
      throw new JangadaError('JGD_ENGINE_DOWN', message)
    }
    const container = newestContainer(listed, clusterId, unit)
    if (container?.state !== 'running') {
      throw new JangadaError('JGD_CONFLICT', `${unit} does not run on this machine`, {
        hint: `jangada status ${unit}`,
      })
    }
    // After a change of the unit file, the old container runs until its replacement can start. The sender's permissions
    // were not checked against the old unit file.
    if (hash !== undefined && ownerOf(container)?.hash !== hash) throw earlierFileError(unit)
    return container.id
  }

  async input(request: RequestOf<typeof execInputCall>): Promise<void> {
    const { session: id, bytes, end, resize } = request
    const session = this.#sessions.get(id)
    // The command ended while this call was in transit.
    if (session === undefined) return
    const { process } = session
    if (bytes !== undefined) {
      if (session.unreadBytes + bytes.length > execInputWindow) {
        throw new JangadaError('JGD_OVERLOADED', 'the command does not read its input fast enough')
      }
      session.unreadBytes += bytes.length
      void process.write(bytes).then(() => {
        session.unreadBytes -= bytes.length
        session.readBytes += bytes.length
        session.wake()
      })
    }
    if (end === true) process.end()
    if (resize !== undefined) await process.resize(resize)
  }
}

/** Yields the command's output, interleaved with counts of the input bytes that it has read. */
async function* outputOf(session: Session, signal: AbortSignal): AsyncGenerator<ExecItem> {
  const iterator = session.process.output[Symbol.asyncIterator]()
  let next = iterator.next()
  signal.addEventListener('abort', () => session.wake(), { once: true })
  while (!signal.aborted) {
    const inputRead = new Promise<undefined>((resolve) => {
      session.wake = () => resolve(undefined)
      if (session.readBytes > 0) session.wake()
    })
    const result = await Promise.race([next, inputRead])
    const count = session.readBytes
    session.readBytes = 0
    if (count > 0) yield { kind: 'input-read', count }
    if (result === undefined) continue
    if (result.done === true) return
    const { stream: kind, bytes } = result.value
    for (let at = 0; at < bytes.length; at += outputBytesMax) {
      yield { kind, bytes: bytes.subarray(at, at + outputBytesMax) }
    }
    next = iterator.next()
  }
}
