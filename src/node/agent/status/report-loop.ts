/**
 * Sends this machine's unit states to the leader, through the voter that answers its heartbeats. One batch is in flight
 * at a time, and changes gather meanwhile. So a slower leader gets fewer batches, and no state twice.
 */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { fnv1a } from '../../../base/encoding/fnv.ts'
import { describeError } from '../../../base/errors.ts'
import type { MachineId } from '../../../base/ids.ts'
import { deadlines } from '../../../core/liveness/deadlines.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import type { Log } from '../../../ports/log.ts'
import type { KnownMachines } from '../../cluster-state/known-machines.ts'
import type { ReportBatch, ReportReceipt, UnitReport } from '../../replica/report-messages.ts'
import type { Reports } from './reports.ts'

/** The pause after a failure doubles between these limits. */
const backoffMs = { min: 100, max: 4000 }

/** The pause between two batches. So the first change is sent at once, and those that follow it go together. */
const combineChangesMs = (machines: number): number =>
  Math.min(Math.max(20, machines / 2), deadlines(machines).agentHeartbeatMs)

/** After an election, the agents spread their reports over this time for each machine of the cluster. */
const resendMsPerMachine = 10

export interface ReportLoopOptions {
  readonly machineId: MachineId
  /** A unique id of this agent process. */
  readonly processId: string
  readonly bootId: () => Promise<string>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
  readonly machines: Pick<KnownMachines, 'readyCount'>
  readonly reports: Reports
  readonly sendReports: (voter: MachineId, batch: ReportBatch) => Promise<ReportReceipt>
}

export class ReportLoop {
  readonly #options: ReportLoopOptions
  readonly #task = new CoalescedTask(() => this.#sendDueReports())
  /** Undefined after a failure, until the next heartbeat is answered. */
  #voter: MachineId | undefined
  /** The highest term that this agent has heard of. */
  #term = 0
  #sequence = 0
  /** The number of calls that have failed since the last success or election. */
  #failures = 0
  #retryAtMs = -Infinity

  constructor(options: ReportLoopOptions) {
    this.#options = options
  }

  /** Call this when a report has changed. */
  sendSoon(): void {
    this.#task.request()
  }

  /** The heartbeats are this loop's clock: retries, repetitions and held reports go out after an answer. */
  onHeartbeatAnswered(voter: MachineId, term: number): void {
    // The member on this machine saves a hop.
    if (this.#voter !== this.#options.machineId) this.#voter = voter
    this.#followTerm(term)
    this.#task.request()
  }

  /** Some controllers act on reports, and not on the stored states. So a new leader gets them all. */
  #followTerm(term: number): void {
    if (term <= this.#term) return
    const { reports, clock, machineId, machines } = this.#options
    const turn = fnv1a(machineId) % Math.max(1, machines.readyCount)
    if (this.#term > 0)
      reports.resendAllAfter(turn * resendMsPerMachine, clock.monotonicMs(), machines.readyCount)
    this.#term = term
    this.#failures = 0
    this.#retryAtMs = -Infinity
  }

  async #sendDueReports(): Promise<void> {
    const { reports, clock, machines, signal } = this.#options
    while (!signal.aborted && this.#voter !== undefined && clock.monotonicMs() >= this.#retryAtMs) {
      const sentMs = clock.monotonicMs()
      const due = reports.reportsToSend(sentMs, machines.readyCount)
      if (due.length === 0) return
      if (await this.#send(this.#voter, due)) reports.markAcknowledged(due)
      else this.#backOff()
      const nextMs = sentMs + combineChangesMs(machines.readyCount)
      await sleep(clock, Math.max(0, nextMs - clock.monotonicMs()), signal)
    }
  }

  /** Resolves with true if the newest known leader has taken the reports. Never rejects. */
  async #send(voter: MachineId, reports: readonly UnitReport[]): Promise<boolean> {
    const { processId, bootId, sendReports, log } = this.#options
    this.#sequence += 1
    const position = { run: processId, sequence: this.#sequence }
    try {
      const { term } = await sendReports(voter, {
        position,
        bootId: await bootId(),
        reports: [...reports],
      })
      if (term < this.#term) return false
      this.#followTerm(term)
      this.#failures = 0
      return true
    } catch (error) {
      log.debug('cannot report unit states', { voter, cause: describeError(error) })
      return false
    }
  }

  #backOff(): void {
    const pauseMs = Math.min(backoffMs.min * 2 ** this.#failures, backoffMs.max)
    this.#retryAtMs = this.#options.clock.monotonicMs() + pauseMs
    this.#failures += 1
    this.#voter = undefined
  }
}
