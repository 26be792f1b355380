/**
 * `jangada fencer SOCKET`: the fencer of a machine. The agent tells it which containers to guard: the fencer
 * stops them at a deadline, which the agent extends as long as its heartbeats are acknowledged
 * (`core/liveness/fencer.ts`). The fencer keeps running when the agent exits, and needs neither the disk nor the
 * container engine.
 */
import { rmSync, writeFileSync } from 'node:fs'
import net from 'node:net'
import path from 'node:path'
import { FencerState } from '../../core/liveness/fencer.ts'
import { ContainerKiller } from '../../platform/engine/container-killer.ts'
import { kernelMonotonicMs, suspendedMs, systemClock } from '../../platform/clock.ts'
import { HostUnitRecords } from '../../platform/host-units/records.ts'
import type { Timer } from '../../ports/clock.ts'
import { LineReader, pidFile, readRequest } from './messages.ts'

/**
 * The fencer exits after this time without a container to guard. The agent starts another one when needed.
 */
const idleMs = 60_000
/** The fencer wakes up at least this often, to notice that its machine was suspended. */
const longestWaitMs = 250
/**
 * A suspension shorter than this is ignored. It may be a measurement error, because two clocks are read one after
 * the other, each with its own resolution.
 */
const suspendThresholdMs = 100
const connectionsMax = 8

export function runFencer(socketPath: string): Promise<void> {
  const fencer = new FencerProcess(new HostUnitRecords(path.dirname(socketPath)))
  return fencer.serve(socketPath)
}

class FencerProcess {
  readonly #state = new FencerState()
  readonly #killer = new ContainerKiller()
  readonly #clock = systemClock()
  readonly #hostUnits: HostUnitRecords
  #timer: Timer | undefined
  #suspendedMs = suspendedMs()
  /** The last time at which the fencer had a container to guard. */
  #lastGuardedMs = kernelMonotonicMs()
  #finish: () => void = () => undefined

  constructor(hostUnits: HostUnitRecords) {
    this.#hostUnits = hostUnits
  }

  async serve(socketPath: string): Promise<void> {
    // The agent starts a fencer only when none answers on this socket. So an existing socket file is stale.
    rmSync(socketPath, { force: true })
    const server = net.createServer((socket) => this.#handleConnection(socket))
    server.maxConnections = connectionsMax
    const previous = process.umask(0o077)
    server.listen(socketPath)
    process.umask(previous)
    writeFileSync(pidFile(socketPath), String(process.pid))
    // Ignore signals from a terminal or a supervisor: the fencer must keep working after its agent has
    // exited. But one that guards nothing must not hold up the machine's shutdown.
    for (const name of ['SIGINT', 'SIGHUP'] as const) process.on(name, () => undefined)
    process.on('SIGTERM', () => {
      if (this.#state.nextActionMs(kernelMonotonicMs()) === undefined) this.#finish()
    })
    this.#applyDeadline()
    await new Promise<void>((resolve, reject) => {
      server.once('error', reject)
      this.#finish = resolve
    })
    rmSync(socketPath, { force: true })
    process.exit(0)
  }

  #handleConnection(socket: net.Socket): void {
    const lines = new LineReader()
    socket.on('error', () => undefined)
    socket.on('data', (bytes: Buffer) => {
      try {
        for (const line of lines.push(bytes)) socket.write(this.#respond(line))
      } catch {
        socket.destroy()
      }
    })
  }

  #respond(line: string): string {
    const { number, request } = readRequest(line)
    this.#recordSuspension()
    const response = this.#state.handle(request, kernelMonotonicMs())
    this.#applyDeadline()
    return `${JSON.stringify({ number, ...response })}\n`
  }

  #applyDeadline(): void {
    this.#recordSuspension()
    const nowMs = kernelMonotonicMs()
    const { terminate, kill } = this.#state.takeActions(nowMs)
    // Delete the file that allows systemd to start a host unit. Otherwise systemd would restart the unit after the
    // kill.
    for (const id of [...terminate.map((each) => each.id), ...kill])
      this.#hostUnits.revokePermit(id)
    if (kill.length > 0) this.#killer.kill(kill)
    if (terminate.length > 0) this.#killer.terminate(terminate)
    const nextMs = this.#state.nextActionMs(nowMs)
    if (nextMs !== undefined) this.#lastGuardedMs = nowMs
    else if (nowMs - this.#lastGuardedMs > idleMs) this.#finish()
    const waitMs = Math.min(longestWaitMs, (nextMs ?? Infinity) - kernelMonotonicMs())
    this.#timer?.cancel()
    this.#timer = this.#clock.after(Math.max(1, waitMs), () => this.#applyDeadline())
  }

  #recordSuspension(): void {
    const totalMs = suspendedMs()
    const newSuspendedMs = totalMs - this.#suspendedMs
    if (newSuspendedMs < suspendThresholdMs) return
    this.#suspendedMs = totalMs
    this.#state.addSuspendedTime(newSuspendedMs)
  }
}
