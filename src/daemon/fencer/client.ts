/**
 * The agent's connection to the fencer: a separate process that kills containers with `Fencing=stop` when the machine
 * is partitioned. The client uses the running fencer, or starts one.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { readFile, rm } from 'node:fs/promises'
import net from 'node:net'
import { describeError, JangadaError } from '../../base/errors.ts'
import type { FencingTimes } from '../../base/units/fencing-times.ts'
import type { FencerResponse } from '../../core/liveness/fencer.ts'
import { isBinary } from '../../platform/assets.ts'
import { type Clock, sleep, type Timer } from '../../ports/clock.ts'
import type { Fencer } from '../../ports/host/fencer.ts'
import { kernelMonotonicMs } from '../../platform/clock.ts'
import { LineReader, pidFile, readResponse, encodeRequest } from './messages.ts'

/**
 * A fencer that does not answer in this time is considered dead, and the agent starts another. On a busy machine that
 * takes long, so the agent is as patient as the units' timeouts allow.
 */
const responseTimeoutMs = (guard: readonly FencingTimes[]): number =>
  guard.length === 0
    ? 1000
    : Math.max(1000, Math.min(5000, ...guard.map(({ timeoutMs }) => timeoutMs / 3)))
/**
 * If a timer fires this late, the machine was suspended. The fencer was suspended too, so its timeout starts over.
 */
const suspendThresholdMs = 100
/** How long a new fencer may take to start listening. Allows for a busy machine. */
const startTimeoutMs = 5000
const retryMs = 20

interface PendingRequest {
  readonly resolve: (response: FencerResponse) => void
  readonly reject: (error: Error) => void
}

export class FencerClient implements Fencer {
  readonly #socketPath: string
  readonly #clock: Clock
  #connection: Promise<net.Socket> | undefined
  readonly #pendingRequests = new Map<number, PendingRequest>()
  #lastRequestNumber = 0
  /** The fencer that this client has started, while it runs. */
  #child: ChildProcess | undefined
  /** The running fencer did not answer a request in time. */
  #isUnresponsive = false

  constructor(socketPath: string, clock: Clock) {
    this.#socketPath = socketPath
    this.#clock = clock
  }

  async send({
    acknowledgedMs,
    guard,
    drop,
  }: Parameters<Fencer['send']>[0]): Promise<FencerResponse> {
    const socket = await this.#connect()
    const request = {
      acknowledgedMs: acknowledgedMs === undefined ? undefined : this.#toKernelMs(acknowledgedMs),
      guard,
      drop,
    }
    this.#lastRequestNumber += 1
    const number = this.#lastRequestNumber
    const answered = new Promise<FencerResponse>((resolve, reject) => {
      this.#pendingRequests.set(number, { resolve, reject })
    })
    const timer = this.#afterRunningFor(responseTimeoutMs(guard), () => {
      this.#isUnresponsive = true
      socket.destroy(fencerDownError('it does not answer'))
    })
    try {
      socket.write(encodeRequest({ number, request }))
      return await answered
    } finally {
      timer.cancel()
      this.#pendingRequests.delete(number)
    }
  }

  async extendIfRunning(acknowledgedMs: number): Promise<void> {
    const socket = await this.#connectSocket().catch(() => undefined)
    const request = { acknowledgedMs: this.#toKernelMs(acknowledgedMs), guard: [], drop: [] }
    socket?.end(encodeRequest({ number: 0, request }), () => socket.destroy())
  }

  /** The agent's clock starts with its process. The fencer shares only the kernel's. */
  #toKernelMs(ms: number): number {
    return ms + kernelMonotonicMs() - this.#clock.monotonicMs()
  }

  /** Calls `fire` after `delayMs`. Starts over if the machine was suspended meanwhile. */
  #afterRunningFor(delayMs: number, fire: () => void): Timer {
    const dueMs = this.#clock.monotonicMs() + delayMs
    let timer = this.#clock.after(delayMs, () => {
      const wasSuspended = this.#clock.monotonicMs() - dueMs > suspendThresholdMs
      if (wasSuspended) timer = this.#afterRunningFor(delayMs, fire)
      else fire()
    })
    return { cancel: () => timer.cancel() }
  }

  #connect(): Promise<net.Socket> {
    this.#connection ??= this.#open().catch((error: unknown) => {
      this.#connection = undefined
      throw error
    })
    return this.#connection
  }

  async #open(): Promise<net.Socket> {
    if (this.#isUnresponsive) await this.#killUnresponsive()
    const running = await this.#connectSocket().catch(rethrowShortage)
    if (running !== undefined) return this.#attach(running)
    const deadlineMs = this.#clock.monotonicMs() + startTimeoutMs
    for (;;) {
      this.#startFencer()
      try {
        return this.#attach(await this.#connectSocket())
      } catch (error) {
        if (this.#clock.monotonicMs() >= deadlineMs) throw fencerDownError(describeError(error))
        await sleep(this.#clock, retryMs)
      }
    }
  }

  /**
   * Kills the unresponsive fencer. Otherwise it might resume later and stop the containers at their old deadline,
   * because the agent now sends deadline extensions only to the new fencer.
   */
  async #killUnresponsive(): Promise<void> {
    try {
      const pid = Number(await readFile(pidFile(this.#socketPath), 'utf8'))
      const commandLine = (await readFile(`/proc/${pid}/cmdline`, 'latin1')).split('\0')
      if (commandLine.includes('fencer') && commandLine.includes(this.#socketPath))
        process.kill(pid, 'SIGKILL')
    } catch (error) {
      // Otherwise, the fencer has already exited.
      rethrowShortage(error)
    }
    this.#isUnresponsive = false
    // Remove the socket, so that no connection reaches the old fencer even if the kill failed.
    await rm(this.#socketPath, { force: true })
  }

  /**
   * Starts a fencer in a session of its own. The fencer thus survives the agent's exit, and signals to the agent's
   * process group do not reach it.
   */
  #startFencer(): void {
    // On a busy machine the fencer may start late. Do not start a second one: it would not know which
    // containers the first one must stop.
    if (this.#child !== undefined) return
    const [, program = ''] = process.argv
    const args = [...(isBinary() ? [] : [program]), 'fencer', this.#socketPath]
    const child = spawn(process.execPath, args, { detached: true, stdio: 'ignore', cwd: '/' })
    const forget = (): void => {
      if (this.#child === child) this.#child = undefined
    }
    child.on('error', forget)
    child.once('exit', forget)
    child.unref()
    this.#child = child
  }

  #connectSocket(): Promise<net.Socket> {
    return new Promise((resolve, reject) => {
      const socket = net.connect(this.#socketPath)
      socket.once('error', reject)
      socket.once('connect', () => resolve(socket))
    })
  }

  #attach(socket: net.Socket): net.Socket {
    const lines = new LineReader()
    let cause = fencerDownError('it has exited')
    // This socket does not keep the process running.
    socket.unref()
    socket.on('data', (bytes: Buffer) => {
      try {
        for (const line of lines.push(bytes)) {
          const response = readResponse(line)
          this.#pendingRequests.get(response.number)?.resolve(response)
        }
      } catch {
        socket.destroy(fencerDownError('its response is not valid'))
      }
    })
    socket.on('error', (error) => {
      cause = fencerDownError(describeError(error))
    })
    socket.on('close', () => {
      this.#connection = undefined
      for (const { reject } of this.#pendingRequests.values()) reject(cause)
    })
    return socket
  }
}

/** A lack of descriptors or memory does not show that the fencer is gone. Two fencers would kill healthy units. */
function rethrowShortage(error: unknown): undefined {
  const { code = '' } = error as NodeJS.ErrnoException
  if (['EMFILE', 'ENFILE', 'ENOMEM', 'ENOBUFS'].includes(code))
    throw fencerDownError(describeError(error))
}

const fencerDownError = (why: string): JangadaError =>
  new JangadaError('JGD_FENCER_DOWN', `the fencer of this machine: ${why}`)
